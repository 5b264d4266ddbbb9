//! Crash recovery: reads footers, scans segments without one and repairs the tail.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use hulse_io::{Disk, DiskFile, OpenMode, Preallocation};

use crate::active::write_footer_and_truncate;
use crate::error::LogError;
use crate::file_cache::FileCache;
use crate::file_names::{FileName, SEGMENTS, parse, path};
use crate::footer::{Footer, FooterBuilder, Run};
use crate::header::{FLAG_COMPACTED, HEADER_BYTES, Header};
use crate::inventory::Inventory;
use crate::log::DiskLog;
use crate::manifest::{FEATURE_BOOKIE, Manifest};
use crate::poisoned;
use crate::record::{ChecksumSeed, Location};
use crate::scan::{ScanResult, SyncProof, scan};
use crate::segment::Segment;
use crate::settings::{LogKind, LogSettings};
use crate::spare_pool::{Spare, SparePool};
use crate::unreadable_tails::UnreadableTails;

/// Bytes of the unproven tail rewritten at a time.
const CHUNK_BYTES: usize = 1024 * 1024;

/// More segment numbers than a log uses between two backups.
const STALE_MANIFEST_NUMBER_GAP: u64 = 1 << 32;

/// The result of recovery.
#[derive(Debug, Default)]
pub struct Recovery {
    /// Every segment that holds entries, the oldest first.
    pub segments: Vec<RecoveredSegment>,
    /// Number of segments scanned for lack of a valid footer, excluding poisoned ones.
    pub scanned: u32,
    /// Number of regions where synced data was lost. A power cut alone never causes this.
    pub damaged: u32,
    /// Number of segments with an invalid header. A power cut alone never causes this.
    pub damaged_headers: u32,
    /// Number of tail segments that were truncated externally, losing confirmed entries. A power
    /// cut alone never causes this.
    pub externally_truncated: u32,
    /// Whether an unconfirmed group was dropped, whole or in part.
    pub tail_truncated: bool,
    /// Synced records may be missing from `segments`. A power cut alone never causes this. Only a
    /// bookie's log notices a missing file, and remembers a loss at later startups.
    pub may_be_incomplete: bool,
}

/// A segment and the entries in it.
#[derive(Debug)]
pub struct RecoveredSegment {
    /// The segment.
    pub segment: Arc<Segment>,
    /// Runs listed in the footer.
    pub runs: Vec<Run>,
    /// Runs found by scanning a segment without a valid footer: ledger, first entry, locations.
    pub scanned_runs: Vec<(i64, i64, Vec<Location>)>,
    /// The segment was written by compaction. Its sources may still exist and hold the same
    /// entries.
    pub is_compacted: bool,
    /// Part of the file was unreadable. It may hold unknown entries and must not be removed.
    pub is_partly_unreadable: bool,
}

impl DiskLog {
    /// Opens or creates a log. Entries are not loaded; [`Recovery`] lists their locations.
    ///
    /// # Errors
    /// [`LogError::Rejected`] if the directory is invalid or incompatible. [`LogError::Io`] or
    /// [`LogError::Full`] on a disk error, which leaves confirmed data unchanged.
    pub fn open(
        disk: Arc<dyn Disk>,
        settings: LogSettings,
    ) -> Result<(DiskLog, Recovery), LogError> {
        settings.check()?;
        let manifest = open_manifest(&disk, &settings)?;
        let inventory = (settings.kind == LogKind::Bookie)
            .then(|| Inventory::new(&disk, &settings, manifest.store_id).load());
        let mut inventory = inventory
            .transpose()
            .map_err(|error| LogError::from_disk("cannot read the inventory", &error))?;
        let names = disk
            .list(&settings.path(SEGMENTS))
            .map_err(|error| LogError::from_disk("cannot list the segments", &error))?;
        let names: Vec<FileName> = names.iter().filter_map(|name| parse(name)).collect();
        let manifest = repair_stale_ceiling(manifest, &names);
        let spares = open_spares(&disk, &settings, &names)?;
        let poisoned = poisoned::confirmed_ends(&*disk, &settings, &names)
            .map_err(|error| LogError::from_disk("cannot remove a marker file", &error))?;
        let files = FileCache::new(disk, settings.open_files_max);
        let ctx = RecoveryContext {
            files: &files,
            settings: &settings,
            manifest: &manifest,
            inventory: inventory.as_mut(),
            unreadable_tails: UnreadableTails::from_names(&names),
            poisoned,
            recovery: Recovery::default(),
        };
        let (recovery, predecessor) = ctx.run(&names)?;
        let log = DiskLog::new(files, settings, manifest, inventory, spares, predecessor);
        Ok((log, recovery))
    }
}

