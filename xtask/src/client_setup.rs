//! Fetches each client library and builds its test scenarios, cached in `target/guests`.

use crate::prepare::{PYTHON_VERSION, python_environment};
use crate::run::{LONG_TIMEOUT, cargo, is_installed, once, run_checked};
use crate::workspace::Workspace;
use anyhow::{Context, Result, anyhow, ensure};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};

/// The names of all tested clients.
pub const CLIENTS: [&str; 6] = ["python-new", "python-3.5.0", "java", "go", "rust", "node"];

/// The tested Java client version.
pub const JAVA_VERSION: &str = "4.0.13";

/// The newest Python for which the client 3.5.0 has a build.
const OLD_CLIENT_PYTHON: &str = "3.12";

/// A client that can be run.
pub struct TestClient {
    /// One of [`CLIENTS`].
    pub name: &'static str,
    /// The executable.
    pub program: PathBuf,
    /// Arguments that precede the broker address.
    pub leading_args: Vec<String>,
}

/// Fetches and builds a client.
pub fn prepare(workspace: &Workspace, name: &'static str) -> Result<TestClient> {
    let client = |program: PathBuf, leading_args: Vec<String>| TestClient {
        name,
        program,
        leading_args,
    };
    match name {
        "java" => {
            let leading_args = vec![
                // The optimizing compiler costs more than it saves in so short a run.
                "-XX:TieredStopAtLevel=1".into(),
                "-cp".into(),
                java(workspace)?,
                "Guest".into(),
            ];
            Ok(client("java".into(), leading_args))
        }
        "go" => Ok(client(go(workspace, ".", "guest")?, Vec::new())),
        "rust" => Ok(client(rust(workspace)?, Vec::new())),
        "node" => Ok(client("node".into(), vec![node(workspace)?])),
        _ => {
            let script = workspace.root.join("guests/python/guest.py");
            let leading_args = vec![script.to_string_lossy().into_owned()];
            Ok(client(python(workspace, name)?, leading_args))
        }
    }
}

/// The Python of a virtual environment with the client in it.
pub fn python(workspace: &Workspace, name: &str) -> Result<PathBuf> {
    let home = workspace.client_cache().join(name);
    std::fs::create_dir_all(&home)?;
    let python = home.join("venv/bin/python");
    once(&home.join("complete"), || {
        let (package, python_version) = match name.strip_prefix("python-") {
            Some("new") | None => ("pulsar-client".to_owned(), PYTHON_VERSION),
            Some(version) => (format!("pulsar-client=={version}"), OLD_CLIENT_PYTHON),
        };
        python_environment(python_version, &home.join("venv"))?;
        run_checked(
            Command::new(&python).args(["-m", "pip", "install", "--quiet", &package]),
            LONG_TIMEOUT,
        )
        .with_context(|| format!("{package} could not be installed from the package index"))?;
        Ok(())
    })?;
    Ok(python)
}

/// The class path of the Java client and our scenarios, which are compiled once per run.
pub fn java(workspace: &Workspace) -> Result<String> {
    static CLASS_PATH: Mutex<Option<String>> = Mutex::new(None);
    let mut built = CLASS_PATH.lock().unwrap_or_else(PoisonError::into_inner);
    match &*built {
        Some(class_path) => Ok(class_path.clone()),
        None => Ok(built.insert(build_java(workspace)?).clone()),
    }
}

/// Fetches the Java client and returns the directory of its jars.
pub fn java_jars(workspace: &Workspace) -> Result<PathBuf> {
    maven_jars(workspace, "java", JAVA_VERSION)
}

/// Fetches what `guests/GUEST/pom.xml` names, once per version, and returns the directory of the jars.
pub fn maven_jars(workspace: &Workspace, guest: &str, version: &str) -> Result<PathBuf> {
    for program in ["java", "javac", "mvn"] {
        ensure!(
            is_installed(program),
            "{program} is needed for the Java client and is not on the PATH"
        );
    }
    let home = workspace.client_cache().join(format!("{guest}-{version}"));
    std::fs::create_dir_all(&home)?;
    let jars = home.join("lib");
    once(&home.join("complete"), || {
        std::fs::copy(
            workspace.root.join(format!("guests/{guest}/pom.xml")),
            home.join("pom.xml"),
        )?;
        let mut maven = Command::new("mvn");
        maven
            .args(["-B", "-q", "dependency:copy-dependencies"])
            .current_dir(&home);
        run_checked(
            maven.arg(format!("-DoutputDirectory={}", jars.display())),
            LONG_TIMEOUT,
        )
        .with_context(|| format!("Maven could not fetch the libraries of guests/{guest}"))?;
        Ok(())
    })?;
    Ok(jars)
}

fn build_java(workspace: &Workspace) -> Result<String> {
    let jars = java_jars(workspace)?;
    let classes = jars.with_file_name("classes");
    let mut compile = Command::new("javac");
    compile
        .args(["-J-XX:TieredStopAtLevel=1", "-J-XX:+UseSerialGC"])
        .arg("-cp")
        .arg(format!("{}/*", jars.display()))
        .arg("-d")
        .arg(&classes);
    run_checked(
        compile.args(sources(&workspace.root.join("guests/java/src"))?),
        LONG_TIMEOUT,
    )?;
    Ok(format!("{}/*:{}", jars.display(), classes.display()))
}

