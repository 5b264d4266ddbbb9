//! Errors in TLS settings.

use std::path::{Path, PathBuf};

/// Why TLS settings cannot be used. The message never contains a file's contents.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A file is missing or has unusable contents.
    #[error("{}: {reason}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// What is wrong, and how to fix it.
        reason: String,
    },
    /// The settings are incomplete or name nothing that is supported.
    #[error("{0}")]
    Settings(String),
}

impl Error {
    pub(crate) fn file(path: &Path, reason: impl ToString) -> Error {
        Error::File {
            path: path.to_owned(),
            reason: reason.to_string(),
        }
    }
}
