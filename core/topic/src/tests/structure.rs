//! The layering that the crate documentation describes, and the size of a topic.

use std::path::{Path, PathBuf};

const COMPONENTS: [&str; 7] = [
    "backlog",
    "compaction",
    "dispatch",
    "ledgers",
    "publish",
    "stats",
    "subscription",
];

fn source_files(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    paths
        .flat_map(|path| match path.is_dir() {
            true => source_files(&path),
            false => vec![path],
        })
        .collect()
}

/// The identifiers in a source file, without comments and string literals.
fn identifiers(source: &str) -> Vec<String> {
    let lines = source
        .lines()
        .filter(|line| !line.trim_start().starts_with("//"));
    let code = lines.collect::<Vec<_>>().join("\n");
    let outside_strings = code.split('"').step_by(2);
    outside_strings
        .flat_map(|part| part.split(|c: char| !c.is_alphanumeric() && c != '_'))
        .map(str::to_owned)
        .collect()
}

/// The files of the module `folder` that use one of `names`.
fn files_naming(folder: &str, names: &[&str]) -> Vec<PathBuf> {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut files = source_files(&source.join(folder));
    files.push(source.join(folder).with_extension("rs"));
    files.retain(|file| {
        let used = identifiers(&std::fs::read_to_string(file).unwrap());
        used.iter().any(|name| names.contains(&name.as_str()))
    });
    files
}

#[test]
fn components_do_not_name_the_layers_above() {
    for folder in COMPONENTS {
        let found = files_naming(folder, &["Topic", "LoadedTopic", "Lifecycle"]);
        assert!(found.is_empty(), "{found:?}");
    }
}

#[test]
fn each_layer_names_only_those_below() {
    let found = files_naming("loaded", &["Topic", "Lifecycle"]);
    assert!(found.is_empty(), "{found:?}");
    let found = files_naming("lifecycle", &["Topic"]);
    assert!(found.is_empty(), "{found:?}");
    assert!(!files_naming("lifecycle", &["LoadedTopic"]).is_empty());
}

/// A broker may hold hundreds of thousands of idle topics.
#[test]
fn a_topic_stays_small() {
    let size = size_of::<crate::Topic>();
    assert!(size <= 1960, "{size} bytes");
}
