//! Downloads the servers and tools that the test stages need.

use crate::cli::names::DEFAULT_CLIENT;
use crate::client_setup;
use crate::run::{BUILD_TIMEOUT, cargo, is_installed, run_checked};
use crate::workspace::Workspace;
use anyhow::{Context, Result};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};

/// Small programs that the stages run, with their Debian packages.
const SYSTEM_TOOLS: [(&str, &str); 7] = [
    ("bc", "bc"),
    ("chromium", "chromium"),
    ("curl", "curl"),
    ("ip", "iproute2"),
    ("openssl", "openssl"),
    ("shellcheck", "shellcheck"),
    ("strace", "strace"),
];

/// Installs the missing system tools with apt-get. That requires root, as in a CI container; without
/// it, the stages that need a missing tool are reported as skipped.
pub fn install_system_tools() {
    let missing: Vec<&str> = SYSTEM_TOOLS
        .into_iter()
        .filter(|(program, _)| !is_installed(program))
        .map(|(_, package)| package)
        .collect();
    if missing.is_empty() || !is_installed("apt-get") {
        return;
    }
    if let Err(error) = apt_install(&missing) {
        println!("{error:#}");
    }
}

/// Installs Debian packages.
pub fn apt_install(packages: &[&str]) -> Result<()> {
    println!("installing {} with apt-get", packages.join(", "));
    let apt = |arguments: &[&str]| {
        let mut command = Command::new("apt-get");
        run_checked(command.arg("-qq").args(arguments), BUILD_TIMEOUT)
    };
    apt(&["update"])?;
    apt(&[&["install", "--yes", "--no-install-recommends"], packages].concat()).map(drop)
}

/// Makes sure that `oracle/cluster` finds etcd. Debian's package is only unpacked into the script's
/// cache, because installing it would start a system service.
pub fn etcd() -> Result<()> {
    let unpacked = cache()?.join("etcd-server");
    if is_installed("etcd") || is_installed(unpacked.join("usr/bin/etcd")) {
        return Ok(());
    }
    unpack("etcd-server")
        .context("etcd is not on the PATH, and Debian's etcd-server could not be downloaded")
}

/// The path of Debian's `etcd`.
pub fn etcd_program() -> Result<PathBuf> {
    let unpacked = cache()?.join("etcd-server/usr/bin/etcd");
    if !unpacked.exists() {
        unpack("etcd-server").context("Debian's etcd-server could not be downloaded")?;
    }
    Ok(unpacked)
}

/// The path of `etcdctl` from Debian's package, which can also restore snapshots.
pub fn etcdctl() -> Result<PathBuf> {
    let unpacked = cache()?.join("etcd-client/usr/bin/etcdctl");
    if !unpacked.exists() {
        unpack("etcd-client").context("Debian's etcd-client could not be downloaded")?;
    }
    Ok(unpacked)
}

/// The path of `prometheus`, from Debian's package unless it is on the PATH.
pub fn prometheus() -> Result<PathBuf> {
    if is_installed("prometheus") {
        return Ok("prometheus".into());
    }
    unpack("prometheus").context("Debian's prometheus could not be downloaded")?;
    Ok(cache()?.join("prometheus/usr/bin/prometheus"))
}

/// Makes sure that the tests find `nats-server`, in the same way as etcd.
pub fn nats_server() -> Result<()> {
    let places = [
        "nats-server".into(),
        "/usr/sbin/nats-server".into(),
        cache()?.join("nats-server/usr/sbin/nats-server"),
    ];
    if std::env::var_os("HULSE_TEST_NATS_SERVER").is_some() || places.iter().any(is_installed) {
        return Ok(());
    }
    unpack("nats-server")
        .context("nats-server is not installed, and Debian's package could not be downloaded")
}

