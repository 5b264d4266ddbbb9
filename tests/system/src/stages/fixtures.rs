//! `cargo xtask test fixtures`: lints each package of `fixtures/`, installs it in a copy of its example
//! project outside the checkout, and runs that project's tests.

use anyhow::{Result, ensure};
use clap::ValueEnum;
use std::path::{Path, PathBuf};
use std::process::Command;
use xtask::dist::{Distribution, fixtures};
use xtask::prepare::{PYTHON_VERSION, python_environment};
use xtask::report::Report;
use xtask::run::{BUILD_TIMEOUT, cargo, is_installed, run_captured, untar};
use xtask::workspace::Workspace;

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Language {
    Python,
    Java,
    Node,
    Go,
    /// Its example depends on the last commit by git URL.
    Rust,
}

/// Options of `cargo xtask test fixtures`.
///
/// `--long` adds Rust's example. The broker's own tests use that package too.
#[derive(clap::Args)]
pub struct Options {
    #[arg(from_global)]
    long: bool,
    /// Only these languages.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Language>,
}

/// A copy of one directory of `fixtures/`.
struct Project<'a> {
    workspace: &'a Workspace,
    distribution: &'a Distribution,
    root: PathBuf,
    example: PathBuf,
}

/// Tests the selected packages.
pub fn run(workspace: &Workspace, options: &Options, report: &mut Report) -> Result<()> {
    let distribution = Distribution::new(workspace, "fixtures")?;
    for &language in Language::value_variants() {
        let (name, program, test): (_, _, fn(&Project<'_>) -> Result<()>) = match language {
            _ if !options.only.is_empty() && !options.only.contains(&language) => continue,
            Language::Rust if options.only.is_empty() && !options.long => continue,
            Language::Python => ("python", "python3", python),
            Language::Java => ("java", "mvn", java),
            Language::Node => ("node", "npm", node),
            Language::Go => ("go", "go", go),
            Language::Rust => ("rust", "cargo", rust),
        };
        let step = format!("the example of fixtures/{name}");
        if !is_installed(program) {
            report.skip(&step, &format!("{program} is not on the PATH"));
            continue;
        }
        report.step(&step, || {
            let directory = tempfile::tempdir()?;
            let (source, root) = (
                workspace.root.join("fixtures").join(name),
                directory.path().join(name),
            );
            check(Command::new("cp").arg("-R").args([&source, &root]))?;
            // The example must not find the sources beside it.
            let example = directory.path().join("example");
            std::fs::rename(root.join("example"), &example)?;
            test(&Project {
                workspace,
                distribution: &distribution,
                root,
                example,
            })
        });
    }
    Ok(())
}

fn command(directory: &Path, line: &str) -> Command {
    let mut words = line.split(' ');
    let mut command = Command::new(words.next().unwrap_or_default());
    command
        .args(words)
        .current_dir(directory)
        .env_remove("HULSE_BIN");
    command
}

/// Test runners and linters explain a failure on standard output.
fn check(command: &mut Command) -> Result<String> {
    let outcome = run_captured(command, BUILD_TIMEOUT)?;
    if !outcome.success {
        println!("{}\n{}", outcome.output, outcome.errors);
    }
    ensure!(outcome.success, "{command:?} failed; see the output above");
    Ok(outcome.output)
}

/// `PATH`, with this directory first.
fn path_with(directory: &Path) -> String {
    format!(
        "{}:{}",
        directory.display(),
        std::env::var("PATH").unwrap_or_default()
    )
}

fn python(it: &Project<'_>) -> Result<()> {
    let wheel = fixtures::wheel(it.workspace, it.distribution)?;
    python_environment(PYTHON_VERSION, &it.example.join(".venv"))?;
    let in_venv = |directory, line| {
        let mut command = command(directory, line);
        command.env("PATH", path_with(&it.example.join(".venv/bin")));
        command
    };
    check(
        in_venv(
            &it.example,
            "pip install --quiet --no-compile -r requirements.txt mypy ruff",
        )
        .arg(wheel),
    )?;
    check(
        in_venv(&it.root, "ruff check --config ruff.toml .").arg(it.example.join("test_orders.py")),
    )?;
    check(&mut in_venv(&it.root, "mypy --strict hulse_broker"))?;
    check(&mut in_venv(&it.example, "pytest -n 3")).map(drop)
}

fn java(it: &Project<'_>) -> Result<()> {
    fixtures::maven(it.workspace, it.distribution)?;
    // Maven would prefer its copy from an earlier run, which has the same version.
    let forget = || {
        let home = std::env::home_dir().unwrap_or_default();
        drop(std::fs::remove_dir_all(
            home.join(".m2/repository/hulse/hulse-junit"),
        ));
    };
    forget();
    let mut maven = command(&it.example, "mvn -B test");
    maven.arg(format!(
        "-Dhulse.packages={}",
        it.distribution.directory.display()
    ));
    maven.arg(format!(
        "-Dhulse.platform={}",
        it.distribution.platform.classifier
    ));
    maven.env(
        "JDK_JAVA_OPTIONS",
        crate::support::java::FAST_START.join(" "),
    );
    let output = check(maven.env("XDG_CACHE_HOME", it.root.join("cache")));
    forget();
    ensure!(
        output?.contains("Tests run: 15, Failures: 0"),
        "Maven has not run the fifteen tests"
    );
    Ok(())
}

fn node(it: &Project<'_>) -> Result<()> {
    const INSTALL: &str = "npm install --ignore-scripts --no-audit --no-fund";
    check(&mut command(&it.root, INSTALL))?;
    std::fs::copy(
        it.example.join("orders.test.js"),
        it.root.join("orders.test.js"),
    )?;
    check(&mut command(&it.root, "npm run lint"))?;
    check(command(&it.example, INSTALL).args(fixtures::npm(it.workspace, it.distribution)?))?;
    let version = check(&mut command(
        &it.example,
        "npm exec --no -- hulse --version",
    ))?;
    ensure!(
        version.starts_with("hulse "),
        "the command printed {version:?}"
    );
    check(&mut command(&it.example, "npm test")).map(drop)
}

fn go(it: &Project<'_>) -> Result<()> {
    untar(&fixtures::go(it.workspace, it.distribution)?, &it.example)?;
    let hulse = it.workspace.hulse()?;
    for line in [
        "go mod edit -require=hulsetest@v0.0.0 -replace=hulsetest=./hulsetest",
        "go test -mod=mod -count=1 .",
        "go vet . hulsetest",
    ] {
        let mut go = command(&it.example, line);
        check(
            go.env("HULSE_BIN", &hulse)
                .envs([("GOTOOLCHAIN", "local"), ("GOWORK", "off")]),
        )?;
    }
    Ok(())
}

fn rust(it: &Project<'_>) -> Result<()> {
    let (manifest, url) = (
        it.example.join("Cargo.toml"),
        format!("file://{}", it.workspace.root.display()),
    );
    std::fs::write(
        &manifest,
        std::fs::read_to_string(&manifest)?.replace("REPOSITORY_URL", &url),
    )?;
    std::os::unix::fs::symlink(it.workspace.hulse()?, it.root.join("hulse"))?;
    for line in ["test", "clippy --all-targets -- -D warnings"] {
        let mut cargo = cargo();
        cargo
            .args(line.split(' '))
            .current_dir(&it.example)
            .env_remove("HULSE_BIN");
        check(cargo.env("PATH", path_with(&it.root)))?;
    }
    Ok(())
}
