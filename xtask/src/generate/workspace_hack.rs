//! Generates the dependencies of `xtask/workspace-hack`.

use crate::workspace::{Workspace, metadata};
use anyhow::{Context, Result};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

pub const MANIFEST: &str = "xtask/workspace-hack/Cargo.toml";
const SECTION: &str = "[dependencies]\n";

/// The manifest with every library that another crate names, and all the features that they ask for.
pub fn manifest(workspace: &Workspace) -> Result<String> {
    let metadata = metadata(&workspace.root)?;
    let others = items(&metadata["packages"]).filter(|it| it["name"] != "hulse-workspace-hack");
    let mut libraries = BTreeMap::<&str, BTreeSet<&str>>::new();
    for used in others.flat_map(|package| items(&package["dependencies"])) {
        let features = Vec::from_iter(items(&used["features"]).filter_map(Value::as_str));
        // With a crate of a higher layer, a test would wait for code that it does not use.
        let is_low = |path| {
            ["base", "wire"]
                .iter()
                .any(|it| Path::new(path).starts_with(workspace.root.join(it)))
        };
        if used["path"]
            .as_str()
            .is_none_or(|path| is_low(path) && !features.is_empty())
        {
            let name = used["name"].as_str().context("a dependency has no name")?;
            libraries.entry(name).or_default().extend(features);
        }
    }
    let old = std::fs::read_to_string(workspace.root.join(MANIFEST))?;
    let (head, _) = old
        .split_once(SECTION)
        .context("the manifest has no dependencies")?;
    let mut text = format!("{head}{SECTION}");
    for (name, features) in libraries {
        text += &match &Vec::from_iter(features)[..] {
            [] => format!("{name}.workspace = true\n"),
            features => format!("{name} = {{ workspace = true, features = {features:?} }}\n"),
        };
    }
    Ok(text)
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}
