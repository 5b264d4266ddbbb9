//! What a subscription remembers of its aborts over a load.
//!
//! An application keeps the messages in its hands when its consumer reconnects. So the cursor has
//! these numbers, which are stored together with the ack or the abort:
//!
//! ```text
//! hulse.rollback.holder                             the consumer whose cumulative ack a transaction holds
//! hulse.rollback.individual-holder                  the consumer that last gave a transaction an individual ack
//! hulse.rollback.missing-ack.{ledger,entry}         the end of the log at an abort whose ack never arrived
//! hulse.rollback.CONSUMER.{ledger,entry,index}      the end of that consumer's latest failed cumulative ack
//! hulse.rollback.CONSUMER.returned-{ledger,entry}   the highest entry whose individual ack an abort has undone
//! hulse.rollback.CONSUMER.stale-{ledger,entry}      the end of what it may have got before the latest of these
//! ```
//!
//! A consumer that was sent past the messages that another's transaction holds has only the last.

use crate::dispatch::consumer::Identity;
use crate::dispatch::places::Place;
use hulse_cursor::Cursor;
use hulse_events::CursorProperty;
use hulse_model::Position;

const PREFIX: &str = CursorProperty::Rollback.key();
const HOLDER: &str = "hulse.rollback.holder";
const INDIVIDUAL_HOLDER: &str = "hulse.rollback.individual-holder";
const MISSING_ACK: &str = "hulse.rollback.missing-ack.";

/// The consumer of the cumulative ack that a transaction holds.
pub fn holder(cursor: &Cursor) -> Option<Identity> {
    number(HOLDER, cursor).map(Identity)
}

pub fn set_holder(consumer: Option<Identity>, cursor: &mut Cursor) {
    cursor.set_property(HOLDER, consumer.map(|Identity(number)| number));
}

/// The consumer of the latest individual ack in a transaction. It may be away when that aborts.
pub fn individual_holder(cursor: &Cursor) -> Option<Identity> {
    number(INDIVIDUAL_HOLDER, cursor).map(Identity)
}

pub fn set_individual_holder(consumer: Option<Identity>, cursor: &mut Cursor) {
    cursor.set_property(INDIVIDUAL_HOLDER, consumer.map(|Identity(number)| number));
}

pub fn set_missing_ack(log_end: Position, cursor: &mut Cursor) {
    set_position(MISSING_ACK, Some(log_end), cursor);
}

/// Removes and returns what [`set_missing_ack`] has stored.
pub fn take_missing_ack(cursor: &mut Cursor) -> Option<Position> {
    let log_end = position(MISSING_ACK, cursor)?;
    set_position(MISSING_ACK, None, cursor);
    Some(log_end)
}

/// Whether an abort has given messages back that a consumer's next cumulative ack could still cover.
#[must_use]
pub fn has_returned_messages(cursor: &Cursor) -> bool {
    !consumers(cursor).is_empty()
}

/// The consumers that have [`Failures`].
pub fn consumers(cursor: &Cursor) -> Vec<Identity> {
    let consumer = |key: &String| {
        let number = key.strip_prefix(PREFIX)?.strip_suffix(".stale-entry")?;
        number.parse().ok().map(Identity)
    };
    cursor.properties().keys().filter_map(consumer).collect()
}

/// Removes all of these properties.
pub fn clear(cursor: &mut Cursor) {
    remove_all(PREFIX, cursor);
}

/// The acks of one consumer that have failed.
#[derive(Clone, Copy)]
pub struct Failures {
    /// The end of the latest cumulative one.
    pub cumulative_end: Option<Place>,
    /// The highest entry of the individual ones.
    pub highest_returned: Option<Position>,
    /// The end of what the consumer may have got before the latest failure.
    pub stale_to: Place,
}

impl Failures {
    pub fn of(consumer: Identity, cursor: &Cursor) -> Option<Failures> {
        let prefix = prefix_of(consumer);
        let stale_to = Place::before(position(&format!("{prefix}stale-"), cursor)?);
        let index = number(&format!("{prefix}index"), cursor);
        let index = index.and_then(|index| u32::try_from(index).ok());
        let cumulative_end = match (position(&prefix, cursor), index) {
            (Some(position), Some(index)) => Some(Place { position, index }),
            _ => None,
        };
        Some(Failures {
            cumulative_end,
            highest_returned: position(&format!("{prefix}returned-"), cursor),
            stale_to,
        })
    }

    pub fn add_cumulative(consumer: Identity, end: Place, stale_to: Place, cursor: &mut Cursor) {
        let prefix = prefix_of(consumer);
        set_position(&prefix, Some(end.position), cursor);
        cursor.set_property(&format!("{prefix}index"), Some(end.index.into()));
        set_position(&format!("{prefix}stale-"), Some(stale_to.position), cursor);
    }

    pub fn add_individual(
        consumer: Identity,
        returned: Position,
        stale_to: Place,
        cursor: &mut Cursor,
    ) {
        let prefix = prefix_of(consumer);
        let name = format!("{prefix}returned-");
        let highest = position(&name, cursor).max(Some(returned));
        set_position(&name, highest, cursor);
        set_position(&format!("{prefix}stale-"), Some(stale_to.position), cursor);
    }

    /// Has a load follow a consumer that was sent past held messages, although no ack has failed yet.
    pub fn expect(consumer: Identity, stale_to: Place, cursor: &mut Cursor) {
        let prefix = prefix_of(consumer);
        set_position(&format!("{prefix}stale-"), Some(stale_to.position), cursor);
    }

    pub fn remove(consumer: Identity, cursor: &mut Cursor) {
        remove_all(&prefix_of(consumer), cursor);
    }
}

fn prefix_of(Identity(number): Identity) -> String {
    format!("{PREFIX}{number}.")
}

fn number(key: &str, cursor: &Cursor) -> Option<i64> {
    cursor.properties().get(key).copied()
}

fn position(prefix: &str, cursor: &Cursor) -> Option<Position> {
    let ledger = number(&format!("{prefix}ledger"), cursor)?;
    let entry = number(&format!("{prefix}entry"), cursor)?;
    Some(Position::new(ledger, entry))
}

fn set_position(prefix: &str, position: Option<Position>, cursor: &mut Cursor) {
    let (ledger, entry) = position.map(|at| (at.ledger, at.entry)).unzip();
    cursor.set_property(&format!("{prefix}ledger"), ledger);
    cursor.set_property(&format!("{prefix}entry"), entry);
}

fn remove_all(prefix: &str, cursor: &mut Cursor) {
    let keys = cursor.properties().keys();
    let matching = keys.filter(|key| key.starts_with(prefix));
    for key in Vec::from_iter(matching.cloned()) {
        cursor.set_property(&key, None);
    }
}
