//! Runs the transcripts in `conversations/broker` and the client recordings in
//! `conversations/recorded`, with one shard and with three. `UPDATE_CONVERSATIONS=1` rewrites the
//! transcripts' expectations; review the diff before committing.

mod costs;
mod recorded;
mod runner;

use runner::TranscriptRunner;
use std::path::{Path, PathBuf};

#[test]
fn client_recordings_replay() {
    let mut failures = Vec::new();
    let files = files_in("recorded");
    assert!(
        files.len() >= 115,
        "recordings are missing: {}",
        files.len()
    );
    for file in files {
        let text = std::fs::read_to_string(&file).expect("a recording");
        for shards in [1, 3] {
            if let Err(problem) = recorded::play(&text, shards) {
                failures.push(format!("{}, {shards} shards: {problem}", file.display()));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

#[test]
fn transcripts_match_with_one_and_three_shards() {
    let files = files_in("broker");
    assert!(
        files.len() >= 35,
        "transcripts are missing: {} found",
        files.len()
    );
    let update = std::env::var_os("UPDATE_CONVERSATIONS").is_some();
    let mut different = Vec::new();
    for file in files {
        let name = file
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        let expected = std::fs::read_to_string(&file).expect("a readable transcript");
        let with_one = play(&name, &expected, 1);
        let with_three = play(&name, &expected, 3);
        assert_eq!(
            with_one, with_three,
            "{name}: output differs with three shards"
        );
        if with_one == expected {
            continue;
        }
        if update {
            std::fs::write(&file, &with_one).expect("a writable folder");
        } else {
            different.push(format!("{name}: actual output:\n{with_one}"));
        }
    }
    assert!(
        different.is_empty(),
        "{}\nrun with UPDATE_CONVERSATIONS=1 to accept the changes",
        different.join("\n\n")
    );
}

fn files_in(folder: &str) -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../conversations")
        .join(folder);
    let entries = std::fs::read_dir(&folder).expect("a transcript folder");
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.expect("a file").path()).collect();
    files.retain(|file| file.extension().is_some_and(|extension| extension == "txt"));
    files.sort();
    files
}

/// Returns the transcript with its expected lines replaced by the actual output.
fn play(name: &str, expected: &str, shards: usize) -> String {
    let mut runner = TranscriptRunner::new(shards);
    let mut out = String::new();
    for line in expected.lines() {
        if line.starts_with("=> ") {
            continue;
        }
        out += line;
        out += "\n";
        let input = line.split_once('#').map_or(line, |(input, _)| input).trim();
        if input.is_empty() {
            continue;
        }
        let output = runner
            .play(input)
            .unwrap_or_else(|problem| panic!("{name}: {input:?}: {problem}"));
        for line in output {
            out += &format!("=> {line}\n");
        }
    }
    runner.check();
    out
}
