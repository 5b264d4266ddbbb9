//! `cargo xtask test etcd`: the crates' tests on etcd, with a later release than Debian's.

use anyhow::Result;
use std::path::PathBuf;
use std::process::Command;
use xtask::artifacts::Tests;
use xtask::prepare;
use xtask::report::Report;
use xtask::run::{BUILD_TIMEOUT, is_installed, run_checked};
use xtask::workspace::Workspace;

/// The release in `deploy/`, and one of the next series.
const RELEASES: [&str; 2] = ["3.5.36", "3.6.17"];

const MODULE: &str = "go.etcd.io/etcd/server/v3";

/// Runs the tests with each release first on the `PATH`.
pub fn run(workspace: &Workspace, report: &mut Report) {
    for release in RELEASES {
        let name = format!("etcd {release}: the metadata store, brokers and bookies");
        if !is_installed("go") {
            report.skip(&name, "go is needed to build etcd and is not on the PATH");
            continue;
        }
        report.step(&name, || {
            let path = format!("{}:{}", build(release)?.display(), std::env::var("PATH")?);
            workspace.test_build()?.run(&Tests {
                beside: &[],
                packages: &["hulse-remote-metadata", "hulse"],
                module: "servers::",
                filters: &["etcd"],
                options: &["--ignored"],
                environment: &[("PATH", &path)],
            })
        });
    }
}

/// The program of the release in `deploy/`.
pub fn deployed_release() -> Result<PathBuf> {
    Ok(build(RELEASES[0])?.join("etcd"))
}

/// Returns the directory of the binary. `go install` refuses the module's `replace` directives, so
/// it is built as a dependency of an empty module.
fn build(release: &str) -> Result<PathBuf> {
    let directory = prepare::cache()?.join(format!("etcd-{release}"));
    if !is_installed(directory.join("etcd")) {
        std::fs::create_dir_all(&directory)?;
        std::fs::write(directory.join("go.mod"), "module tests\n")?;
        let get = ["get", &format!("{MODULE}@v{release}")];
        for arguments in [&get[..], &["build", "-mod=mod", "-o", "etcd", MODULE]] {
            let mut go = Command::new("go");
            run_checked(go.args(arguments).current_dir(&directory), BUILD_TIMEOUT)?;
        }
    }
    Ok(directory)
}
