//! In-memory ledgers and metadata nodes for tests. Replies are reordered, and calls can fail or
//! time out after being applied.

pub mod fixture;

use bytes::Bytes;
use hulse_managed_ledger::{StorageCall, StorageError, StorageReply};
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
    fenced: bool,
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
    /// Makes all ledger deletes fail.
    pub undeletable: bool,
    /// Ledgers whose reads fail with a checksum error.
    pub damaged: Vec<i64>,
    /// Ledgers whose reads fail with an I/O error.
    pub unreadable: Vec<i64>,
    /// The last allocated ledger id.
    pub next_ledger: i64,
    lanes: BTreeMap<String, VecDeque<(OwnerId, StorageCall)>>,
    pub deleted: Vec<i64>,
}

impl Storage {
    pub fn submit(&mut self, owner: OwnerId, call: StorageCall) {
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
    pub fn step(&mut self, rng: &mut Rng) -> Option<(OwnerId, StorageReply)> {
        let keys: Vec<String> = self.lanes.keys().cloned().collect();
        let key = keys.get(rng.below(keys.len() as u64) as usize)?.clone();
        let lane = self.lanes.get_mut(&key)?;
        let (owner, call) = lane.pop_front()?;
        if lane.is_empty() {
            self.lanes.remove(&key);
        }
        if let StorageCall::PutNode { .. } = &call
            && let Some((path, value)) = self.concurrent_write.take()
        {
            match value {
                Some(value) => self.nodes.insert(path, (value, 0)),
                None => self.nodes.remove(&path),
            };
        }
        if let (StorageCall::PutNode { .. }, Some(is_applied)) = (&call, self.next_put_timeout) {
            self.next_put_timeout = None;
            let reply = error_reply(&call, StorageError::Timeout("late".to_owned()));
            if is_applied {
                self.execute(call);
            }
            return Some((owner, reply));
        }
        if let StorageCall::PutNode { .. } | StorageCall::DeleteNode { .. } = &call
            && let Some(is_applied) = self.write_timeouts.pop_front()
        {
            let reply = error_reply(&call, StorageError::Timeout("late".to_owned()));
            if is_applied {
                self.execute(call);
            }
            return Some((owner, reply));
        }
        if let (StorageCall::DeleteLedger { .. }, true) = (&call, self.undeletable) {
            return Some((
                owner,
                error_reply(&call, StorageError::Io("not now".to_owned())),
            ));
        }
        if let StorageCall::ReadLedger { ledger, .. } = &call
            && self.unreadable.contains(ledger)
        {
            return Some((
                owner,
                error_reply(&call, StorageError::Io("bad sector".to_owned())),
            ));
        }
        if rng.chance(self.faults.timeouts) {
            let reply = error_reply(&call, StorageError::Timeout("late".to_owned()));
            if rng.chance(500) {
                self.execute(call);
            }
            return Some((owner, reply));
        }
        if rng.chance(self.faults.errors) {
            return Some((
                owner,
                error_reply(&call, StorageError::Io("broken".to_owned())),
            ));
        }
        Some((owner, self.execute(call)))
    }

    fn execute(&mut self, call: StorageCall) -> StorageReply {
        match call {
            StorageCall::CreateLedger { call_id, .. } => {
                self.next_ledger += 1;
                self.ledgers.insert(self.next_ledger, Ledger::default());
                StorageReply::Created {
                    call_id,
                    result: Ok(self.next_ledger),
                }
            }
            StorageCall::RecoverLedger { call_id, ledger } => {
                let result = self.ledger(ledger).map(|found| {
                    found.fenced = true;
                    found.sealed = true;
                    (
                        found.entries.len() as i64 - 1,
                        found.entries.iter().map(|e| e.len() as u64).sum(),
                    )
                });
                StorageReply::Recovered { call_id, result }
            }
            StorageCall::Append {
                ledger,
                entry,
                body,
                ..
            } => {
                let result = self
                    .ledger(ledger)
                    .and_then(|found| found.append(entry, body));
                StorageReply::Appended {
                    ledger,
                    entry,
                    result,
                }
            }
            StorageCall::ReadLedger {
                call_id,
                ledger,
                first,
                last,
                ..
            } => {
                let is_damaged = self.damaged.contains(&ledger);
                let result = self.ledger(ledger).and_then(|found| {
                    if is_damaged {
                        return Err(StorageError::Corrupt("a wrong checksum".to_owned()));
                    }
                    let range = usize::try_from(first).unwrap_or(usize::MAX)
                        ..=usize::try_from(last).unwrap_or(usize::MAX);
                    found
                        .entries
                        .get(range)
                        .map(<[Bytes]>::to_vec)
                        .ok_or(StorageError::NotFound("no such entry".to_owned()))
                });
                StorageReply::Read { call_id, result }
            }
            StorageCall::SealLedger {
                call_id,
                ledger,
                last_entry,
                ..
            } => StorageReply::Sealed {
                call_id,
                result: self.ledger(ledger).and_then(|found| found.seal(last_entry)),
            },
            StorageCall::DeleteLedger { call_id, ledger } => {
                self.ledgers.remove(&ledger);
                self.deleted.push(ledger);
                StorageReply::Deleted {
                    call_id,
                    result: Ok(()),
                }
            }
            StorageCall::GetNode { call_id, path } => StorageReply::Got {
                call_id,
                result: Ok(self.nodes.get(&path).cloned()),
            },
            StorageCall::PutNode {
                call_id,
                path,
                value,
                expect,
                only_if,
            } => {
                let found = self.nodes.get(&path).map(|(_, version)| *version);
                let version = |path: &String| self.nodes.get(path).map(|(_, version)| *version);
                let conditions_hold = only_if
                    .iter()
                    .all(|(path, expect)| version(path) == *expect);
                if found != expect || !conditions_hold {
                    return StorageReply::Put {
                        call_id,
                        result: Err(StorageError::Fenced(format!("{path} is at {found:?}"))),
                    };
                }
                let version = found.map_or(0, |version| version + 1);
                self.nodes.insert(path, (value, version));
                StorageReply::Put {
                    call_id,
                    result: Ok(version),
                }
            }
            StorageCall::DeleteNode {
                call_id,
                path,
                expect,
            } => {
                let found = self.nodes.get(&path).map(|(_, version)| *version);
                if found != Some(expect) {
                    return StorageReply::NodeDeleted {
                        call_id,
                        result: Err(StorageError::Fenced(format!("{path} is at {found:?}"))),
                    };
                }
                self.nodes.remove(&path);
                StorageReply::NodeDeleted {
                    call_id,
                    result: Ok(()),
                }
            }
            StorageCall::ListNodes { call_id, path } => {
                let below = format!("{path}/");
                let names = self
                    .nodes
                    .keys()
                    .filter_map(|key| key.strip_prefix(&below).map(str::to_owned))
                    .collect();
                StorageReply::Listed {
                    call_id,
                    result: Ok(names),
                }
            }
        }
    }

    fn ledger(&mut self, ledger: i64) -> Result<&mut Ledger, StorageError> {
        self.ledgers
            .get_mut(&ledger)
            .ok_or(StorageError::NotFound(format!(
                "ledger {ledger} does not exist"
            )))
    }
}

impl Ledger {
    fn append(&mut self, entry: i64, body: Bytes) -> Result<(), StorageError> {
        if self.fenced {
            return Err(StorageError::Fenced("fenced".to_owned()));
        }
        if self.sealed || entry != self.entries.len() as i64 {
            return Err(StorageError::Rejected(format!("entry {entry} is not next")));
        }
        self.entries.push(body);
        Ok(())
    }

