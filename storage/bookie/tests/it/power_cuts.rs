//! Cuts power at every operation of a random workload and checks that no confirmed entry is lost.

mod workload;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use hulse_sim_io::{SimDisk, SyncInfo, SyncKind};
use workload::{CRASH_MODES, is_opening, operations_of, violation_after_cut};

/// Covers every operation and crash mode for several workloads.
#[test]
fn confirmed_entries_survive_every_power_cut() {
    let mut cuts = 0;
    for seed in 0..workload::FIRST_SEED_WITH_MARKERS + 8 {
        for ending in CRASH_MODES {
            for operation in 1..=operations_of(seed) {
                let violation = violation_after_cut(seed, operation, seed, ending, None);
                assert_eq!(
                    violation, None,
                    "seed {seed}, operation {operation}, {ending:?}"
                );
                cuts += 1;
            }
        }
    }
    println!("{cuts} cuts");
    assert!(cuts > 10_000, "only {cuts} cuts");
}

/// A sync call site: its name and a predicate that recognises its calls.
type SyncSite = (&'static str, fn(&SyncInfo) -> bool);

/// Every sync call site in writing, rollover, removal and recovery.
const SYNCS: &[SyncSite] = &[
    ("group commit", |sync| {
        is_data(sync) && !sync.reaches_end && !is_opening()
    }),
    ("footer of a full segment", |sync| {
        is_data(sync) && sync.reaches_end
    }),
    ("unproven tail", |sync| {
        is_data(sync) && !sync.reaches_end && is_opening()
    }),
    ("footer of a segment that is closed early", |sync| {
        sync.kind == SyncKind::All && sync.path.ends_with(".seg")
    }),
    ("segment header", |sync| {
        sync.kind == SyncKind::All && sync.path.ends_with(".spare")
    }),
    ("name of a new segment", |sync| {
        is_segments_directory(sync) && is_start(sync)
    }),
    ("names of segments that become spares", |sync| {
        is_segments_directory(sync) && !is_start(sync) && !is_compaction(sync) && !is_poison(sync)
    }),
    ("marker of a poisoned segment", |sync| {
        is_segments_directory(sync) && is_poison(sync)
    }),
    ("survivors", |sync| {
        sync.kind == SyncKind::All && sync.path.ends_with(".survivors")
    }),
    ("name of a compacted segment", |sync| {
        is_segments_directory(sync) && is_compaction(sync)
    }),
    ("manifest", |sync| {
        sync.kind == SyncKind::All && sync.path.contains("MANIFEST")
    }),
    ("names in the log's directory", |sync| {
        sync.kind == SyncKind::Dir && sync.path == workload::DIRECTORY
    }),
    ("names above the log's directory", |sync| {
        sync.kind == SyncKind::Dir && sync.path.len() < workload::DIRECTORY.len()
    }),
];

/// Not needed for durability. It only saves a segment's first commit from flushing the whole file.
const PREPARING: fn(&SyncInfo) -> bool = |sync| sync.path.ends_with(".prep");

fn is_data(sync: &SyncInfo) -> bool {
    sync.kind == SyncKind::Data && sync.path.ends_with(".seg")
}

fn is_segments_directory(sync: &SyncInfo) -> bool {
    sync.kind == SyncKind::Dir && sync.path.ends_with("segments")
}

/// The last change renamed a spare to a segment.
fn is_start(sync: &SyncInfo) -> bool {
    let change = sync.last_change.as_deref().unwrap_or_default();
    change.contains(".spare to ") && change.ends_with(".seg")
}

/// The last change renamed a compaction output to a segment.
fn is_compaction(sync: &SyncInfo) -> bool {
    let change = sync.last_change.as_deref().unwrap_or_default();
    change.contains(".survivors to ")
}

/// The last change concerns a poison marker.
fn is_poison(sync: &SyncInfo) -> bool {
    let change = sync.last_change.as_deref().unwrap_or_default();
    change.contains(".poisoned-")
}

/// The first violation that a power cut exposes when a sync is skipped.
fn violation_without(predicate: fn(&SyncInfo) -> bool, seeds: u64) -> Option<String> {
    (0..seeds).find_map(|seed| {
        let operation = 1 + (seed * 7919) % operations_of(seed % 12);
        let ending = CRASH_MODES[seed as usize % CRASH_MODES.len()];
        violation_after_cut(seed % 12, operation, seed, ending, Some(predicate))
    })
}

#[test]
fn every_sync_is_necessary() {
    for (name, predicate) in SYNCS {
        let found = violation_without(*predicate, 8000);
        assert!(
            found.is_some(),
            "the sync of the {name} can be left out and no cut shows it"
        );
        println!("{name}: {}", found.unwrap_or_default());
    }
    assert_eq!(violation_without(PREPARING, 100), None);
}

/// Every sync matches exactly one row of the table, and every row is exercised.
#[test]
fn the_table_of_syncs_is_complete() {
    let seen = Arc::new(Mutex::new(BTreeMap::new()));
    for seed in 0..36 {
        let (seen, disk) = (Arc::clone(&seen), SimDisk::new());
        let watch = move |sync: &SyncInfo| {
            let sites = SYNCS
                .iter()
                .filter(|(_, predicate)| predicate(sync))
                .map(|(name, _)| *name);
            let mut sites: Vec<&str> = sites.collect();
            sites.extend(PREPARING(sync).then_some("preparing"));
            assert_eq!(sites.len(), 1, "{sync:?} belongs to {sites:?}");
            let mut seen = seen.lock().unwrap();
            *seen.entry(sites[0]).or_insert(0) += 1;
            false
        };
        let ending = CRASH_MODES[seed as usize % CRASH_MODES.len()];
        assert_eq!(
            workload::violation_on(&disk, seed % 12, 40 + seed, seed, ending, Arc::new(watch)),
            None
        );
    }
    let seen = seen.lock().unwrap();
    assert_eq!(seen.len(), SYNCS.len() + 1, "{seen:?}");
}

#[test]
fn the_same_seed_takes_the_same_steps() {
    assert_eq!(operations_of(3), operations_of(3));
}
