//! The ledger store suite, and a seeded simulation of a writer, competing recoveries, readers and
//! auto-recovery under faults.

use std::collections::BTreeSet;
use std::time::Duration;

use hulse_bookkeeper_wire::metadata::{self, sealed_end};
use hulse_io::Rng;
use hulse_ledger_store::{StoreUnderTest, suite};
use hulse_model::OpId;
use hulse_model::ledger::{LedgerError, LedgerReply, LedgerRequest};
use hulse_model::metadata::{MetadataError, MetadataRequest};
use hulse_sim_io::SimRng;

use super::cluster::{Cluster, Condition, Message, SECOND, end, entries, quorum};
use crate::{Input, Settings};

impl StoreUnderTest for Cluster {
    fn submit(&mut self, requests: Vec<LedgerRequest>) {
        for request in requests {
            self.input(self.clients.len() - 1, Input::Request(request));
        }
    }

    fn step(&mut self) -> Vec<LedgerReply> {
        self.settle();
        std::mem::take(self.replies.last_mut().unwrap())
    }

    fn restart(&mut self) {
        self.messages.clear();
        self.add_client();
    }
}

#[test]
fn the_ledger_store_suite_passes() {
    for default_quorum in [quorum(1, 1, 1), quorum(3, 3, 2), quorum(4, 2, 2)] {
        suite::run(|| {
            Box::new(Cluster::with(
                4,
                Settings {
                    default_quorum,
                    ..Settings::default()
                },
            ))
        });
    }
}

const BOOKIES: usize = 5;
const CLIENTS: usize = 4;
const STEPS: u64 = 1000;

struct Simulation {
    cluster: Cluster,
    rng: SimRng,
    ledger: i64,
    /// The numbers of appends sent, replied to and confirmed.
    sent: i64,
    replied: i64,
    confirmed: i64,
    pending: BTreeSet<OpId>,
    /// Every end that a recovery or a seal has reported.
    ends: BTreeSet<(i64, u64)>,
    sealing_at: i64,
    /// Metadata requests that have timed out and may still take effect.
    late: Vec<MetadataRequest>,
}

impl Simulation {
    fn new(seed: u64, keeps_unreadable_entries: bool) -> Simulation {
        let mut rng = SimRng::new(seed);
        let mut cluster = Cluster::default();
        cluster.seed = seed;
        cluster.is_anonymous = seed % 2 == 1;
        cluster.settings.keeps_unreadable_entries = keeps_unreadable_entries;
        cluster.settings.request_timeout = 4 * SECOND;
        cluster.settings.speculative_read_timeout = SECOND;
        (0..BOOKIES).for_each(|_| _ = cluster.add_bookie());
        (0..CLIENTS).for_each(|_| _ = cluster.add_client());
        let size = 1 + rng.below(4);
        let write = 1 + rng.below(size).max(rng.below(size));
        let ack = 1 + rng.below(write);
        let ledger = cluster.filled(quorum(size as u32, write as u32, ack as u32), 0);
        Simulation {
            cluster,
            rng,
            ledger,
            sent: 0,
            replied: 0,
            confirmed: 0,
            pending: BTreeSet::new(),
            ends: BTreeSet::new(),
            sealing_at: 0,
            late: Vec::new(),
        }
    }

    fn pick(&mut self, count: usize) -> usize {
        self.rng.below(count as u64) as usize
    }

