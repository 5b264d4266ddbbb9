//! Fetches and builds what later test stages need while the first stages run.

use crate::run::{BUILD_TIMEOUT, is_installed, run_checked};
use crate::workspace::Workspace;
use crate::{client_compat, pulsar};
use anyhow::{Context, Result};
use std::path::PathBuf;
use std::process::Command;

/// Small programs that the stages run. Each is in the Debian package of the same name.
const SYSTEM_TOOLS: [&str; 5] = ["bc", "chromium", "curl", "shellcheck", "strace"];

/// Installs the missing system tools with apt-get. That requires root, as in a CI container; without
/// it, the stages that need a missing tool are reported as skipped.
pub fn install_system_tools() {
    let missing: Vec<&str> = SYSTEM_TOOLS
        .into_iter()
        .filter(|tool| !is_installed(tool))
        .collect();
    if missing.is_empty() || !is_installed("apt-get") {
        return;
    }
    println!("installing {} with apt-get", missing.join(", "));
    let apt = |arguments: &[&str]| {
        let mut command = Command::new("apt-get");
        run_checked(command.arg("-qq").args(arguments), BUILD_TIMEOUT)
    };
    let install = ["install", "--yes", "--no-install-recommends"];
    let install = [&install, &missing[..]].concat();
    if let Err(error) = apt(&["update"]).and_then(|_| apt(&install)) {
        println!("{error:#}");
    }
}

/// Makes sure that `oracle/cluster` finds etcd. Debian's package is only unpacked into the script's
/// cache, because installing it would start a system service.
pub fn etcd() -> Result<()> {
    let unpacked = pulsar::cache()?.join("etcd-server");
    if is_installed("etcd") || is_installed(unpacked.join("usr/bin/etcd")) {
        return Ok(());
    }
    unpack("etcd-server")
        .context("etcd is not on the PATH, and Debian's etcd-server could not be downloaded")
}

/// The path of `etcdctl` from Debian's package, which can also restore snapshots.
pub fn etcdctl() -> Result<PathBuf> {
    let unpacked = pulsar::cache()?.join("etcd-client/usr/bin/etcdctl");
    if !unpacked.exists() {
        unpack("etcd-client").context("Debian's etcd-client could not be downloaded")?;
    }
    Ok(unpacked)
}

/// Makes sure that the tests find `nats-server`, in the same way as etcd.
pub fn nats_server() -> Result<()> {
    if hulse_test_servers::Nats::binary().is_ok() {
        return Ok(());
    }
    unpack("nats-server")
        .context("nats-server is not installed, and Debian's package could not be downloaded")
}

/// Unpacks a Debian package into the cache.
fn unpack(package: &str) -> Result<()> {
    let unpacked = pulsar::cache()?.join(package);
    let download = tempfile::tempdir()?;
    let run = |script: &str| {
        let mut command = Command::new("sh");
        command.args(["-ec", script]).arg(&unpacked);
        run_checked(command.current_dir(download.path()), BUILD_TIMEOUT)
    };
    let fetch = format!("apt-get -qq download {package}");
    run(&fetch)
        .or_else(|_| run(&format!("apt-get -qq update; {fetch}")))
        .and_then(|_| run(r#"mkdir -p "$0"; dpkg-deb --extract *.deb "$0""#))
        .map(drop)
}

/// Runs `work` while fetching the client libraries and Apache Pulsar. Failures are ignored; the
/// stage that needs a download retries it and reports the error.
pub fn in_background<T>(workspace: &Workspace, work: impl FnOnce() -> T) -> T {
    std::thread::scope(|scope| {
        scope.spawn(|| {
            client_compat::prepare_all(workspace, &[]);
            // Not in parallel: two Maven processes would write to the same local repository.
            pulsar::fetch(workspace).ok();
            hulse_test_servers::fetch().ok();
            etcd().ok();
            etcdctl().ok();
            nats_server().ok();
            crate::offload::minio_binary().ok();
            crate::deploy::Tools::find().ok();
        });
        work()
    })
}
