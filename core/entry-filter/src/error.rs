//! Filter compilation errors.

use crate::{PREFIX, TEXT_BYTES_MAX};
use thiserror::Error;

/// The reason an expression is not a valid filter.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum FilterError {
    /// The expression exceeds the length limit, which bounds the cost per message.
    #[error("the filter is {0} bytes long; the limit is {TEXT_BYTES_MAX}")]
    TooLong(usize),
    /// A Java entry filter was named. The message starts with Pulsar's text for an unknown filter.
    #[error(
        "Entry filter '{0}' not found: filters are expressions here, such as {PREFIX}properties.region == 'eu'"
    )]
    JavaFilter(String),
    /// The parser thread could not be started or panicked.
    #[error("the filter cannot be parsed: {0}")]
    ParserFailed(String),
    /// A syntax error, type error or unsupported feature.
    #[error("character {at} of the filter: {problem}")]
    Invalid {
        /// The character position, starting at 1.
        at: usize,
        /// A description of the error.
        problem: String,
    },
}
