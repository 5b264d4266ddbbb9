//! A bookie of a BookKeeper cluster: master keys, fences and last-add-confirmed (LAC) values on top
//! of a [`Bookie`]'s entries. It has no sockets, threads or clock.
//!
//! [`Node::write`] handles changes on the journal thread, a [`NodeReader`] handles reads on any
//! thread, and a [`Session`] orders one connection's requests. The [`Gate`] checks requests against
//! their ledgers' metadata, and a [`Generation`] the whole disk against the metadata store.
//!
//! A ledger's state is stored as records of that ledger with reserved entry ids, so it is synced,
//! indexed, compacted and deleted with the entries:
//!
//! ```text
//! entry id  record        body
//! -0x1000   master key    the 20 bytes of the key; precedes the ledger's other records
//!                         the field "length" is the ledger's fingerprint, or 0
//! -0x2000   fence         none
//! -0x4000   label         what the ledger is used for, as text; may be missing
//! -0x8000   explicit LAC  the client's bytes; the LAC is in the field "last confirmed"
//! ```

mod gate;
mod generation;
mod lookup;
mod reader;
mod scrub;
mod session;

#[cfg(test)]
mod test_node;
#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use foldhash::fast::FixedState;
use hulse_bookkeeper_wire::server::Write;
use hulse_bookkeeper_wire::{EncodedEntry, MasterKey, Status};
use hulse_disk_log::{LogError, LogKind, LogSettings};
use hulse_io::Disk;
use hulse_ledger_store::LedgerError;

use crate::bookie::Bookie;
use gate::Checked;

pub use gate::{Finding, Gate};
pub use generation::{Continuity, GENERATION_FILE, Generation};
pub use lookup::{Lookup, Progress};
pub use reader::{NodeReader, ReadCall, ReadResults};
pub use scrub::Scrub;
pub use session::{Session, WriteCall, WriteResult};

const KEY_RECORD: i64 = -0x1000;
const FENCE_RECORD: i64 = -0x2000;
const LABEL_RECORD: i64 = -0x4000;
pub(crate) const LAC_RECORD: i64 = -0x8000;

/// Higher ids are refused, which keeps arithmetic on ids from overflowing.
const ENTRY_ID_MAX: i64 = 1 << 62;
/// An explicit LAC has 16 bytes and a digest.
const LAC_BYTES_MAX: usize = 256;
/// How many deleted ledgers stay fenced, until a restart.
const DELETED_FENCES_MAX: usize = 100_000;

/// Which adds a bookie accepts. Fences are always accepted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Admission {
    /// All.
    #[default]
    All,
    /// Only those with high priority, with which clients recover a ledger.
    HighPriority,
    /// None.
    None,
}

/// The write path of a cluster's bookie.
pub struct Node {
    bookie: Bookie,
    lookup: Lookup,
    /// Of the ledgers written since startup, including queued records.
    states: HashMap<i64, WriteState, FixedState>,
    /// Keeps a former writer from starting a deleted ledger anew.
    deleted_fences: HashSet<i64, FixedState>,
    deletion_order: VecDeque<i64>,
    /// The ledger of each queued record, and the LAC that the record proves.
    queued: Vec<(i64, i64)>,
}

#[derive(Clone, Copy)]
struct WriteState {
    key: MasterKey,
    is_fenced: bool,
}

/// What a write's result depends on.
enum Outcome {
    /// Nothing more.
    Done,
    /// The queued record at this position.
    Record(usize),
    /// The record at this position, which holds this explicit LAC.
    Lac(usize, Bytes),
}

impl Node {
    /// Opens or creates a bookie's log, whatever `settings.kind` says.
    ///
    /// # Errors
    /// See [`Bookie::open`].
    pub fn open(disk: Arc<dyn Disk>, settings: LogSettings) -> Result<Node, LogError> {
        let kind = LogKind::Bookie;
        let bookie = Bookie::open(disk, LogSettings { kind, ..settings })?;
        let may_be_incomplete = bookie.recovery_report().may_be_incomplete;
        Ok(Node {
            lookup: Lookup::new(Arc::clone(&bookie.index), may_be_incomplete),
            bookie,
            states: HashMap::default(),
            deleted_fences: HashSet::default(),
            deletion_order: VecDeque::new(),
            queued: Vec::new(),
        })
    }

