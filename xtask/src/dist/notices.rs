//! The license notices of the libraries in the program. `cargo-bundle-licenses` finds their texts.

use crate::prepare;
use crate::run::{LONG_TIMEOUT, cargo, run_checked};
use crate::workspace::Workspace;
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::process::Command;
use std::sync::{Mutex, PoisonError};

/// The name of the file in each package that has the program.
pub const FILE: &str = "THIRD-PARTY-NOTICES";

const INTRODUCTION: &str = "\
The hulse program contains the libraries below, and Rust's standard library (MIT OR Apache-2.0).
Where a library offers a choice of licenses, Apache-2.0 is taken, or else MIT.
";

/// What the tool gives as the text of a crate that has no license file.
const NOT_FOUND: &str = "NOT FOUND";

const STANDARD_TEXT: &str = "\
These libraries are published without a license file. The standard text of the named license applies,
and their repositories name the copyright holders.";

/// The notices for the program of a Rust target.
pub fn text(workspace: &Workspace, target: &str) -> Result<String> {
    let mut tree = cargo();
    tree.args(["tree", "--locked", "--package", "hulse", "--target", target])
        .args(["--edges", "normal,no-proc-macro", "--prefix", "none"])
        .current_dir(&workspace.root);
    let tree = run_checked(&mut tree, LONG_TIMEOUT)?;
    render(&bundle(workspace)?, libraries_of(&tree))
}

/// The tool's list. It also has the libraries of other platforms, and of features that only tests use.
fn bundle(workspace: &Workspace) -> Result<Value> {
    // Several stages ask for it, and it takes ten seconds.
    static BUNDLE: Mutex<Option<Value>> = Mutex::new(None);
    let mut known = BUNDLE.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(bundle) = &*known {
        return Ok(bundle.clone());
    }
    let mut tool = Command::new(prepare::bundle_licenses()?);
    tool.args(["--format", "json", "--prefer", "Apache-2.0,MIT"])
        .env("RUST_LOG", "error")
        .current_dir(workspace.root.join("app/hulse"));
    let bundle = serde_json::from_str(&run_checked(&mut tool, LONG_TIMEOUT)?)?;
    Ok(known.insert(bundle).clone())
}

/// `NAME vVERSION` of each crate in the output of `cargo tree`, except for Hulse's own.
fn libraries_of(tree: &str) -> BTreeSet<String> {
    let lines = tree.lines().map(|line| line.trim_end_matches(" (*)"));
    // A crate of the workspace is followed by its path.
    let of_registry = lines.filter(|line| !line.is_empty() && !line.contains('('));
    of_registry.map(str::to_owned).collect()
}

/// Lists each license text once, after the libraries that have it.
fn render(bundle: &Value, mut unlisted: BTreeSet<String>) -> Result<String> {
    let field = |value: &Value, name: &str| value[name].as_str().unwrap_or_default().to_owned();
    let mut libraries_by_text = BTreeMap::<String, BTreeSet<String>>::new();
    let libraries = bundle["third_party_libraries"].as_array();
    for library in libraries.context("cargo-bundle-licenses has listed no libraries")? {
        let (name, version) = (
            field(library, "package_name"),
            field(library, "package_version"),
        );
        if !unlisted.remove(&format!("{name} v{version}")) {
            continue;
        }
        let (license, repository) = (field(library, "license"), field(library, "repository"));
        for found in library["licenses"].as_array().into_iter().flatten() {
            let text = match field(found, "text").trim_end() {
                NOT_FOUND => STANDARD_TEXT.to_owned(),
                text => text.to_owned(),
            };
            let line = format!("{name} {version} ({license}) {repository}");
            libraries_by_text.entry(text).or_default().insert(line);
        }
    }
    ensure!(unlisted.is_empty(), "no license was found for {unlisted:?}");
    let mut notices = INTRODUCTION.to_owned();
    for (text, libraries) in libraries_by_text {
        writeln!(notices, "\n{}", "=".repeat(100))?;
        for library in libraries {
            writeln!(notices, "{}", library.trim_end())?;
        }
        writeln!(notices, "\n{text}")?;
    }
    Ok(notices)
}

#[cfg(test)]
mod tests;
