//! Ledger metadata: reading one ledger or all of them, and which entries a bookie must have.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};

use bytes::Bytes;
use hulse_bookkeeper_wire::metadata::{self, Fingerprint, LedgerMetadataFormat, State};
use hulse_bookkeeper_wire::{Digester, EntryHeader, MasterKey};
use hulse_metadata_store::Expect;
use hulse_model::ledger::Quorum;
use hulse_model::paths::ledgers::{PathKind, ROOT, ledger_path_under, path_kind};

use crate::inventory::Held;
use crate::{Error, Store};
use hulse_bookkeeper_wire::DigestType;

/// The ledgers that are read from the metadata store at a time.
pub const BATCH_LEDGERS: usize = 256;

/// The names of a listing that count as much as the read of one key.
const NAMES_PER_READ: usize = 10;

/// One version of a ledger's key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredLedger {
    /// The ledger id.
    pub id: i64,
    version: i64,
    value: Bytes,
}

impl StoredLedger {
    /// Reads a ledger. `None` proves that it does not exist.
    pub async fn read(store: &Store, id: i64) -> Result<Option<StoredLedger>, Error> {
        Ok(StoredLedger::read_all(store, &[id]).await?.remove(0))
    }

    /// Reads several ledgers.
    pub async fn read_all(store: &Store, ids: &[i64]) -> Result<Vec<Option<StoredLedger>>, Error> {
        let paths = ids.iter().map(|id| ledger_path_under(store.root(), *id));
        let found = store.get_all(paths.collect()).await?;
        let ledgers = ids.iter().zip(found).map(|(&id, found)| {
            let (value, stat) = found?;
            let version = stat.version;
            Some(StoredLedger { id, version, value })
        });
        Ok(ledgers.collect())
    }

    /// See [`metadata::names`].
    #[must_use]
    pub fn names(&self, bookie: &str) -> bool {
        metadata::names(&self.value, bookie)
    }

    /// What tells it from another ledger that was given the same id.
    #[must_use]
    pub fn fingerprint(&self) -> Fingerprint {
        metadata::decode(&self.value).map_or(Fingerprint::default(), |it| Fingerprint::of(&it))
    }

    /// See [`metadata::label`].
    #[must_use]
    pub fn label(&self) -> String {
        metadata::decode(&self.value).map_or(String::new(), |it| metadata::label(&it))
    }

    /// Whether it can only be read with a password.
    #[must_use]
    pub fn has_password(&self) -> bool {
        metadata::decode(&self.value).is_ok_and(|it| !it.password().is_empty())
    }

    /// The bookies of all ensembles, or `None` if the metadata cannot be decoded.
    #[must_use]
    pub fn members(&self) -> Option<Vec<String>> {
        let segments = metadata::decode(&self.value).ok()?.segment.into_iter();
        let mut members: Vec<String> = segments.flat_map(|it| it.ensemble_member).collect();
        members.sort_unstable();
        members.dedup();
        Some(members)
    }

    /// Where its entries are, or `None` if the metadata is invalid.
    #[must_use]
    pub fn copies(&self) -> Option<Copies> {
        let (ledger, mut write_sets) = (self.decode().ok()?, Vec::new());
        for fragment in ledger.fragments() {
            let last = ledger.last_entry(fragment);
            if last.is_some_and(|last| last < ledger.first_entry(fragment)) {
                continue;
            }
            for members in ledger.write_sets(ledger.ensemble(fragment)) {
                write_sets.push(WriteSet {
                    bookies: members.into_iter().map(str::to_owned).collect(),
                    is_open: last.is_none(),
                });
            }
        }
        Some(Copies {
            ack_quorum: ledger.ack_quorum(),
            write_sets,
        })
    }

    /// Deletes the ledger. Returns false if it has changed.
    pub async fn delete(&self, store: &Store) -> Result<bool, Error> {
        let path = ledger_path_under(store.root(), self.id);
        Ok(store.delete(&path, Expect::Version(self.version)).await?)
    }

