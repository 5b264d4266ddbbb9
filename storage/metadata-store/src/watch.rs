//! Prefix watches.

use crate::api::{MetadataError, MetadataReply, SessionState, Stat, Watcher};
use crate::path;
use bytes::Bytes;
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
        self.prefixes.iter().any(|it| path::is_within(key, it))
    }
}

/// The watchers of a [`MetadataStore`](crate::MetadataStore), each with its prefix.
#[derive(Default)]
pub struct WatcherList(Vec<(String, Arc<dyn Watcher>)>);

impl WatcherList {
    /// Adds a watcher.
    pub fn add(&mut self, prefix: &str, watcher: Arc<dyn Watcher>) -> Result<(), MetadataError> {
        path::check_parent(prefix)?;
        self.0.push((prefix.to_owned(), watcher));
        Ok(())
    }

    /// Passes a change with its result to the watchers of the key. See [`Watcher::on_value`].
    pub fn notify_value(&self, path: &str, found: Option<&(Bytes, Stat)>) {
        for (_, watcher) in self
            .0
            .iter()
            .filter(|(prefix, _)| path::is_within(path, prefix))
        {
            watcher.on_value(path, found);
        }
    }

    /// Passes a notification to the watchers that it concerns. Replies to requests are ignored.
    pub fn notify(&self, notification: &MetadataReply) {
        for (prefix, watcher) in &self.0 {
            match notification {
                MetadataReply::Changed { path } if path::is_within(path, prefix) => {
                    watcher.on_change(path)
                }
                MetadataReply::SessionLost => watcher.on_session(SessionState::Lost),
                MetadataReply::SessionEstablished => watcher.on_session(SessionState::Established),
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests;