fn sources(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        files.push(entry?.path());
    }
    files.sort();
    Ok(files)
}

/// Builds a package in `guests/go` as the program `name`.
pub fn go(workspace: &Workspace, package: &str, name: &str) -> Result<PathBuf> {
    ensure!(
        is_installed("go"),
        "go is needed for the Go client and is not on the PATH"
    );
    let program = workspace.client_cache().join("go").join(name);
    let mut build = Command::new("go");
    build
        .args(["build", "-mod=readonly", "-o"])
        .arg(&program)
        .arg(package);
    // Use only the installed Go toolchain; another would be downloaded from outside the module
    // proxy.
    build
        .envs([("GOTOOLCHAIN", "local"), ("GOWORK", "off")])
        .current_dir(workspace.root.join("guests/go"));
    run_checked(&mut build, LONG_TIMEOUT).context("the Go client could not be built")?;
    Ok(program)
}

/// Builds the Rust client's scenarios. They have their own workspace and target directory, so that
/// the client's dependencies cannot affect the broker.
fn rust(workspace: &Workspace) -> Result<PathBuf> {
    build_rust(workspace, &[]).map(|programs| programs.join("guest"))
}

/// Builds a program in `guests/rust/examples`.
pub fn rust_example(workspace: &Workspace, name: &str, features: &str) -> Result<PathBuf> {
    let programs = build_rust(workspace, &["--example", name, "--features", features])?;
    Ok(programs.join("examples").join(name))
}

/// Builds with further arguments for cargo, and returns the directory of the programs.
pub fn build_rust(workspace: &Workspace, arguments: &[&str]) -> Result<PathBuf> {
    let target = workspace.client_cache().join("rust");
    let build = |package: &str, protoc: Option<&Path>| {
        let mut build = cargo();
        build
            .args(["build", "--locked", "--package", package])
            .env("CARGO_TARGET_DIR", &target)
            .current_dir(workspace.root.join("guests/rust"));
        if let Some(protoc) = protoc {
            build.env("PROTOC", protoc).args(arguments);
        }
        // The examples are linted as they are compiled; `cargo clippy` would check every dependency
        // again. The scenarios in `src` are exempt.
        if protoc.is_some() && arguments.iter().any(|it| it.starts_with("--example")) {
            build
                .env("RUSTC_WORKSPACE_WRAPPER", "clippy-driver")
                .env("CLIPPY_ARGS", "-Dwarnings");
        }
        run_checked(&mut build, LONG_TIMEOUT).context("the Rust client could not be built")
    };
    build("protoc", None)?;
    build("guest", Some(&target.join("debug/protoc")))?;
    let is_optimized = arguments.contains(&"--release");
    Ok(target.join(if is_optimized { "release" } else { "debug" }))
}

/// Installs the Node client and copies the scenario scripts next to it.
pub fn node(workspace: &Workspace) -> Result<String> {
    for program in ["node", "npm"] {
        ensure!(
            is_installed(program),
            "{program} is needed for the Node client and is not on the PATH"
        );
    }
    let (from, home) = (
        workspace.root.join("guests/node"),
        workspace.client_cache().join("node"),
    );
    std::fs::create_dir_all(&home)?;
    let lock = std::fs::read_to_string(from.join("package-lock.json"))?;
    let done = home.join("complete");
    if std::fs::read_to_string(&done).ok().as_ref() != Some(&lock) {
        for file in ["package.json", "package-lock.json"] {
            std::fs::copy(from.join(file), home.join(file))?;
        }
        let mut npm = Command::new("npm");
        npm.args(["ci", "--ignore-scripts", "--no-audit", "--no-fund"])
            .current_dir(&home);
        run_checked(&mut npm, LONG_TIMEOUT)
            .context("the Node client could not be installed with npm")?;
        std::fs::write(&done, lock)?;
    }
    for script in sources(&from)? {
        if script.extension().is_some_and(|kind| kind == "js") {
            std::fs::copy(&script, home.join(script.file_name().unwrap_or_default()))?;
        }
    }
    Ok(home.join("guest.js").to_string_lossy().into_owned())
}

/// Prepares the clients in parallel, so that downloads and builds overlap.
pub fn prepare_all(
    workspace: &Workspace,
    only: &[String],
) -> Vec<(&'static str, Option<Result<TestClient>>)> {
    let is_wanted = |name: &str| only.is_empty() || only.iter().any(|wanted| wanted == name);
    std::thread::scope(|scope| {
        let threads = CLIENTS.map(|name| {
            (
                name,
                is_wanted(name).then(|| scope.spawn(move || prepare(workspace, name))),
            )
        });
        let joined = threads.map(|(name, thread)| {
            let panicked = |_| Err(anyhow!("client setup panicked"));
            (
                name,
                thread.map(|thread| thread.join().unwrap_or_else(panicked)),
            )
        });
        joined.into()
    })
}
