//! In-memory ledgers and metadata nodes for tests. Replies are reordered, and calls can fail or
//! time out after being applied.

pub mod fixture;

use bytes::Bytes;
use hulse_managed_ledger::StoreReply;
use hulse_model::WallTime;
use hulse_model::ledger::{Entry, LedgerError, LedgerReply, LedgerRequest};
use hulse_model::metadata::{
    Condition, MetadataError, MetadataReply, MetadataRequest, Stat, check_expect,
};
use std::collections::{BTreeMap, VecDeque};

/// A seeded random number generator (splitmix64).
#[derive(Clone, Debug)]
pub struct Rng(pub u64);

impl Rng {
    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^ (z >> 31)
    }

    pub fn below(&mut self, limit: u64) -> u64 {
        self.next_u64() % limit.max(1)
    }

    pub fn chance(&mut self, of_thousand: u64) -> bool {
        self.below(1000) < of_thousand
    }
}

/// Fault probabilities, per thousand calls.
#[derive(Clone, Copy, Debug, Default)]
pub struct Faults {
    pub timeouts: u64,
    pub errors: u64,
}

#[derive(Clone, Debug, Default)]
pub struct Ledger {
    pub entries: Vec<Bytes>,
    pub sealed: bool,
    pub fenced: bool,
    /// `pulsar/birth` of its custom metadata.
    pub birth: String,
}

/// A request to either store.
#[derive(Debug)]
pub enum Call {
    Ledger(LedgerRequest),
    Metadata(MetadataRequest),
}

/// An injected failure.
enum Fault {
    Timeout,
    Io(&'static str),
}

/// Identifies the log instance that made a call and receives its reply.
pub type OwnerId = u64;

#[derive(Debug, Default)]
pub struct Storage {
    pub ledgers: BTreeMap<i64, Ledger>,
    pub nodes: BTreeMap<String, (Bytes, i64)>,
    pub faults: Faults,
    /// Makes the next node write time out; `true` if it is still applied.
    pub next_put_timeout: Option<bool>,
    /// Another writer's change (path and value), applied just before the next node write.
    pub concurrent_write: Option<(String, Option<Bytes>)>,
    /// Makes the next node writes and deletes time out; `true` for each that is still applied.
    pub write_timeouts: VecDeque<bool>,
    /// Makes all ledger creations fail.
    pub uncreatable: bool,
    /// Makes all appends fail.
    pub unwritable: bool,
    /// Makes all ledger deletes fail.
    pub undeletable: bool,
    /// Ledgers whose reads fail with a checksum error.
    pub damaged: Vec<i64>,
    /// Ledgers whose reads fail with an I/O error.
    pub unreadable: Vec<i64>,
    /// The last allocated ledger id.
    pub next_ledger: i64,
    lanes: BTreeMap<String, VecDeque<(OwnerId, Call)>>,
    pub deleted: Vec<i64>,
}

impl Storage {
    pub fn submit(&mut self, owner: OwnerId, call: Call) {
        self.lanes
            .entry(lane(&call))
            .or_default()
            .push_back((owner, call));
    }

    /// Drops the unexecuted calls of a crashed owner.
    pub fn drop_calls_of(&mut self, owner: OwnerId) {
        for lane in self.lanes.values_mut() {
            lane.retain(|(of, _)| *of != owner);
        }
        self.lanes.retain(|_, lane| !lane.is_empty());
    }

