//! Write and space amplification when most messages are short-lived.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use hulse_disk_log::LogSettings;
use hulse_io::{Disk, Preallocation, Rng};
use hulse_sim_io::{SimDisk, SimRng};

use crate::bookie::Bookie;

const SEGMENT_BYTES: u32 = 256 * 1024;
const BODY_BYTES: u64 = 1000;
/// Entries per ledger.
const LEDGER_ENTRIES: i64 = 100;
/// Topics that are written at the same time.
const TOPICS: usize = 20;

/// Percentages of ledgers deleted soon and much later. The rest are never deleted.
struct RetentionMix {
    soon: u64,
    later: u64,
}

struct Workload {
    disk: SimDisk,
    bookie: Bookie,
    appended_bytes: u64,
    /// Ledgers and the round in which each is deleted.
    deletions: VecDeque<(i64, i64)>,
}

impl Workload {
    fn new() -> Workload {
        let disk = SimDisk::new();
        let settings = LogSettings {
            segment_bytes: SEGMENT_BYTES,
            ..LogSettings::new("", [7; 16])
        };
        let bookie = Bookie::open(Arc::new(disk.clone()), settings).unwrap();
        Workload {
            disk,
            bookie,
            appended_bytes: 0,
            deletions: VecDeque::new(),
        }
    }

    /// Writes `rounds` ledgers per topic, with the topics interleaved.
    fn run(&mut self, rounds: i64, mix: &RetentionMix) {
        let mut rng = SimRng::new(1);
        for round in 0..rounds {
            let first = round * TOPICS as i64;
            for entry in 0..LEDGER_ENTRIES {
                for ledger in first..first + TOPICS as i64 {
                    let length = (entry as u64 + 1) * BODY_BYTES;
                    let body = Bytes::from(vec![7; BODY_BYTES as usize]);
                    self.bookie.append(ledger, entry, entry - 1, length, body);
                    self.appended_bytes += BODY_BYTES;
                }
                assert!(self.bookie.commit().iter().all(|done| done.result.is_ok()));
                // As the preallocation thread does under light load.
                self.bookie
                    .spares()
                    .prepare(Preallocation::ZeroFill)
                    .unwrap();
            }
            for ledger in first..first + TOPICS as i64 {
                match rng.next_u64() % 100 {
                    percentile if percentile < mix.soon => {
                        self.deletions.push_back((ledger, round + 2))
                    }
                    percentile if percentile < mix.soon + mix.later => {
                        self.deletions.push_back((ledger, round + 100));
                    }
                    _ => {}
                }
            }
            let due = |(_, at): &(i64, i64)| *at <= round;
            let gone: Vec<(i64, i64)> = self.deletions.iter().copied().filter(due).collect();
            self.deletions.retain(|one| !due(one));
            gone.iter()
                .for_each(|(ledger, _)| self.bookie.delete_ledger(*ledger));
            self.bookie.compact_now();
        }
    }

    /// Total size of sealed, active and spare files.
    fn on_disk(&self) -> u64 {
        let names = self.disk.list("segments").unwrap();
        let bytes = |name: &String| self.disk.bytes_of(&format!("segments/{name}"));
        names
            .iter()
            .filter_map(bytes)
            .map(|bytes| bytes.len() as u64)
            .sum()
    }

    /// Total body size of live entries.
    fn live_bytes(&self) -> u64 {
        let ledgers = self.bookie.ledgers().len() as u64;
        ledgers * LEDGER_ENTRIES as u64 * BODY_BYTES
    }

    fn write_amplification(&self) -> f64 {
        self.disk.bytes_written() as f64 / self.appended_bytes as f64
    }
}

/// Counts all writes: record headers, footers, zero-filling, rewritten pages and compaction.
#[test]
fn mixed_retention_has_low_write_amplification() {
    let mut workload = Workload::new();
    workload.run(200, &RetentionMix { soon: 90, later: 9 });
    let written = workload.write_amplification();
    assert!(written < 1.5, "write amplification is {written:.2}");
}

/// Without deletions no files are recycled, so each is zero-filled first. This is deliberate: it
/// makes every sync faster (see `SparePool`).
#[test]
fn slow_growth_is_written_twice() {
    let mut workload = Workload::new();
    workload.run(20, &RetentionMix { soon: 0, later: 0 });
    let written = workload.write_amplification();
    assert!(
        (1.9..2.3).contains(&written),
        "write amplification is {written:.2}"
    );
}

#[test]
fn disk_use_is_at_most_twice_live_data_plus_two_segments() {
    for rounds in [50, 100, 200, 400] {
        let mut workload = Workload::new();
        workload.run(rounds, &RetentionMix { soon: 99, later: 0 });
        // Extra spares are kept for a minute or two after a burst.
        let spares = workload.bookie.spares();
        spares.shrink().unwrap();
        spares.shrink().unwrap();
        let (files, live_bytes) = (workload.on_disk(), workload.live_bytes());
        assert!(
            files <= 2 * live_bytes + 2 * u64::from(SEGMENT_BYTES),
            "{files} bytes for {live_bytes}"
        );
    }
}
