//! The incomplete messages, indexed so that no operation looks at messages that it does not change.

use crate::messages::Key;
use hulse_model::{Instant, Position, SessionId};
use std::collections::{BTreeMap, BTreeSet};

/// Identifies a connected producer.
pub(crate) type Producer = (SessionId, u64);

const FIRST_KEY: Key = (0, Position::EARLIEST);
const LAST_KEY: Key = (u64::MAX, Position::LATEST);

/// When an incomplete message is given up. Those with a time come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Until {
    Time(Instant),
    /// Not before its source has sent an entry that was published after `after_ms`. That is `None`
    /// until any entry has followed the latest chunk.
    SourceMovesOn {
        source: u64,
        after_ms: Option<u64>,
    },
}

#[derive(Clone, Copy, Debug)]
struct Wait {
    until: Until,
    producer: Option<Producer>,
}

#[derive(Debug, Default)]
pub(crate) struct Waits {
    by_key: BTreeMap<Key, Wait>,
    by_end: BTreeSet<(Until, Key)>,
    by_producer: BTreeSet<(Producer, Key)>,
}

impl Waits {
    pub fn len(&self) -> usize {
        self.by_key.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    pub fn keys(&self) -> impl Iterator<Item = &Key> {
        self.by_key.keys()
    }

    /// All messages, beginning with the one that is closest to its timeout.
    pub fn in_order(&self) -> impl DoubleEndedIterator<Item = (Until, Key)> {
        self.by_end.iter().copied()
    }

    pub fn next_timeout(&self) -> Option<Instant> {
        match self.by_end.first() {
            Some((Until::Time(at), _)) => Some(*at),
            _ => None,
        }
    }

    /// Any message that has no timeout yet.
    pub fn without_timeout(&self) -> Option<Key> {
        match self.by_end.last() {
            Some((Until::SourceMovesOn { .. }, key)) => Some(*key),
            _ => None,
        }
    }

    /// The messages whose wait is changed by an entry of this source and publish time.
    pub fn passed_by(&self, source: u64, published_ms: u64) -> Vec<(Until, Key)> {
        let bound = |after_ms| (Until::SourceMovesOn { source, after_ms }, FIRST_KEY);
        self.by_end
            .range(bound(None)..bound(Some(published_ms)))
            .copied()
            .collect()
    }

    pub fn insert(&mut self, key: Key, until: Until, producer: Option<Producer>) {
        self.remove(&key);
        self.by_key.insert(key, Wait { until, producer });
        self.by_end.insert((until, key));
        self.by_producer
            .extend(producer.map(|producer| (producer, key)));
    }

    pub fn set(&mut self, key: Key, until: Until) {
        if let Some(wait) = self.by_key.get_mut(&key) {
            self.by_end.remove(&(wait.until, key));
            self.by_end.insert((until, key));
            wait.until = until;
        }
    }

    /// Makes the timeouts of a producer's messages no later than `latest`.
    pub fn shorten(&mut self, producer: Producer, latest: Instant) {
        let own = self
            .by_producer
            .range((producer, FIRST_KEY)..=(producer, LAST_KEY));
        for key in Vec::from_iter(own.map(|(_, key)| *key)) {
            if let Some(Until::Time(at)) = self.by_key.get(&key).map(|wait| wait.until) {
                self.set(key, Until::Time(at.min(latest)));
            }
        }
    }

    pub fn remove(&mut self, key: &Key) {
        if let Some(wait) = self.by_key.remove(key) {
            self.by_end.remove(&(wait.until, *key));
            if let Some(producer) = wait.producer {
                self.by_producer.remove(&(producer, *key));
            }
        }
    }
}
