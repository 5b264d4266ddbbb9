//! What is wrong with an expression, and where.

use crate::{PREFIX, TEXT_BYTES_MAX};
use thiserror::Error;

/// Why an expression is no filter.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum FilterError {
    /// Each message would cost too much.
    #[error("the filter has {0} bytes; at most {TEXT_BYTES_MAX} are possible")]
    TooLong(usize),
    /// Pulsar's filters are Java classes. The beginning is Pulsar's for one that it does not have.
    #[error(
        "Entry filter '{0}' not found: filters are expressions here, such as {PREFIX}properties.region == 'eu'"
    )]
    JavaFilter(String),
    /// There is no thread to read it, or it broke.
    #[error("the filter cannot be read: {0}")]
    ParserFailed(String),
    /// Something in it.
    #[error("character {at} of the filter: {problem}")]
    Invalid {
        /// Which character, from 1.
        at: usize,
        /// What is wrong there, and what would be right.
        problem: String,
    },
}
