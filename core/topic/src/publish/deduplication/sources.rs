//! The last entry received from each source: a cluster, or a topic at the other end of an edge link.
//! A link sends in order, so an entry at or before it has been resent. A restored source uses
//! positions again, so stamped entries are compared only within one opening of the source's log.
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

/// How many openings are remembered besides the last entry's. An older one's entries are stored again.
const EARLIER_OPENINGS_MAX: usize = 32;

const SUFFIXES: [&str; 3] = ["_LID", "_EID", "_TIME"];

/// A position in the source cluster, with the latest publish time up to there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SourceMark {
    pub position: (u64, u64),
    pub published_ms: u64,
    /// `None` if the entry is from Apache Pulsar or an older version.
    pub stamp: Option<SourceStamp>,
}

/// What has been received from one source.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Received {
    last: SourceMark,
    /// The id and the last position of other openings, oldest first.
    earlier_openings: Vec<(u64, Position)>,
}

/// Whether two entries are from one log, with no rewind between them.
fn is_same_pass(one: SourceEpoch, other: SourceEpoch) -> bool {
    one.log_created_ms == other.log_created_ms && one.rewinds == other.rewinds
}

impl Received {
    fn covers(&self, entry: SourceMark) -> bool {
        let is_newer = entry.published_ms > self.last.published_ms;
        let (Some(last), Some(next)) = (self.last.stamp, entry.stamp) else {
            // A resent entry is not newer than all that were received. One that is comes from a cluster
            // that was rebuilt under the same name, and whose positions have started again.
            return entry.position <= self.last.position && !is_newer;
        };
        if !is_same_pass(last.epoch, next.epoch) {
            return false;
        }
        if next.epoch.opening == 0 {
            // An older version has had the source's log.
            return next.position <= last.position && !is_newer;
        }
        if next.epoch.opening == last.epoch.opening {
            return next.position <= last.position;
        }
        let mut earlier = self.earlier_openings.iter();
        earlier.any(|&(opening, end)| opening == next.epoch.opening && next.position <= end)
    }

    fn advance(&mut self, entry: SourceMark) {
        let earlier = &mut self.earlier_openings;
        match (self.last.stamp, entry.stamp) {
            (Some(last), Some(next)) if last.epoch == next.epoch => {}
            (Some(last), Some(next)) if is_same_pass(last.epoch, next.epoch) => {
                if earlier.len() >= EARLIER_OPENINGS_MAX {
                    earlier.remove(0);
                }
                earlier.push((last.epoch.opening, last.position));
            }
            _ => earlier.clear(),
        }
        self.last = SourceMark {
            published_ms: self.last.published_ms.max(entry.published_ms),
            ..entry
        };
    }
}

#[derive(Debug, Default)]
struct Source {
    /// The entries passed to the log.
    pushed: Option<Received>,
    /// The entries on disk.
    persisted: Option<Received>,
}

impl Source {
    fn last_pushed(&self) -> Option<SourceMark> {
        self.pushed.as_ref().map(|received| received.last)
    }
}

/// The marks by cluster name.
#[derive(Debug, Default)]
pub(super) struct Sources {
    by_cluster: BTreeMap<Arc<str>, Source>,
}

impl Sources {
    /// Whether an entry has been received. `None` if nothing is known of its source.
    pub fn covers(&self, source: &str, entry: SourceMark) -> Option<bool> {
        Some(self.by_cluster.get(source)?.pushed.as_ref()?.covers(entry))
    }

    /// Accepts an entry and returns the shared name of its source.
    pub fn push(&mut self, source: &str, entry: SourceMark) -> Arc<str> {
        let (name, source) = self.get_or_insert(source);
        source.pushed.get_or_insert_default().advance(entry);
        name
    }

    /// Forgets the sources that only deduplication tracks.
    pub fn retain_stamped(&mut self) {
        self.by_cluster.retain(|_, source| {
            source
                .last_pushed()
                .is_some_and(|mark| mark.stamp.is_some())
        });
    }

