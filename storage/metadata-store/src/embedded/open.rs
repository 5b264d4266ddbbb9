//! Opens or creates the store file.
//!
//! A new file is initialised and committed under a temporary name, then renamed. The final name
//! therefore always refers to a complete store, and an empty or invalid file is reported as
//! damaged.

use super::backend::{FileBackend, FirstError};
use super::record::RecordError;
use super::record::head::Head;
use super::{COMMITS, COUNTERS, EPHEMERAL, EmbeddedStore, HEAD, KEYS, Settings};
use crate::watch::Watches;
use hulse_io::{Disk, DiskFile, OpenMode};
use redb::{Builder, Database, Durability, ReadableTable, WriteTransaction};
use std::io;
use std::sync::Arc;

/// An error from opening the store.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The file does not exist and `must_exist` is set.
    #[error(
        "there is no metadata file {path}, but the directory contains other data; restore it \
         from a backup, or choose another directory"
    )]
    Missing {
        /// The file.
        path: String,
    },
    /// The file is corrupt.
    #[error("the metadata file {path} is damaged: {reason}; restore it from a backup")]
    Damaged {
        /// The file.
        path: String,
        /// A description of the damage.
        reason: String,
    },
    /// The file was written by a newer program.
    #[error("the metadata file {path} was written by a newer version: {reason}; use that version")]
    Newer {
        /// The file.
        path: String,
        /// The unsupported format or feature.
        reason: String,
    },
    /// The disk failed.
    #[error("the metadata file {path} cannot be opened: {reason}")]
    Io {
        /// The file.
        path: String,
        /// The I/O error.
        reason: String,
    },
}

/// Bits of [`Head::incompatible_features`] that this program understands.
const KNOWN_FEATURES: u64 = 0;

pub(super) fn open(disk: &dyn Disk, settings: &Settings) -> Result<EmbeddedStore, OpenError> {
    let path = settings.path.as_str();
    let io = |e: io::Error| OpenError::Io {
        path: path.to_owned(),
        reason: e.to_string(),
    };
    if !disk.exists(path).map_err(io)? {
        if settings.must_exist {
            return Err(OpenError::Missing {
                path: path.to_owned(),
            });
        }
        create(disk, settings)?;
    }
    // Make the rename durable, including one by an earlier process that crashed before syncing.
    disk.sync_dir(dir_of(path)).map_err(io)?;
    let file = disk.open(path, OpenMode::ReadWrite).map_err(io)?;
    if file.is_empty().map_err(io)? {
        // redb would initialise an empty file as a new database.
        return Err(OpenError::Damaged {
            path: path.to_owned(),
            reason: "it is empty".to_owned(),
        });
    }
    let first_error = FirstError::default();
    let opener = Opener {
        path,
        first_error: &first_error,
    };
    let database = opener.database(Arc::clone(&file), settings)?;
    let (owner, commits) = opener.start_session(&database)?;
    Ok(EmbeddedStore {
        database: Some(database),
        file,
        settings: settings.clone(),
        owner,
        commits,
        watches: Watches::default(),
        first_error,
        poison: None,
    })
}

/// Reopens the file within the same session after a transient error. `first_error` records
/// subsequent errors.
pub(super) fn reopen(
    file: Arc<dyn DiskFile>,
    settings: &Settings,
    first_error: &FirstError,
) -> Result<Database, OpenError> {
    // The pages were verified at startup, and no other process has written to them.
    let settings = Settings {
        check_on_open: false,
        ..settings.clone()
    };
    Opener {
        path: &settings.path,
        first_error,
    }
    .database(file, &settings)
}

/// A write transaction whose commit returns after the disk's sync.
pub(super) fn begin_durable(database: &Database) -> Result<WriteTransaction, redb::Error> {
    let mut transaction = database.begin_write()?;
    transaction.set_durability(Durability::Immediate)?;
    transaction.set_quick_repair(true);
    Ok(transaction)
}

fn create(disk: &dyn Disk, settings: &Settings) -> Result<(), OpenError> {
    let path = settings.path.as_str();
    let temporary = format!("{path}.new");
    let dir = dir_of(path);
    let io = |e: io::Error| OpenError::Io {
        path: temporary.clone(),
        reason: e.to_string(),
    };
    create_dirs(disk, dir).map_err(io)?;
    if disk.exists(&temporary).map_err(io)? {
        disk.remove(&temporary).map_err(io)?;
    }
    let file = disk.open(&temporary, OpenMode::CreateNew).map_err(io)?;
    let first_error = FirstError::default();
    Opener {
        path: &temporary,
        first_error: &first_error,
    }
    .initialize(file, settings)?;
    disk.rename(&temporary, path).map_err(io)
}

fn dir_of(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(dir, _)| dir)
}

/// Durably creates a directory and its ancestors.
fn create_dirs(disk: &dyn Disk, dir: &str) -> io::Result<()> {
    if dir.is_empty() {
        return Ok(());
    }
    create_dirs(disk, dir_of(dir))?;
    disk.create_dir(dir)?;
    disk.sync_dir(dir_of(dir))
}

/// Context for opening one file.
struct Opener<'a> {
    path: &'a str,
    first_error: &'a FirstError,
}

