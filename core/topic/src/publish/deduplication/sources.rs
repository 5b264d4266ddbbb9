//! The last entry received from each source cluster. A replicator sends in log order, so an entry
//! at or before it has been resent.
//!
//! A snapshot stores a cluster as three producers, `pulsar.repl.CLUSTER` followed by `_LID`, `_EID`
//! and `_TIME`. Inactivity does not purge them, because a link may be down for days.

use hulse_pulsar_wire::replication::REPLICATOR_PREFIX;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Clients choose the cluster names. Beyond this many, the least recently published is dropped.
const SOURCES_MAX: usize = 1000;

const SUFFIXES: [&str; 3] = ["_LID", "_EID", "_TIME"];

/// A position in the source cluster, with the latest publish time up to there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SourceMark {
    pub position: (u64, u64),
    pub published_ms: u64,
}

impl SourceMark {
    /// A resent entry is not newer than all that were received. One that is comes from a cluster
    /// that was rebuilt under the same name, and whose positions have started again.
    fn covers(self, entry: SourceMark) -> bool {
        entry.position <= self.position && entry.published_ms <= self.published_ms
    }

    fn advance(mark: &mut Option<SourceMark>, entry: SourceMark) {
        *mark = Some(SourceMark {
            position: entry.position,
            published_ms: mark
                .map_or(0, |mark| mark.published_ms)
                .max(entry.published_ms),
        });
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Source {
    /// The last entry passed to the log.
    pushed: Option<SourceMark>,
    /// The last entry on disk.
    persisted: Option<SourceMark>,
}

/// The marks by cluster name.
#[derive(Debug, Default)]
pub(super) struct Sources {
    by_cluster: BTreeMap<Arc<str>, Source>,
}

impl Sources {
    /// Accepts an entry and returns the shared cluster name, or `None` if it is a duplicate.
    pub fn try_push(&mut self, cluster: &str, entry: SourceMark) -> Option<Arc<str>> {
        let (name, source) = self.get_or_insert(cluster);
        if source.pushed.is_some_and(|pushed| pushed.covers(entry)) {
            return None;
        }
        SourceMark::advance(&mut source.pushed, entry);
        Some(name)
    }

    pub fn contains(&self, cluster: &str) -> bool {
        self.by_cluster
            .get(cluster)
            .is_some_and(|it| it.pushed.is_some())
    }

    /// Records that an entry is on disk.
    pub fn record_persisted(&mut self, cluster: &str, entry: SourceMark) {
        let (_, source) = self.get_or_insert(cluster);
        let has_pending = source.pushed != source.persisted;
        SourceMark::advance(&mut source.persisted, entry);
        if !has_pending {
            source.pushed = source.persisted;
        }
    }

    /// Rolls back entries that were pushed but not persisted, so that they can be resent.
    pub fn reset_to_persisted(&mut self) {
        for source in self.by_cluster.values_mut() {
            source.pushed = source.persisted;
        }
    }

    /// The persisted marks as producer names and sequence ids.
    pub fn to_sequences(&self) -> impl Iterator<Item = (String, i64)> {
        let persisted = self.by_cluster.iter();
        let persisted = persisted.filter_map(|(name, source)| Some((name, source.persisted?)));
        persisted.flat_map(|(cluster, mark)| {
            let values = [mark.position.0, mark.position.1, mark.published_ms];
            let named = SUFFIXES.into_iter().zip(values);
            named.map(move |(suffix, value)| {
                (
                    format!("{REPLICATOR_PREFIX}{cluster}{suffix}"),
                    value as i64,
                )
            })
        })
    }

    /// The cluster and the index in `SUFFIXES`, if [`Self::to_sequences`] produces this name.
    pub fn parse_name(name: &str) -> Option<(&str, usize)> {
        let name = name.strip_prefix(REPLICATOR_PREFIX)?;
        let mut suffixes = SUFFIXES.into_iter().enumerate();
        suffixes.find_map(|(index, suffix)| Some((name.strip_suffix(suffix)?, index)))
    }

    /// Restores one value of [`Self::to_sequences`].
    pub fn restore(&mut self, (cluster, index): (&str, usize), value: i64) {
        let (_, source) = self.get_or_insert(cluster);
        let mark = source.persisted.get_or_insert_default();
        match index {
            0 => mark.position.0 = value as u64,
            1 => mark.position.1 = value as u64,
            _ => mark.published_ms = value as u64,
        }
        source.pushed = source.persisted;
    }

    fn get_or_insert(&mut self, cluster: &str) -> (Arc<str>, &mut Source) {
        let known = self.by_cluster.get_key_value(cluster);
        let known = known.map(|(name, _)| Arc::clone(name));
        if known.is_none() && self.by_cluster.len() >= SOURCES_MAX {
            let all = self.by_cluster.iter();
            let oldest = all.min_by_key(|(_, source)| source.pushed.map(|mark| mark.published_ms));
            if let Some(name) = oldest.map(|(name, _)| Arc::clone(name)) {
                self.by_cluster.remove(&name);
            }
        }
        let name = known.unwrap_or_else(|| cluster.into());
        (Arc::clone(&name), self.by_cluster.entry(name).or_default())
    }
}
