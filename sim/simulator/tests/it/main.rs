//! Short versions of the simulator's commands.

use hulse_simulator::checks::owners;
use hulse_simulator::cluster::Defect;
use hulse_simulator::commands::{
    CUTS_PER_SEED, Outcome, Scenario, run_scenario, run_scenario_with,
};
use hulse_simulator::counts::Counts;
use hulse_simulator::trace::TraceMode;
use std::sync::{Arc, Mutex};

fn assert_passed(outcome: Outcome) -> Outcome {
    if let Some(report) = outcome.report("run this test again") {
        panic!("{report}");
    }
    outcome
}

/// The full trace of a seed.
fn trace_of(seed: u64, shards: usize, scenario: &Scenario) -> String {
    let trace = Arc::new(Mutex::new(String::new()));
    let into = Arc::clone(&trace);
    let sink = move |line: &str| {
        let mut trace = into.lock().expect("lock is not poisoned");
        trace.push_str(line);
        trace.push('\n');
    };
    assert_passed(run_scenario(
        seed,
        Some(shards),
        scenario,
        Some(Box::new(sink)),
    ));
    let trace = trace.lock().expect("lock is not poisoned");
    trace.clone()
}

#[test]
fn invariants_hold_across_power_cuts() {
    let (mut cuts, mut confirmed, mut acks, mut in_recovery) = (0, 0, 0, 0);
    for seed in 1..=6 {
        let outcome = assert_passed(run_scenario(seed, None, &Scenario::Cuts(8), None));
        cuts += outcome.counts.get("power cuts");
        in_recovery += outcome.counts.get("cuts during startup");
        confirmed += outcome.confirmed.0;
        acks += outcome.confirmed.1;
    }
    assert_eq!(cuts, 48);
    assert!(in_recovery > 2, "{in_recovery} cuts during startup");
    assert!(confirmed > 1000, "{confirmed} messages confirmed");
    assert!(acks > 200, "{acks} acks confirmed");
}

#[test]
fn compacted_tables_survive_power_cuts() {
    let (mut reads, mut interrupted) = (0, 0);
    // These seeds have a table client.
    for seed in [2, 6, 10] {
        let outcome = assert_passed(run_scenario(seed, None, &Scenario::Cuts(10), None));
        reads += outcome.counts.get("tables read after a compaction");
        interrupted += outcome.counts.get("compactions interrupted by an outage");
    }
    assert!(reads >= 3 && interrupted > 0, "{reads}, {interrupted}");
}

#[test]
fn transfers_add_up() {
    // These seeds have the transfer workload.
    for (seed, scenario) in [
        (8, Scenario::Cuts(6)),
        (15, Scenario::Full),
        (24, Scenario::Cluster(None)),
    ] {
        let counts = assert_passed(run_scenario(seed, None, &scenario, None)).counts;
        assert!(counts.get("transactions: committed") > 5, "{counts}");
    }
}

#[test]
fn invariants_hold_under_the_full_workload() {
    for seed in 1..=3 {
        let outcome = assert_passed(run_scenario(seed, None, &Scenario::Full, None));
        assert!(
            outcome.confirmed.0 >= 10_000,
            "seed {seed}: {:?}",
            outcome.confirmed
        );
        let crashes = outcome.counts.get("kills") + outcome.counts.get("power cuts");
        assert!(crashes >= 2, "seed {seed}: {}", outcome.counts);
    }
}

#[test]
fn same_seed_gives_an_identical_trace() {
    for shards in [1, 3] {
        for (seed, scenario) in [(6, Scenario::Full), (4, Scenario::Cuts(4))] {
            let first = trace_of(seed, shards, &scenario);
            assert!(
                first.lines().count() > 200,
                "{} lines",
                first.lines().count()
            );
            assert!(
                first == trace_of(seed, shards, &scenario),
                "seed {seed} with {shards} shards, {scenario:?}"
            );
        }
    }
}

#[test]
fn another_seed_gives_another_trace() {
    assert_ne!(
        trace_of(6, 1, &Scenario::Cuts(1)),
        trace_of(7, 1, &Scenario::Cuts(1))
    );
}

#[test]
fn skipping_the_entry_sync_is_detected() {
    let without = Scenario::CutsWithout(10, "sync_data log/segments/*.seg (entries)".to_owned());
    let failing_seed =
        (1..=10).find(|seed| run_scenario(*seed, None, &without, None).failure.is_some());
    assert!(failing_seed.is_some());
}

#[test]
fn skipping_the_metadata_sync_is_detected() {
    let without = Scenario::CutsWithout(10, "sync_data metadata.redb".to_owned());
    let failing_seed =
        (1..=10).find(|seed| run_scenario(*seed, None, &without, None).failure.is_some());
    assert!(failing_seed.is_some());
}

#[test]
fn invariants_hold_in_a_cluster() {
    let (mut counts, mut acks) = (Counts::default(), 0);
    for seed in 1..=4 {
        let outcome = assert_passed(run_scenario(seed, None, &Scenario::Cluster(None), None));
        counts.merge(&outcome.counts);
        acks += outcome.confirmed.1;
    }
    for name in [
        "topics taken from a running owner",
        "operator: a restore is accepted",
        "rebuilds completed",
        "ledgers marked by a bookie",
    ] {
        assert!(counts.get(name) > 0, "no {name}");
    }
    assert!(acks > 100, "{acks} acks confirmed");
}

#[test]
fn same_seed_gives_an_identical_cluster_trace() {
    let trace = || trace_of(3, 3, &Scenario::Cluster(None));
    let first = trace();
    assert!(first.lines().count() > 1000);
    assert!(first == trace());
}

/// The check that fails first with a defective store.
fn first_violation(defect: Defect) -> Option<&'static str> {
    let scenario = Scenario::Cluster(Some(defect));
    (1..=100).find_map(|seed| {
        let failure = run_scenario_with(seed, None, &scenario, TraceMode::Off).failure?;
        println!("seed {seed}: {}", failure.violation);
        Some(failure.violation.check)
    })
}

#[test]
fn bookies_that_ignore_fences_are_detected() {
    assert!(first_violation(Defect::IgnoresFences).is_some());
}

#[test]
fn two_owners_of_a_topic_are_detected() {
    assert_eq!(first_violation(Defect::HidesLeases), Some(owners::CHECK));
}

/// Seeds that have exposed a fault in the broker or in a checker.
#[test]
fn regression_seeds_pass() {
    for seed in [
        235, 347, 1958, 24180, 36660, 46373, 47140, 47335, 52697, 53537, 63998, 64524,
    ] {
        assert_passed(run_scenario(seed, None, &Scenario::Full, None));
    }
    for seed in [629, 1665, 1952] {
        assert_passed(run_scenario(
            seed,
            None,
            &Scenario::Cuts(CUTS_PER_SEED),
            None,
        ));
    }
}

#[test]
fn regions_replicate_and_fail_over_under_faults() {
    for seed in 1..=2 {
        let counts = assert_passed(run_scenario(seed, None, &Scenario::Regions, None)).counts;
        assert!(counts.get("messages replicated") > 30, "{counts}");
        assert!(
            counts.get("messages acknowledged by another region") > 30,
            "{counts}"
        );
    }
}
