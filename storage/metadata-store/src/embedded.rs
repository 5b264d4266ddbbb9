//! The embedded metadata store: a redb file on a `Disk`, with one durable commit per batch.
//!
//! Guarantees and assumptions:
//! - redb writes copy-on-write pages and its header, syncs, flips the header's primary bit and
//!   syncs again (two-phase commit, implied by `quick_repair`). The header and both commit slots
//!   are in the first 320 bytes, within one 512-byte block, which the disk contract never tears. A
//!   power cut therefore leaves the old or the new tree.
//! - A batch is one atomic transaction.
//! - All replies of a batch with changes wait for its commit, including reads, which may have
//!   observed those changes.
//! - After a failed sync the file's state is unknown, so the store rejects all requests until it is
//!   reopened. The failed batch may or may not have been applied.
//! - redb rejects all operations after any I/O error. A full disk is transient: the batch fails
//!   without effect, and the file is reopened immediately or as soon as there is space.
//! - Pages are verified once, on open. After that, only values are verified, each by its record
//!   checksum.
//! - The data directory lock ensures that no other process has the file open.
//!
//! A session lasts as long as the store is open and is never lost. [`EmbeddedStore::open`] removes
//! the ephemeral keys of earlier sessions.

mod backend;
mod batch;
mod open;
pub mod record;

pub use open::OpenError;

use crate::api::{MetadataError, MetadataReply, MetadataRequest};
use crate::watch::Watches;
use backend::{FirstError, Severity};
use batch::WriteBatch;
use hulse_io::DiskFile;
use hulse_model::WallTime;
use redb::{Database, ReadableDatabase, TableDefinition};
use std::fmt;
use std::sync::Arc;

/// Path to key record.
const KEYS: TableDefinition<&str, &[u8]> = TableDefinition::new("keys");
/// Paths of the ephemeral keys, so that opening need not read all keys.
const EPHEMERAL: TableDefinition<&str, ()> = TableDefinition::new("ephemeral");
/// Parent path to counter record.
const COUNTERS: TableDefinition<&str, &[u8]> = TableDefinition::new("counters");
/// One row, the head record.
const HEAD: TableDefinition<(), &[u8]> = TableDefinition::new("head");
/// One row: the number of commits that changed a key. Absent means zero.
const COMMITS: TableDefinition<(), u64> = TableDefinition::new("commits");

/// Settings of the embedded store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The file, relative to the disk.
    pub path: String,
    /// Bytes of pages kept in memory.
    pub cache_bytes: usize,
    /// A missing file is an error instead of an empty store.
    pub must_exist: bool,
    /// Verify every page on open, so that corruption is reported as an error. Without this, redb
    /// may panic on damaged pages. Takes about 3 ms per megabyte.
    pub check_on_open: bool,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            path: "metadata.redb".to_owned(),
            cache_bytes: 4 << 20,
            must_exist: false,
            check_on_open: true,
        }
    }
}

/// The embedded store. [`step`](EmbeddedStore::step) blocks on disk I/O.
pub struct EmbeddedStore {
    /// `None` until the file can be reopened after a transient error.
    database: Option<Database>,
    file: Arc<dyn DiskFile>,
    settings: Settings,
    owner: u64,
    commits: u64,
    watches: Watches,
    first_error: FirstError,
    /// The error that permanently stopped the store.
    poison: Option<String>,
}

impl EmbeddedStore {
    /// Opens or creates the file, and removes the ephemeral keys of earlier sessions.
    pub fn open(
        disk: &dyn hulse_io::Disk,
        settings: &Settings,
    ) -> Result<EmbeddedStore, OpenError> {
        open::open(disk, settings)
    }

    /// Applies the requests in order with one durable commit. Returns their replies in order,
    /// followed by a `Changed` for every changed key under a watched prefix.
    pub fn step(&mut self, now: WallTime, requests: Vec<MetadataRequest>) -> Vec<MetadataReply> {
        if requests.is_empty() {
            return Vec::new();
        }
        if let Some(poison) = &self.poison {
            return fail_all(&requests, poison);
        }
        if let Err(message) = self.ensure_open() {
            return fail_all(&requests, &message);
        }
        let is_change = requests.iter().any(MetadataRequest::is_change);
        let outcome = match is_change {
            true => self.write(now, &requests),
            false => self.read(&requests),
        };
        if let Err(message) = &outcome
            && self.poison.is_none()
            && self.first_error.severity() == Some(Severity::Fatal)
        {
            // redb also syncs when it grows the file, before the commit.
            self.set_poisoned(message);
        }
        if self.poison.is_none() && (outcome.is_err() || !is_change) {
            self.recover_from_transient_error();
        }
        // Do not attribute an error that redb tolerated to the next batch.
        self.first_error.clear();
        match outcome {
            Ok(replies) => replies,
            Err(message) => fail_all(&requests, self.poison.as_deref().unwrap_or(&message)),
        }
    }