/// Unpacks a Debian package into the cache, unless it is there.
fn unpack(package: &str) -> Result<()> {
    // Stages run on several threads.
    static UNPACKING: Mutex<()> = Mutex::new(());
    const SCRIPT: &str = r#"[ ! -e "$0/usr" ] || exit 0
        rm -rf "$0" "$0.new"; mkdir -p "$0.new"; cd "$0.new"
        apt-get -qq download "$1" || { apt-get -qq update; apt-get -qq download "$1"; }
        dpkg-deb --extract ./*.deb .; rm ./*.deb; mv "$0.new" "$0""#;
    let _guard = UNPACKING.lock().unwrap_or_else(PoisonError::into_inner);
    let mut command = Command::new("sh");
    command
        .args(["-ec", SCRIPT])
        .arg(cache()?.join(package))
        .arg(package);
    run_checked(&mut command, BUILD_TIMEOUT).map(drop)
}

/// The MinIO server.
pub fn minio_binary() -> Result<PathBuf> {
    from_conda_forge("minio", "minio", &["minio-server"])
}

/// The path of `postgres`, beside which are its tools. Unless it is on the PATH or Debian's package is
/// installed, it goes into `prefix`: root must run it as another user, who cannot read the cache.
pub fn postgres(prefix: &Path) -> Result<PathBuf> {
    let debian = std::fs::read_dir("/usr/lib/postgresql")
        .into_iter()
        .flatten()
        .flatten();
    let debian = debian.map(|version| version.path().join("bin/postgres"));
    match std::iter::once("postgres".into())
        .chain(debian)
        .find(|it| is_installed(it))
    {
        Some(installed) => Ok(installed),
        None => from_conda_forge("postgres", &prefix.to_string_lossy(), &["postgresql"]),
    }
}

/// `helm` or `docker-compose`.
pub fn deployment_tool(program: &str) -> Result<PathBuf> {
    from_conda_forge(
        program,
        "deployment-tools",
        &["kubernetes-helm", "docker-compose"],
    )
}

/// The linter of GitHub's workflows.
pub fn actionlint() -> Result<PathBuf> {
    from_conda_forge("actionlint", "actionlint", &["actionlint"])
}

/// The checker of the dependencies' licenses.
pub fn cargo_deny() -> Result<PathBuf> {
    from_conda_forge("cargo-deny", "cargo-deny", &["cargo-deny"])
}

/// `cargo-bundle-licenses`, which is built into the cache. It runs too briefly to be worth optimizing.
pub fn bundle_licenses() -> Result<PathBuf> {
    const PACKAGE: &str = "cargo-bundle-licenses@5.0.0";
    let root = cache()?.join(PACKAGE);
    let program = root.join("bin/cargo-bundle-licenses");
    if !program.exists() {
        let mut install = cargo();
        install.args(["install", "--locked", "--debug", PACKAGE, "--root"]);
        install.arg(root).env("CARGO_PROFILE_DEV_DEBUG", "false");
        run_checked(&mut install, BUILD_TIMEOUT)?;
    }
    Ok(program)
}

/// `kubectl`, `kube-apiserver` or `kube-controller-manager`.
pub fn kubernetes_tool(program: &str) -> Result<PathBuf> {
    from_conda_forge(
        program,
        "kubernetes",
        &["kubernetes-server", "kubernetes-client"],
    )
}

/// The version in `.python-version`, the newest for which `pulsar-client` has a build.
pub const PYTHON_VERSION: &str = include_str!("../../.python-version").trim_ascii();

/// Creates a virtual environment of this version of Python, from the PATH, pyenv or conda-forge.
pub fn python_environment(version: &str, directory: &Path) -> Result<()> {
    // Stages run on several threads.
    static INSTALLING: Mutex<()> = Mutex::new(());
    let create = |python: &Path| {
        let mut command = Command::new(python);
        command.args(["-m", "venv", "--clear"]).arg(directory);
        run_checked(command.env("PYENV_VERSION", version), BUILD_TIMEOUT).map(drop)
    };
    let program = format!("python{version}");
    if create(program.as_ref()).is_ok() {
        return Ok(());
    }
    let _guard = INSTALLING.lock().unwrap_or_else(PoisonError::into_inner);
    let prefix = cache()?.join(&program);
    let of_conda = prefix.join("bin").join(&program);
    if !is_installed(&of_conda) {
        conda_create(&prefix, &[&format!("python={version}")])
            .with_context(|| format!("{program} with its venv module is not on the PATH"))?;
    }
    create(&of_conda)
}

/// The directory of `cargo-zigbuild`, and of a Python that has Zig. Both come from their makers on PyPI.
pub fn zigbuild() -> Result<PathBuf> {
    let home = cache()?.join("zigbuild");
    let mut venv = Command::new("python3");
    let mut pip = Command::new(home.join("bin/python"));
    pip.args([
        "-m",
        "pip",
        "install",
        "--quiet",
        "cargo-zigbuild==0.25.1",
        "ziglang==0.17.1",
    ]);
    run_checked(venv.args(["-m", "venv"]).arg(&home), BUILD_TIMEOUT)
        .and_then(|_| run_checked(&mut pip, BUILD_TIMEOUT))
        .context("Zig could not be installed with Python's venv and pip; --hulse packages an existing binary")?;
    Ok(home.join("bin"))
}

/// An `llvm-profdata` of rustc's major version of LLVM: that of rustup's `llvm-tools`, the PATH or conda-forge.
pub fn llvm_profdata() -> Result<PathBuf> {
    let ask =
        |program: &Path, option| run_checked(Command::new(program).arg(option), BUILD_TIMEOUT);
    let version = ask("rustc".as_ref(), "-vV")?;
    let llvm = version.split("LLVM version: ").nth(1);
    let major = llvm
        .and_then(|it| it.split('.').next())
        .context("rustc names no LLVM version")?;
    let libraries = ask("rustc".as_ref(), "--print=target-libdir")?;
    let of_rustup = Path::new(libraries.trim()).join("../bin/llvm-profdata");
    let prefix = cache()?.join(format!("llvm-tools-{major}"));
    let of_conda = prefix.join("bin/llvm-profdata");
    for program in [of_rustup.clone(), "llvm-profdata".into(), of_conda.clone()] {
        if ask(&program, "--version").is_ok_and(|it| it.contains(&format!("version {major}."))) {
            return Ok(program);
        }
    }
    // conda-forge can be a version behind rustc, but not every toolchain is from rustup.
    let mut rustup = Command::new("rustup");
    rustup.args(["component", "add", "llvm-tools"]);
    if run_checked(&mut rustup, BUILD_TIMEOUT).is_ok() && of_rustup.exists() {
        return Ok(of_rustup);
    }
    conda_create(&prefix, &[&format!("llvm-tools={major}")]).with_context(|| {
        format!("llvm-profdata {major} is missing; `rustup component add llvm-tools` installs it")
    })?;
    Ok(of_conda)
}

/// The root of a file system with this version of glibc, for an `x86_64` or `aarch64` processor.
pub fn sysroot(arch: &str, glibc: &str) -> Result<PathBuf> {
    let folder = format!("sysroot-{arch}-{glibc}");
    let root = cache()?
        .join(&folder)
        .join(format!("{arch}-conda-linux-gnu/sysroot"));
    if !root.exists() {
        let package = format!("sysroot_linux-{}={glibc}", arch.replace("x86_", ""));
        conda_create(&cache()?.join(folder), &[&package])?;
    }
    Ok(root)
}

/// The path of QEMU's emulator for programs of another processor.
pub fn qemu(arch: &str) -> Result<PathBuf> {
    unpack("qemu-user-static").context("Debian's qemu-user-static could not be downloaded")?;
    Ok(cache()?.join(format!("qemu-user-static/usr/bin/qemu-{arch}-static")))
}

/// A program of the PATH, or else of these packages, which are installed into a folder of the cache.
fn from_conda_forge(program: &str, folder: &str, packages: &[&str]) -> Result<PathBuf> {
    if is_installed(program) {
        return Ok(program.into());
    }
    let prefix = cache()?.join(folder);
    let binary = prefix.join("bin").join(program);
    if !is_installed(&binary) {
        conda_create(&prefix, packages).with_context(|| format!("{program} is not on the PATH"))?;
    }
    Ok(binary)
}

fn conda_create(prefix: &Path, packages: &[&str]) -> Result<()> {
    let mut command = Command::new("micromamba");
    command
        .args(["create", "--yes", "--quiet", "--prefix"])
        .arg(prefix);
    command.args(["--override-channels", "--channel", "conda-forge"]);
    run_checked(command.args(packages), BUILD_TIMEOUT)
        .map(drop)
        .context("micromamba failed")
}

/// Fetches the jars of Apache's servers, and returns the directory of Pulsar's own.
pub fn pulsar_jars(workspace: &Workspace) -> Result<PathBuf> {
    let mut command = Command::new(workspace.root.join("oracle/cluster"));
    run_checked(command.arg("fetch").arg(cache()?), BUILD_TIMEOUT)?;
    Ok(cache()?.join("lib-4.0.8"))
}

/// The directory in which the scripts in `oracle/` keep their downloads.
pub fn cache() -> Result<PathBuf> {
    Ok(
        match std::env::var_os("ORACLE_CACHE").filter(|path| !path.is_empty()) {
            Some(cache) => PathBuf::from(cache),
            None => std::env::home_dir()
                .context("there is no home directory")?
                .join(".cache/pulsar-oracle"),
        },
    )
}

/// Runs `work` while fetching the clients and servers of the default or the short tier. Failures are
/// ignored; the stage that needs a download retries it and reports the error.
pub fn in_background<T>(workspace: &Workspace, is_default: bool, work: impl FnOnce() -> T) -> T {
    std::thread::scope(|scope| {
        scope.spawn(|| {
            etcd().ok();
            etcdctl().ok();
            if is_default {
                client_setup::prepare_all(workspace, &[DEFAULT_CLIENT.to_owned()]);
                return;
            }
            client_setup::prepare_all(workspace, &[]);
            // Not in parallel: two Maven processes would write to the same local repository.
            pulsar_jars(workspace).ok();
            nats_server().ok();
            prometheus().ok();
            minio_binary().ok();
            deployment_tool("helm").ok();
            deployment_tool("docker-compose").ok();
            actionlint().ok();
        });
        work()
    })
}
