//! An in-memory ledger store that guarantees only what the interface requires, for testing its
//! callers.
//!
//! With [`Faults`], replies are delayed and reordered across ledgers, reads overtake appends, and
//! calls end in `Timeout` whether or not they were applied. Appends to one ledger are never
//! reordered. As with a BookKeeper handle, once an append times out all later ones do too, and a
//! prefix of them is applied; recovering the ledger shows which.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use hulse_io::Rng;

use crate::interface::{Entry, LedgerError, LedgerReply, LedgerRequest};

/// Fault injection settings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Faults {
    /// The maximum delay of a request, in steps.
    pub delay_steps_max: u64,
    /// Calls per thousand that end in `Timeout`.
    pub timeouts_per_thousand: u64,
}

/// The store. Holds all undeleted entries and queued requests in memory.
#[derive(Debug, Default)]
pub struct MemoryLedgerStore {
    faults: Faults,
    is_full: bool,
    last_id: i64,
    ledgers: BTreeMap<i64, Ledger>,
    lanes: BTreeMap<Lane, VecDeque<QueuedRequest>>,
    arrivals: u64,
    steps: u64,
}

/// Requests in one lane keep their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Lane {
    Ledger(i64),
    /// A request that need not wait for any other.
    Independent(u64),
}

#[derive(Debug)]
struct QueuedRequest {
    request: LedgerRequest,
    /// The step at which the request runs; chosen when it reaches the front of its lane.
    due: Option<u64>,
}

#[derive(Debug, Default)]
struct Ledger {
    entries: Vec<Bytes>,
    state: State,
    /// An append timed out.
    writer_broken: bool,
    /// A timed-out append was not applied, so no later one may be.
    writer_stuck: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Open,
    /// Open, but its writer is gone.
    Orphaned,
    Sealed,
    /// Sealed by a recovery.
    Fenced,
}

impl MemoryLedgerStore {
    /// An empty store.
    pub fn new(faults: Faults) -> MemoryLedgerStore {
        MemoryLedgerStore {
            faults,
            ..MemoryLedgerStore::default()
        }
    }

    /// Sets whether appends fail with `Full`.
    pub fn set_full(&mut self, is_full: bool) {
        self.is_full = is_full;
    }

    /// Replaces the fault injection settings.
    pub fn set_faults(&mut self, faults: Faults) {
        self.faults = faults;
    }

    /// Whether no request is pending.
    pub fn is_idle(&self) -> bool {
        self.lanes.is_empty()
    }

    /// Advances one step and returns its replies.
    pub fn step(&mut self, rng: &mut dyn Rng) -> Vec<LedgerReply> {
        self.steps += 1;
        let mut replies = Vec::new();
        let mut lanes = std::mem::take(&mut self.lanes);
        let mut order: Vec<Lane> = lanes.keys().copied().collect();
        if self.faults.delay_steps_max > 0 {
            for at in (1..order.len()).rev() {
                order.swap(at, rng.below(at as u64 + 1) as usize);
            }
        }
        for lane in order {
            let Some(waiting) = lanes.get_mut(&lane) else {
                continue;
            };
            while let Some(first) = waiting.front_mut() {
                let delay_max = self.faults.delay_steps_max;
                let now = self.steps;
                let due = *first
                    .due
                    .get_or_insert_with(|| now + rng.below(delay_max + 1));
                if due > now {
                    break;
                }
                if let Some(waiting) = waiting.pop_front() {
                    replies.push(self.process(waiting.request, rng));
                }
            }
        }
        lanes.retain(|_, waiting| !waiting.is_empty());
        self.lanes = lanes;
        replies
    }

