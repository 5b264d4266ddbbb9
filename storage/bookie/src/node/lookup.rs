//! Finds a cluster bookie's durable records, from any thread.
//!
//! `NO_ENTRY` and `NO_LEDGER` mean that the index has no such record. One that it has, but that
//! cannot be read, is an I/O error.

use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

use bytes::Bytes;
use foldhash::fast::FixedState;
use hulse_bookkeeper_wire::extensions::HeldLedger;
use hulse_bookkeeper_wire::metadata::Fingerprint;
use hulse_bookkeeper_wire::{MasterKey, Status};
use hulse_disk_log::{Location, ReadError, Segment, StoredEntry};

use super::gate::Checked;
use super::{FENCE_RECORD, KEY_RECORD, LABEL_RECORD, LAC_RECORD};
use crate::index::{EntryRange, Ledger, without_holes};
use crate::read::LedgerIndex;

/// Further damage is noted when it is seen again.
const DAMAGED_MAX: usize = 10_000;
/// The most ledgers in one answer to an inventory request.
const INVENTORY_LEDGERS_MAX: usize = 128;

/// A view of a [`Node`](super::Node)'s durable records. Cheap to clone.
#[derive(Clone)]
pub struct Lookup(Arc<Shared>);

struct Shared {
    index: Arc<LedgerIndex>,
    lacs: Mutex<Lacs>,
    may_be_incomplete: bool,
    /// Ledgers whose records an earlier disk may have held.
    limbo: RwLock<BTreeSet<i64>>,
    read_errors: AtomicU64,
    /// The ledger and entry of each record that had no readable copy.
    damaged: Mutex<BTreeSet<(i64, i64)>>,
    checked: Mutex<HashMap<i64, Checked, FixedState>>,
}

type Lacs = HashMap<i64, Lac, FixedState>;

/// What is known of a ledger's LAC.
#[derive(Clone, Default)]
pub(super) struct Lac {
    /// From entries and explicit LACs.
    highest: Option<i64>,
    explicit: Option<(i64, Bytes)>,
    /// Whether the records from before startup are included.
    is_loaded: bool,
}

/// What a long poll waits on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The highest LAC in memory, or -1.
    pub lac: i64,
    /// Whether the ledger is fenced.
    pub is_fenced: bool,
}

impl Lac {
    pub(super) fn raise(&mut self, lac: i64) {
        self.highest = self.highest.max(Some(lac));
    }

    fn raise_explicit(&mut self, lac: i64, body: Bytes) {
        self.raise(lac);
        if self.explicit.as_ref().is_none_or(|(known, _)| *known < lac) {
            self.explicit = Some((lac, body));
        }
    }
}

impl Lookup {
    pub(super) fn new(index: Arc<LedgerIndex>, may_be_incomplete: bool) -> Lookup {
        Lookup(Arc::new(Shared {
            index,
            lacs: Mutex::default(),
            may_be_incomplete,
            limbo: RwLock::default(),
            read_errors: AtomicU64::new(0),
            damaged: Mutex::default(),
            checked: Mutex::default(),
        }))
    }

    /// Whether the log has lost records, or could not be read whole at startup.
    pub fn may_be_incomplete(&self) -> bool {
        self.0.may_be_incomplete
    }

    /// Names the ledgers whose records an earlier disk may have held. They count as fenced, and no
    /// entry of theirs is denied.
    pub fn set_limbo(&self, ledgers: BTreeSet<i64>) {
        *self.0.limbo.write().unwrap_or_else(PoisonError::into_inner) = ledgers;
    }

    /// Removes a ledger from those of [`Lookup::set_limbo`].
    pub fn end_limbo(&self, ledger: i64) {
        let mut limbo = self.0.limbo.write().unwrap_or_else(PoisonError::into_inner);
        limbo.remove(&ledger);
    }

    pub(super) fn is_in_limbo(&self, ledger: i64) -> bool {
        let limbo = self.0.limbo.read().unwrap_or_else(PoisonError::into_inner);
        limbo.contains(&ledger)
    }

    /// All ledgers that have a record here, sorted.
    pub fn ledgers(&self) -> Vec<i64> {
        let mut all: Vec<i64> = self.0.index.read().iter().map(|(id, _)| *id).collect();
        all.sort_unstable();
        all
    }

    /// The number of ledgers that have a record here.
    pub fn ledger_count(&self) -> usize {
        self.0.index.read().len()
    }

    /// The number of records that could not be read since startup.
    pub fn read_errors(&self) -> u64 {
        self.0.read_errors.load(Ordering::Relaxed)
    }