    /// Executes the oldest call of a random lane.
    pub fn step(&mut self, rng: &mut Rng) -> Option<(OwnerId, StoreReply)> {
        let keys: Vec<String> = self.lanes.keys().cloned().collect();
        let key = keys.get(rng.below(keys.len() as u64) as usize)?.clone();
        let lane = self.lanes.get_mut(&key)?;
        let (owner, call) = lane.pop_front()?;
        if lane.is_empty() {
            self.lanes.remove(&key);
        }
        let is_change = matches!(&call, Call::Metadata(request) if request.is_change());
        let is_put = is_change && !matches!(call, Call::Metadata(MetadataRequest::Delete { .. }));
        if is_put && let Some((path, value)) = self.concurrent_write.take() {
            match value {
                Some(value) => self.nodes.insert(path, (value, 0)),
                None => self.nodes.remove(&path),
            };
        }
        if is_put && let Some(is_applied) = self.next_put_timeout.take() {
            let reply = error_reply(&call, Fault::Timeout);
            if is_applied {
                self.execute(call);
            }
            return Some((owner, reply));
        }
        if is_change && let Some(is_applied) = self.write_timeouts.pop_front() {
            let reply = error_reply(&call, Fault::Timeout);
            if is_applied {
                self.execute(call);
            }
            return Some((owner, reply));
        }
        if let (Call::Ledger(LedgerRequest::Delete { .. }), true) = (&call, self.undeletable) {
            return Some((owner, error_reply(&call, Fault::Io("not now"))));
        }
        if let (Call::Ledger(LedgerRequest::Create { .. }), true) = (&call, self.uncreatable) {
            return Some((owner, error_reply(&call, Fault::Io("not enough bookies"))));
        }
        if let (Call::Ledger(LedgerRequest::Append { .. }), true) = (&call, self.unwritable) {
            return Some((owner, error_reply(&call, Fault::Io("read-only"))));
        }
        if let Call::Ledger(LedgerRequest::Read { ledger, .. }) = &call
            && self.unreadable.contains(ledger)
        {
            return Some((owner, error_reply(&call, Fault::Io("bad sector"))));
        }
        if rng.chance(self.faults.timeouts) {
            let reply = error_reply(&call, Fault::Timeout);
            if rng.chance(500) {
                self.execute(call);
            }
            return Some((owner, reply));
        }
        if rng.chance(self.faults.errors) {
            return Some((owner, error_reply(&call, Fault::Io("broken"))));
        }
        Some((owner, self.execute(call)))
    }

    fn execute(&mut self, call: Call) -> StoreReply {
        match call {
            Call::Ledger(request) => StoreReply::Ledger(self.execute_ledger(request)),
            Call::Metadata(request) => StoreReply::Metadata(
                self.execute_metadata(&request)
                    .unwrap_or_else(|error| request.failed(error)),
            ),
        }
    }

    fn execute_ledger(&mut self, request: LedgerRequest) -> LedgerReply {
        match request {
            LedgerRequest::Create { op_id, custom, .. } => {
                self.next_ledger += 1;
                let mut ledger = Ledger::default();
                if let Some((_, birth)) = custom.iter().find(|(key, _)| key == "pulsar/birth") {
                    ledger.birth = String::from_utf8_lossy(birth).into_owned();
                }
                self.ledgers.insert(self.next_ledger, ledger);
                LedgerReply::Created {
                    op_id,
                    result: Ok(self.next_ledger),
                }
            }
            LedgerRequest::Recover { op_id, ledger } => {
                let result = self.ledger(ledger).map(|found| {
                    found.fenced = true;
                    found.sealed = true;
                    (
                        found.entries.len() as i64 - 1,
                        found.entries.iter().map(|e| e.len() as u64).sum(),
                    )
                });
                LedgerReply::Recovered {
                    op_id,
                    ledger,
                    result,
                }
            }
            LedgerRequest::Append {
                ledger,
                entry,
                body,
                ..
            } => {
                let result = self
                    .ledger(ledger)
                    .and_then(|found| found.append(ledger, entry, body));
                LedgerReply::Appended {
                    ledger,
                    entry,
                    result,
                }
            }
            LedgerRequest::Read {
                op_id,
                ledger,
                first,
                last,
                ..
            } => {
                let is_damaged = self.damaged.contains(&ledger);
                let result = self.ledger(ledger).and_then(|found| {
                    if is_damaged {
                        return Err(LedgerError::Corrupt(
                            ledger,
                            first,
                            "a wrong checksum".to_owned(),
                        ));
                    }
                    let read = |entry| {
                        let body = found.entries.get(usize::try_from(entry).ok()?)?.clone();
                        Some(Entry { entry, body })
                    };
                    let entries: Option<Vec<Entry>> = (first..=last).map(read).collect();
                    entries.ok_or(LedgerError::NoSuchEntry(ledger, last))
                });
                LedgerReply::Read {
                    op_id,
                    ledger,
                    first,
                    result,
                }
            }
            LedgerRequest::Seal {
                op_id,
                ledger,
                last_entry,
                ..
            } => LedgerReply::Sealed {
                op_id,
                ledger,
                result: self
                    .ledger(ledger)
                    .and_then(|found| found.seal(ledger, last_entry)),
            },
            LedgerRequest::Delete { op_id, ledger } => {
                self.ledgers.remove(&ledger);
                self.deleted.push(ledger);
                LedgerReply::Deleted {
                    op_id,
                    ledger,
                    result: Ok(()),
                }
            }
        }
    }

