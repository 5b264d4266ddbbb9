//! Entry filters: expressions over a message's properties and key, evaluated in bounded time. The
//! caller decides what happens to rejected messages.
//!
//! Start with [`Filter`], then `tree` (the expression tree), `compile` (text to tree) and
//! [`evaluate`].
//!
//! The language is CEL (Common Expression Language) without loops and objects; see
//! `docs/use/filters.md`. A third-party crate parses the text, so the grammar is the standard one, and
//! tests compare results with that crate's interpreter. Evaluation is implemented here so that
//! types are checked when the filter is set, regexes are compiled once, nothing is allocated per
//! message, and work is metered.

mod compile;
mod error;
mod evaluation;
mod pattern;
mod tree;

pub use error::FilterError;
pub use evaluation::{FilterResult, evaluate};

use compile::Compiled;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt::{self, Debug, Formatter};
use std::sync::Arc;

/// The subscription or consumer property that holds a filter expression.
pub const PROPERTY: &str = "hulse.filter";

/// The prefix that marks an expression in settings where Pulsar expects Java filter names.
pub const PREFIX: &str = "hulse:";

/// Maximum expression length in bytes. The cost per message grows with the length.
pub const TEXT_BYTES_MAX: usize = 1024;

/// A compiled filter expression. Cheap to clone.
#[derive(Clone)]
pub struct Filter(Arc<Compiled>);

impl Filter {
    /// Compiles an expression.
    ///
    /// # Errors
    /// If the expression is too long, is not valid CEL, uses an unsupported feature, or is not
    /// boolean.
    pub fn parse(text: &str) -> Result<Filter, FilterError> {
        Compiled::new(text).map(|compiled| Filter(Arc::new(compiled)))
    }

    /// Parses a Pulsar entry filter names setting, which must be [`PREFIX`] followed by an
    /// expression.
    ///
    /// # Errors
    /// As for [`Filter::parse`], or if the setting names Java filters, which are not supported.
    pub fn from_filter_names(names: &str) -> Result<Filter, FilterError> {
        match names.trim().strip_prefix(PREFIX) {
            Some(text) => Filter::parse(text),
            None => {
                let first = names
                    .split(',')
                    .map(str::trim)
                    .find(|name| !name.is_empty());
                Err(FilterError::JavaFilter(
                    first.unwrap_or_default().to_owned(),
                ))
            }
        }
    }

    /// The source text of the expression.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.0.text
    }
}

impl PartialEq for Filter {
    fn eq(&self, other: &Filter) -> bool {
        self.text() == other.text()
    }
}

impl Eq for Filter {}

impl Debug for Filter {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        write!(out, "Filter({:?})", self.text())
    }
}

impl Serialize for Filter {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.text().serialize(to)
    }
}

impl<'de> Deserialize<'de> for Filter {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Filter, D::Error> {
        let text = String::deserialize(from)?;
        Filter::parse(&text).map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests;
