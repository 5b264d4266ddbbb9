//! The highest sequence id that each producer's name has got to, and the form in which that is kept.
//!
//! ```text
//! 1 byte   version, 1
//! 16 bytes position (ledger, entry): entries up to here are counted in
//! each producer: 4 bytes length of its name, the name, 8 bytes highest sequence id
//! ```
//! Numbers are big-endian. Sequence ids are signed, as in Pulsar: clients count from -1.

use hulse_model::{Instant, Position};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const VERSION: u8 = 1;

/// What is known of one name.
#[derive(Clone, Copy, Debug)]
struct Sequence {
    /// Of the publishes that were handed to the log. At least `stored`.
    pushed: i64,
    /// Of those that are on disk; `None`: none is.
    persisted: Option<i64>,
    /// Since when nobody of that name is here.
    disconnected_at: Option<Instant>,
}

/// All names.
#[derive(Debug, Default)]
pub(crate) struct Sequences {
    by_name: BTreeMap<Arc<str>, Sequence>,
}

impl Sequences {
    /// A publish with these ids. The name, if it is the first of its kind; `None`: it came before.
    pub fn try_push(&mut self, name: &str, first: i64, highest: i64) -> Option<Arc<str>> {
        let Some(sequence) = self.by_name.get_mut(name) else {
            let name: Arc<str> = name.into();
            let sequence = Sequence {
                pushed: highest,
                persisted: None,
                disconnected_at: None,
            };
            self.by_name.insert(Arc::clone(&name), sequence);
            return Some(name);
        };
        if first <= sequence.pushed {
            return None;
        }
        sequence.pushed = highest;
        let (known, _) = self.by_name.get_key_value(name)?;
        Some(Arc::clone(known))
    }

    /// Whether this id came before.
    pub fn has_pushed(&self, name: &str, id: i64) -> bool {
        let known = self.by_name.get(name);
        known.is_some_and(|sequence| id <= sequence.pushed)
    }

    /// A publish is on disk.
    pub fn record_persisted(&mut self, name: &Arc<str>, highest: i64, now: Instant) {
        let sequence = self
            .by_name
            .entry(Arc::clone(name))
            .or_insert_with(|| Sequence {
                pushed: highest,
                persisted: None,
                disconnected_at: Some(now),
            });
        sequence.pushed = sequence.pushed.max(highest);
        sequence.persisted = Some(
            sequence
                .persisted
                .map_or(highest, |before| before.max(highest)),
        );
    }

    /// What was taken and not stored never will be: the same may come again.
    pub fn reset_to_persisted(&mut self) {
        self.by_name.retain(|_, sequence| {
            sequence.pushed = sequence.persisted.unwrap_or(sequence.pushed);
            sequence.persisted.is_some()
        });
    }

    /// Whether anything of that name was taken and is not on disk.
    pub fn has_unpersisted(&self, name: &str) -> bool {
        let known = self.by_name.get(name);
        known.is_some_and(|sequence| sequence.persisted != Some(sequence.pushed))
    }

    /// The highest that is on disk.
    pub fn highest_persisted(&self, name: &str) -> Option<i64> {
        self.by_name.get(name)?.persisted
    }

    /// A producer of that name is here, or has left.
    pub fn set_disconnected_at(&mut self, name: &str, disconnected_at: Option<Instant>) {
        if let Some(sequence) = self.by_name.get_mut(name) {
            sequence.disconnected_at = disconnected_at;
        }
    }

    /// Forgets who left before `patience`, then who left longest ago, until no more than `most` are left.
    pub fn purge_inactive(&mut self, now: Instant, timeout: Duration, max: usize) {
        let is_due = |at: &Instant| at.after(timeout) <= now;
        self.by_name.retain(|_, sequence| {
            sequence.persisted != Some(sequence.pushed)
                || !sequence.disconnected_at.as_ref().is_some_and(is_due)
        });
        let surplus = self.by_name.len().saturating_sub(max);
        if surplus == 0 {
            return;
        }
        let inactive = self.by_name.iter();
        let inactive = inactive.filter(|(_, sequence)| sequence.persisted == Some(sequence.pushed));
        let mut inactive: Vec<(Instant, Arc<str>)> = inactive
            .filter_map(|(name, sequence)| Some((sequence.disconnected_at?, Arc::clone(name))))
            .collect();
        inactive.sort();
        for (_, name) in inactive.into_iter().take(surplus) {
            self.by_name.remove(&name);
        }
    }

    /// Everything that is on disk, counted up to a position.
    pub fn encode(&self, up_to: Position) -> Vec<u8> {
        let mut bytes = vec![VERSION];
        bytes.extend_from_slice(&up_to.ledger.to_be_bytes());
        bytes.extend_from_slice(&up_to.entry.to_be_bytes());
        for (name, sequence) in &self.by_name {
            // A name longer than a frame cannot have come.
            let length = u32::try_from(name.len()).unwrap_or(u32::MAX);
            if let Some(stored) = sequence.persisted {
                bytes.extend_from_slice(&length.to_be_bytes());
                bytes.extend_from_slice(name.as_bytes());
                bytes.extend_from_slice(&stored.to_be_bytes());
            }
        }
        bytes
    }

    /// Reads it back; nobody of those names is here.
    ///
    /// # Errors
    /// The bytes are nothing of this version, in words.
    pub fn decode(bytes: &[u8], now: Instant) -> Result<(Position, Sequences), String> {
        let truncated = || "the list of sequence ids is cut short".to_owned();
        let (version, mut rest) = bytes.split_first().ok_or_else(truncated)?;
        if *version != VERSION {
            return Err(format!(
                "the list of sequence ids has version {version}, this program knows {VERSION}"
            ));
        }
        let ledger = take(&mut rest)
            .map(i64::from_be_bytes)
            .ok_or_else(truncated)?;
        let entry = take(&mut rest)
            .map(i64::from_be_bytes)
            .ok_or_else(truncated)?;
        let mut sequences = Sequences::default();
        while !rest.is_empty() {
            let length = take(&mut rest)
                .map(u32::from_be_bytes)
                .ok_or_else(truncated)?;
            let (name, others) = rest
                .split_at_checked(length as usize)
                .ok_or_else(truncated)?;
            rest = others;
            let name = std::str::from_utf8(name)
                .map_err(|error| format!("the name of a producer is no text: {error}"))?;
            let stored = take(&mut rest)
                .map(i64::from_be_bytes)
                .ok_or_else(truncated)?;
            sequences.record_persisted(&name.into(), stored, now);
        }
        Ok((Position::new(ledger, entry), sequences))
    }
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (first, others) = rest.split_first_chunk::<N>()?;
    *rest = others;
    Some(*first)
}