    /// The persisted stamps by source, in their stored form.
    pub fn stamps(&self) -> impl Iterator<Item = (&str, Vec<i64>)> {
        self.by_cluster.iter().filter_map(|(name, source)| {
            let received = source.persisted.as_ref()?;
            let mark = received.last;
            let SourceStamp { position, epoch } = mark.stamp?;
            let ((mark_ledger, mark_entry), (ledger, entry)) = (mark.position, position.to_wire());
            let numbers = [
                mark_ledger,
                mark_entry,
                ledger,
                entry,
                epoch.log_created_ms,
                epoch.rewinds,
                epoch.opening,
            ];
            let mut numbers = numbers.map(u64::cast_signed).to_vec();
            for (opening, end) in &received.earlier_openings {
                numbers.extend([opening.cast_signed(), end.ledger, end.entry]);
            }
            Some((&**name, numbers))
        })
    }

    /// Restores one of those, unless an older version has advanced the mark since. `None` if it is malformed.
    pub fn restore_stamp(&mut self, source: &str, numbers: &[i64]) -> Option<()> {
        let (numbers, earlier) = numbers.split_first_chunk()?;
        let [
            mark_ledger,
            mark_entry,
            ledger,
            entry,
            log_created_ms,
            rewinds,
            opening,
        ] = numbers.map(i64::cast_unsigned);
        if let Some(source) = self.by_cluster.get_mut(source)
            && let Some(received) = &mut source.persisted
            && received.last.position == (mark_ledger, mark_entry)
        {
            received.last.stamp = Some(SourceStamp {
                position: Position::from_wire(ledger, entry),
                epoch: SourceEpoch {
                    log_created_ms,
                    rewinds,
                    opening,
                },
            });
            for &[opening, ledger, entry] in earlier.as_chunks::<3>().0 {
                let end = Position::new(ledger, entry);
                received
                    .earlier_openings
                    .push((opening.cast_unsigned(), end));
            }
            source.pushed.clone_from(&source.persisted);
        }
        Some(())
    }

    /// Records that an entry is on disk.
    pub fn record_persisted(&mut self, cluster: &str, entry: SourceMark) {
        let (_, source) = self.get_or_insert(cluster);
        let has_pending = source.pushed != source.persisted;
        source.persisted.get_or_insert_default().advance(entry);
        if !has_pending {
            source.pushed.clone_from(&source.persisted);
        }
    }

    /// Rolls back entries that were pushed but not persisted, so that they can be resent.
    pub fn reset_to_persisted(&mut self) {
        for source in self.by_cluster.values_mut() {
            source.pushed.clone_from(&source.persisted);
        }
    }

    /// The persisted marks as producer names and sequence ids.
    pub fn to_sequences(&self) -> impl Iterator<Item = (String, i64)> {
        let persisted = self.by_cluster.iter();
        let persisted =
            persisted.filter_map(|(name, source)| Some((name, source.persisted.as_ref()?.last)));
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
        let mark = &mut source.persisted.get_or_insert_default().last;
        match index {
            0 => mark.position.0 = value as u64,
            1 => mark.position.1 = value as u64,
            _ => mark.published_ms = value as u64,
        }
        source.pushed.clone_from(&source.persisted);
    }

    fn get_or_insert(&mut self, cluster: &str) -> (Arc<str>, &mut Source) {
        let known = self.by_cluster.get_key_value(cluster);
        let known = known.map(|(name, _)| Arc::clone(name));
        if known.is_none() && self.by_cluster.len() >= SOURCES_MAX {
            let all = self.by_cluster.iter();
            let oldest =
                all.min_by_key(|(_, source)| source.last_pushed().map(|mark| mark.published_ms));
            if let Some(name) = oldest.map(|(name, _)| Arc::clone(name)) {
                self.by_cluster.remove(&name);
            }
        }
        let name = known.unwrap_or_else(|| cluster.into());
        (Arc::clone(&name), self.by_cluster.entry(name).or_default())
    }
}
