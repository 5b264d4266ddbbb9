//! Sets `HULSE_VERSION` to the package's version, with the commit as build metadata: `1.2.3+0123abcd`.
//! Only this crate knows it, so that a commit rebuilds no other.

use std::path::Path;
use std::process::Command;

/// `git archive` replaces this with the commit (`export-subst` in `.gitattributes`).
const ARCHIVED: &str = "$Format:%H$";

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let commit = match ARCHIVED.starts_with('$') {
        true => checked_out(),
        false => Some(ARCHIVED.to_owned()),
    };
    let metadata = commit.map(|it| format!("+{it:.8}")).unwrap_or_default();
    let version = env!("CARGO_PKG_VERSION");
    println!("cargo::rustc-env=HULSE_VERSION={version}{metadata}");
}

fn checked_out() -> Option<String> {
    // A copy of the sources may lie in another project's repository.
    git(&["rev-parse", "--show-prefix"]).filter(|it| it == "app/hulse/")?;
    // The reflog also covers a branch that has no file of its own.
    let branch = git(&["rev-parse", "--symbolic-full-name", "HEAD"])?;
    for name in ["HEAD", "logs/HEAD", "reftable", &branch] {
        let path = git(&["rev-parse", "--git-path", name])?;
        // For a missing file, cargo would run this script at every build.
        if Path::new(&path).exists() {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}
