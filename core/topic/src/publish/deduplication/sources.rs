//! The last entry received from each source: a cluster, or a topic at the other end of an edge link.
//! A link sends in order, so an entry at or before it has been resent.
//!
//! A snapshot stores a cluster as three producers, `pulsar.repl.CLUSTER` followed by `_LID`, `_EID`
//! and `_TIME`. Inactivity does not purge them, because a link may be down for days.

use hulse_events::source_stamp::{SourceEpoch, SourceStamp};
use hulse_model::Position;
use hulse_pulsar_wire::replication::REPLICATOR_PREFIX;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Clients choose the cluster names. Beyond this many, the least recently published is dropped.
const SOURCES_MAX: usize = 10_000;

const SUFFIXES: [&str; 3] = ["_LID", "_EID", "_TIME"];

/// A position in the source cluster, with the latest publish time up to there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SourceMark {
    pub position: (u64, u64),
    pub published_ms: u64,
    /// `None` if the entry is from Apache Pulsar or an older version.
    pub stamp: Option<SourceStamp>,
}

impl SourceMark {
    /// Whether an entry has been received.
    fn covers(self, entry: SourceMark) -> bool {
        let (Some(last), Some(next)) = (self.stamp, entry.stamp) else {
            // A resent entry is not newer than all that were received. One that is comes from a cluster
            // that was rebuilt under the same name, and whose positions have started again.
            return entry.position <= self.position && entry.published_ms <= self.published_ms;
        };
        let is_rewritten = if next.epoch.log_opened_ms == 0 {
            // An older version has had the source's log.
            entry.published_ms > self.published_ms
        } else if next.position.ledger == last.position.ledger {
            next.epoch.log_opened_ms != last.epoch.log_opened_ms
        } else {
            next.epoch.log_opened_ms > last.epoch.log_opened_ms
        };
        next.position <= last.position
            && next.epoch.log_created_ms == last.epoch.log_created_ms
            && next.epoch.rewinds == last.epoch.rewinds
            && !is_rewritten
    }

    fn advance(mark: &mut Option<SourceMark>, entry: SourceMark) {
        *mark = Some(SourceMark {
            position: entry.position,
            stamp: entry.stamp,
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
    /// Whether an entry has been received. `None` if nothing is known of its source.
    pub fn covers(&self, source: &str, entry: SourceMark) -> Option<bool> {
        Some(self.by_cluster.get(source)?.pushed?.covers(entry))
    }

    /// Accepts an entry and returns the shared name of its source.
    pub fn push(&mut self, source: &str, entry: SourceMark) -> Arc<str> {
        let (name, source) = self.get_or_insert(source);
        SourceMark::advance(&mut source.pushed, entry);
        name
    }

    /// Forgets the sources that only deduplication tracks.
    pub fn retain_stamped(&mut self) {
        self.by_cluster
            .retain(|_, source| source.pushed.is_some_and(|mark| mark.stamp.is_some()));
    }

    /// The persisted stamps by source, in their stored form.
    pub fn stamps(&self) -> impl Iterator<Item = (&str, [i64; 7])> {
        self.by_cluster.iter().filter_map(|(name, source)| {
            let mark = source.persisted?;
            let SourceStamp { position, epoch } = mark.stamp?;
            let ((mark_ledger, mark_entry), (ledger, entry)) = (mark.position, position.to_wire());
            let numbers = [
                mark_ledger,
                mark_entry,
                ledger,
                entry,
                epoch.log_created_ms,
                epoch.rewinds,
                epoch.log_opened_ms,
            ];
            Some((&**name, numbers.map(u64::cast_signed)))
        })
    }

    /// Restores one of those, unless an older version has advanced the mark since.
    pub fn restore_stamp(&mut self, source: &str, numbers: [i64; 7]) {
        let [
            mark_ledger,
            mark_entry,
            ledger,
            entry,
            log_created_ms,
            rewinds,
            log_opened_ms,
        ] = numbers.map(i64::cast_unsigned);
        if let Some(source) = self.by_cluster.get_mut(source)
            && let Some(mark) = &mut source.persisted
            && mark.position == (mark_ledger, mark_entry)
        {
            mark.stamp = Some(SourceStamp {
                position: Position::from_wire(ledger, entry),
                epoch: SourceEpoch {
                    log_created_ms,
                    rewinds,
                    log_opened_ms,
                },
            });
            source.pushed = source.persisted;
        }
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
