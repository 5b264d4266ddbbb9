//! Regression tests for issues reported against Apache Pulsar and its clients. `docs/internals/reported.md`
//! lists all reports, including those covered by other tests.

mod acks;
mod chunks;
mod cursors;
mod delays;
mod keys;
mod permits;
mod stalls;

use super::fixture::Fixture;

/// Acts as well-behaved clients: consumer 1 of each session acks every delivery and returns its
/// permits until deliveries stop. Returns `(session, entry id)` in delivery order.
fn consume(fixture: &mut Fixture, sessions: &[u64]) -> Vec<(u64, i64)> {
    let mut all = Vec::new();
    loop {
        let before = all.len();
        for session in sessions {
            for delivery in fixture.take_deliveries(*session) {
                all.push((*session, delivery.position.entry));
                fixture.flow(*session, 1, delivery.permits);
                fixture.ack(*session, 1, &[delivery.position]);
            }
        }
        if all.len() == before {
            return all;
        }
    }
}

/// The distinct delivered entry ids, sorted.
fn entries(delivered: Vec<(u64, i64)>) -> Vec<i64> {
    let mut entries: Vec<i64> = delivered.into_iter().map(|(_, entry)| entry).collect();
    entries.sort_unstable();
    entries.dedup();
    entries
}

fn backlog(fixture: &Fixture) -> u64 {
    fixture.topic.stats().subscriptions[0].backlog_entries
}

/// The apache/pulsar issues that must be listed, followed by two client issues.
const REPORTS: [u32; 42] = [
    6054, 26416, 26675, 26336, 3131, 12370, 22657, 21082, 14082, 16511, 9789, 8115, 10167, 10284,
    14902, 12208, 26236, 25706, 26395, 25120, 14319, 25540, 25985, 19966, 22709, 4849, 742, 26304,
    26485, 18236, 18620, 5969, 23436, 12075, 21045, 15146, 23912, 26240, 13408, 5896, 10734, 23480,
];
const CLIENT_REPORTS: [&str; 2] = ["pulsar-client-go#659", "pulsar-rs#189"];

/// `docs/internals/reported.md` promises a test for each report.
#[test]
fn every_report_names_a_test_that_exists() {
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/../../");
    let read = |path: &str| std::fs::read_to_string(format!("{root}{path}")).expect(path);
    let table = read("docs/internals/reported.md");
    let rows: Vec<&str> = table
        .lines()
        .filter(|line| line.starts_with("| ["))
        .collect();
    let of_pulsar = REPORTS.map(|number| format!("pulsar#{number}"));
    for report in of_pulsar.iter().map(String::as_str).chain(CLIENT_REPORTS) {
        let start = format!("| [{report}](");
        let found = rows.iter().filter(|row| row.starts_with(&start)).count();
        assert_eq!(found, 1, "rows of {report}");
    }
    for row in rows {
        let cells: Vec<&str> = row.trim_end_matches(" |").split(" | ").collect();
        let tests = cells.last().expect(row);
        for test in tests.split(", ") {
            let link = test
                .strip_prefix("[`")
                .and_then(|test| test.strip_suffix(')'));
            let (name, path) = link.and_then(|link| link.split_once("`](../")).expect(test);
            let exists = read(path).contains(&format!("#[test]\nfn {name}()"));
            assert!(exists, "{test}");
        }
    }
}
