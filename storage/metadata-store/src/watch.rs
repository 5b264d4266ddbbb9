//! Prefix watches.

use crate::api::{MetadataError, MetadataReply, SessionState, Watcher};
use crate::path;
use std::collections::BTreeSet;
use std::sync::Arc;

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

/// The watchers of a [`MetadataStore`](crate::MetadataStore), each with its prefix.
#[derive(Default)]
pub struct WatcherList(Vec<(Watches, Arc<dyn Watcher>)>);

impl WatcherList {
    /// Adds a watcher.
    pub fn add(&mut self, prefix: &str, watcher: Arc<dyn Watcher>) -> Result<(), MetadataError> {
        let mut watches = Watches::default();
        watches.watch(prefix)?;
        self.0.push((watches, watcher));
        Ok(())
    }

    /// Passes a notification to the watchers that it concerns. Replies to requests are ignored.
    pub fn notify(&self, notification: &MetadataReply) {
        for (watches, watcher) in &self.0 {
            match notification {
                MetadataReply::Changed { path } if watches.covers(path) => watcher.on_change(path),
                MetadataReply::SessionLost => watcher.on_session(SessionState::Lost),
                MetadataReply::SessionEstablished => watcher.on_session(SessionState::Established),
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests;
