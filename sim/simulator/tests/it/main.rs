//! The simulator's commands.

#![cfg(target_os = "linux")]

use std::process::Command;

const ENTRY_SYNC: &str = "sync_data log/segments/*.seg (entries)";

/// Whether it succeeds, and its standard output.
fn simulate(arguments: &[&str]) -> (bool, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_hulse-simulator"));
    let output = command.args(arguments).output().unwrap();
    (
        output.status.success(),
        String::from_utf8(output.stdout).unwrap(),
    )
}

#[test]
fn a_seed_gives_the_same_run_with_and_without_a_trace() {
    let switches = "cluster,regions,shards,partitions,key-shared,chunks,schemas,offload,transactions,\
                    dead-letters,broker-kills,metadata-timeouts";
    let digest = |more: &[&str]| {
        let (is_success, output) = simulate(&[&["run", "--only", switches], more].concat());
        assert!(is_success, "{output}");
        output.split(['(', ')']).nth(1).unwrap().to_owned()
    };
    let first = digest(&["--seed", "1"]);
    assert_eq!(digest(&["--seed", "1", "--trace"]), first);
    assert_ne!(digest(&["--seed", "2"]), first);
}

#[test]
fn a_skipped_sync_is_found_and_the_seed_shrinks() {
    let (is_success, output) = simulate(&[
        "cuts",
        "--seeds",
        "10",
        "--without",
        ENTRY_SYNC,
        "--only",
        "shared,delays",
    ]);
    assert!(
        !is_success && output.contains("INVARIANT VIOLATED"),
        "{output}"
    );
    let is_shrunk = |count| output.contains(&format!("shrunk to {count} switches"));
    assert!(is_shrunk(0) || is_shrunk(1), "{output}");
}

#[test]
fn a_search_fails_if_it_is_weaker_than_asked() {
    let search = |switches, demand: [&str; 2]| {
        simulate(&[&["run", "--seeds", "2", "--only", switches], &demand[..]].concat())
    };
    let (is_success, output) = search("shared", ["--min-held", "100"]);
    assert!(is_success && output.contains("(100.0%)"), "{output}");
    let (is_success, output) = search("topic-deletion,force,slow-consumers", ["--min-held", "100"]);
    assert!(
        !is_success && output.contains("fewer than 100%"),
        "{output}"
    );
    let (is_success, output) = search("shared", ["--expect", "UnfinishedBatch"]);
    assert!(
        !is_success && output.contains("no seed has met"),
        "{output}"
    );
}

#[test]
fn a_known_violation_fails_the_search_on_request() {
    let search = "run --seeds 3 --keep-going --only shared,key-shared,batches,filters,go-clients --fail-on unfinished-batch";
    let (is_success, output) = simulate(&Vec::from_iter(search.split(' ')));
    assert!(
        !is_success && output.contains("VIOLATED: UnfinishedBatch"),
        "{output}"
    );
}

#[test]
fn a_resumed_search_skips_its_seeds() {
    let state = std::env::temp_dir().join(format!("hulse-simulator-{}", std::process::id()));
    for seeds in 1..=2 {
        let count = seeds.to_string();
        let (is_success, output) = simulate(&[
            "run",
            "--seeds",
            &count,
            "--only",
            "shared",
            "--state",
            state.to_str().unwrap(),
        ]);
        assert!(
            is_success && output.contains("passed before: 1") == (seeds == 2),
            "{output}"
        );
        assert_eq!(
            std::fs::read_to_string(&state).unwrap().lines().count(),
            1 + seeds
        );
    }
    std::fs::remove_file(state).unwrap();
}

#[test]
fn a_search_that_would_not_run_what_was_asked_is_refused() {
    let foreign = std::env::temp_dir().join(format!("hulse-notes-{}", std::process::id()));
    std::fs::write(&foreign, "notes").unwrap();
    for arguments in [
        &["run", "--seeds", "0"][..],
        &["run", "--seeds", "2", "--trace"],
        &["run", "--seed", "1", "--only", "apache-bookies,bit-flips"],
        &["cuts", "--seed", "1", "--only", "restore"],
        &["cuts", "--seed", "1", "--without", "nonsense", "--only"],
        &["run", "--seeds", "1", "--state", foreign.to_str().unwrap()],
    ] {
        let (is_success, output) = simulate(arguments);
        assert!(
            !is_success && !output.contains("passed"),
            "{arguments:?}: {output}"
        );
    }
    assert_eq!(std::fs::read_to_string(&foreign).unwrap(), "notes");
    std::fs::remove_file(foreign).unwrap();
}

#[test]
fn released_flags_stay_valid() {
    let state = std::env::temp_dir().join(format!("hulse-released-{}", std::process::id()));
    let cluster = "run --cluster --seeds 1 --from 1 --threads 1 --only --state";
    let cluster = [cluster.split(' ').collect(), vec![state.to_str().unwrap()]].concat();
    assert!(simulate(&cluster).0);
    std::fs::remove_file(state).unwrap();
    let (is_success, output) = simulate(&["run", "--regions", "--seed", "1", "--only"]);
    assert!(is_success && output.contains("): regions\n"), "{output}");
    assert!(!simulate(&["run", "--seed", "1", "--unknown"]).0);
}