    fn step(&mut self, may_close: bool) {
        let (ledger, client, bookie) = (self.ledger, self.pick(CLIENTS), self.pick(BOOKIES));
        match self.rng.below(200) {
            0..16 if self.sent - self.replied < 6 => {
                self.cluster.send_appends(ledger, self.sent..self.sent + 1);
                self.sent += 1;
            }
            16..20 if may_close && (client > 0 || self.rng.chance(1, 8)) => {
                let recover = |op_id| LedgerRequest::Recover { op_id, ledger };
                self.pending.insert(self.cluster.send(client, recover));
            }
            20 if may_close && self.sent == self.replied => {
                self.sealing_at = self.confirmed;
                let (last_entry, length) = end(self.confirmed);
                let seal = |op_id| LedgerRequest::Seal {
                    op_id,
                    ledger,
                    last_entry,
                    length,
                };
                self.pending.insert(self.cluster.send(0, seal));
            }
            21 if self.confirmed > 0 => {
                let first = self.rng.below(self.confirmed as u64) as i64;
                let op_id = self
                    .cluster
                    .send_read(client, ledger, first..self.confirmed, 500);
                self.pending.insert(op_id);
            }
            22..24 => {
                let conditions = [Condition::Down, Condition::Faulty, Condition::Paused];
                self.cluster.conditions[bookie] = conditions[self.pick(3)];
            }
            24..34 => self.cluster.conditions[bookie] = Condition::Up,
            34..36 => {
                let at = self.pick(self.cluster.links.len());
                if let Some(link) = self.cluster.links.keys().nth(at).copied() {
                    self.cluster.disconnect(link);
                }
            }
            36 => self.rereplicate(bookie),
            37..39 => {
                if let Some(request) = self.late.pop() {
                    self.cluster.apply(&request);
                }
            }
            39..47 => self
                .cluster
                .tick(Duration::from_millis(self.rng.below(700))),
            _ => self.deliver_any(),
        }
        self.check_replies();
    }

    fn rereplicate(&mut self, target: usize) {
        let fragments = self.cluster.fragments(self.ledger);
        let fragment = self.pick(fragments.len() - 1);
        let ensemble = &fragments[fragment].1;
        if fragments.len() > 1 && !ensemble.contains(&target) {
            let position = self.pick(ensemble.len());
            self.cluster
                .rereplicate(self.ledger, fragment, position, target);
        }
    }

    /// Bookie traffic is reordered and lost. A client's metadata traffic keeps its order.
    fn deliver_any(&mut self) {
        let stream = |message: &Message| match message {
            Message::Metadata(client, _) => Some((*client, true)),
            Message::Client(client, Input::Metadata(_)) => Some((*client, false)),
            _ => None,
        };
        let mut at = self.pick(self.cluster.messages.len());
        let messages = &self.cluster.messages;
        let Some(chosen) = messages
            .get(at)
            .filter(|chosen| self.cluster.can_deliver(chosen))
        else {
            return;
        };
        if stream(chosen).is_some() {
            at = messages
                .iter()
                .position(|earlier| stream(earlier) == stream(chosen))
                .unwrap();
        }
        match self.cluster.messages.remove(at).unwrap() {
            Message::Metadata(client, request) if self.rng.chance(1, 6) => {
                let reply = request.failed(MetadataError::Timeout(request.path().to_owned()));
                self.cluster
                    .messages
                    .push_back(Message::Client(client, Input::Metadata(reply)));
                match self.rng.below(3) {
                    0 => _ = self.cluster.apply(&request),
                    1 => self.late.push(request),
                    _ => {}
                }
            }
            Message::Bookie(..) | Message::Client(_, Input::Response(..))
                if self.rng.chance(1, 40) => {}
            message => self.cluster.deliver(message),
        }
    }

    fn check_replies(&mut self) {
        for reply in self.cluster.replies.iter_mut().flat_map(std::mem::take) {
            assert!(
                reply
                    .op_id()
                    .is_none_or(|op_id| self.pending.remove(&op_id))
            );
            match reply {
                LedgerReply::Appended { entry, result, .. } => {
                    assert_eq!(entry, self.replied, "replies keep their order");
                    self.replied += 1;
                    if result.is_ok() {
                        assert_eq!(entry, self.confirmed, "no entry follows a failed one");
                        self.confirmed += 1;
                    }
                }
                LedgerReply::Recovered {
                    result: Ok(end), ..
                } => _ = self.ends.insert(end),
                LedgerReply::Sealed { result: Ok(()), .. } => {
                    _ = self.ends.insert(end(self.sealing_at))
                }
                LedgerReply::Read {
                    first,
                    result: Ok(found),
                    ..
                } => {
                    assert_eq!(found, entries(first..first + found.len().max(1) as i64));
                }
                LedgerReply::Read {
                    result: Err(error), ..
                }
                | LedgerReply::Recovered {
                    result: Err(error), ..
                } => {
                    assert!(
                        matches!(
                            error,
                            LedgerError::Io(_)
                                | LedgerError::Timeout(_)
                                | LedgerError::NoIntactCopy(..)
                        ),
                        "{error}"
                    );
                }
                _ => {}
            }
        }
    }

