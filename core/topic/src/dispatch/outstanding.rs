//! The table of outstanding messages: those that were read, and are not acknowledged yet.

mod rows;

use super::permits::PermitCost;
use crate::context::ClientKey;
use hulse_events::transactions::TxnId;
use hulse_model::{Instant, Position};
use rows::Rows;
use std::collections::{BTreeMap, BTreeSet};

/// Where an outstanding message is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// The reader or its delivery time will bring it again. The row keeps its redelivery count.
    Unread,
    /// It is read again and delivered when a consumer can take it.
    Ready,
    /// This Shared or Key_Shared consumer has it.
    Delivered(ClientKey),
    Waiting(Wait),
}

/// What a message waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wait {
    /// The end of its redelivery backoff. With key ordering, later messages of its key wait too.
    Backoff(Instant),
    /// The end of the transactions that have acknowledged it.
    Transaction,
    /// Its turn to be copied to the dead-letter topic.
    DeadLetter,
    /// The receipt for that copy.
    Copy,
    /// The next attempt at a copy, after it or an earlier message of its key was unfit for the target.
    NextCopy,
}

impl State {
    /// Whether the message is on its way to another topic.
    pub fn is_leaving(self) -> bool {
        matches!(
            self,
            State::Waiting(Wait::DeadLetter | Wait::Copy | Wait::NextCopy)
        )
    }
}

/// A message, a batch, or a chunked message at the position of its last chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Row {
    pub state: State,
    /// The size of its entry, or of all its chunks.
    pub bytes: u32,
    /// What is left of a batch; 1 for any other message.
    pub messages: u32,
    /// 0 until it has been read.
    pub batch_size: u32,
    /// The hash of its key; 0 if unknown or not needed.
    pub hash: u16,
    /// Counts requests and aborts, but not disconnects.
    pub redeliveries: u32,
    /// It was among several whose consumer lost its connection, and has one attempt left. Its next
    /// consumer gets nothing after it, so that another loss can be put down to it.
    pub is_suspect: bool,
}

impl Row {
    /// A ready message of which only the size is known.
    pub fn ready(bytes: u32) -> Row {
        Row {
            state: State::Ready,
            bytes,
            messages: 1,
            batch_size: 0,
            hash: 0,
            redeliveries: 0,
            is_suspect: false,
        }
    }

    /// The row of a message that has just been read, with the counts of its previous one.
    pub fn read(cost: &PermitCost, bytes: usize, previous: Option<Row>) -> Row {
        Row {
            bytes: u32::try_from(bytes)
                .unwrap_or(u32::MAX)
                .max(cost.message_bytes),
            messages: cost.permits,
            batch_size: cost.batch_size,
            hash: cost.hash,
            ..previous.unwrap_or(Row::ready(0))
        }
    }

    /// The row in another state; `None` if that needs none.
    pub fn with(self, state: State) -> Option<Row> {
        // These outlive the consumers, and the next ones may hash keys differently.
        let keeps_hash = state != State::Unread && !state.is_leaving();
        let hash = if keeps_hash { self.hash } else { 0 };
        (state != State::Unread || self.has_failed()).then_some(Row {
            state,
            hash,
            ..self
        })
    }

    /// Whether the row has a history, which would be lost without it.
    pub fn has_failed(&self) -> bool {
        self.redeliveries > 0 || self.is_suspect
    }

    /// Whether `bytes` comes from the message itself, and is no estimate.
    pub fn has_been_read(&self) -> bool {
        self.batch_size > 0 || self.hash != 0
    }

    /// The consumer that has the message.
    pub fn holder(&self) -> Option<ClientKey> {
        match self.state {
            State::Delivered(client_key) => Some(client_key),
            _ => None,
        }
    }

    /// What the row adds to its consumer's unacknowledged messages.
    pub fn delivered_messages(&self) -> u64 {
        match self.state {
            State::Delivered(_) => u64::from(self.messages),
            _ => 0,
        }
    }

    /// Whether it has a place in the queue of its key.
    pub fn is_in_key_queue(&self) -> bool {
        self.hash != 0 && matches!(self.state, State::Ready | State::Waiting(Wait::Backoff(_)))
    }
}

/// The rows, with an index for each state that is a queue.
#[derive(Debug, Default)]
pub(super) struct Outstanding {
    rows: Rows<Row>,
    /// Ready messages without a hash. The others are in the queues of their keys.
    ready: BTreeSet<Position>,
    backoff: BTreeSet<(Instant, Position)>,
    /// All that are leaving.
    dead_letters: BTreeSet<Position>,
    /// Those of them that wait for their turn.
    next_dead_letters: BTreeSet<Position>,
    /// The messages whose individual acks an open transaction was refused, and who sent those.
    refused: BTreeMap<(TxnId, Position), ClientKey>,
}