    /// The entry storage, for compaction, preallocation and closing.
    pub fn bookie(&mut self) -> &mut Bookie {
        &mut self.bookie
    }

    /// A view of what is durable, for any thread.
    pub fn lookup(&self) -> Lookup {
        self.lookup.clone()
    }

    /// Applies changes in order, with one sync. Returns their results in that order.
    pub fn write(
        &mut self,
        calls: impl IntoIterator<Item = WriteCall>,
        admission: Admission,
    ) -> Vec<WriteResult> {
        let outcomes: Vec<_> = calls
            .into_iter()
            .map(|WriteCall { tag, write }| {
                let is_fence = matches!(write, Write::Fence(_));
                (tag, is_fence, self.queue(tag.ledger, write, admission))
            })
            .collect();
        let records = self.commit();
        let results = outcomes.into_iter().map(|(tag, is_fence, outcome)| {
            let result = outcome.and_then(|outcome| match outcome {
                Outcome::Done => Ok(()),
                Outcome::Record(at) => records[at].map(|_| ()),
                Outcome::Lac(at, body) => {
                    records[at].map(|lac| self.lookup.set_explicit_lac(tag.ledger, lac, body))
                }
            });
            WriteResult {
                tag,
                is_fence,
                result,
            }
        });
        results.collect()
    }

    /// Deletes a ledger. Not durable; see [`Bookie::delete_ledger`].
    pub fn delete_ledger(&mut self, ledger: i64) {
        if self.lookup.is_fenced(ledger) && self.deleted_fences.insert(ledger) {
            self.deletion_order.push_back(ledger);
            if self.deletion_order.len() > DELETED_FENCES_MAX
                && let Some(oldest) = self.deletion_order.pop_front()
            {
                self.deleted_fences.remove(&oldest);
            }
        }
        self.bookie.delete_ledger(ledger);
        self.states.remove(&ledger);
        self.lookup.forget(ledger);
    }

    fn queue(
        &mut self,
        ledger: i64,
        write: Write,
        admission: Admission,
    ) -> Result<Outcome, Status> {
        match write {
            Write::Add {
                key,
                entry,
                is_recovery,
                is_high_priority,
            } => {
                self.admit(admission, is_recovery, is_high_priority)?;
                self.add(key, entry, is_recovery)
            }
            Write::Fence(key) => {
                self.open_ledger(ledger, key)?;
                let is_fenced = true;
                self.states.insert(ledger, WriteState { key, is_fenced });
                // A fence that is only queued does not count, so that this one waits for the sync.
                Ok(match self.lookup.is_fenced(ledger) {
                    true => Outcome::Done,
                    false => {
                        Outcome::Record(self.append(ledger, FENCE_RECORD, -1, 0, Bytes::new()))
                    }
                })
            }
            Write::Lac { key, lac, body } => {
                self.admit(admission, false, false)?;
                self.write_lac(ledger, key, lac, &body)
            }
            // Every add is synced before its response.
            Write::Force => Ok(Outcome::Done),
        }
    }

    fn admit(
        &self,
        admission: Admission,
        is_recovery: bool,
        is_high_priority: bool,
    ) -> Result<(), Status> {
        let is_admitted = match admission {
            Admission::All => true,
            Admission::HighPriority => is_high_priority,
            Admission::None => false,
        };
        // A lost record may have been a fence.
        match is_admitted && (is_recovery || !self.lookup.may_be_incomplete()) {
            true => Ok(()),
            false => Err(Status::READ_ONLY),
        }
    }