fn open_manifest(disk: &Arc<dyn Disk>, settings: &LogSettings) -> Result<Manifest, LogError> {
    let failed = |error: io::Error| LogError::from_disk("cannot create the log directory", &error);
    let found = Manifest::load(&**disk, settings)?;
    if let Some(manifest) = found.filter(|manifest| manifest.kind() != settings.kind) {
        let owner = match manifest.kind() {
            LogKind::Embedded => "hulse standalone",
            LogKind::Bookie => "hulse bookie",
        };
        return Err(LogError::Rejected(format!(
            "the data directory belongs to `{owner}`; choose another one with --data-dir"
        )));
    }
    let segments = settings.path(SEGMENTS);
    disk.create_dir(&segments).map_err(failed)?;
    if found.is_none() && !disk.list(&segments).map_err(failed)?.is_empty() {
        return Err(LogError::Rejected(format!(
            "{segments} holds segments, but the MANIFEST is missing; restore it from a backup"
        )));
    }
    // The process that made these directories may have died before it synced them.
    let mut dir = settings.directory.as_str();
    while !dir.is_empty() {
        dir = dir.rsplit_once('/').map_or("", |(parent, _)| parent);
        disk.sync_dir(dir).map_err(failed)?;
    }
    if let Some(manifest) = found {
        // The manifest's rename may be unsynced too. If a power cut lost it but kept a spare, the
        // next startup would fail.
        disk.sync_dir(&settings.directory).map_err(failed)?;
        return Ok(manifest);
    }
    let features = match settings.kind {
        LogKind::Embedded => 0,
        LogKind::Bookie => {
            let mut inventory = Inventory::new(disk, settings, settings.store_id);
            inventory.store().map_err(failed)?;
            FEATURE_BOOKIE
        }
    };
    let manifest = Manifest {
        features,
        store_id: settings.store_id,
        segment_bytes: settings.segment_bytes,
        number_ceiling: 1,
    };
    manifest.store(&**disk, settings)?;
    Ok(manifest)
}

/// Raises the ceiling of a manifest restored from a backup. Numbers that it considers unused may
/// belong to existing segments, or seed checksums in recycled spares.
fn repair_stale_ceiling(mut manifest: Manifest, names: &[FileName]) -> Manifest {
    let numbers = names.iter().filter_map(|file_name| match file_name {
        FileName::Segment(number) | FileName::Compacting(number) => Some(*number),
        FileName::Spare(_)
        | FileName::Preparing(_)
        | FileName::UnreadableTail(_)
        | FileName::Poisoned(..) => None,
    });
    if let Some(highest) = numbers.max().filter(|it| *it >= manifest.number_ceiling) {
        manifest.number_ceiling = highest.saturating_add(STALE_MANIFEST_NUMBER_GAP);
        tracing::warn!(
            highest,
            "the log's MANIFEST is older than its newest segments, possibly restored from a \
             backup; continuing"
        );
    }
    manifest
}

