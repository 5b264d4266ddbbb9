//! `hulse bench`: that it measures, not what it finds.

use crate::support::{failure, hulse, run, text};
use serde_json::Value;

#[test]
fn it_measures_a_broker_of_its_own_and_leaves_nothing_behind() {
    let folder = tempfile::tempdir().unwrap();
    let place = folder.path().to_str().unwrap();
    let loads = ["start", "through", "loopback", "latency"];
    let loads = loads.into_iter().flat_map(|load| ["--only", load]);
    let mut command = hulse(&["bench", "--json", "--seconds", "1", "--dir", place]);
    let said = text(run(command.args(loads)));
    let result: Value = serde_json::from_str(&said).unwrap();
    let of = |name: &str| result["figures"][name]["value"].as_f64().unwrap();
    assert!(of("start to first receipt") > 0.0);
    assert!(of("memory at rest") > 1.0);
    assert!(of("loopback, one way") > 1.0);
    assert!(of("bare relay, p50") > 0.0);
    assert!(of("steady rate") > 1.0);
    assert!(of("producer to consumer, p99") >= of("producer to consumer, p50"));
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);

    let file = folder.path().join("result.json");
    std::fs::write(&file, &said).unwrap();
    let file = file.to_str().unwrap();
    let side_by_side = text(run(&mut hulse(&["bench", "--compare", file, file])));
    let line = side_by_side
        .lines()
        .find(|line| line.starts_with("memory at rest"));
    assert!(line.unwrap().contains(" 1.00 MiB"), "{side_by_side}");
}

#[test]
fn a_directory_in_memory_is_refused() {
    let (code, said) = failure(run(&mut hulse(&["bench", "--dir", "/dev/shm"])));
    assert_eq!(code, Some(2));
    assert!(said.contains("in memory"), "{said}");
}

#[test]
fn a_file_that_is_no_result_is_named() {
    let (_, said) = failure(run(&mut hulse(&[
        "bench",
        "--compare",
        "Cargo.toml",
        "Cargo.toml",
    ])));
    assert!(said.contains("Cargo.toml is no result"), "{said}");
}