impl Opener<'_> {
    fn database(
        &self,
        file: Arc<dyn DiskFile>,
        settings: &Settings,
    ) -> Result<Database, OpenError> {
        let backend = FileBackend::new(file, self.first_error.clone());
        let built = Builder::new()
            .set_cache_size(settings.cache_bytes)
            .set_check_integrity_on_open(settings.check_on_open)
            .create_with_backend(backend);
        built.map_err(|e| self.classify_error(e))
    }

    /// Initialises an empty file as an empty store.
    fn initialize(&self, file: Arc<dyn DiskFile>, settings: &Settings) -> Result<(), OpenError> {
        let database = self.database(file, settings)?;
        let transaction = begin_durable(&database).map_err(|e| self.classify_error(e))?;
        self.open_tables(&transaction)?;
        self.write_head(&transaction, Head::default())?;
        transaction.commit().map_err(|e| self.classify_error(e))?;
        database.close().map_err(|e| self.classify_error(e))
    }

    /// Increments the open count, removes the ephemeral keys of earlier sessions and returns the
    /// open count and the commit count.
    fn start_session(&self, database: &Database) -> Result<(u64, u64), OpenError> {
        let transaction = begin_durable(database).map_err(|e| self.classify_error(e))?;
        let mut head = self.read_head(&transaction)?;
        let unknown = head.incompatible_features & !KNOWN_FEATURES;
        if unknown != 0 {
            let reason = format!("it uses features this program does not know (bits {unknown:#x})");
            return Err(OpenError::Newer {
                path: self.path.to_owned(),
                reason,
            });
        }
        head.open_count = head.open_count.saturating_add(1);
        self.open_tables(&transaction)?;
        self.remove_ephemeral(&transaction)?;
        self.write_head(&transaction, head)?;
        let commits = self.read_commits(&transaction)?;
        transaction.commit().map_err(|e| self.classify_error(e))?;
        Ok((head.open_count, commits))
    }

    fn read_commits(&self, transaction: &WriteTransaction) -> Result<u64, OpenError> {
        let table = transaction
            .open_table(COMMITS)
            .map_err(|e| self.classify_error(e))?;
        let row = table.get(()).map_err(|e| self.classify_error(e))?;
        Ok(row.map_or(0, |row| row.value()))
    }

    fn open_tables(&self, transaction: &WriteTransaction) -> Result<(), OpenError> {
        transaction
            .open_table(KEYS)
            .map_err(|e| self.classify_error(e))?;
        transaction
            .open_table(EPHEMERAL)
            .map_err(|e| self.classify_error(e))?;
        transaction
            .open_table(COUNTERS)
            .map_err(|e| self.classify_error(e))?;
        Ok(())
    }

    fn read_head(&self, transaction: &WriteTransaction) -> Result<Head, OpenError> {
        let path = self.path.to_owned();
        let table = transaction
            .open_table(HEAD)
            .map_err(|e| self.classify_error(e))?;
        let Some(row) = table.get(()).map_err(|e| self.classify_error(e))? else {
            return Err(OpenError::Damaged {
                path,
                reason: "it has no head record".to_owned(),
            });
        };
        Head::decode(row.value()).map_err(|error| match error {
            RecordError::Format(..) => OpenError::Newer {
                path,
                reason: error.to_string(),
            },
            RecordError::Short(..) | RecordError::Checksum(_) => OpenError::Damaged {
                path,
                reason: error.to_string(),
            },
        })
    }

    fn write_head(&self, transaction: &WriteTransaction, head: Head) -> Result<(), OpenError> {
        let mut table = transaction
            .open_table(HEAD)
            .map_err(|e| self.classify_error(e))?;
        table
            .insert((), head.encode().as_slice())
            .map_err(|e| self.classify_error(e))?;
        Ok(())
    }

    fn remove_ephemeral(&self, transaction: &WriteTransaction) -> Result<(), OpenError> {
        let mut ephemeral = transaction
            .open_table(EPHEMERAL)
            .map_err(|e| self.classify_error(e))?;
        let mut keys = transaction
            .open_table(KEYS)
            .map_err(|e| self.classify_error(e))?;
        let gone = ephemeral
            .extract_if(.., |_, ()| true)
            .map_err(|e| self.classify_error(e))?;
        for row in gone {
            let (path, _) = row.map_err(|e| self.classify_error(e))?;
            keys.remove(path.value())
                .map_err(|e| self.classify_error(e))?;
        }
        Ok(())
    }

    /// A redb error without an underlying I/O error means that the file is damaged.
    fn classify_error(&self, error: impl Into<redb::Error>) -> OpenError {
        let error = error.into();
        let path = self.path.to_owned();
        let disk_failed = self.first_error.get().is_some();
        match error {
            redb::Error::UpgradeRequired(version) => OpenError::Damaged {
                path,
                reason: format!("it has redb file format {version}, which Hulse has never used"),
            },
            _ if disk_failed => {
                let reason = self.first_error.get().unwrap_or_default();
                OpenError::Io { path, reason }
            }
            error => OpenError::Damaged {
                path,
                reason: error.to_string(),
            },
        }
    }
}