    fn seal(&mut self, last_entry: i64) -> Result<(), StorageError> {
        if self.fenced || self.sealed {
            return Err(StorageError::Rejected("sealed already".to_owned()));
        }
        if last_entry >= self.entries.len() as i64 {
            return Err(StorageError::Rejected("no such last entry".to_owned()));
        }
        self.entries.truncate(last_entry as usize + 1);
        self.sealed = true;
        Ok(())
    }
}

/// Calls in the same lane are executed in order.
fn lane(call: &StorageCall) -> String {
    match call {
        StorageCall::CreateLedger { .. } => "create".to_owned(),
        StorageCall::RecoverLedger { ledger, .. }
        | StorageCall::Append { ledger, .. }
        | StorageCall::ReadLedger { ledger, .. }
        | StorageCall::SealLedger { ledger, .. }
        | StorageCall::DeleteLedger { ledger, .. } => format!("ledger {ledger}"),
        StorageCall::GetNode { path, .. }
        | StorageCall::PutNode { path, .. }
        | StorageCall::DeleteNode { path, .. }
        | StorageCall::ListNodes { path, .. } => path.clone(),
    }
}

fn error_reply(call: &StorageCall, error: StorageError) -> StorageReply {
    match call {
        StorageCall::CreateLedger { call_id, .. } => StorageReply::Created {
            call_id: *call_id,
            result: Err(error),
        },
        StorageCall::RecoverLedger { call_id, .. } => StorageReply::Recovered {
            call_id: *call_id,
            result: Err(error),
        },
        StorageCall::Append { ledger, entry, .. } => StorageReply::Appended {
            ledger: *ledger,
            entry: *entry,
            result: Err(error),
        },
        StorageCall::ReadLedger { call_id, .. } => StorageReply::Read {
            call_id: *call_id,
            result: Err(error),
        },
        StorageCall::SealLedger { call_id, .. } => StorageReply::Sealed {
            call_id: *call_id,
            result: Err(error),
        },
        StorageCall::DeleteLedger { call_id, .. } => StorageReply::Deleted {
            call_id: *call_id,
            result: Err(error),
        },
        StorageCall::GetNode { call_id, .. } => StorageReply::Got {
            call_id: *call_id,
            result: Err(error),
        },
        StorageCall::PutNode { call_id, .. } => StorageReply::Put {
            call_id: *call_id,
            result: Err(error),
        },
        StorageCall::DeleteNode { call_id, .. } => StorageReply::NodeDeleted {
            call_id: *call_id,
            result: Err(error),
        },
        StorageCall::ListNodes { call_id, .. } => StorageReply::Listed {
            call_id: *call_id,
            result: Err(error),
        },
    }
}