    /// Whether the metadata is valid and says that the ledger is closed.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.decode().is_ok_and(|ledger| ledger.is_closed())
    }

    /// Its entries and their bytes, if it is closed.
    #[must_use]
    pub fn size(&self) -> Option<(i64, u64)> {
        let end = self.decode().ok()?.closed_end()?;
        Some((end.entries, end.length))
    }

    /// Writes the same value again, which fails every change that is based on this version. Returns
    /// false if the ledger has changed.
    pub async fn touch(&self, store: &Store) -> Result<bool, Error> {
        let path = ledger_path_under(store.root(), self.id);
        let expect = Expect::Version(self.version);
        let written = store.write(&path, self.value.clone(), expect).await?;
        Ok(written.is_some())
    }

    pub(crate) fn decode(&self) -> Result<Ledger, Error> {
        let id = self.id;
        let invalid = |text: &str| Error::Failed(format!("the metadata of ledger {id}: {text}"));
        let metadata = metadata::decode(&self.value).map_err(|text| invalid(&text))?;
        let (quorum, segments) = (metadata::quorum(&metadata), &metadata.segment);
        let is_valid = [1, quorum.ack, quorum.write, quorum.ensemble].is_sorted()
            && State::try_from(metadata.state).is_ok()
            && segments.first().is_some_and(|it| it.first_entry_id == 0)
            && segments.is_sorted_by(|a, b| a.first_entry_id < b.first_entry_id)
            && (segments.iter()).all(|it| it.ensemble_member.len() == quorum.ensemble as usize);
        if !is_valid {
            return Err(invalid("its quorum, state or ensembles are invalid"));
        }
        let digest_type = metadata::digest_type(&metadata);
        let (digest_type, password) = (digest_type.zip(metadata.password.as_deref()))
            .ok_or_else(|| invalid("it has no digest type or no password"))?;
        Ok(Ledger {
            id,
            version: self.version,
            quorum,
            digester: Digester::new(digest_type, password),
            master_key: MasterKey::new(password),
            metadata,
        })
    }
}

/// Where the entries of a ledger are.
#[derive(Clone, Debug)]
pub struct Copies {
    /// The copies that confirm an entry.
    pub ack_quorum: usize,
    /// Those of all fragments that can have an entry.
    pub write_sets: Vec<WriteSet>,
}

/// Bookies that store the same entries.
#[derive(Clone, Debug)]
pub struct WriteSet {
    /// Their ids.
    pub bookies: Vec<String>,
    /// Whether they can get more entries.
    pub is_open: bool,
}

/// Reads all ledgers in batches. A failure ends it with an error, never with a shorter list.
pub struct Scan<'a> {
    store: &'a Store,
    /// The paths, without the root, that are still to be listed.
    directories: Vec<String>,
    listed: Vec<i64>,
}

impl Scan<'_> {
    /// Starts at the root.
    #[must_use]
    pub fn new(store: &Store) -> Scan<'_> {
        Scan {
            store,
            directories: vec![String::new()],
            listed: Vec::new(),
        }
    }

    /// The next ledgers, or `None` after the last.
    pub async fn next_batch(&mut self) -> Result<Option<Vec<StoredLedger>>, Error> {
        let Some(ids) = self.next_ids().await? else {
            return Ok(None);
        };
        let ledgers = StoredLedger::read_all(self.store, &ids).await?;
        Ok(Some(ledgers.into_iter().flatten().collect()))
    }

    async fn next_ids(&mut self) -> Result<Option<Vec<i64>>, Error> {
        while self.listed.is_empty() {
            let Some(directory) = self.directories.pop() else {
                return Ok(None);
            };
            let path = format!("{}{directory}", self.store.root());
            for name in self.store.children(&path).await? {
                match path_kind(&format!("{ROOT}{directory}/{name}")) {
                    PathKind::Ledger(id) => self.listed.push(id),
                    PathKind::Directory => self.directories.push(format!("{directory}/{name}")),
                    PathKind::Other => {}
                }
            }
        }
        let rest = self.listed.len().saturating_sub(BATCH_LEDGERS);
        Ok(Some(self.listed.split_off(rest)))
    }
}

/// The ids of all ledgers, in ascending order.
pub async fn ids(store: &Store) -> Result<Vec<i64>, Error> {
    let (mut scan, mut all) = (Scan::new(store), Vec::new());
    while let Some(ids) = scan.next_ids().await? {
        all.extend(ids);
    }
    all.sort_unstable();
    Ok(all)
}

/// Those of `ids`, which must be sorted, that no listing of a directory has shown. The listings end once
/// they are mostly of other ledgers, as in a large cluster: reading the remaining keys is then cheaper.
pub async fn unlisted(store: &Store, ids: &[i64]) -> Result<Vec<i64>, Error> {
    let (mut directory, mut names, mut found) = (String::new(), Vec::new(), Vec::new());
    let mut listed = 0;
    for (index, id) in ids.iter().enumerate() {
        let path = ledger_path_under(store.root(), *id);
        let (parent, name) = path.rsplit_once('/').unwrap_or_default();
        if parent != directory {
            if listed > NAMES_PER_READ * index {
                found.extend(&ids[index..]);
                break;
            }
            (directory, names) = (parent.to_owned(), store.children(parent).await?);
            listed += names.len();
        }
        if names.binary_search_by(|it| it.as_str().cmp(name)).is_err() {
            found.push(*id);
        }
    }
    Ok(found)
}