fn open_spares(
    disk: &Arc<dyn Disk>,
    settings: &LogSettings,
    names: &[FileName],
) -> Result<SparePool, LogError> {
    let failed =
        |error: io::Error| LogError::from_disk("cannot load the spare segment files", &error);
    let next = names.iter().map(|file_name| match file_name {
        FileName::Spare(number) | FileName::Preparing(number) => number + 1,
        FileName::Segment(_)
        | FileName::Compacting(_)
        | FileName::UnreadableTail(_)
        | FileName::Poisoned(..) => 0,
    });
    let spares = SparePool::new(Arc::clone(disk), settings.clone(), next.max().unwrap_or(0));
    for file_name in names {
        let file_path = settings.path(&path(*file_name));
        match file_name {
            FileName::Segment(_) | FileName::UnreadableTail(_) | FileName::Poisoned(..) => {}
            FileName::Preparing(_) | FileName::Compacting(_) => {
                disk.remove(&file_path).map_err(failed)?
            }
            FileName::Spare(number) => {
                let file = disk.open(&file_path, OpenMode::Read).map_err(failed)?;
                let fits = file.len().map_err(failed)? == u64::from(settings.segment_bytes);
                if fits && spares.ready() < settings.spares_max {
                    // How the file was preallocated is unknown. A wrong guess only makes syncs
                    // slower.
                    let (number, blocks) = (*number, Preallocation::ZeroFill);
                    spares.put(Spare { number, blocks });
                } else {
                    disk.remove(&file_path).map_err(failed)?;
                }
            }
        }
    }
    // A killed process may have left renames unsynced. Without this sync, a power cut could restore
    // the segment name of an overwritten spare, or lose a compacted segment whose sources are about
    // to be removed.
    disk.sync_dir(&settings.path(SEGMENTS)).map_err(failed)?;
    Ok(spares)
}

/// A segment file awaiting recovery. It is not kept open, because the segments may exceed the open
/// file limit.
struct Candidate {
    number: u64,
    file_path: String,
    header: Option<Header>,
    footer: Option<Footer>,
}

impl Candidate {
    fn is_compacted(&self) -> bool {
        let flags = self.header.map_or(0, |header| header.flags);
        flags & FLAG_COMPACTED != 0
    }
}

struct RecoveryContext<'a> {
    files: &'a Arc<FileCache>,
    settings: &'a LogSettings,
    manifest: &'a Manifest,
    inventory: Option<&'a mut Inventory>,
    unreadable_tails: UnreadableTails,
    /// The end offset of each poisoned segment's confirmed records.
    poisoned: BTreeMap<u64, u32>,
    recovery: Recovery,
}