    /// Stops the store because the durability of the last changes is unknown.
    fn set_poisoned(&mut self, message: &str) {
        let poison = format!(
            "{message}; no more changes are accepted, and the outcome of the last changes is \
             unknown until a restart"
        );
        tracing::error!(file = %self.settings.path, "a metadata write failed: {poison}");
        self.poison = Some(poison);
    }

    /// Reopens the file after a transient error, because redb rejects all operations after any I/O
    /// error.
    fn recover_from_transient_error(&mut self) {
        if self.first_error.severity() == Some(Severity::Transient) {
            // The old instance must release the file first.
            self.database = None;
            if let Err(message) = self.ensure_open() {
                tracing::warn!("metadata is unavailable until the disk recovers: {message}");
            }
        }
    }

    fn ensure_open(&mut self) -> Result<(), String> {
        if self.database.is_none() {
            let first_error = FirstError::default();
            let opened = open::reopen(Arc::clone(&self.file), &self.settings, &first_error);
            self.database = Some(opened.map_err(|error| error.to_string())?);
            self.first_error = first_error;
        }
        Ok(())
    }

    fn database(&self) -> Result<&Database, String> {
        let closed = || format!("{} is not open", self.settings.path);
        self.database.as_ref().ok_or_else(closed)
    }

    /// Watches a prefix; see [`Watches`]. Watches are not persisted.
    pub fn watch(&mut self, prefix: &str) -> Result<(), MetadataError> {
        self.watches.watch(prefix)
    }

    /// Stops watching a prefix.
    pub fn unwatch(&mut self, prefix: &str) {
        self.watches.unwatch(prefix);
    }

    /// The session id that owns new ephemeral keys: the number of times the store has been opened.
    #[must_use]
    pub fn owner(&self) -> u64 {
        self.owner
    }

    /// The number of durable commits that changed a key. An older copy of the file has fewer.
    #[must_use]
    pub fn commits(&self) -> u64 {
        self.commits
    }

    /// The error that permanently stopped the store, if any.
    #[must_use]
    pub fn poisoned(&self) -> Option<&str> {
        self.poison.as_deref()
    }

    fn read(&self, requests: &[MetadataRequest]) -> Result<Vec<MetadataReply>, String> {
        let transaction = self.database()?.begin_read();
        let transaction = transaction.map_err(|e| self.describe(&e))?;
        let keys = transaction
            .open_table(KEYS)
            .map_err(|e| self.describe(&e))?;
        Ok(requests
            .iter()
            .map(|request| batch::read(&keys, request, &|e| self.describe(e)))
            .collect())
    }

    fn write(
        &mut self,
        now: WallTime,
        requests: &[MetadataRequest],
    ) -> Result<Vec<MetadataReply>, String> {
        let transaction = open::begin_durable(self.database()?).map_err(|e| self.describe(&e))?;
        let describe = |e: &dyn fmt::Display| self.describe(e);
        let mut replies = Vec::with_capacity(requests.len());
        let changed = {
            let mut changes = WriteBatch::new(&transaction, self.owner, now, &describe)?;
            for request in requests {
                replies.push(changes.apply(request)?);
            }
            changes.into_changed()
        };
        if changed.is_empty() {
            // Nothing changed, so skip the sync.
            transaction.abort().map_err(|e| self.describe(&e))?;
            return Ok(replies);
        }
        let mut commits = transaction
            .open_table(COMMITS)
            .map_err(|e| self.describe(&e))?;
        commits
            .insert((), self.commits + 1)
            .map_err(|e| self.describe(&e))?;
        drop(commits);
        if let Err(error) = transaction.commit() {
            let message = self.describe(&error);
            if self.first_error.severity() != Some(Severity::Transient) {
                self.set_poisoned(&message);
            }
            return Err(message);
        }
        self.commits += 1;
        let watched = changed.into_iter().filter(|path| self.watches.covers(path));
        replies.extend(watched.map(|path| MetadataReply::Changed { path }));
        Ok(replies)
    }

    /// Formats a redb error with the underlying I/O error, which redb reports only once.
    fn describe(&self, error: &dyn fmt::Display) -> String {
        self.first_error.describe(&self.settings.path, error)
    }
}

impl fmt::Debug for EmbeddedStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let EmbeddedStore {
            settings,
            owner,
            poison,
            ..
        } = self;
        f.debug_struct("EmbeddedStore")
            .field("path", &settings.path)
            .field("owner", owner)
            .field("poison", poison)
            .finish()
    }
}

fn fail_all(requests: &[MetadataRequest], reason: &str) -> Vec<MetadataReply> {
    let failed = |request: &MetadataRequest| {
        request.failed(MetadataError::Io(
            request.path().to_owned(),
            reason.to_owned(),
        ))
    };
    requests.iter().map(failed).collect()
}

#[cfg(test)]
mod tests;
