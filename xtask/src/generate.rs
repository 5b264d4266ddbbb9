//! `cargo xtask generate`: the files that are made from others.

pub mod configuration;
mod status;

use crate::report::Report;
use crate::workspace::Workspace;
use anyhow::{Result, ensure};

/// The path of a generated file and its generator.
type Generated = (&'static str, fn(&Workspace) -> Result<String>);

const FILES: [Generated; 2] = [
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
