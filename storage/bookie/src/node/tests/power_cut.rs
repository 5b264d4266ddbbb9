//! Cuts the power at every disk operation of random workloads. Whatever the node has confirmed must
//! be there afterwards, and it must not take a torn write for damage.

use std::collections::{BTreeMap, BTreeSet};

use hulse_bookkeeper_wire::Status;
use hulse_bookkeeper_wire::server::Write;
use hulse_io::Rng;
use hulse_sim_io::{SimDisk, SimRng, SyncInfo, SyncKind};

use crate::node::WriteCall;
use crate::node::test_node::{
    OTHER_KEY, TestNode, add, add_with, entry, fence, recovery_add, settings, write_lac,
};

const COMMITS: u64 = 30;

/// What the node has confirmed of one ledger that is not deleted.
#[derive(Default)]
struct Confirmed {
    entries: BTreeSet<i64>,
    is_fenced: bool,
    lac: Option<i64>,
}

type Ledgers = BTreeMap<i64, Confirmed>;
type IsSkipped = fn(&SyncInfo) -> bool;

/// Striped adds, repeated and unordered recovery adds, fences and explicit LACs.
fn random_call(rng: &mut SimRng, ledger: i64, next: &mut i64) -> WriteCall {
    match rng.below(40) {
        0 => fence(ledger),
        1..=3 => write_lac(ledger, *next - rng.below(3) as i64),
        4..=12 => recovery_add(ledger, rng.below(*next as u64 + 3) as i64),
        _ => {
            *next += 1 + rng.below(3) as i64;
            add(ledger, *next)
        }
    }
}

/// Runs until the end or the cut.
fn run(disk: &SimDisk, seed: u64) -> Ledgers {
    let (mut rng, mut confirmed) = (SimRng::new(seed), Ledgers::new());
    let Ok(mut test) = TestNode::open(disk, settings()) else {
        return confirmed;
    };
    let mut writers: [(i64, i64); 3] = [(0, 0), (1, 0), (2, 0)];
    for _ in 0..COMMITS {
        let calls: Vec<WriteCall> = (0..=rng.below(12))
            .map(|_| {
                let (ledger, next) = &mut writers[rng.below(3) as usize];
                random_call(&mut rng, *ledger, next)
            })
            .collect();
        for (call, result) in calls.clone().into_iter().zip(test.write(calls)) {
            if result.is_ok() {
                let ledger = confirmed.entry(call.tag.ledger).or_default();
                match call.write {
                    Write::Add { .. } => _ = ledger.entries.insert(call.tag.entry),
                    Write::Fence(_) => ledger.is_fenced = true,
                    Write::Lac { lac, .. } => ledger.lac = ledger.lac.max(Some(lac)),
                    Write::Force => {}
                }
            }
        }
        match rng.below(10) {
            // The first ledger stays, so that compaction has to move it.
            0..=2 => {
                let (ledger, next) = &mut writers[1 + rng.below(2) as usize];
                confirmed.remove(ledger);
                test.node.delete_ledger(*ledger);
                (*ledger, *next) = (*ledger + 2, 0);
                test.node.bookie().compact_now();
            }
            3 if test.node.bookie().close().is_ok() && !disk.is_off() => {
                let Ok(reopened) = TestNode::open(disk, settings()) else {
                    break;
                };
                test = reopened;
            }
            _ => {}
        }
        if disk.is_off() {
            break;
        }
    }
    confirmed
}

fn check(disk: &SimDisk, confirmed: &Ledgers) -> Result<(), String> {
    let mut test = TestNode::open(disk, settings()).map_err(|error| error.to_string())?;
    if test.node.lookup().may_be_incomplete() {
        return Err("the log counts as damaged".to_owned());
    }
    for (&ledger, confirmed) in confirmed {
        for id in 0..confirmed.entries.last().map_or(0, |last| last + 3) {
            match test.read(ledger, id) {
                Ok(found) if found == entry(ledger, id) => {}
                Err(Status::NO_ENTRY) if !confirmed.entries.contains(&id) => {}
                other => return Err(format!("entry {ledger}:{id} is {other:?}")),
            }
        }
        if test.explicit_lac(ledger) < confirmed.lac {
            return Err(format!("ledger {ledger} has lost its explicit LAC"));
        }
        if test.write([add_with(OTHER_KEY, ledger, 0, true)]) != [Err(Status::UNAUTHORIZED)] {
            return Err(format!("ledger {ledger} has lost its key"));
        }
        if confirmed.is_fenced && test.write([add(ledger, 0)]) != [Err(Status::FENCED)] {
            return Err(format!("ledger {ledger} has lost its fence"));
        }
    }
    Ok(())
}

/// Cuts the power or kills the process, cuts the power again during recovery, and checks twice.
fn cut_and_check(disk: &SimDisk, seed: u64, operation: u64) -> Result<(), String> {
    let mut rng = SimRng::new(seed << 32 | operation);
    disk.cut_at(operation);
    let confirmed = run(disk, seed);
    match rng.chance(1, 4) {
        true => disk.kill(),
        false => disk.restart(&mut rng),
    }
    let second = disk.operations() + 1 + rng.below(12);
    disk.cut_at(second);
    drop(TestNode::open(disk, settings()));
    disk.cut_at(u64::MAX);
    for _ in 0..2 {
        disk.restart(&mut rng);
        check(disk, &confirmed)?;
    }
    Ok(())
}

fn operations(seed: u64) -> u64 {
    let disk = SimDisk::new();
    run(&disk, seed);
    disk.operations()
}

fn seeds() -> u64 {
    let seeds = std::env::var("HULSE_BOOKIE_CUT_SEEDS");
    seeds.map_or(4, |seeds| seeds.parse().unwrap())
}

#[test]
fn no_confirmed_add_fence_key_or_lac_is_lost_in_a_power_cut() {
    let mut cuts = 0;
    for seed in 0..seeds() {
        for operation in 1..=operations(seed) {
            let checked = cut_and_check(&SimDisk::new(), seed, operation);
            assert_eq!(checked, Ok(()), "seed {seed}, operation {operation}");
            cuts += 1;
        }
    }
    println!("{cuts} cuts");
    assert!(cuts > 500, "only {cuts} cuts");
}

#[test]
fn the_cuts_detect_a_missing_sync() {
    let syncs: [(&str, IsSkipped); 3] = [
        ("commit", |sync| sync.kind == SyncKind::Data),
        ("inventory", |sync| sync.path.contains("INVENTORY")),
        ("compaction", |sync| sync.path.ends_with(".survivors")),
    ];
    for (name, is_skipped) in syncs {
        let is_detected = (0..200).any(|round| {
            let (disk, seed) = (SimDisk::new(), round % 4);
            disk.disable_sync(Box::new(is_skipped));
            cut_and_check(&disk, seed, 100 + round).is_err()
        });
        assert!(is_detected, "the {name} needs no sync");
    }
}
