//! `cargo xtask test platforms`: builds the tarball for each Linux platform, and runs the kill test on it
//! with the oldest glibc that is supported. QEMU emulates the other processor. For macOS it only type-checks.

use super::{dist, kills};
use anyhow::Result;
use std::os::unix::fs::PermissionsExt;
use xtask::dist::platform::{GLIBC, PLATFORMS, Platform};
use xtask::dist::{Distribution, tarball};
use xtask::prepare;
use xtask::report::Report;
use xtask::workspace::Workspace;

const KILLS: u32 = 30;

/// Options of `cargo xtask test platforms`.
#[derive(clap::Args)]
pub struct Options {
    /// Only Linux on this processor, or only macOS.
    #[arg(long, value_parser = ["x86_64", "aarch64", "macos"])]
    only: Option<String>,
}

/// Tests the selected platforms.
pub fn run(workspace: &Workspace, options: &Options, report: &mut Report) -> Result<()> {
    let is_selected = |name| options.only.as_ref().is_none_or(|it| it == name);
    if let Some(macos) = PLATFORMS
        .iter()
        .rfind(|it| it.os == "macos" && is_selected(it.os))
    {
        report.step("the program type-checks for macOS", || {
            macos.check(workspace)
        });
    }
    for platform in PLATFORMS
        .iter()
        .filter(|it| it.os == "linux" && is_selected(it.arch))
    {
        let loader = match loader(platform) {
            Ok(loader) => loader,
            Err(reason) => {
                report.skip(platform.target, &format!("{reason:#}"));
                continue;
            }
        };
        let package = tarball(workspace, &Distribution::build(workspace, platform)?)?;
        let directory = tempfile::tempdir()?;
        let (hulse, script) = (
            dist::unpack(&package, directory.path())?,
            directory.path().join("hulse"),
        );
        std::fs::write(
            &script,
            format!("#!/bin/sh\nexec {loader} '{}' \"$@\"\n", hulse.display()),
        )?;
        std::fs::set_permissions(&script, PermissionsExt::from_mode(0o755))?;
        println!("\n== {} with glibc {GLIBC}", platform.target);
        kills::run_on(workspace, &script, KILLS, 1, report);
    }
    Ok(())
}

/// The words of a shell command that runs a program with that glibc.
fn loader(platform: &Platform) -> Result<String> {
    let root = prepare::sysroot(platform.arch, GLIBC)?;
    let root = root.display();
    Ok(match platform.is_host() {
        true => format!("'{root}/lib64/ld-{GLIBC}.so' --library-path '{root}/lib64'"),
        false => format!("'{}' -L '{root}'", prepare::qemu(platform.arch)?.display()),
    })
}