impl RecoveryContext<'_> {
    /// Recovers all segments, oldest first. Also returns the last one's number and the end offset
    /// of its records.
    fn run(mut self, names: &[FileName]) -> Result<(Recovery, (u64, u32)), LogError> {
        let mut candidates = Vec::new();
        for file_name in names {
            if let FileName::Segment(number) = file_name {
                candidates.push(self.load_candidate(*number)?);
            }
        }
        self.persist_last_footer(&candidates)?;
        let mut predecessor = (0, 0);
        for position in 0..candidates.len() {
            let number = candidates[position].number;
            let proof = match self.poisoned.get(&number) {
                Some(end) => SyncProof::UpTo(*end),
                None if self.unreadable_tails.was_unreadable(number) => SyncProof::Unproven,
                None => sync_proof(&candidates, position),
            };
            let footer = candidates[position].footer.take();
            let candidate = &candidates[position];
            let recovered = match footer {
                Some(footer) => Ok(Some(self.sealed_segment(candidate, footer))),
                None => self.scan_segment(candidate, proof),
            };
            let recovered =
                recovered.map_err(|error| LogError::from_disk(&candidate.file_path, &error))?;
            if let Some((segment, end)) = recovered {
                if !candidate.is_compacted()
                    && !self.unreadable_tails.is_unreadable(candidate.number)
                {
                    predecessor = (segment.segment.number(), end);
                }
                self.recovery.segments.push(segment);
            }
        }
        let unmarked = self
            .unreadable_tails
            .remove_stale_markers(self.files.disk(), self.settings);
        unmarked.map_err(|error| LogError::from_disk("cannot remove a marker file", &error))?;
        self.check_inventory();
        Ok((self.recovery, predecessor))
    }

    /// Reports missing segments, which stay listed until they are restored, and lists new ones.
    fn check_inventory(&mut self) {
        let Some(inventory) = &mut self.inventory else {
            return;
        };
        let found = self.recovery.segments.iter();
        let found: BTreeSet<u64> = found.map(|found| found.segment.number()).collect();
        for number in inventory.segments().difference(&found) {
            let file = self.settings.path(&path(FileName::Segment(*number)));
            tracing::error!("{file} is missing, and its entries with it");
            self.recovery.may_be_incomplete = true;
        }
        self.recovery.may_be_incomplete |= inventory.has_lost_records();
        for number in found {
            inventory.insert(number);
        }
        inventory.store_additions();
    }

    /// Durably changes the inventory, if the log has one.
    fn change_inventory(&mut self, change: impl FnOnce(&mut Inventory)) -> io::Result<()> {
        self.inventory.as_mut().map_or(Ok(()), |inventory| {
            change(inventory);
            inventory.store()
        })
    }

    /// Rewrites and syncs the last footer. If its sync failed in the previous process, it may exist
    /// only in the page cache, and it is not verified again later. Earlier footers were durable
    /// before the next segment started.
    fn persist_last_footer(&self, candidates: &[Candidate]) -> Result<(), LogError> {
        let mut own = candidates.iter().rev();
        let Some(last) = own.find(|candidate| !candidate.is_compacted()) else {
            return Ok(());
        };
        if last.footer.is_none() {
            return Ok(());
        }
        let file = self.files.disk().open(&last.file_path, OpenMode::ReadWrite);
        let written = file.and_then(|file| Footer::rewrite(&*file, &self.seed(last.number)));
        written.map_err(|error| LogError::from_disk(&last.file_path, &error))
    }

    fn load_candidate(&mut self, number: u64) -> Result<Candidate, LogError> {
        let file_path = self.settings.path(&path(FileName::Segment(number)));
        let failed = |error: io::Error| LogError::from_disk("cannot open a segment", &error);
        let file = self.files.disk().open(&file_path, OpenMode::Read);
        let file = file.map_err(failed)?;
        let mut block = vec![0; HEADER_BYTES as usize];
        // Treat an unreadable header as damaged.
        let count = file.read_at(&mut block, 0).unwrap_or(0);
        let header = Header::decode(&block[..count]);
        if header.is_some_and(|header| header.store_id != self.manifest.store_id) {
            // All its records would fail their checksums, and the segment would be deleted as
            // empty.
            return Err(LogError::Rejected(format!(
                "{file_path} belongs to another log than the MANIFEST; restore both from the same data directory"
            )));
        }
        let header = header.filter(|header| header.number == number);
        if header.is_none() {
            self.recovery.damaged_headers += 1;
            tracing::warn!(segment = %file_path, "a segment header is damaged; recovering its records anyway");
        }
        // Treat an unreadable footer as damaged.
        let footer = Footer::load(&*file, &self.seed(number)).unwrap_or(None);
        Ok(Candidate {
            number,
            file_path,
            header,
            footer: footer.filter(|_| !self.poisoned.contains_key(&number)),
        })
    }

    fn seed(&self, number: u64) -> ChecksumSeed {
        ChecksumSeed {
            store_id: self.manifest.store_id,
            number,
        }
    }

    fn segment(&self, candidate: &Candidate) -> Arc<Segment> {
        let seed = self.seed(candidate.number);
        Segment::new(seed, candidate.file_path.clone(), self.files)
    }

    fn sealed_segment(&self, candidate: &Candidate, footer: Footer) -> (RecoveredSegment, u32) {
        let recovered = RecoveredSegment {
            segment: self.segment(candidate),
            runs: footer.runs,
            scanned_runs: Vec::new(),
            is_compacted: candidate.is_compacted(),
            is_partly_unreadable: false,
        };
        (recovered, footer.records_end)
    }

    fn scan_segment(
        &mut self,
        candidate: &Candidate,
        proof: SyncProof,
    ) -> io::Result<Option<(RecoveredSegment, u32)>> {
        let files = self.files;
        let disk = files.disk();
        let file = disk.open(&candidate.file_path, OpenMode::ReadWrite)?;
        let segment = self.segment(candidate);
        match self.poisoned.contains_key(&candidate.number) {
            true => segment.poison(),
            false => self.recovery.scanned += 1,
        }
        let found = scan(&*file, segment.seed(), proof)?;
        self.recovery.damaged += found.damaged;
        self.recovery.tail_truncated |= found.tail_truncated;
        if found.is_tail_unreadable {
            tracing::error!(segment = %candidate.file_path, "cannot read the end of the newest segment: the most recently confirmed messages may \
             be missing. Topics that may have entries there are unavailable; other topics are \
             served, and new messages go to a new file. The file is kept. Check the system log \
             for disk errors and restart, or restore the file from a backup");
        } else if found.is_partly_unreadable {
            tracing::error!(segment = %candidate.file_path, "cannot read parts of a segment: entries in them are missing; all others are served. \
             The file is kept. Check the system log for disk errors and restart, or restore the \
             file from a backup");
        } else if found.damaged > 0 {
            tracing::warn!(segment = %candidate.file_path, places = found.damaged, "a segment is damaged; the affected entries are lost, all others are readable");
        }
        // Whether records may have followed the last one found.
        let is_end_lost = match proof {
            SyncProof::Unproven => {
                self.check_external_truncation(candidate, &*file, &found)?
                    || candidate.header.is_none()
            }
            SyncProof::UpTo(_) => false,
            SyncProof::All => true,
        };
        let has_lost_records = found.has_lost_records || is_end_lost;
        self.recovery.may_be_incomplete |= has_lost_records || found.is_partly_unreadable;
        // Sealing or compaction would hide the loss. A read error may be gone at the next startup.
        if has_lost_records && !found.is_partly_unreadable {
            self.change_inventory(Inventory::record_loss)?;
        }
        if proof != SyncProof::Unproven {
            let mut kept = keep_unsealed(segment, &found);
            kept.is_compacted = candidate.is_compacted();
            return Ok(Some((kept, found.end)));
        }
        // A marked segment keeps its marker until it is sealed, because later segments prove
        // nothing about it.
        let was_unreadable = self.unreadable_tails.was_unreadable(candidate.number);
        if found.is_tail_unreadable || (found.is_partly_unreadable && was_unreadable) {
            self.unreadable_tails
                .mark(disk, self.settings, candidate.number)?;
        } else if found.end == HEADER_BYTES {
            // The segment has no confirmed records. Sync its removal: if it reappeared, a newer
            // segment would wrongly prove it synced.
            self.change_inventory(|inventory| inventory.remove(candidate.number))?;
            disk.remove(&candidate.file_path)?;
            disk.sync_dir(&self.settings.path(SEGMENTS))?;
            return Ok(None);
        }
        let end = found.end;
        rewrite_unproven_tail(&*file, &found)?;
        if found.is_partly_unreadable {
            // Do not seal: a footer would permanently hide the unreadable entries.
            return Ok(Some((keep_unsealed(segment, &found), end)));
        }
        Ok(Some((
            seal_tail(segment, &*file, found, self.settings.kind)?,
            end,
        )))
    }
}

