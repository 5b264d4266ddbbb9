//! Runs the transcripts in `conversations/session/*.txt` and checks the session's output.
//! `UPDATE_CONVERSATIONS=1` rewrites the expectations; review the diff before committing.

mod notation;

use std::path::{Path, PathBuf};

#[test]
fn transcripts_match() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../conversations/session");
    let entries = std::fs::read_dir(&folder).expect("conversations/session");
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.expect("a file").path()).collect();
    files.retain(|file| file.extension().is_some_and(|extension| extension == "txt"));
    files.sort();
    assert!(
        files.len() >= 20,
        "transcripts are missing: {} found",
        files.len()
    );
    let update = std::env::var_os("UPDATE_CONVERSATIONS").is_some();
    let mut different = Vec::new();
    for file in files {
        let expected = std::fs::read_to_string(&file).expect("a readable transcript");
        let actual = play(&expected);
        if actual == expected {
            continue;
        }
        if update {
            std::fs::write(&file, &actual).expect("a writable folder");
        } else {
            let name = file
                .file_name()
                .unwrap_or_default()
                .to_string_lossy()
                .into_owned();
            different.push(format!("{name}: actual output:\n{actual}"));
        }
    }
    assert!(
        different.is_empty(),
        "{}\nrun with UPDATE_CONVERSATIONS=1 to accept the changes",
        different.join("\n\n")
    );
}

/// Returns the transcript with its expected lines replaced by the actual output.
fn play(expected: &str) -> String {
    let mut runner = notation::TranscriptRunner::new();
    let mut out = String::new();
    for line in expected.lines() {
        let is_expectation = ["B: ", "T< ", "D< ", "=> "]
            .iter()
            .any(|start| line.starts_with(start));
        if is_expectation {
            continue;
        }
        out += line;
        out += "\n";
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        for output in runner.play(line) {
            out += &output;
            out += "\n";
        }
    }
    out
}
