use super::{FILES, file};
use std::collections::BTreeSet;

#[test]
fn every_file_in_the_directory_is_embedded() {
    let directory = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/web")).unwrap();
    let names = directory.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let names = BTreeSet::from_iter(names.filter(|name| !name.starts_with('.')));
    let embedded = BTreeSet::from_iter(FILES.iter().map(|file| file.0.to_owned()));
    assert_eq!(names, embedded);
}

#[test]
fn only_embedded_files_are_found() {
    assert!(file("").unwrap().bytes.starts_with(b"<!doctype html>"));
    for name in ["../Cargo.toml", "package.json", "MAIN.JS", "/"] {
        assert!(file(name).is_none(), "{name}");
    }
}
