//! Owns: expressions over a message's properties and key: what they mean, and which messages of an entry they choose.
//! Never: decides what becomes of a message that was not chosen; runs for longer than a bounded time.
//! Told: the text of an expression; entries. Says: what is wrong with the text, and where; what was chosen.
//! Read first: [`Filter`], then `tree` (what there is), `compile` (from text to tree), [`evaluate`].
//!
//! The language is the part of CEL (Common Expression Language) without loops and objects: `docs/filters.md` lists it. A
//! crate reads the text, so that its grammar is the standard's; tests hold what comes out against that crate's interpreter.
//! Judging is ours: types are checked when a filter is given and not when a message comes, patterns are compiled once,
//! nothing is allocated for a message, and work is counted.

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

/// The property of a subscription, or of its consumers, that holds an expression.
pub const PROPERTY: &str = "hulse.filter";

/// How an expression begins where Pulsar expects the names of Java classes.
pub const PREFIX: &str = "hulse:";

/// Longest expression, bytes: what a message costs grows with it.
pub const TEXT_BYTES_MAX: usize = 1024;

/// An expression, read once. Copies share it.
#[derive(Clone)]
pub struct Filter(Arc<Compiled>);

impl Filter {
    /// Reads an expression, or says what is wrong with it and where.
    ///
    /// # Errors
    /// If it is too long, is not CEL, uses what is not served here, or does not say yes or no.
    pub fn parse(text: &str) -> Result<Filter, FilterError> {
        Compiled::new(text).map(|compiled| Filter(Arc::new(compiled)))
    }

    /// Reads what stands where Pulsar expects the names of filters: [`PREFIX`] and an expression.
    ///
    /// # Errors
    /// As [`Filter::parse`], and for names of Java classes, which cannot be had here.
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

    /// As it was given.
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