impl Outstanding {
    pub fn get(&self, position: Position) -> Option<Row> {
        self.rows.get(position).copied()
    }

    pub fn state(&self, position: Position) -> Option<State> {
        self.rows.get(position).map(|row| row.state)
    }

    pub fn iter(&self) -> impl Iterator<Item = (Position, &Row)> {
        self.rows.iter()
    }

    pub fn up_to(&self, last: Position) -> impl Iterator<Item = (Position, &Row)> {
        self.iter()
            .take_while(move |(position, _)| *position <= last)
    }

    /// Scans all rows.
    pub fn positions(&self, matches: impl Fn(&Row) -> bool) -> Vec<Position> {
        let matching = self.iter().filter(|(_, row)| matches(row));
        matching.map(|(position, _)| position).collect()
    }

    /// Replaces a row and returns the old one. Only for `Dispatcher::set_row`.
    pub fn set(&mut self, position: Position, row: Option<Row>) -> Option<Row> {
        let old = match row {
            Some(row) => self.rows.insert(position, row),
            None => self.rows.remove(position),
        };
        if let Some(old) = &old {
            self.index(position, old, false);
        }
        if let Some(row) = &row {
            self.index(position, row, true);
        }
        old
    }

    fn index(&mut self, position: Position, row: &Row, is_added: bool) {
        match row.state {
            State::Ready if row.hash == 0 => update(&mut self.ready, position, is_added),
            State::Waiting(Wait::Backoff(until)) => {
                update(&mut self.backoff, (until, position), is_added)
            }
            State::Waiting(Wait::DeadLetter) => {
                update(&mut self.dead_letters, position, is_added);
                update(&mut self.next_dead_letters, position, is_added);
            }
            State::Waiting(Wait::Copy | Wait::NextCopy) => {
                update(&mut self.dead_letters, position, is_added)
            }
            _ => {}
        }
    }

    /// The ready messages without a hash, in order.
    pub fn ready(&self) -> impl Iterator<Item = (Position, Row)> {
        self.ready
            .iter()
            .filter_map(|position| Some((*position, self.get(*position)?)))
    }

    pub fn ready_count(&self) -> usize {
        self.ready.len()
    }

    pub fn first_backoff(&self) -> Option<(Instant, Position)> {
        self.backoff.first().copied()
    }

    /// The dead letters that wait for their turn, in order.
    pub fn next_dead_letters(&self) -> impl Iterator<Item = (Position, Row)> {
        self.next_dead_letters
            .iter()
            .filter_map(|position| Some((*position, self.get(*position)?)))
    }

    /// The messages in backoff or on their way to the dead-letter topic.
    pub fn retried(&self) -> impl Iterator<Item = Row> {
        let all = self
            .backoff
            .iter()
            .map(|(_, position)| position)
            .chain(&self.dead_letters);
        all.filter_map(|position| self.get(*position))
    }

    pub fn retried_count(&self) -> usize {
        self.backoff.len() + self.dead_letters.len()
    }

    /// Notes a refused ack, unless there are `max` already.
    pub fn refuse(&mut self, id: TxnId, position: Position, sender: ClientKey, max: usize) {
        if self.refused.len() < max {
            self.refused.insert((id, position), sender);
        }
    }

    pub fn has_refused(&self, id: TxnId) -> bool {
        self.refused
            .range((id, Position::EARLIEST)..=(id, Position::LATEST))
            .next()
            .is_some()
    }

    /// Takes the refused acks that match, by their transaction and position.
    pub fn take_refused(
        &mut self,
        matches: impl Fn(TxnId, Position) -> bool,
    ) -> Vec<(Position, ClientKey)> {
        let taken = self
            .refused
            .extract_if(.., |(id, position), _| matches(*id, *position));
        taken
            .map(|((_, position), sender)| (position, sender))
            .collect()
    }

    /// Call when no consumer has any message.
    pub fn end_deliveries(&mut self) {
        self.refused.clear();
    }

    /// Asserts that the indexes match the rows.
    pub fn check(&self) {
        let mut expected = Outstanding::default();
        self.iter()
            .for_each(|(position, row)| expected.index(position, row, true));
        // Invariant: each queue has exactly the messages in its state.
        assert!(
            (&expected.ready, &expected.backoff, &expected.dead_letters)
                == (&self.ready, &self.backoff, &self.dead_letters)
                && expected.next_dead_letters == self.next_dead_letters,
            "the queues do not match the table"
        );
    }
}

fn update<T: Ord>(set: &mut BTreeSet<T>, value: T, is_added: bool) {
    if is_added {
        set.insert(value);
    } else if set.remove(&value) && set.is_empty() {
        // An emptied set keeps a node, and most subscriptions are idle most of the time.
        *set = BTreeSet::new();
    }
}
