//! Checks the direction of the dependencies between crates.

use crate::workspace::{Workspace, metadata};
use anyhow::{Context, Result, bail};
use serde_json::Value;
use std::path::Path;

/// The layers, bottom to top. A crate may depend on its own layer and those below.
const LAYERS: [&str; 13] = [
    "base", "wire", "core", "storage", "client", "cluster", "server", "tools", "sim", "fixtures",
    "app", "xtask", "tests",
];

/// Checks that no crate depends on a higher layer. Dev-dependencies are exempt, because tests use
/// simulated I/O.
pub fn check(workspace: &Workspace) -> Result<()> {
    let layer_of = |path: &Value| {
        let path = Path::new(path.as_str()?)
            .strip_prefix(&workspace.root)
            .ok()?;
        LAYERS.iter().position(|layer| path.starts_with(layer))
    };
    let metadata = metadata(&workspace.root)?;
    let mut violations = Vec::new();
    for package in metadata["packages"].as_array().into_iter().flatten() {
        let layer = layer_of(&package["manifest_path"])
            .with_context(|| format!("{} is in no layer's folder", package["name"]))?;
        for used in package["dependencies"].as_array().into_iter().flatten() {
            if used["kind"] != "dev" && layer_of(&used["path"]) > Some(layer) {
                violations.push(format!("{} uses {}", package["name"], used["name"]));
            }
        }
    }
    if !violations.is_empty() {
        bail!(
            "crates that depend on a higher layer:\n{}",
            violations.join("\n")
        );
    }
    Ok(())
}
