//! `cargo xtask generate`: the files that are made from others.

pub mod configuration;
mod status;
mod workspace_hack;

use crate::report::Report;
use crate::run::{run_cargo, run_shown};
use crate::workspace::Workspace;
use anyhow::{Result, ensure};
use std::process::Command;

/// The path of a generated file and its generator.
type Generated = (&'static str, fn(&Workspace) -> Result<String>);

const FILES: [Generated; 3] = [
    (workspace_hack::MANIFEST, workspace_hack::manifest),
    ("docs/reference/status.md", status::page),
    ("docs/reference/configuration.md", configuration::page),
];

/// Writes the files.
pub fn write(workspace: &Workspace, report: &mut Report) {
    for (name, generate) in FILES {
        report.step(&format!("{name} is written"), || {
            Ok(std::fs::write(
                workspace.root.join(name),
                generate(workspace)?,
            )?)
        });
    }
    report.step(
        "the protobuf code and the page of warnings are written",
        || protobuf(workspace, &[]),
    );
}

/// Runs `xtask/codegen`, from the test build if there is one.
pub fn protobuf(workspace: &Workspace, arguments: &[&str]) -> Result<()> {
    const PROGRAM: &str = "hulse-codegen";
    if workspace.finished_test_build().is_none() {
        run_cargo(
            workspace,
            &["build", "--all-targets", "--package", PROGRAM],
            &[],
        )?;
    }
    run_shown(Command::new(workspace.target.join("debug").join(PROGRAM)).args(arguments))
}

/// Checks that the files match their sources.
pub fn check_up_to_date(workspace: &Workspace) -> Result<()> {
    for (name, generate) in FILES {
        let on_disk = std::fs::read_to_string(workspace.root.join(name)).unwrap_or_default();
        ensure!(
            on_disk == generate(workspace)?,
            "{name} is out of date: run `cargo xtask generate`"
        );
    }
    Ok(())
}