impl RecoveryContext<'_> {
    /// An active segment has its full length, synced before its first record. Only sealing
    /// truncates it, to the exact end of the footer, after all records are confirmed. Any other
    /// length was caused externally. Returns whether it was.
    fn check_external_truncation(
        &mut self,
        candidate: &Candidate,
        file: &dyn DiskFile,
        found: &ScanResult,
    ) -> io::Result<bool> {
        let bytes = file.len()?;
        let full = u64::from(self.manifest.segment_bytes);
        let mut footer = FooterBuilder::new(self.settings.kind);
        for found in &found.entries {
            footer.add(found.ledger, found.entry, found.location);
        }
        let closed = u64::from(found.end) + footer.bytes() as u64;
        let is_truncated = bytes < full && bytes != closed;
        if is_truncated {
            self.recovery.externally_truncated += 1;
            tracing::warn!(
                segment = %candidate.file_path, bytes, full,
                "the newest segment was truncated by something other than a crash: confirmed \
                 entries after that point are lost; restore the directory from a backup if there \
                 is one"
            );
        }
        Ok(is_truncated)
    }
}

/// Determines how much of a segment is proven synced by later segments.
fn sync_proof(candidates: &[Candidate], position: usize) -> SyncProof {
    let number = candidates[position].number;
    if candidates[position].is_compacted() {
        return SyncProof::All;
    }
    let later = candidates[position + 1..]
        .iter()
        .filter(|later| !later.is_compacted())
        .filter_map(|later| later.header);
    let mut proof = SyncProof::Unproven;
    for header in later {
        if header.predecessor.0 == number {
            return SyncProof::UpTo(header.predecessor.1);
        }
        proof = SyncProof::All;
    }
    proof
}

