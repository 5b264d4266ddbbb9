//! Prefix watches.

use crate::{api::MetadataError, path};
use std::collections::BTreeSet;

/// One client's watched prefixes. A prefix covers its own path and all descendants; `/` covers
/// everything. `/a/b` does not cover `/a/bc`.
#[derive(Clone, Debug, Default)]
pub struct Watches {
    prefixes: BTreeSet<String>,
}

impl Watches {
    /// Watches a prefix. Idempotent.
    pub fn watch(&mut self, prefix: &str) -> Result<(), MetadataError> {
        path::check_parent(prefix)?;
        self.prefixes.insert(prefix.to_owned());
        Ok(())
    }

    /// Stops watching a prefix. Overlapping watches are unaffected.
    pub fn unwatch(&mut self, prefix: &str) {
        self.prefixes.remove(prefix);
    }

    /// Whether a key is under a watched prefix.
    #[must_use]
    pub fn covers(&self, key: &str) -> bool {
        let mut at = key;
        loop {
            if self.prefixes.contains(at) {
                return true;
            }
            if at == "/" {
                return false;
            }
            at = path::parent(at);
        }
    }
}

#[cfg(test)]
#[path = "watch_tests.rs"]
mod watch_tests;
