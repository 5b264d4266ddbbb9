//! Creates a copy of the workspace with every mutant behind a runtime switch.

use super::Mutant;
use crate::workspace::Workspace;
use anyhow::{Context, Result, bail};
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// The byte range that a mutant replaces.
fn find_in(text: &str, mutant: &Mutant) -> Result<Range<usize>> {
    let Mutant { name, file, .. } = mutant;
    let from = match &mutant.after {
        None => 0,
        Some(after) => text
            .find(after)
            .with_context(|| format!("mutant {name}: {file} has no `{after}`"))?,
    };
    let mut matches = text[from..].match_indices(&mutant.find);
    let Some((first, found)) = matches.next() else {
        bail!("mutant {name}: {file} has no `{}` any more", mutant.find);
    };
    if mutant.after.is_none() && matches.next().is_some() {
        bail!("mutant {name}: {file} has `{found}` more than once: add an `after` line");
    }
    Ok(from + first..from + first + found.len())
}

/// Each file that has mutants, with them injected.
pub fn mutated_files<'a>(root: &Path, mutants: &'a [Mutant]) -> BTreeMap<&'a str, Result<String>> {
    let mut by_file: BTreeMap<&str, Vec<&Mutant>> = BTreeMap::new();
    for mutant in mutants {
        by_file.entry(&mutant.file).or_default().push(mutant);
    }
    BTreeMap::from_iter(by_file.into_iter().map(|(file, mutants)| {
        let text = std::fs::read_to_string(root.join(file)).with_context(|| file.to_owned());
        (file, text.and_then(|text| inject(text, &mutants)))
    }))
}

/// Copies all files that git does not ignore, injects the mutants and returns the copy's path.
pub fn inject_all(workspace: &Workspace, mutants: &[Mutant]) -> Result<PathBuf> {
    let copy = workspace.target.join("mutants");
    let mut mutated = mutated_files(&workspace.root, mutants);
    for file in &workspace.files()? {
        let mut bytes = match mutated.remove(file.as_str()) {
            Some(text) => text?.into_bytes(),
            None => std::fs::read(workspace.root.join(file))?,
        };
        if file == "Cargo.toml" {
            bytes = patch_manifest(str::from_utf8(&bytes)?).into_bytes();
        }
        let to = copy.join(file);
        // Keep the modification time of unchanged files to avoid rebuilds.
        if std::fs::read(&to).is_ok_and(|before| before == bytes) {
            continue;
        }
        if let Some(folder) = to.parent() {
            std::fs::create_dir_all(folder)?;
        }
        std::fs::write(&to, bytes).with_context(|| to.display().to_string())?;
    }
    Ok(copy)
}

/// Patches the manifest instead of setting RUSTFLAGS, which would rebuild all dependencies.
fn patch_manifest(text: &str) -> String {
    // Branches that are never taken are not worth a warning.
    let lints = "[workspace.lints.rust]";
    text.replace(lints, &format!("{lints}\nwarnings = \"allow\""))
}

fn inject(mut text: String, mutants: &[&Mutant]) -> Result<String> {
    let mut matches = Vec::new();
    for mutant in mutants {
        matches.push((find_in(&text, mutant)?, *mutant));
    }
    // Replace from the end so that earlier offsets stay valid.
    matches.sort_by_key(|(range, _)| std::cmp::Reverse(range.start));
    for pair in matches.windows(2) {
        if pair[1].0.end > pair[0].0.start {
            bail!("mutants {} and {} overlap", pair[0].1.name, pair[1].1.name);
        }
    }
    for (range, mutant) in matches {
        text.replace_range(range, &switch_code(mutant));
    }
    Ok(text)
}

fn switch_code(mutant: &Mutant) -> String {
    let Mutant {
        name, find, put, ..
    } = mutant;
    let is_on = format!(
        "{{ static ON: std::sync::LazyLock<bool> = std::sync::LazyLock::new(|| \
         std::env::var(\"HULSE_MUTANT\").is_ok_and(|on| on == \"{name}\")); *ON }}"
    );
    match find.ends_with(';') {
        true => format!("if {is_on} {{ {put} }} else {{ {find} }}"),
        false => format!("(if {is_on} {{ {put} }} else {{ {find} }})"),
    }
}

#[cfg(test)]
mod tests;