    /// The ledgers with an entry that could not be read since the last call, and still cannot. Reads
    /// the disk.
    pub fn take_damaged(&self) -> BTreeSet<i64> {
        let (noted, mut ledgers) = (std::mem::take(&mut *self.damaged()), BTreeSet::new());
        for (ledger, entry) in noted {
            if !ledgers.contains(&ledger)
                && matches!(self.any_copy(ledger, entry, 1, 0), Err(Status::IO))
            {
                ledgers.insert(ledger);
            }
        }
        ledgers
    }

    /// Whether a ledger has a record here.
    pub fn has(&self, ledger: i64) -> bool {
        self.with(ledger, |_| ()).is_ok()
    }

    /// The fingerprint that a ledger had when it was first stored here. Reads the disk.
    pub fn fingerprint(&self, ledger: i64) -> Fingerprint {
        let found = self.any_copy(ledger, KEY_RECORD, 1, 0).unwrap_or_default();
        Fingerprint(found.first().map_or(0, |it| it.length.cast_signed()))
    }

    /// Some of the ledgers from the id `first` on.
    pub(super) fn inventory(&self, first: i64) -> Vec<HeldLedger> {
        let held = |id| {
            let label = self.any_copy(id, LABEL_RECORD, 1, 0).unwrap_or_default();
            HeldLedger {
                id,
                last_entry: self.last_id(id).unwrap_or(-1),
                entries: self.entry_ids(id).map_or(0, |ids| ids.len() as u64),
                fingerprint: self.fingerprint(id),
                label: label.first().map(|it| it.body.clone()).unwrap_or_default(),
            }
        };
        let mut ids: Vec<i64> = self.0.index.read().iter().map(|(id, _)| *id).collect();
        ids.retain(|id| *id >= first);
        if ids.len() > INVENTORY_LEDGERS_MAX {
            ids.select_nth_unstable(INVENTORY_LEDGERS_MAX);
            ids.truncate(INVENTORY_LEDGERS_MAX);
        }
        ids.sort_unstable();
        ids.into_iter().map(held).collect()
    }

    /// A ledger's progress. Does not read the disk.
    pub fn progress(&self, ledger: i64) -> Progress {
        let lac = self.lacs().get(&ledger).and_then(|lac| lac.highest);
        Progress {
            lac: lac.unwrap_or(-1),
            is_fenced: self.is_fenced(ledger),
        }
    }

    pub(super) fn is_fenced(&self, ledger: i64) -> bool {
        self.with(ledger, |ledger| ledger.has_run_at(FENCE_RECORD)) == Ok(true)
    }

    /// Applies `read` to a ledger's index.
    pub(super) fn with<T>(&self, id: i64, read: impl FnOnce(&Ledger) -> T) -> Result<T, Status> {
        let found = self.0.index.read().get(&id).map(read);
        found.ok_or(Status::NO_LEDGER)
    }

    /// Whether the index has every record of this ledger that was ever confirmed here.
    pub(super) fn is_complete(&self, ledger: i64) -> bool {
        !self.may_be_incomplete() && !self.is_in_limbo(ledger)
    }

    /// The id of a ledger's last entry.
    pub(super) fn last_id(&self, ledger: i64) -> Result<i64, Status> {
        let highest = self.with(ledger, Ledger::highest)?;
        let last = highest.filter(|entry| *entry >= 0);
        last.ok_or(Status::NO_ENTRY)
    }

    /// Reads a record and those after it in its run, among `count_max` ids and within `bytes_max`.
    pub(super) fn records(
        &self,
        ledger: i64,
        entry: i64,
        count_max: u32,
        bytes_max: usize,
    ) -> Result<Vec<StoredEntry>, Status> {
        let found = self.any_copy(ledger, entry, count_max, bytes_max);
        if matches!(found, Err(Status::IO)) {
            self.note_damage(ledger, entry);
        }
        found
    }

    fn any_copy(
        &self,
        ledger: i64,
        entry: i64,
        count_max: u32,
        bytes_max: usize,
    ) -> Result<Vec<StoredEntry>, Status> {
        let mut status = Status::NO_ENTRY;
        for range in self.with(ledger, |ledger| ledger.copies(entry, count_max))? {
            match read_range(ledger, entry, range, bytes_max) {
                Ok(found) if found.is_empty() => {}
                Ok(found) => return Ok(found),
                Err(error) => status = self.report(ledger, &error),
            }
        }
        Err(status)
    }

    /// The ids of a ledger's entries, ascending.
    pub(super) fn entry_ids(&self, ledger: i64) -> Result<Vec<i64>, Status> {
        let mut all = Vec::new();
        for (first, range) in self.with(ledger, Ledger::ranges)? {
            if first >= 0 {
                let located = range.locations();
                let (_, locations) = located.map_err(|error| {
                    self.note_damage(ledger, first);
                    self.report(ledger, &error)
                })?;
                all.extend(without_holes(first, locations).0);
            }
        }
        all.sort_unstable();
        all.dedup();
        Ok(all)
    }

