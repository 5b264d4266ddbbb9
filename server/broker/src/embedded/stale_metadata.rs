//! Detects metadata that is older than the entry log, and keeps it from deleting entries.
//!
//! Metadata restored from a backup lacks the newer ledgers, subscriptions and policies. Garbage
//! collection and trimming would delete entries that the newer metadata still needs. Two files
//! beside the log's manifest prevent that:
//!
//! - `METADATA_COMMITS` follows the metadata store's commit count. It is written after each commit
//!   and never synced, so it may lag behind the store but is never ahead of it.
//!
//!   ```text
//!   0  1  format version, 1
//!   1  8  commit count, big-endian
//!   9  8  its bitwise complement
//!   ```
//! - `KEEP_LEDGERS`, an empty file, is created when stale metadata is detected. While it exists, no
//!   entry that was stored before the current start is deleted. Only [`discard_orphan_ledgers`]
//!   removes it.

use super::{DataDirectory, LOG_DIRECTORY};
use crate::BrokerSettings;
use crate::start_error::StartError;
use hulse_bookie::local::parse_counter;
use hulse_io::{Disk, DiskFile, OpenMode};
use hulse_metadata_store::{EmbeddedStore, Expect, KeyKind, MetadataReply, MetadataRequest};
use hulse_model::WallTime;
use hulse_model::paths::NEXT_LEDGER_ID;
use std::io;
use std::sync::Arc;

const COMMITS_FILE: &str = "log/METADATA_COMMITS";
const KEEP_FILE: &str = "log/KEEP_LEDGERS";
const FORMAT: u8 = 1;

/// Ledger ids skipped after a detection. The newer metadata may list empty ledgers with ids above
/// any in the log, and must not find another topic's entries in them.
const LEDGER_ID_GAP: i64 = 1_000_000;

/// The file that follows the metadata store's commit count.
pub struct CommitStamp {
    file: Option<Arc<dyn DiskFile>>,
    written: Option<u64>,
}

impl CommitStamp {
    /// Opens the file. If it cannot be created, as on a full disk, no count is recorded.
    pub fn open(disk: &dyn Disk) -> CommitStamp {
        let file = disk.open(COMMITS_FILE, OpenMode::CreateOrOpen).ok();
        let mut bytes = [0; 17];
        let is_read = file
            .as_ref()
            .is_some_and(|file| file.read_at(&mut bytes, 0).is_ok());
        let count = bytes[1..9].try_into().map_or(0, u64::from_be_bytes);
        let written = (is_read && bytes[..] == encode(count)).then_some(count);
        CommitStamp { file, written }
    }

    /// Records the count of durable commits. A failed write only leaves the file lagging.
    pub fn record(&mut self, commits: u64) {
        if let Some(file) = &self.file
            && self.written != Some(commits)
            && file.write_at(&[&encode(commits)], 0).is_ok()
        {
            self.written = Some(commits);
        }
    }
}

fn encode(count: u64) -> Vec<u8> {
    [&[FORMAT][..], &count.to_be_bytes(), &(!count).to_be_bytes()].concat()
}

/// Returns the highest ledger id whose entries must not be deleted, or `None` if the metadata is
/// trusted. Call before the first write to `store`.
pub fn check(
    disk: &dyn Disk,
    stamp: &CommitStamp,
    store: &mut EmbeddedStore,
    now: WallTime,
    highest_ledger: Option<i64>,
) -> Result<Option<i64>, StartError> {
    let highest = highest_ledger.unwrap_or(0);
    let next = next_ledger_id(store, now)?;
    // The counter also reveals stale metadata in a directory that has no stamp.
    if highest >= next || stamp.written > Some(store.commits()) {
        tracing::error!("metadata is older than the ledger data, possibly restored from a backup");
        let created = disk.open(KEEP_FILE, OpenMode::CreateOrOpen);
        created
            .and_then(|_| disk.sync_dir(LOG_DIRECTORY))
            .map_err(StartError::Directory)?;
        if let Some(next) = next.max(highest).checked_add(LEDGER_ID_GAP) {
            set_next_ledger_id(store, now, next)?;
        }
    }
    if !disk.exists(KEEP_FILE).map_err(StartError::Directory)? {
        return Ok(None);
    }
    tracing::error!(
        "this data directory was started with older metadata, so no message stored before this \
         start is deleted from disk. If newer metadata exists, stop the broker and restore \
         metadata.redb. Once the right metadata is in place, stop the broker and run \
         'hulse discard-orphan-ledgers' to reclaim space again"
    );
    Ok(Some(highest))
}

/// Declares the metadata in the data directory to be the right one: the next start deletes all
/// entries that it does not list. Returns whether entries were being kept.
///
/// # Errors
///
/// The directory is in use or cannot be written.
pub fn discard_orphan_ledgers(settings: &BrokerSettings) -> Result<bool, StartError> {
    if !settings.data_directory.join(LOG_DIRECTORY).is_dir() {
        let text = format!("{} holds no broker data", settings.data_directory.display());
        return Err(StartError::Directory(io::Error::other(text)));
    }
    let directory = DataDirectory::lock(settings)?;
    let removed = directory.disk.remove(KEEP_FILE);
    match removed.and_then(|()| directory.disk.sync_dir(LOG_DIRECTORY)) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(StartError::Directory(error)),
    }
}

/// Leaves a gap of ledger ids for each earlier start, whose metadata may be gone.
pub fn skip_ledger_ids(
    store: &mut EmbeddedStore,
    now: WallTime,
    earlier_starts: u64,
) -> Result<(), StartError> {
    let first = earlier_starts.cast_signed() * LEDGER_ID_GAP;
    match first > 0 && next_ledger_id(store, now)? < first {
        true => set_next_ledger_id(store, now, first),
        false => Ok(()),
    }
}

/// A malformed counter counts as the highest id. It is reported when an id is allocated.
fn next_ledger_id(store: &mut EmbeddedStore, now: WallTime) -> Result<i64, StartError> {
    let path = NEXT_LEDGER_ID.to_owned();
    match store
        .step(now, vec![MetadataRequest::Get { op_id: 0, path }])
        .pop()
    {
        Some(MetadataReply::Got { result, .. }) => {
            Ok(result?.map_or(1, |(value, _)| parse_counter(&value).unwrap_or(i64::MAX)))
        }
        other => unreachable!("{other:?} in reply to a Get"),
    }
}

fn set_next_ledger_id(
    store: &mut EmbeddedStore,
    now: WallTime,
    next: i64,
) -> Result<(), StartError> {
    let put = MetadataRequest::Put {
        op_id: 0,
        path: NEXT_LEDGER_ID.to_owned(),
        value: next.to_string().into(),
        expect: Expect::Anything,
        kind: KeyKind::Persistent,
    };
    match store.step(now, vec![put]).pop() {
        Some(MetadataReply::Put { result, .. }) => Ok(result.map(drop)?),
        other => unreachable!("{other:?} in reply to a Put"),
    }
}

#[cfg(test)]
mod tests;