    fn execute_metadata(
        &mut self,
        request: &MetadataRequest,
    ) -> Result<MetadataReply, MetadataError> {
        let (op_id, path) = (request.op_id(), request.path().to_owned());
        let stat = |version| Stat {
            version,
            ..Stat::created(WallTime(0), false)
        };
        Ok(match request {
            MetadataRequest::Get { .. } => {
                let found = self.nodes.get(&path).cloned();
                let result = Ok(found.map(|(value, version)| (value, stat(version))));
                MetadataReply::Got {
                    op_id,
                    path,
                    result,
                }
            }
            MetadataRequest::Put { value, expect, .. } => {
                check_expect(&path, *expect, self.version(&path))?;
                let version = self.version(&path).map_or(0, |version| version + 1);
                self.nodes.insert(path.clone(), (value.clone(), version));
                let result = Ok((path, stat(version)));
                MetadataReply::Put { op_id, result }
            }
            MetadataRequest::Delete { expect, .. } => {
                check_expect(&path, *expect, self.version(&path))?;
                self.nodes.remove(&path);
                MetadataReply::Deleted {
                    op_id,
                    path,
                    result: Ok(()),
                }
            }
            MetadataRequest::Children { .. } => {
                let below = format!("{path}/");
                let names = self
                    .nodes
                    .keys()
                    .filter_map(|key| key.strip_prefix(&below).map(str::to_owned))
                    .collect();
                MetadataReply::Children {
                    op_id,
                    path,
                    result: Ok(names),
                }
            }
            MetadataRequest::OnlyIf { conditions, change } => {
                for condition in conditions {
                    let Condition::Key(path, expect) = condition else {
                        panic!("unexpected condition: {condition:?}");
                    };
                    check_expect(path, *expect, self.version(path))?;
                }
                self.execute_metadata(change)?
            }
        })
    }

    fn version(&self, path: &str) -> Option<i64> {
        self.nodes.get(path).map(|(_, version)| *version)
    }

    fn ledger(&mut self, ledger: i64) -> Result<&mut Ledger, LedgerError> {
        self.ledgers
            .get_mut(&ledger)
            .ok_or(LedgerError::NoSuchLedger(ledger))
    }
}

impl Ledger {
    fn append(&mut self, id: i64, entry: i64, body: Bytes) -> Result<(), LedgerError> {
        if self.fenced {
            return Err(LedgerError::Fenced(id));
        }
        if self.sealed || entry != self.entries.len() as i64 {
            return Err(LedgerError::NotAllowed(
                id,
                format!("entry {entry} is not next"),
            ));
        }
        self.entries.push(body);
        Ok(())
    }

    fn seal(&mut self, id: i64, last_entry: i64) -> Result<(), LedgerError> {
        if self.fenced || self.sealed {
            return Err(LedgerError::NotAllowed(id, "sealed already".to_owned()));
        }
        if last_entry >= self.entries.len() as i64 {
            return Err(LedgerError::NotAllowed(id, "no such last entry".to_owned()));
        }
        self.entries.truncate(last_entry as usize + 1);
        self.sealed = true;
        Ok(())
    }
}

/// Calls in the same lane are executed in order.
fn lane(call: &Call) -> String {
    match call {
        Call::Ledger(LedgerRequest::Create { .. }) => "create".to_owned(),
        Call::Ledger(
            LedgerRequest::Recover { ledger, .. }
            | LedgerRequest::Append { ledger, .. }
            | LedgerRequest::Read { ledger, .. }
            | LedgerRequest::Seal { ledger, .. }
            | LedgerRequest::Delete { ledger, .. },
        ) => format!("ledger {ledger}"),
        Call::Metadata(request) => request.path().to_owned(),
    }
}

fn error_reply(call: &Call, fault: Fault) -> StoreReply {
    match call {
        Call::Ledger(request) => StoreReply::Ledger(request.failed(match fault {
            Fault::Timeout => LedgerError::Timeout("late".to_owned()),
            Fault::Io(text) => LedgerError::Io(text.to_owned()),
        })),
        Call::Metadata(request) => {
            let path = request.path().to_owned();
            StoreReply::Metadata(request.failed(match fault {
                Fault::Timeout => MetadataError::Timeout(path),
                Fault::Io(text) => MetadataError::Io(path, text.to_owned()),
            }))
        }
    }
}
