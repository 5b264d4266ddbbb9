//! Checks the invariants of transactions from what the transfer workload sees.
//!
//! Replies, deliveries and redeliveries each reveal an outcome. All must reveal the same one, and
//! it must have a cause.

use crate::violation::Violation;
use hulse_events::transactions::TxnId;
use hulse_model::{Instant, Position};
use std::collections::{BTreeMap, BTreeSet};

/// A topic of the workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Book {
    /// The transfers to make.
    Orders,
    /// One message per order, among others.
    Debits,
    /// Likewise.
    Credits,
}

/// The subscription of the workers, then those of the auditors.
pub const SUBSCRIPTIONS: [(Book, &str); 4] = [
    (Book::Orders, "workers"),
    (Book::Debits, "rereading"),
    (Book::Credits, "ordered"),
    (Book::Credits, "shared"),
];

/// A delivered message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Received {
    /// Its entry.
    pub position: Position,
    /// Its place in the batch.
    pub index: u32,
    /// The number of messages in the batch.
    pub batch_size: u32,
    /// Unique across all topics.
    pub number: u64,
}

/// What the clients know about their transactions and messages.
#[derive(Debug, Default)]
pub struct TransactionChecker {
    transactions: BTreeMap<TxnId, Transaction>,
    /// The transactions that nothing can have ended yet.
    open: BTreeMap<TxnId, Open>,
    messages: BTreeMap<u64, Message>,
    /// The message that books each order.
    bookings: BTreeMap<(u64, Book), u64>,
    /// The confirmed orders that are neither booked nor aborted, with their transactions.
    waiting: BTreeMap<u64, Option<TxnId>>,
    /// The entry that ordered subscriptions get after each entry.
    successors: BTreeMap<Position, Position>,
}

#[derive(Debug, Default)]
struct Transaction {
    may_commit: bool,
    may_abort: bool,
    is_committed: Option<bool>,
}

#[derive(Debug, Default)]
struct Open {
    first_entries: BTreeMap<Book, Position>,
    held: BTreeMap<Position, Instant>,
}

#[derive(Debug)]
struct Message {
    book: Book,
    transaction: Option<TxnId>,
    order: Option<u64>,
    is_stored: bool,
    delivered_to: BTreeSet<usize>,
    /// The transactions that have acknowledged it, with the time of the receipt.
    holders: Vec<(TxnId, Instant)>,
}

impl TransactionChecker {
    /// The number of orders that the workers have yet to book.
    #[must_use]
    pub fn waiting_orders(&self) -> usize {
        self.waiting.len()
    }

    /// Records a new transaction.
    ///
    /// # Errors
    /// Its id was used before.
    pub fn on_begun(&mut self, id: TxnId, may_time_out: bool) -> Result<(), Violation> {
        if !may_time_out {
            self.open.insert(id, Open::default());
        }
        match self.transactions.insert(
            id,
            Transaction {
                may_abort: may_time_out,
                ..Transaction::default()
            },
        ) {
            None => Ok(()),
            Some(_) => Err(Violation::new("transaction id reused", id.to_string())),
        }
    }

    /// Records a request to commit or abort.
    pub fn on_ending(&mut self, id: TxnId, commit: bool) {
        self.open.remove(&id);
        let known = self.transactions.entry(id).or_default();
        known.may_commit |= commit;
        known.may_abort |= !commit;
    }

    /// Records the outcome in a coordinator's reply.
    ///
    /// # Errors
    /// It has no cause, or the other one was seen.
    pub fn on_ended(&mut self, id: TxnId, is_committed: bool) -> Result<(), Violation> {
        if !is_committed {
            self.waiting.retain(|_, of| *of != Some(id));
        }
        self.reveal(id, is_committed)
            .map_err(|text| Violation::new("wrong transaction outcome", text))
    }

    fn reveal(&mut self, id: TxnId, is_committed: bool) -> Result<(), String> {
        let known = self.transactions.entry(id).or_default();
        let (outcome, has_cause) = match is_committed {
            true => ("committed", known.may_commit),
            false => ("aborted", known.may_abort),
        };
        match has_cause && *known.is_committed.get_or_insert(is_committed) == is_committed {
            true => Ok(()),
            false => Err(format!("{id} appears {outcome}, but is {known:?}")),
        }
    }

    /// Records a message before it is published, with the order that it books.
    pub fn on_sent(
        &mut self,
        number: u64,
        book: Book,
        transaction: Option<TxnId>,
        order: Option<u64>,
    ) {
        let message = Message {
            book,
            transaction,
            order,
            is_stored: false,
            delivered_to: BTreeSet::new(),
            holders: Vec::new(),
        };
        self.messages.insert(number, message);
    }

    fn message(&mut self, number: u64) -> &mut Message {
        self.messages
            .get_mut(&number)
            .expect("the message was sent")
    }

