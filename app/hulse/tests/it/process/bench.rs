//! Smoke tests of `hulse bench`. They do not check performance.

use crate::support::{failure, hulse, run, text};
use serde_json::Value;

#[test]
fn bench_reports_results_and_cleans_up() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().to_str().unwrap();
    let loads = ["start", "through", "loopback", "latency"];
    let loads = loads.into_iter().flat_map(|load| ["--only", load]);
    let mut command = hulse(&["bench", "--json", "--seconds", "1", "--dir", path]);
    let output = text(run(command.args(loads)));
    let result: Value = serde_json::from_str(&output).unwrap();
    let value = |name: &str| result["figures"][name]["value"].as_f64().unwrap();
    assert!(value("start to first receipt") > 0.0);
    assert!(value("memory at rest") > 1.0);
    assert!(value("loopback, one way") > 1.0);
    assert!(value("bare relay, p50") > 0.0);
    assert!(value("steady rate") > 1.0);
    assert!(value("producer to consumer, p99") >= value("producer to consumer, p50"));
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);

    let file = folder.path().join("result.json");
    std::fs::write(&file, &output).unwrap();
    let file = file.to_str().unwrap();
    let side_by_side = text(run(&mut hulse(&["bench", "--compare", file, file])));
    let line = side_by_side
        .lines()
        .find(|line| line.starts_with("memory at rest"));
    assert!(line.unwrap().contains(" 1.00 MiB"), "{side_by_side}");
}

#[test]
fn in_memory_directory_is_rejected() {
    let (code, output) = failure(run(&mut hulse(&["bench", "--dir", "/dev/shm"])));
    assert_eq!(code, Some(2));
    assert!(output.contains("in memory"), "{output}");
}

#[test]
fn invalid_result_file_is_reported() {
    let (_, output) = failure(run(&mut hulse(&[
        "bench",
        "--compare",
        "Cargo.toml",
        "Cargo.toml",
    ])));
    assert!(output.contains("Cargo.toml is not a result"), "{output}");
}
