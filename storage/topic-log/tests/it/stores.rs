//! Runs the conformance and fault injection tests on `TopicLogs` over ledger and metadata stores.

mod support;

use hulse_sim_io::SimRng;
use hulse_topic_log::{Settings, suite};
use support::disk::OnDisk;
use support::memory::InMemory;
use support::{Fixture, small_ledgers};

#[test]
fn passes_the_suite_in_memory() {
    suite::run(|| Fixture::new(InMemory::reliable(), Settings::default()));
    suite::run(|| Fixture::new(InMemory::reliable(), small_ledgers()));
    suite::run(|| Fixture::new(InMemory::with_delays(3), small_ledgers()));
}

#[test]
fn passes_the_suite_on_disk() {
    suite::run(|| Fixture::new(OnDisk::new(1), small_ledgers()));
}

#[test]
fn loses_nothing_under_faults_in_memory() {
    let (mut stored, mut not_stored, mut interruptions) = (0, 0, 0);
    for seed in 0..150 {
        let mut fixture = Fixture::new(InMemory::with_all_faults(seed), small_ledgers());
        let stats = suite::run_with_faults(&mut fixture, &mut SimRng::new(!seed));
        stored += stats.stored;
        not_stored += stats.not_stored;
        interruptions += stats.interruptions;
    }
    assert!(
        stored > 4_000 && not_stored > 400 && interruptions > 400,
        "{stored}, {not_stored}, {interruptions}"
    );
}

#[test]
fn loses_nothing_across_crashes_on_disk() {
    let mut stored = 0;
    for seed in 0..15 {
        let mut fixture = Fixture::new(OnDisk::new(seed), small_ledgers());
        stored += suite::run_with_faults(&mut fixture, &mut SimRng::new(!seed)).stored;
    }
    assert!(stored > 1_000, "{stored}");
}