    fn run_faults(&mut self) {
        let closing_from = self.rng.below(STEPS * 3 / 4);
        for step in 0..STEPS {
            self.step(step >= closing_from);
        }
    }

    fn heal(&mut self) {
        self.cluster.conditions.fill(Condition::Up);
        self.cluster.wait(20 * SECOND);
        self.check_replies();
    }

    fn heal_and_check(&mut self) {
        let ledger = self.ledger;
        self.heal();
        assert_eq!(
            (self.replied, self.pending.len()),
            (self.sent, 0),
            "every request is answered"
        );
        assert_eq!(self.cluster.clients[0].unconfirmed_bytes(), 0);
        assert!(
            self.cluster
                .clients
                .iter()
                .all(|client| client.deadline().is_none())
        );

        let (last, length) = self.cluster.recover(ledger).unwrap();
        self.ends.insert((last, length));
        assert_eq!(self.ends, [end(last + 1)].into(), "all agree on the end");
        assert!(
            (self.confirmed..=self.sent).contains(&(last + 1)),
            "{} were confirmed",
            self.confirmed
        );
        let stored = self.cluster.metadata(ledger);
        assert_eq!(sealed_end(&stored), Some((last, length)));
        let (quorum, fragments) = (metadata::quorum(&stored), self.cluster.fragments(ledger));
        for entry in 0..=last {
            let (_, ensemble) = fragments
                .iter()
                .rfind(|(first, _)| *first <= entry)
                .unwrap();
            let write_set = (0..quorum.write).map(|at| (entry as u32 + at) % quorum.ensemble);
            let copies = write_set.filter(|at| {
                let stored = self.cluster.bookies[ensemble[*at as usize]].entries(ledger);
                stored.is_some_and(|stored| stored.contains_key(&entry))
            });
            assert!(
                copies.count() >= quorum.ack as usize,
                "entry {entry} has its ack quorum"
            );
        }
        if last >= 0 {
            assert_eq!(
                self.cluster.read(CLIENTS, ledger, 0..last + 1),
                Ok(entries(0..last + 1))
            );
        }
    }
}

/// `HULSE_QUORUM_SEEDS` sets the number of runs.
fn seeds() -> u64 {
    std::env::var("HULSE_QUORUM_SEEDS").map_or(500, |text| text.parse().unwrap())
}

#[test]
fn no_confirmed_entry_is_lost_and_all_recoveries_agree() {
    let seeds = seeds();
    let (mut confirmed, mut changes, mut closed_under_faults) = (0, 0, 0);
    for seed in 0..seeds {
        println!("seed {seed}");
        let mut simulation = Simulation::new(seed, false);
        simulation.run_faults();
        closed_under_faults += simulation.ends.len() as u64;
        simulation.heal_and_check();
        confirmed += simulation.confirmed as u64;
        changes += simulation.cluster.stats().ensemble_changes;
    }
    let totals = [confirmed, changes, closed_under_faults];
    println!("confirmed entries, ensemble changes, ledgers closed under faults: {totals:?}");
    assert!(
        totals.iter().all(|total| *total > seeds / 3),
        "the faults leave too little progress"
    );
}

/// Passing I/O errors can make such a recovery add entries that never existed, so the end may be too late.
#[test]
fn a_recovery_that_keeps_unreadable_entries_loses_no_confirmed_one() {
    for seed in 0..seeds() {
        println!("seed {seed}");
        let mut simulation = Simulation::new(seed, true);
        simulation.run_faults();
        simulation.heal();
        let (ledger, confirmed) = (simulation.ledger, simulation.confirmed);
        let end = simulation.cluster.recover(ledger).unwrap();
        simulation.ends.insert(end);
        assert_eq!(simulation.ends.len(), 1, "all agree on the end");
        if confirmed > 0 {
            let read = simulation.cluster.read(CLIENTS, ledger, 0..confirmed);
            assert_eq!(read, Ok(entries(0..confirmed)));
        }
    }
}
