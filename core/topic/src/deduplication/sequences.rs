//! The highest sequence id that each producer's name has got to, and the form in which that is kept.
//!
//! ```text
//! 1 byte   version, 1
//! 16 bytes position (ledger, entry): entries up to here are counted in
//! each producer: 4 bytes length of its name, the name, 8 bytes highest sequence id
//! ```
//! Numbers are big-endian. Sequence ids are signed, as in Pulsar: clients count from -1.

use hulse_model::{Moment, Position};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const VERSION: u8 = 1;

/// What is known of one name.
#[derive(Clone, Copy, Debug)]
struct Sequence {
    /// Of the publishes that were handed to the log. At least `stored`.
    taken: i64,
    /// Of those that are on disk; `None`: none is.
    stored: Option<i64>,
    /// Since when nobody of that name is here.
    left_at: Option<Moment>,
}

/// All names.
#[derive(Debug, Default)]
pub(crate) struct Sequences {
    by_name: BTreeMap<Arc<str>, Sequence>,
}

impl Sequences {
    /// A publish with these ids. The name, if it is the first of its kind; `None`: it came before.
    pub fn take(&mut self, name: &str, first: i64, highest: i64) -> Option<Arc<str>> {
        let Some(sequence) = self.by_name.get_mut(name) else {
            let name: Arc<str> = name.into();
            let sequence = Sequence {
                taken: highest,
                stored: None,
                left_at: None,
            };
            self.by_name.insert(Arc::clone(&name), sequence);
            return Some(name);
        };
        if first <= sequence.taken {
            return None;
        }
        sequence.taken = highest;
        let (known, _) = self.by_name.get_key_value(name)?;
        Some(Arc::clone(known))
    }

    /// Whether this id came before.
    pub fn has_taken(&self, name: &str, id: i64) -> bool {
        let known = self.by_name.get(name);
        known.is_some_and(|sequence| id <= sequence.taken)
    }

    /// A publish is on disk.
    pub fn stored(&mut self, name: &Arc<str>, highest: i64, now: Moment) {
        let sequence = self
            .by_name
            .entry(Arc::clone(name))
            .or_insert_with(|| Sequence {
                taken: highest,
                stored: None,
                left_at: Some(now),
            });
        sequence.taken = sequence.taken.max(highest);
        sequence.stored = Some(
            sequence
                .stored
                .map_or(highest, |before| before.max(highest)),
        );
    }

    /// What was taken and not stored never will be: the same may come again.
    pub fn forget_unstored(&mut self) {
        self.by_name.retain(|_, sequence| {
            sequence.taken = sequence.stored.unwrap_or(sequence.taken);
            sequence.stored.is_some()
        });
    }

    /// Whether anything of that name was taken and is not on disk.
    pub fn has_unstored(&self, name: &str) -> bool {
        let known = self.by_name.get(name);
        known.is_some_and(|sequence| sequence.stored != Some(sequence.taken))
    }

    /// The highest that is on disk.
    pub fn highest_stored(&self, name: &str) -> Option<i64> {
        self.by_name.get(name)?.stored
    }

    /// A producer of that name is here, or has left.
    pub fn seen(&mut self, name: &str, left_at: Option<Moment>) {
        if let Some(sequence) = self.by_name.get_mut(name) {
            sequence.left_at = left_at;
        }
    }

    /// Forgets who left before `patience`, then who left longest ago, until no more than `most` are left.
    pub fn forget_absent(&mut self, now: Moment, patience: Duration, most: usize) {
        let is_due = |at: &Moment| at.after(patience) <= now;
        self.by_name.retain(|_, sequence| {
            sequence.stored != Some(sequence.taken)
                || !sequence.left_at.as_ref().is_some_and(is_due)
        });
        let surplus = self.by_name.len().saturating_sub(most);
        if surplus == 0 {
            return;
        }
        let absent = self.by_name.iter();
        let absent = absent.filter(|(_, sequence)| sequence.stored == Some(sequence.taken));
        let mut absent: Vec<(Moment, Arc<str>)> = absent
            .filter_map(|(name, sequence)| Some((sequence.left_at?, Arc::clone(name))))
            .collect();
        absent.sort();
        for (_, name) in absent.into_iter().take(surplus) {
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
            if let Some(stored) = sequence.stored {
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
    pub fn decode(bytes: &[u8], now: Moment) -> Result<(Position, Sequences), String> {
        let cut = || "the list of sequence ids is cut short".to_owned();
        let (version, mut rest) = bytes.split_first().ok_or_else(cut)?;
        if *version != VERSION {
            return Err(format!(
                "the list of sequence ids has version {version}, this program knows {VERSION}"
            ));
        }
        let ledger = take(&mut rest).map(i64::from_be_bytes).ok_or_else(cut)?;
        let entry = take(&mut rest).map(i64::from_be_bytes).ok_or_else(cut)?;
        let mut sequences = Sequences::default();
        while !rest.is_empty() {
            let length = take(&mut rest).map(u32::from_be_bytes).ok_or_else(cut)?;
            let (name, others) = rest.split_at_checked(length as usize).ok_or_else(cut)?;
            rest = others;
            let name = std::str::from_utf8(name)
                .map_err(|error| format!("the name of a producer is no text: {error}"))?;
            let stored = take(&mut rest).map(i64::from_be_bytes).ok_or_else(cut)?;
            sequences.stored(&name.into(), stored, now);
        }
        Ok((Position::new(ledger, entry), sequences))
    }
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (first, others) = rest.split_first_chunk::<N>()?;
    *rest = others;
    Some(*first)
}
