//! Configuration errors. They are reported before any port or data file is opened.

use super::layers::Origin;
use super::properties;
use std::fmt;
use std::path::PathBuf;
use thiserror::Error;

/// A configuration error.
#[derive(Debug, Error)]
pub enum ConfigError {
    /// The file is missing or unreadable.
    #[error("cannot read configuration file {path}: {reason}")]
    Unreadable {
        /// The configuration file.
        path: PathBuf,
        /// The I/O error.
        reason: std::io::Error,
    },
    /// The file has a syntax error.
    #[error("configuration file {path}, {reason}")]
    Syntax {
        /// The configuration file.
        path: PathBuf,
        /// The line and the error.
        reason: properties::BadEscape,
    },
    /// A key or value is not valid UTF-8.
    #[error(
        "{key} ({origin}) is not UTF-8: expected UTF-8, or \\uXXXX in a file for what is not ASCII"
    )]
    NotUtf8 {
        /// The key, decoded lossily.
        key: String,
        /// Where the value was set.
        origin: Origin,
    },
    /// A key or value exceeds the length limit.
    #[error(
        "{key} ({origin}) is too long: expected a key of at most {key_max} and a value of at most {value_max} bytes"
    )]
    TooLong {
        /// The beginning of the key.
        key: String,
        /// Where the value was set.
        origin: Origin,
        /// Maximum key length in bytes.
        key_max: usize,
        /// Maximum value length in bytes.
        value_max: usize,
    },
    /// A `--set` without a key or without `=`.
    #[error("--set '{0}': expected key=value, as in --set brokerServicePort=6650")]
    BadSet(String),
    /// A value that its key does not allow.
    #[error("{key}={value} ({origin}) is not allowed: expected {allowed}")]
    BadValue {
        /// The key.
        key: &'static str,
        /// The value, redacted for display.
        value: String,
        /// Where the value was set.
        origin: Origin,
        /// A description of the valid values.
        allowed: String,
    },
    /// The value requests a protection that is not implemented.
    #[error("{key}={value} ({origin}) is not supported, and must not be ignored: {note}")]
    Unsupported {
        /// The key.
        key: &'static str,
        /// The value, redacted for display.
        value: String,
        /// Where the value was set.
        origin: Origin,
        /// What would be lost, and what to do.
        note: &'static str,
    },
    /// An unknown key that must be a typo, such as one with the prefix `hulse.`.
    #[error("{key} ({origin}) is not a key: {advice}")]
    NoSuchKey {
        /// The key.
        key: String,
        /// Where the value was set.
        origin: Origin,
        /// A suggested correction.
        advice: String,
    },
    /// Two settings conflict.
    #[error("{0}")]
    Conflict(String),
}

/// All errors, displayed one per line.
#[derive(Debug)]
pub struct ConfigErrors(pub Vec<ConfigError>);

impl fmt::Display for ConfigErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, error) in self.0.iter().enumerate() {
            let separator = if index == 0 { "" } else { "\n" };
            write!(f, "{separator}{error}")?;
        }
        Ok(())
    }
}

impl From<ConfigError> for ConfigErrors {
    fn from(error: ConfigError) -> ConfigErrors {
        ConfigErrors(vec![error])
    }
}