    fn add(
        &mut self,
        key: MasterKey,
        entry: EncodedEntry,
        is_recovery: bool,
    ) -> Result<Outcome, Status> {
        let header = entry.header();
        if !(0..=ENTRY_ID_MAX).contains(&header.entry) {
            return Err(Status::BAD_REQUEST);
        }
        let state = self.open_ledger(header.ledger, key)?;
        if !is_recovery && (state.is_fenced || self.lookup.is_in_limbo(header.ledger)) {
            return Err(Status::FENCED);
        }
        Ok(Outcome::Record(self.append(
            header.ledger,
            header.entry,
            header.last_confirmed,
            header.length,
            entry.into_tail(),
        )))
    }

    fn write_lac(
        &mut self,
        ledger: i64,
        key: MasterKey,
        lac: i64,
        body: &[u8],
    ) -> Result<Outcome, Status> {
        if body.len() > LAC_BYTES_MAX {
            return Err(Status::BAD_REQUEST);
        }
        self.open_ledger(ledger, key)?;
        // A segment keeps only its last explicit LAC of a ledger, so a lower one is not written.
        let stored = self.lookup.explicit_lac(ledger).map(|(lac, _)| lac);
        if stored.is_some_and(|stored| stored >= lac) {
            return Ok(Outcome::Done);
        }
        if let Some(at) = self.bookie.queued_position(ledger, LAC_RECORD)
            && self.queued[at].1 >= lac
        {
            return Ok(Outcome::Record(at));
        }
        // The copy is kept in memory without the connection's buffer.
        let body = Bytes::copy_from_slice(body);
        let at = self.append(ledger, LAC_RECORD, lac, 0, body.clone());
        Ok(Outcome::Lac(at, body))
    }

    /// Checks a ledger's key, or stores the key of a new ledger.
    fn open_ledger(&mut self, ledger: i64, key: MasterKey) -> Result<WriteState, Status> {
        let state = match self.states.get(&ledger) {
            Some(state) => *state,
            None => self.load_state(ledger, key)?,
        };
        // The time of the comparison does not depend on where the keys differ.
        let pairs = state.key.0.iter().zip(&key.0);
        match pairs.fold(0, |difference, (ours, theirs)| difference | (ours ^ theirs)) {
            0 => Ok(state),
            _ => Err(Status::UNAUTHORIZED),
        }
    }

    fn load_state(&mut self, ledger: i64, new_key: MasterKey) -> Result<WriteState, Status> {
        let key = self.lookup.master_key(ledger)?.unwrap_or_else(|| {
            let body = Bytes::copy_from_slice(&new_key.0);
            let checked = self
                .lookup
                .checked()
                .get_mut(&ledger)
                .map(Checked::take_origin);
            let (fingerprint, label) = checked.unwrap_or_default();
            self.append(ledger, KEY_RECORD, -1, fingerprint.0.cast_unsigned(), body);
            if !label.is_empty() {
                self.append(ledger, LABEL_RECORD, -1, 0, label);
            }
            new_key
        });
        let is_fenced = self.lookup.is_fenced(ledger) || self.deleted_fences.contains(&ledger);
        let state = WriteState { key, is_fenced };
        self.states.insert(ledger, state);
        Ok(state)
    }

    /// Queues a record and returns its position.
    fn append(&mut self, ledger: i64, entry: i64, lac: i64, length: u64, body: Bytes) -> usize {
        self.bookie.append(ledger, entry, lac, length, body);
        self.queued.push((ledger, lac));
        self.queued.len() - 1
    }

    /// Syncs the queued records. Returns the LAC of each one that is durable.
    fn commit(&mut self) -> Vec<Result<i64, Status>> {
        let done = self.bookie.commit();
        let mut lacs = self.lookup.lacs();
        let mut results = Vec::with_capacity(done.len());
        for (done, (ledger, lac)) in done.into_iter().zip(self.queued.drain(..)) {
            let Err(error) = done.result else {
                lacs.entry(ledger).or_default().raise(lac);
                results.push(Ok(lac));
                continue;
            };
            // The state may include a key or a fence that was not written.
            self.states.remove(&ledger);
            results.push(Err(match error {
                LedgerError::Full(_) => Status::READ_ONLY,
                LedgerError::NotAllowed(..) => Status::BAD_REQUEST,
                _ => Status::IO,
            }));
        }
        results
    }
}
