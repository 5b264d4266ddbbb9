//! A redb storage backend on `DiskFile`.

use hulse_io::DiskFile;
use redb::{BackendError, StorageBackend};
use std::fmt;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};

/// The first I/O error. Later redb errors often only mention that one occurred.
#[derive(Clone, Default)]
pub(super) struct FirstError(Arc<Mutex<Option<RecordedError>>>);

struct RecordedError {
    text: String,
    severity: Severity,
}

/// Whether an I/O error leaves the file in a known state.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Severity {
    /// A failed read or a full disk. Retrying may succeed after the file is reopened.
    Transient,
    /// The file's state is unknown.
    Fatal,
}

impl Severity {
    /// Classifies an error from a write or resize. Not for syncs, which lose data even if the cause
    /// is a full disk.
    fn from_write_error(error: &io::Error) -> Severity {
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Severity::Transient,
            _ => Severity::Fatal,
        }
    }
}

impl FirstError {
    fn record(&self, operation: &str, severity: Severity, error: io::Error) -> BackendError {
        let text = format!("{operation} failed: {error}");
        let kind = error.kind();
        let mut recorded = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_worse =
            |recorded: &RecordedError| severity == Severity::Fatal && recorded.severity != severity;
        if recorded.as_ref().is_none_or(is_worse) {
            *recorded = Some(RecordedError {
                text: text.clone(),
                severity,
            });
        }
        io::Error::new(kind, text).into()
    }

    /// The first I/O error, if any. A fatal error takes precedence over a transient one.
    pub(super) fn get(&self) -> Option<String> {
        let recorded = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        recorded.as_ref().map(|recorded| recorded.text.clone())
    }

    /// The severity of the recorded error.
    pub(super) fn severity(&self) -> Option<Severity> {
        let recorded = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        recorded.as_ref().map(|recorded| recorded.severity)
    }

    pub(super) fn clear(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }

    /// Formats `error` on one line, with the path and the recorded I/O error.
    pub(super) fn describe(&self, path: &str, error: &dyn fmt::Display) -> String {
        let error = error.to_string();
        match self.get() {
            Some(first) if !error.contains(&first) => format!("{path}: {error} ({first})"),
            _ => format!("{path}: {error}"),
        }
    }
}

/// The backend for one file. It takes no file lock, because the data directory is locked.
pub(super) struct FileBackend {
    file: Arc<dyn DiskFile>,
    first_error: FirstError,
}

impl FileBackend {
    pub(super) fn new(file: Arc<dyn DiskFile>, first_error: FirstError) -> FileBackend {
        FileBackend { file, first_error }
    }
}

impl fmt::Debug for FileBackend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FileBackend")
    }
}

impl StorageBackend for FileBackend {
    fn len(&self) -> Result<u64, BackendError> {
        self.file.len().map_err(|e| {
            self.first_error
                .record("getting its length", Severity::Transient, e)
        })
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let wanted = out.len();
        let operation = || format!("reading {wanted} bytes at {offset}");
        let got = self.file.read_at(out, offset).map_err(|e| {
            self.first_error
                .record(&operation(), Severity::Transient, e)
        })?;
        if got < wanted {
            // The file is truncated, which is corruption rather than an I/O error.
            let text = format!("{} failed: the file ends after {got} of them", operation());
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, text).into());
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.file.set_len(len).map_err(|e| {
            let operation = format!("setting its length to {len}");
            self.first_error
                .record(&operation, Severity::from_write_error(&e), e)
        })
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        // A commit may have resized the file. `sync_data` makes growth durable, and a lost
        // truncation only leaves unused pages at the end, which redb allows.
        self.file
            .sync_data()
            .map_err(|e| self.first_error.record("syncing", Severity::Fatal, e))
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let operation = || format!("writing {} bytes at {offset}", data.len());
        self.file.write_at(&[data], offset).map_err(|e| {
            self.first_error
                .record(&operation(), Severity::from_write_error(&e), e)
        })
    }
}