    /// Simulates a restart of the caller. A random prefix of each lane is applied without replies,
    /// and open ledgers lose their writer.
    pub fn restart(&mut self, rng: &mut dyn Rng) {
        for (_, waiting) in std::mem::take(&mut self.lanes) {
            let keep = rng.below(waiting.len() as u64 + 1) as usize;
            for waiting in waiting.into_iter().take(keep) {
                self.execute(waiting.request);
            }
        }
        for ledger in self.ledgers.values_mut() {
            if ledger.state == State::Open {
                ledger.state = State::Orphaned;
            }
        }
    }

    fn process(&mut self, request: LedgerRequest, rng: &mut dyn Rng) -> LedgerReply {
        if let LedgerRequest::Append { ledger, .. } = request
            && self
                .ledgers
                .get(&ledger)
                .is_some_and(|found| found.writer_broken && found.state == State::Open)
        {
            return self.time_out(request, rng);
        }
        if rng.chance(self.faults.timeouts_per_thousand, 1000) {
            return self.time_out(request, rng);
        }
        self.execute(request)
    }

    fn time_out(&mut self, request: LedgerRequest, rng: &mut dyn Rng) -> LedgerReply {
        let is_applied = rng.chance(1, 2);
        let text = || LedgerError::Timeout("injected fault: the reply was lost".into());
        if let LedgerRequest::Append { ledger, .. } = request
            && let Some(found) = self.ledgers.get_mut(&ledger)
            && found.state == State::Open
        {
            found.writer_broken = true;
            found.writer_stuck |= !is_applied;
            if found.writer_stuck {
                return error_reply(request, text());
            }
        }
        if is_applied {
            self.execute(request.clone());
        }
        error_reply(request, text())
    }

    fn execute(&mut self, request: LedgerRequest) -> LedgerReply {
        match request {
            LedgerRequest::Create { op_id, .. } => {
                self.last_id += 1;
                self.ledgers.insert(self.last_id, Ledger::default());
                LedgerReply::Created {
                    op_id,
                    result: Ok(self.last_id),
                }
            }
            LedgerRequest::Recover { op_id, ledger } => LedgerReply::Recovered {
                op_id,
                ledger,
                result: self.recover(ledger),
            },
            LedgerRequest::Append {
                ledger,
                entry,
                body,
                ..
            } => LedgerReply::Appended {
                ledger,
                entry,
                result: self.append(ledger, entry, body),
            },
            LedgerRequest::Read {
                op_id,
                ledger,
                first,
                last,
                bytes_max,
            } => LedgerReply::Read {
                op_id,
                ledger,
                first,
                result: self.read(ledger, first, last, bytes_max),
            },
            LedgerRequest::Seal {
                op_id,
                ledger,
                last_entry,
                ..
            } => LedgerReply::Sealed {
                op_id,
                ledger,
                result: self.seal(ledger, last_entry),
            },
            LedgerRequest::Delete { op_id, ledger } => {
                self.ledgers.remove(&ledger);
                LedgerReply::Deleted {
                    op_id,
                    ledger,
                    result: Ok(()),
                }
            }
        }
    }

    fn find(&mut self, ledger: i64) -> Result<&mut Ledger, LedgerError> {
        self.ledgers
            .get_mut(&ledger)
            .ok_or(LedgerError::NoSuchLedger(ledger))
    }

    fn recover(&mut self, ledger: i64) -> Result<(i64, u64), LedgerError> {
        let found = self.find(ledger)?;
        if found.state != State::Sealed {
            found.state = State::Fenced;
        }
        Ok((found.last(), found.length()))
    }

    fn append(&mut self, ledger: i64, entry: i64, body: Bytes) -> Result<(), LedgerError> {
        let is_full = self.is_full;
        let not_open = || LedgerError::NotAllowed(ledger, "it is not open for writing here".into());
        let found = self.ledgers.get_mut(&ledger).ok_or_else(not_open)?;
        match found.state {
            State::Open => {}
            State::Fenced => return Err(LedgerError::Fenced(ledger)),
            State::Sealed | State::Orphaned => return Err(not_open()),
        }
        let next = found.last() + 1;
        if entry != next {
            let text = format!("got entry {entry}, expected {next}");
            return Err(LedgerError::NotAllowed(ledger, text));
        }
        if is_full {
            return Err(LedgerError::Full("injected fault".into()));
        }
        found.entries.push(body);
        Ok(())
    }

