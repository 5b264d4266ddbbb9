//! Returns dead letters to the subscription that they came from.
//!
//! The dead-letter topic has a cursor for each such subscription, which records what has been
//! returned or discarded. It is nobody's backlog, and keeps no entry from being deleted. Its properties
//! describe the latest request.

use hulse_cursor::{Cursor, EntryRanges};
use hulse_dead_letter::{Addressee, Part, part_of};
use hulse_events::StoredEntry;
use hulse_events::dead_letter::{
    DEAD_LETTER_ROLE, REDRIVE_PREFIX, REDRIVE_SUBSCRIPTION, REDRIVE_TOPIC,
};
use hulse_model::{AckSet, Position, TopicName};
use std::num::NonZeroU32;

const LEDGER: &str = "hulse.redrive.ledger";
const ENTRY: &str = "hulse.redrive.entry";
/// For [`Extent::BeforeIndex`].
const BEFORE_INDEX: &str = "hulse.redrive.before-index";
/// For [`Extent::Only`]: the index, or -1.
const ONLY: &str = "hulse.redrive.only";
const RATE: &str = "hulse.redrive.rate";
/// Followed by each of [`Addressee::longer_names`].
const LONGER_NAME: &str = "hulse.redrive.other.";

/// Where the dead letters up to a position go.
#[derive(Clone, Debug)]
pub(crate) struct Redrive {
    pub addressee: Addressee,
    /// Later ones wait for the next request. Otherwise a message that fails again would circle.
    pub until: Position,
    pub extent: Extent,
    /// The most messages a second.
    pub rate: Option<NonZeroU32>,
}

/// Which dead letters up to a redrive's last entry it returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extent {
    All,
    /// Of that entry, only the messages before this batch index.
    BeforeIndex(u32),
    /// Only that entry, or its message with this batch index.
    Only(Option<u32>),
}

/// What a redrive does with an entry.
pub(super) enum Selection {
    /// It has no dead letter of this subscription that waits.
    Passed,
    /// It has some, but they are for another request.
    Later,
    Returned {
        /// `None` for the whole entry.
        messages: Option<AckSet>,
        /// The subscription's messages that are for another request.
        later: Option<AckSet>,
    },
}

impl Redrive {
    pub fn of(name: &str, cursor: &Cursor) -> Option<Redrive> {
        let (texts, numbers) = (cursor.string_properties(), cursor.properties());
        name.strip_prefix(REDRIVE_PREFIX)?;
        let small_number = |key: &str| u32::try_from(*numbers.get(key)?).ok();
        let extent = if numbers.contains_key(ONLY) {
            Extent::Only(small_number(ONLY))
        } else {
            small_number(BEFORE_INDEX).map_or(Extent::All, Extent::BeforeIndex)
        };
        let longer_names = texts.keys().filter_map(|key| key.strip_prefix(LONGER_NAME));
        Some(Redrive {
            addressee: Addressee {
                topic: TopicName::parse(texts.get(REDRIVE_TOPIC)?).ok()?,
                subscription: texts.get(REDRIVE_SUBSCRIPTION)?.clone(),
                longer_names: longer_names.map(str::to_owned).collect(),
            },
            until: Position::new(*numbers.get(LEDGER)?, *numbers.get(ENTRY)?),
            extent,
            rate: small_number(RATE).and_then(NonZeroU32::new),
        })
    }

    /// `role` is the one on whose behalf the messages are published.
    pub fn store(&self, role: Option<String>, cursor: &mut Cursor) {
        let addressee = &self.addressee;
        cursor.set_string_property(REDRIVE_TOPIC, Some(addressee.topic.to_string()));
        cursor.set_string_property(REDRIVE_SUBSCRIPTION, Some(addressee.subscription.clone()));
        cursor.set_string_property(DEAD_LETTER_ROLE, role);
        // Earlier names stay: the dead letters of a deleted subscription are still not this one's.
        for name in &addressee.longer_names {
            cursor.set_string_property(&format!("{LONGER_NAME}{name}"), Some(String::new()));
        }
        cursor.set_property(RATE, self.rate.map(|rate| rate.get().into()));
        self.store_extent(cursor);
    }

    fn store_extent(&self, cursor: &mut Cursor) {
        let (before_index, only) = match self.extent {
            Extent::All => (None, None),
            Extent::BeforeIndex(index) => (Some(index.into()), None),
            Extent::Only(index) => (None, Some(index.map_or(-1, i64::from))),
        };
        cursor.set_property(LEDGER, Some(self.until.ledger));
        cursor.set_property(ENTRY, Some(self.until.entry));
        cursor.set_property(BEFORE_INDEX, before_index);
        cursor.set_property(ONLY, only);
    }

    /// The redrive is about the entries after this position.
    pub(super) fn start(&self) -> Position {
        match self.extent {
            Extent::Only(_) => self.until.before(),
            Extent::All | Extent::BeforeIndex(_) => Position::EARLIEST,
        }
    }

    pub(super) fn covers(&self, position: Position) -> bool {
        self.start() < position && position <= self.until
    }

    /// The entries that it still has to look at.
    pub(super) fn backlog(&self, cursor: &Cursor, ranges: &EntryRanges) -> u64 {
        if let Extent::Only(_) = self.extent {
            return u64::from(ranges.contains(self.until) && !cursor.is_acked(self.until));
        }
        let later = cursor.holes_after(ranges, self.until);
        let later: u64 = later.map(|run| run.last.abs_diff(run.first) + 1).sum();
        cursor.backlog(ranges) - later
    }

    /// Ends the redrive before its last entry if it takes only a part of that, or no other. It must not
    /// acknowledge the rest.
    pub(super) fn give_up_last_entry(&mut self, cursor: &mut Cursor) {
        self.until = match self.extent {
            Extent::All => return,
            Extent::BeforeIndex(_) => self.until.before(),
            Extent::Only(_) => Position::EARLIEST,
        };
        self.extent = Extent::All;
        self.store_extent(cursor);
    }

    /// `remaining` is what the cursor has left of the entry, which is in `topic`.
    pub(super) fn select(
        &self,
        entry: &StoredEntry,
        remaining: Option<&AckSet>,
        topic: &TopicName,
    ) -> Selection {
        if !self.covers(entry.position) {
            return Selection::Later;
        }
        let mut own = match part_of(&entry.body, topic, &self.addressee) {
            Part::Nothing => return Selection::Passed,
            Part::Whole => {
                return Selection::Returned {
                    messages: None,
                    later: None,
                };
            }
            Part::Messages(own) => own,
        };
        if let Some(remaining) = remaining {
            own.intersect(remaining);
        }
        if own.is_empty() {
            return Selection::Passed;
        }
        let (mut returned, mut later) = (own.clone(), own);
        for index in 0..returned.length() as u32 {
            if self.takes(entry.position, index) {
                later.clear(index);
            } else {
                returned.clear(index);
            }
        }
        if returned.is_empty() {
            return Selection::Later;
        }
        Selection::Returned {
            messages: Some(returned),
            later: (!later.is_empty()).then_some(later),
        }
    }

    fn takes(&self, position: Position, index: u32) -> bool {
        match self.extent {
            Extent::BeforeIndex(end) if position == self.until => index < end,
            Extent::Only(Some(only)) => index == only,
            _ => true,
        }
    }
}