    /// Records the receipt of a send.
    pub fn on_stored(&mut self, number: u64, position: Position) {
        self.message(number).is_stored = true;
        let Message {
            book, transaction, ..
        } = *self.message(number);
        if let Some(id) = transaction {
            let Some(open) = self.open.get_mut(&id) else {
                return;
            };
            open.first_entries.entry(book).or_insert(position);
        }
        if book == Book::Orders {
            self.waiting.insert(number, transaction);
        }
    }

    /// Records the receipt of an ack.
    pub fn on_held(&mut self, id: TxnId, order: &Received, now: Instant) {
        self.message(order.number).holders.push((id, now));
        if let Some(open) = self.open.get_mut(&id) {
            open.held.insert(order.position, now);
        }
    }

    /// Records a delivery to one of [`SUBSCRIPTIONS`].
    ///
    /// # Errors
    /// The message is not committed, follows an open one, or books an order again.
    pub fn on_delivered(
        &mut self,
        subscription: usize,
        received: &Received,
    ) -> Result<(), Violation> {
        let Received {
            number, position, ..
        } = *received;
        let message = self.message(number);
        message.is_stored = true;
        message.delivered_to.insert(subscription);
        let Message {
            book,
            transaction,
            order,
            ..
        } = *message;
        let violation = |check, text: String| {
            Violation::new(
                check,
                format!("message {number} at {position} of {book:?}: {text}"),
            )
        };
        if let Some(id) = transaction {
            self.reveal(id, true)
                .map_err(|text| violation("uncommitted message delivered", text))?;
        }
        for (id, open) in &self.open {
            if open
                .first_entries
                .get(&book)
                .is_some_and(|first| *first <= position)
            {
                return Err(violation(
                    "open transaction overtaken",
                    format!("{id} is {open:?}"),
                ));
            }
        }
        if let Some(order) = order {
            self.waiting.remove(&order);
            let first = *self.bookings.entry((order, book)).or_insert(number);
            if first != number {
                return Err(violation(
                    "wrong balance",
                    format!("message {first} has booked order {order} too"),
                ));
            }
        }
        Ok(())
    }

    /// Checks a delivery by the topic's owner. Receipts of the same step may have followed it.
    ///
    /// # Errors
    /// A transaction that is open or committed has acknowledged the message.
    pub fn check_not_held(&mut self, number: u64, now: Instant) -> Result<(), Violation> {
        let holders = self.message(number).holders.clone();
        let mut earlier = holders.into_iter().filter(|(_, since)| *since < now);
        earlier
            .try_for_each(|(id, _)| self.reveal(id, false))
            .map_err(|text| {
                Violation::new(
                    "transactional ack ignored",
                    format!("message {number} was redelivered: {text}"),
                )
            })
    }

    /// Checks the backlog that the topic's owner reports.
    ///
    /// # Errors
    /// It is smaller than what open transactions hold.
    pub fn check_backlog(
        &self,
        subscription: usize,
        entries: u64,
        now: Instant,
    ) -> Result<(), Violation> {
        let held = self.open.values().flat_map(|open| &open.held);
        let held = BTreeSet::from_iter(held.filter(|(_, since)| **since < now).map(|(at, _)| at));
        match SUBSCRIPTIONS[subscription].0 == Book::Orders && entries < held.len() as u64 {
            true => Err(Violation::new(
                "pending ack left the backlog",
                format!("{entries} entries, with {held:?} held"),
            )),
            false => Ok(()),
        }
    }

    /// Checks two consecutive entries of an ordered subscription.
    ///
    /// # Errors
    /// They are not in the order of the log, or another read had other entries.
    pub fn check_order(&mut self, previous: Position, next: Position) -> Result<(), Violation> {
        let expected = *self.successors.entry(previous).or_insert(next);
        if previous < next && next == expected {
            return Ok(());
        }
        let text = format!("{next} follows {previous}; in the first read, {expected} did");
        Err(Violation::new("transactions out of order", text))
    }

    /// Call once no subscription has a backlog.
    ///
    /// # Errors
    /// A plain or committed message was not delivered, or an order lacks its debit or credit.
    pub fn finish(&self) -> Result<(), Violation> {
        for (number, message) in &self.messages {
            let is_committed = |id| self.transactions[&id].is_committed == Some(true);
            if !message.is_stored || !message.transaction.is_none_or(is_committed) {
                continue;
            }
            let subscriptions = SUBSCRIPTIONS
                .iter()
                .filter(|(book, _)| *book == message.book);
            if message.delivered_to.len() < subscriptions.count() {
                return Err(Violation::new(
                    "committed message lost",
                    format!("{number}: {message:?}"),
                ));
            }
            let is_booked = |book| self.bookings.contains_key(&(*number, book));
            if message.book == Book::Orders
                && !(is_booked(Book::Debits) && is_booked(Book::Credits))
            {
                return Err(Violation::new(
                    "wrong balance",
                    format!("order {number} is not booked: {message:?}"),
                ));
            }
        }
        Ok(())
    }
}