    pub(super) fn master_key(&self, ledger: i64) -> Result<Option<MasterKey>, Status> {
        if self.with(ledger, |ledger| ledger.has_run_at(KEY_RECORD)) != Ok(true) {
            return Ok(None);
        }
        let found = self.records(ledger, KEY_RECORD, 1, 0)?;
        let key = found.first().and_then(|it| it.body[..].try_into().ok());
        key.map(|key| Some(MasterKey(key))).ok_or(Status::IO)
    }

    /// The highest LAC that a ledger's records prove, or -1.
    pub(super) fn lac(&self, ledger: i64) -> Result<i64, Status> {
        self.with(ledger, |_| ())?;
        Ok(self.load_lac(ledger).highest.unwrap_or(-1))
    }

    pub(super) fn explicit_lac(&self, ledger: i64) -> Option<(i64, Bytes)> {
        self.load_lac(ledger).explicit
    }

    pub(super) fn set_explicit_lac(&self, ledger: i64, lac: i64, body: Bytes) {
        let mut lacs = self.lacs();
        lacs.entry(ledger).or_default().raise_explicit(lac, body);
    }

    /// Call after the ledger has left the index.
    pub(super) fn forget(&self, ledger: i64) {
        self.lacs().remove(&ledger);
        self.checked().remove(&ledger);
    }

    pub(super) fn checked(&self) -> MutexGuard<'_, HashMap<i64, Checked, FixedState>> {
        (self.0.checked.lock()).unwrap_or_else(PoisonError::into_inner)
    }

    fn damaged(&self) -> MutexGuard<'_, BTreeSet<(i64, i64)>> {
        (self.0.damaged.lock()).unwrap_or_else(PoisonError::into_inner)
    }

    fn note_damage(&self, ledger: i64, entry: i64) {
        let mut damaged = self.damaged();
        if damaged.len() < DAMAGED_MAX {
            damaged.insert((ledger, entry));
        }
    }

    pub(super) fn lacs(&self) -> MutexGuard<'_, Lacs> {
        // A panic cannot leave a value half written.
        self.0.lacs.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads the LAC from the disk once. An unreadable record only lowers it, which is safe.
    fn load_lac(&self, ledger: i64) -> Lac {
        if let Some(lac) = self.lacs().get(&ledger).filter(|lac| lac.is_loaded) {
            return lac.clone();
        }
        let last = self.last_id(ledger);
        let last = last.and_then(|entry| self.records(ledger, entry, 1, 0));
        let mut is_loaded = last.as_ref().err() != Some(&Status::IO);
        let mut explicit = Vec::new();
        let copies = self.with(ledger, |ledger| ledger.copies(LAC_RECORD, 1));
        for range in copies.unwrap_or_default() {
            match read_range(ledger, LAC_RECORD, range, 0) {
                Ok(found) => explicit.extend(found),
                Err(error) => {
                    self.report(ledger, &error);
                    is_loaded = false;
                }
            }
        }
        let mut lacs = self.lacs();
        // Checked under the lock, so that a deleted ledger leaves nothing behind.
        if self.with(ledger, |_| ()).is_err() {
            return Lac::default();
        }
        let lac = lacs.entry(ledger).or_default();
        for stored in last.unwrap_or_default() {
            lac.raise(stored.last_confirmed);
        }
        for stored in explicit {
            lac.raise_explicit(stored.last_confirmed, Bytes::copy_from_slice(&stored.body));
        }
        lac.is_loaded |= is_loaded;
        lac.clone()
    }

    fn report(&self, ledger: i64, error: &ReadError) -> Status {
        let count = self.0.read_errors.fetch_add(1, Ordering::Relaxed) + 1;
        // Clients retry, so only some are logged.
        if count.is_power_of_two() {
            tracing::error!(ledger, count, "cannot read a record: {error}");
        }
        Status::IO
    }
}

/// Reads from `entry` on. Empty if the range starts with a hole.
fn read_range(
    ledger: i64,
    entry: i64,
    range: EntryRange,
    bytes_max: usize,
) -> Result<Vec<StoredEntry>, ReadError> {
    let (segment, locations) = range.locations()?;
    if locations.first() == Some(&Location::HOLE) {
        return Ok(Vec::new());
    }
    let (ids, locations) = without_holes(entry, locations);
    let locations = Segment::limit_to_bytes(&locations, bytes_max);
    if Segment::span_count(locations) > 1 {
        segment.read_ahead(locations);
    }
    match segment.read_listed(ledger, &|at| ids[at], locations, bytes_max) {
        (found, Some(error)) if found.is_empty() => Err(error),
        (found, _) => Ok(found),
    }
}