/// The ledgers that name a bookie, in ascending order, each with its ensemble size.
pub async fn naming(store: &Store, bookie: &str) -> Result<Vec<(i64, u32)>, Error> {
    let (mut scan, mut found) = (Scan::new(store), Vec::new());
    while let Some(batch) = scan.next_batch().await? {
        for stored in batch.iter().filter(|stored| stored.names(bookie)) {
            let size = stored.decode().map_or(0, |ledger| ledger.quorum.ensemble);
            found.push((stored.id, size));
        }
    }
    found.sort_unstable();
    Ok(found)
}

/// Where a ledger ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct End {
    /// The number of its entries.
    pub entries: i64,
    /// Their bytes.
    pub length: u64,
}

/// One position of one fragment's ensemble: the entries that one bookie must have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Replica {
    pub(crate) fragment: usize,
    pub(crate) position: usize,
}

/// One version of a ledger's metadata, validated.
#[derive(Clone, Debug)]
pub(crate) struct Ledger {
    pub(crate) id: i64,
    pub(crate) master_key: MasterKey,
    version: i64,
    quorum: Quorum,
    digester: Digester,
    metadata: LedgerMetadataFormat,
}

impl Ledger {
    pub(crate) fn affinity(&self) -> hulse_quorum::Affinity {
        hulse_quorum::Affinity::of_ledger(&self.metadata)
    }

    pub(crate) fn quorum(&self) -> Quorum {
        self.quorum
    }

