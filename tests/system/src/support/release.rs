//! Builds programs of released commits from the repository's history.

use anyhow::{Context, Result};
use std::path::PathBuf;
use std::process::Command;
use xtask::run::{BUILD_TIMEOUT, LONG_TIMEOUT, cargo, run_checked};
use xtask::workspace::Workspace;

/// The commit of the first release with a cluster and `hulse-client`.
pub const FIRST_CLUSTER: &str = "94fa7a3f";
/// The commit of the first release with transactions.
pub const FIRST_TRANSACTIONS: &str = "cbe4df1f";
/// The commit of the last release before `hulse cluster generate`.
pub const BEFORE_GENERATE: &str = "0acb6bd6";

/// The program of a package of the same name. It is kept between runs.
pub fn program(
    workspace: &Workspace,
    commit: &str,
    name: &str,
    is_optimized: bool,
) -> Result<PathBuf> {
    let directory = workspace.target.join(format!("xtask/release-{commit}"));
    let folder = if is_optimized { "release" } else { "debug" };
    let binary = directory.join("target").join(folder).join(name);
    if !binary.exists() {
        std::fs::create_dir_all(&directory)?;
        let mut unpack = Command::new("sh");
        unpack.args([
            "-ec",
            &format!(r#"git archive -o "$0.tar" {commit}; tar -xf "$0.tar" -C "$0""#),
        ]);
        run_checked(
            unpack.arg(&directory).current_dir(&workspace.root),
            LONG_TIMEOUT,
        )
        .with_context(|| format!("this clone lacks the commit {commit}"))?;
        let mut build = cargo();
        build.args(["build", "--locked", "--target-dir", "target"]);
        build.args(["--package", name]);
        build.args(is_optimized.then_some("--release"));
        run_checked(build.current_dir(&directory), BUILD_TIMEOUT)?;
    }
    Ok(binary)
}
