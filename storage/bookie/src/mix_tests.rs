//! How much is written for each byte that was asked for, when most messages are gone soon and some stay.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use hulse_disk_log::LogSettings;
use hulse_io::{Disk, Preallocation, Rng};
use hulse_sim_io::{SimDice, SimDisk};

use crate::bookie::Bookie;

const SEGMENT_BYTES: u32 = 256 * 1024;
const BODY_BYTES: u64 = 1000;
/// Entries of a ledger; then the next one comes.
const LEDGER_ENTRIES: i64 = 100;
/// Topics that are written at the same time.
const TOPICS: usize = 20;

/// Of a hundred ledgers: how many go soon, how many go after a night. The others stay.
struct Mix {
    soon: u64,
    later: u64,
}

struct Day {
    disk: SimDisk,
    bookie: Bookie,
    asked: u64,
    /// Ledgers, and after how many further ones they go.
    to_go: VecDeque<(i64, i64)>,
}

impl Day {
    fn new() -> Day {
        let disk = SimDisk::new();
        let settings = LogSettings {
            segment_bytes: SEGMENT_BYTES,
            ..LogSettings::new("", [7; 16])
        };
        let bookie = Bookie::open(Arc::new(disk.clone()), settings).unwrap();
        Day {
            disk,
            bookie,
            asked: 0,
            to_go: VecDeque::new(),
        }
    }

    /// Writes so many ledgers for each topic, all topics in turns.
    fn run(&mut self, rounds: i64, mix: &Mix) {
        let mut dice = SimDice::new(1);
        for round in 0..rounds {
            let first = round * TOPICS as i64;
            for entry in 0..LEDGER_ENTRIES {
                for ledger in first..first + TOPICS as i64 {
                    let length = (entry as u64 + 1) * BODY_BYTES;
                    let body = Bytes::from(vec![7; BODY_BYTES as usize]);
                    self.bookie.append(ledger, entry, entry - 1, length, body);
                    self.asked += BODY_BYTES;
                }
                assert!(self.bookie.commit().iter().all(|done| done.result.is_ok()));
                // As the thread beside the journal does, where messages come at their leisure.
                self.bookie
                    .spares()
                    .prepare(Preallocation::ZeroFill)
                    .unwrap();
            }
            for ledger in first..first + TOPICS as i64 {
                match dice.next_u64() % 100 {
                    lot if lot < mix.soon => self.to_go.push_back((ledger, round + 2)),
                    lot if lot < mix.soon + mix.later => {
                        self.to_go.push_back((ledger, round + 100));
                    }
                    _ => {}
                }
            }
            let due = |(_, at): &(i64, i64)| *at <= round;
            let gone: Vec<(i64, i64)> = self.to_go.iter().copied().filter(due).collect();
            self.to_go.retain(|one| !due(one));
            gone.iter()
                .for_each(|(ledger, _)| self.bookie.forget(*ledger));
            self.bookie.rewrite_now();
        }
    }

    /// Bytes of all files: closed segments, the one that is written, and those for the next ones.
    fn on_disk(&self) -> u64 {
        let names = self.disk.list("segments").unwrap();
        let bytes = |name: &String| self.disk.bytes_of(&format!("segments/{name}"));
        names
            .iter()
            .filter_map(bytes)
            .map(|bytes| bytes.len() as u64)
            .sum()
    }

    /// Bytes of the bodies that somebody still needs.
    fn alive(&self) -> u64 {
        let ledgers = self.bookie.ledgers().len() as u64;
        ledgers * LEDGER_ENTRIES as u64 * BODY_BYTES
    }

    fn written(&self) -> f64 {
        self.disk.bytes_written() as f64 / self.asked as f64
    }
}

/// Everything counts: heads of records, footers, zeros of new files, as they are written beforehand when there is no rush, pages
/// that are written again, and what is put together.
#[test]
fn over_a_day_of_mixed_topics_little_is_written_twice() {
    let mut day = Day::new();
    day.run(200, &Mix { soon: 90, later: 9 });
    let written = day.written();
    assert!(
        written < 1.5,
        "{written:.2} bytes for each that was asked for"
    );
}

/// Files of dead segments serve again, but where nothing dies each has to be filled with zeros first. That is on purpose: it
/// makes every sync quicker (`disk_log::spares`).
#[test]
fn what_grows_slowly_is_written_twice_and_no_more() {
    let mut day = Day::new();
    day.run(20, &Mix { soon: 0, later: 0 });
    let written = day.written();
    assert!(
        (1.9..2.3).contains(&written),
        "{written:.2} bytes for each that was asked for"
    );
}

#[test]
fn where_little_is_kept_the_files_take_twice_that_and_two_segments() {
    for rounds in [50, 100, 200, 400] {
        let mut day = Day::new();
        day.run(rounds, &Mix { soon: 99, later: 0 });
        // Files for a rush are kept until a minute or two after it.
        let spares = day.bookie.spares();
        spares.rest().unwrap();
        spares.rest().unwrap();
        let (files, alive) = (day.on_disk(), day.alive());
        assert!(
            files <= 2 * alive + 2 * u64::from(SEGMENT_BYTES),
            "{files} bytes for {alive}"
        );
    }
}