    /// The members of an ensemble that store the same entries, starting at each position.
    pub(crate) fn write_sets<'a>(
        &self,
        ensemble: &'a [String],
    ) -> impl Iterator<Item = Vec<&'a str>> + use<'a> {
        let size = self.quorum.write as usize;
        (0..ensemble.len()).map(move |first| {
            let members = ensemble.iter().cycle().skip(first).take(size);
            members.map(String::as_str).collect()
        })
    }

    pub(crate) fn ack_quorum(&self) -> usize {
        self.quorum.ack as usize
    }

    pub(crate) fn is_open(&self) -> bool {
        self.metadata.state() == State::Open
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.metadata.state() == State::Closed
    }

    pub(crate) fn replicas(&self) -> Vec<Replica> {
        let size = self.quorum.ensemble as usize;
        let of = |fragment| (0..size).map(move |position| Replica { fragment, position });
        (0..self.metadata.segment.len()).flat_map(of).collect()
    }

    pub(crate) fn fragments(&self) -> std::ops::Range<usize> {
        0..self.metadata.segment.len()
    }

    pub(crate) fn first_entry(&self, fragment: usize) -> i64 {
        self.metadata.segment[fragment].first_entry_id
    }

    /// The last entry, if the ledger is closed.
    pub(crate) fn end(&self) -> Option<i64> {
        self.closed_end().map(|end| end.entries - 1)
    }

    pub(crate) fn ensemble(&self, fragment: usize) -> &[String] {
        &self.metadata.segment[fragment].ensemble_member
    }

    pub(crate) fn bookie(&self, replica: Replica) -> &str {
        &self.ensemble(replica.fragment)[replica.position]
    }

    /// The last entry of a fragment, or `None` if the fragment can still grow.
    pub(crate) fn last_entry(&self, fragment: usize) -> Option<i64> {
        let next = self.metadata.segment.get(fragment + 1);
        let before_next = next.map(|next| next.first_entry_id - 1);
        before_next.into_iter().chain(self.end()).min()
    }

    /// The entries of a replica up to `last`.
    pub(crate) fn entries(
        &self,
        replica: Replica,
        last: i64,
    ) -> impl DoubleEndedIterator<Item = i64> + Send + use<> {
        let first = self.metadata.segment[replica.fragment].first_entry_id;
        let quorum = self.quorum;
        RangeInclusive::new(first, last).filter(move |at| is_stored(quorum, replica.position, *at))
    }

    /// Whether a position of an ensemble stores an entry.
    pub(crate) fn stores(&self, position: usize, entry: i64) -> bool {
        is_stored(self.quorum, position, entry)
    }

    /// The body of a bookie's copy, if that is intact.
    pub(crate) fn body(&self, stored: Bytes) -> Option<Bytes> {
        self.digester.verify(stored).map(|(_, body)| body)
    }

    /// The header of a bookie's copy of an entry of this ledger, if the copy is intact.
    pub(crate) fn verify(&self, stored: &Bytes) -> Option<EntryHeader> {
        let (header, _) = self.digester.verify(stored.clone())?;
        (header.ledger == self.id).then_some(header)
    }

    /// Stores another bookie for a replica. Fails if the metadata has changed since it was read,
    /// because garbage collection may then have removed what was copied.
    pub(crate) async fn replace(
        &mut self,
        store: &Store,
        replica: Replica,
        bookie: &str,
    ) -> Result<(), Error> {
        let mut changed = self.metadata.clone();
        changed.segment[replica.fragment].ensemble_member[replica.position] = bookie.to_owned();
        self.update(store, changed).await
    }

    /// Closes the ledger at this end, even if it was closed at another.
    pub(crate) async fn close_at(&mut self, store: &Store, end: End) -> Result<(), Error> {
        let mut changed = metadata::closed(self.metadata.clone(), end.entries - 1, end.length);
        (changed.segment).retain(|it| it.first_entry_id <= end.entries);
        self.update(store, changed).await
    }

    /// Where the ledger ends, if it is closed.
    pub(crate) fn closed_end(&self) -> Option<End> {
        let (last, length) = metadata::sealed_end(&self.metadata)?;
        let entries = last + 1;
        Some(End { entries, length })
    }

    /// The ids after the end of a closed ledger, up to `last`.
    pub(crate) fn entries_after_end(&self, last: i64) -> Range<i64> {
        match metadata::sealed_end(&self.metadata) {
            Some((end, _)) => end + 1..last + 1,
            None => 0..0,
        }
    }

    /// The ids up to `last` of the fragments that do not name a bookie.
    pub(crate) fn entries_without(&self, bookie: &str, last: i64) -> Vec<Range<i64>> {
        let is_member = |fragment: &usize| self.ensemble(*fragment).iter().any(|it| it == bookie);
        let mut ranges = Vec::new();
        for fragment in self.fragments().filter(|fragment| !is_member(fragment)) {
            let end = self.last_entry(fragment).unwrap_or(last).min(last);
            ranges.push(self.first_entry(fragment)..end + 1);
        }
        ranges
    }

    /// How many entries each bookie should have, up to the entry that `due` gives for it.
    pub(crate) fn entry_counts(&self, due: impl Fn(&str) -> i64) -> BTreeMap<&str, u64> {
        let (mut counts, period) = (BTreeMap::new(), i64::from(self.quorum.ensemble));
        for replica in self.replicas() {
            let first = self.first_entry(replica.fragment);
            let last = self
                .last_entry(replica.fragment)
                .unwrap_or(i64::MAX)
                .min(due(self.bookie(replica)));
            let length = (last + 1 - first).max(0);
            let rest = self.entries(replica, first + length % period - 1).count() as u64;
            *counts.entry(self.bookie(replica)).or_default() +=
                (length / period).unsigned_abs() * u64::from(self.quorum.write) + rest;
        }
        counts
    }

    /// Open metadata for a ledger that only bookies have, with a full copy on each of the `ensemble`. It has the
    /// digest and password of `other`, or Pulsar's defaults.
    pub(crate) fn sibling(
        other: Option<&Ledger>,
        held: &Held,
        ensemble: Vec<String>,
        created: Fingerprint,
    ) -> Result<Ledger, Error> {
        let copies = ensemble.len() as u32;
        let quorum = Quorum {
            ensemble: copies,
            write: copies,
            ack: copies,
        };
        let mut metadata =
            metadata::open_ledger(quorum, ensemble, DigestType::Crc32c, b"", Vec::new());
        if let Some(other) = other {
            (metadata.digest_type, metadata.password) =
                (other.metadata.digest_type, other.metadata.password.clone());
        }
        metadata.custom_metadata = metadata::custom_of_label(&held.label);
        metadata.ctime = Some(created.0.max(1));
        let (id, version, value) = (held.id, -1, metadata::encode(&metadata));
        StoredLedger { id, version, value }.decode()
    }

    pub(crate) fn created_ms(&self) -> u64 {
        u64::try_from(self.metadata.ctime()).unwrap_or(0)
    }

    /// Stores a [sibling](Ledger::sibling), closed at this end.
    pub(crate) async fn create(&self, store: &Store, end: End) -> Result<(), Error> {
        let closed = metadata::closed(self.metadata.clone(), end.entries - 1, end.length);
        let path = ledger_path_under(store.root(), self.id);
        let written = store.write(&path, metadata::encode(&closed), Expect::Absent);
        written.await?;
        Ok(())
    }

    async fn update(&mut self, store: &Store, changed: LedgerMetadataFormat) -> Result<(), Error> {
        let path = ledger_path_under(store.root(), self.id);
        let (value, expect) = (metadata::encode(&changed), Expect::Version(self.version));
        let written = store.write(&path, value, expect).await?;
        let conflict = || Error::Failed("its metadata has changed meanwhile".to_owned());
        self.version = written.ok_or_else(conflict)?;
        self.metadata = changed;
        Ok(())
    }
}

fn is_stored(quorum: Quorum, position: usize, entry: i64) -> bool {
    (position as i64 - entry).rem_euclid(quorum.ensemble.into()) < quorum.write.into()
}