/// Indexes a segment from its scan, without modifying the file.
fn keep_unsealed(segment: Arc<Segment>, found: &ScanResult) -> RecoveredSegment {
    let mut scanned_runs: Vec<(i64, i64, Vec<Location>)> = Vec::new();
    let mut entries = found.entries.clone();
    entries.sort_by_key(|found| (found.ledger, found.entry));
    for found in entries {
        match scanned_runs.last_mut() {
            Some((ledger, first, locations))
                if *ledger == found.ledger
                    && first.checked_add(locations.len() as i64) == Some(found.entry) =>
            {
                locations.push(found.location);
            }
            _ => scanned_runs.push((found.ledger, found.entry, vec![found.location])),
        }
    }
    RecoveredSegment {
        segment,
        runs: Vec::new(),
        scanned_runs,
        is_compacted: false,
        is_partly_unreadable: found.is_partly_unreadable,
    }
}

/// Makes the retained part of the last group durable.
fn rewrite_unproven_tail(file: &dyn DiskFile, found: &ScanResult) -> io::Result<()> {
    let mut at = u64::from(found.unproven_from);
    let end = u64::from(found.end);
    while at < end {
        let mut chunk = vec![0; CHUNK_BYTES.min((end - at) as usize)];
        let count = file.read_at(&mut chunk, at)?;
        chunk.truncate(count.max(1));
        file.write_at(&[&chunk], at)?;
        at += chunk.len() as u64;
    }
    file.sync_data()
}

/// Seals the last segment.
fn seal_tail(
    segment: Arc<Segment>,
    file: &dyn DiskFile,
    found: ScanResult,
    kind: LogKind,
) -> io::Result<RecoveredSegment> {
    let mut footer = FooterBuilder::new(kind);
    for found in &found.entries {
        footer.add(found.ledger, found.entry, found.location);
    }
    let sealed = write_footer_and_truncate(segment, file, found.end, footer)
        .map_err(|error| io::Error::other(error.to_string()))?;
    Ok(RecoveredSegment {
        segment: sealed.segment,
        runs: sealed.runs,
        scanned_runs: Vec::new(),
        is_compacted: false,
        is_partly_unreadable: false,
    })
}

#[cfg(test)]
pub(crate) mod tests;