    fn read(
        &mut self,
        ledger: i64,
        first: i64,
        last: i64,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, LedgerError> {
        if first < 0 || last < first {
            return Err(LedgerError::NotAllowed(
                ledger,
                format!("invalid entry range {first} to {last}"),
            ));
        }
        let found = self.find(ledger)?;
        if first > found.last() {
            return Err(LedgerError::NoSuchEntry(ledger, first));
        }
        let mut entries: Vec<Entry> = Vec::new();
        let mut bytes = 0;
        for (entry, body) in (0..).zip(&found.entries).skip(first as usize) {
            bytes += body.len();
            if entry > last || (!entries.is_empty() && bytes > bytes_max) {
                break;
            }
            let body = body.clone();
            entries.push(Entry { entry, body });
        }
        Ok(entries)
    }

    fn seal(&mut self, ledger: i64, last_entry: i64) -> Result<(), LedgerError> {
        let not_open = || LedgerError::NotAllowed(ledger, "it is not open for writing here".into());
        let found = self.ledgers.get_mut(&ledger).ok_or_else(not_open)?;
        match found.state {
            State::Open if found.last() == last_entry && !found.writer_broken => {
                found.state = State::Sealed;
                Ok(())
            }
            State::Fenced => Err(LedgerError::Fenced(ledger)),
            State::Open => {
                let text = format!(
                    "it cannot be sealed after entry {last_entry}: that is not the last confirmed one"
                );
                Err(LedgerError::NotAllowed(ledger, text))
            }
            State::Sealed | State::Orphaned => Err(not_open()),
        }
    }
}

impl Ledger {
    fn last(&self) -> i64 {
        self.entries.len() as i64 - 1
    }

    fn length(&self) -> u64 {
        self.entries.iter().map(|body| body.len() as u64).sum()
    }
}

impl MemoryLedgerStore {
    /// Queues requests. Later calls of [`MemoryLedgerStore::step`] return their replies.
    pub fn submit(&mut self, requests: Vec<LedgerRequest>) {
        for request in requests {
            self.arrivals += 1;
            let lane = match &request {
                LedgerRequest::Create { .. } | LedgerRequest::Read { .. } => {
                    Lane::Independent(self.arrivals)
                }
                LedgerRequest::Recover { ledger, .. }
                | LedgerRequest::Append { ledger, .. }
                | LedgerRequest::Seal { ledger, .. }
                | LedgerRequest::Delete { ledger, .. } => Lane::Ledger(*ledger),
            };
            let waiting = QueuedRequest { request, due: None };
            self.lanes.entry(lane).or_default().push_back(waiting);
        }
    }
}

fn error_reply(request: LedgerRequest, error: LedgerError) -> LedgerReply {
    match request {
        LedgerRequest::Create { op_id, .. } => LedgerReply::Created {
            op_id,
            result: Err(error),
        },
        LedgerRequest::Recover { op_id, ledger } => LedgerReply::Recovered {
            op_id,
            ledger,
            result: Err(error),
        },
        LedgerRequest::Append { ledger, entry, .. } => LedgerReply::Appended {
            ledger,
            entry,
            result: Err(error),
        },
        LedgerRequest::Read {
            op_id,
            ledger,
            first,
            ..
        } => LedgerReply::Read {
            op_id,
            ledger,
            first,
            result: Err(error),
        },
        LedgerRequest::Seal { op_id, ledger, .. } => LedgerReply::Sealed {
            op_id,
            ledger,
            result: Err(error),
        },
        LedgerRequest::Delete { op_id, ledger } => LedgerReply::Deleted {
            op_id,
            ledger,
            result: Err(error),
        },
    }
}

#[cfg(test)]
mod tests;
