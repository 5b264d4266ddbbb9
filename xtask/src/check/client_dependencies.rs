//! Checks which packages `hulse-client` builds, and that it can be published.

use crate::run::{BUILD_TIMEOUT, LONG_TIMEOUT, cargo, run_checked};
use crate::workspace::Workspace;
use anyhow::{Result, ensure};
use std::collections::BTreeSet;
use std::time::UNIX_EPOCH;

/// The most packages without default features.
const PACKAGES_MAX: usize = 80;

/// The crates of the workspace that are published for it.
const PUBLISHED: [&str; 4] = [
    "hulse-client",
    "hulse-model",
    "hulse-pulsar-wire",
    "hulse-util",
];

/// Packages and builds those crates as a publication would, and uploads nothing.
pub fn publish_dry_run(workspace: &Workspace) -> Result<()> {
    let (mut command, target) = (cargo(), workspace.scratch("publish")?);
    command.args([
        "publish",
        "--dry-run",
        "--locked",
        "--allow-dirty",
        "--all-features",
    ]);
    command.args(PUBLISHED.map(|name| format!("--package={name}")));
    // See `check::package` for why the directory is new.
    command
        .arg("--target-dir")
        .arg(target.join(UNIX_EPOCH.elapsed()?.as_secs().to_string()));
    run_checked(command.current_dir(&workspace.root), BUILD_TIMEOUT)?;
    Ok(std::fs::remove_dir_all(target)?)
}

/// Without default features there are few packages, and none compiles C. Only the features that
/// need aws-lc bring it in.
pub fn check(workspace: &Workspace) -> Result<()> {
    let minimal = packages(workspace, "")?;
    let count = minimal.len();
    ensure!(
        count <= PACKAGES_MAX,
        "{count} packages, above {PACKAGES_MAX}: {minimal:?}"
    );
    for package in packages(
        workspace,
        "default,avro,opentelemetry,protobuf,schemars,tls-ring",
    )? {
        let name = package.split(' ').next().unwrap_or_default();
        ensure!(
            !name.starts_with("hulse") || PUBLISHED.contains(&name),
            "{name} would have to be published too"
        );
    }
    for (features, forbidden) in [
        ("", &["cc", "-sys"][..]),
        ("tls,oauth2", &["cc", "-sys"]),
        (
            "tls-ring,oauth2,zstd,avro,opentelemetry,protobuf,schemars",
            &["aws-lc-sys"],
        ),
    ] {
        for package in packages(workspace, features)? {
            let name = package.split(' ').next().unwrap_or_default();
            let is_forbidden = forbidden.iter().any(|it| name.ends_with(it));
            ensure!(!is_forbidden, "the features [{features}] build {package}");
        }
    }
    Ok(())
}

/// The names and versions of the packages for Linux. Other systems have `-sys` packages that only
/// declare the system's functions.
fn packages(workspace: &Workspace, features: &str) -> Result<BTreeSet<String>> {
    let mut command = cargo();
    command.args(["tree", "--locked", "--quiet", "--package", "hulse-client"]);
    command.args(["--no-default-features", "--features", features]);
    command.args(["--edges", "normal,build", "--prefix", "none"]);
    command.args(["--target", "x86_64-unknown-linux-gnu"]);
    let tree = run_checked(command.current_dir(&workspace.root), LONG_TIMEOUT)?;
    let package = |line: &str| line.split(" (").next().unwrap_or(line).to_owned();
    Ok(tree.lines().map(package).collect())
}
