//! The outcome of each transaction. Replies and deliveries must agree on it, and a request, a policy or
//! the timeout must have caused it.

use crate::{Effect, MessageId, Model, Policy, Scope};
use std::time::Duration;

/// Half of the transactions mark their acks as `hulse-client` marks its cumulative ones.
pub fn acks_in_order(transaction: usize) -> bool {
    transaction.is_multiple_of(2)
}

pub(crate) struct Transaction {
    pub site: usize,
    id: (u64, u64),
    pub begun_at: Duration,
    /// It cannot time out before this.
    expires_at: Duration,
    /// When its client first asked for a commit.
    pub commit_asked_at: Option<Duration>,
    asks_abort: bool,
    /// Whether it is committed, and since when that is known.
    pub outcome: Option<(bool, Duration)>,
}

impl Model {
    /// A coordinator has answered a request of `asked_at`. Returns the transaction's number.
    pub fn begin_transaction(
        &mut self,
        site: usize,
        id: (u64, u64),
        asked_at: Duration,
        timeout: Duration,
    ) -> usize {
        if (self.transactions.iter()).any(|it| (it.site, it.id) == (site, id)) {
            self.find("transaction id reused", format!("{id:?}"), None);
        }
        // Coordinators count whole milliseconds.
        let slack = self.settings.clock_skew + Duration::from_millis(1);
        self.transactions.push(Transaction {
            site,
            id,
            begun_at: asked_at,
            expires_at: (asked_at + timeout).saturating_sub(slack),
            commit_asked_at: None,
            asks_abort: false,
            outcome: None,
        });
        self.transactions.len() - 1
    }

    /// Its client asks for an outcome, or will never ask for a commit.
    pub fn ask_to_end(&mut self, number: usize, commits: bool) {
        let transaction = &mut self.transactions[number];
        transaction.commit_asked_at = transaction.commit_asked_at.or(commits.then_some(self.now));
        transaction.asks_abort |= !commits;
    }

    /// Whether a hand-back may have dropped the record of its commit.
    pub fn may_have_lost_outcome(&self, number: usize) -> bool {
        let Transaction {
            site,
            commit_asked_at,
            ..
        } = self.transactions[number];
        self.changes_of(Scope::site(site)).any(|it| {
            it.effect == Effect::HandBack && commit_asked_at.is_some_and(|at| at < it.started)
        })
    }

    /// A reply has shown the outcome.
    pub fn see_outcome(&mut self, number: usize, is_committed: bool, evidence: &str) {
        self.settle(number, is_committed, "wrong transaction outcome", evidence);
    }

    pub(crate) fn settle(
        &mut self,
        number: usize,
        is_committed: bool,
        check: &'static str,
        evidence: &str,
    ) {
        let is_possible = match is_committed {
            true => self.may_commit(number),
            false => !self.is_committed(number) && !self.cannot_have_aborted(number),
        };
        let transaction = &mut self.transactions[number];
        if is_possible {
            transaction.outcome.get_or_insert((is_committed, self.now));
            return;
        }
        let Transaction {
            id, outcome, site, ..
        } = *transaction;
        let text = format!("{evidence}, but transaction {number} {id:?} has {outcome:?}");
        // A coordinator on a rolled-back store lacks its newer ledger, and does not find the transaction.
        let mut known = self.restore_fault(number);
        if known.is_none() && !is_committed {
            known = self.during_restore_of(site);
        }
        self.find(check, text, known);
    }

    /// Whether a message was stored and aborted, and deduplication knows that its sequence id is free.
    pub fn has_freed_sequence_id(&self, id: MessageId) -> bool {
        let message = &self.messages[id];
        let is_aborted =
            |number: usize| matches!(self.transactions[number].outcome, Some((false, _)));
        message.content.transaction.is_some_and(is_aborted)
            && !message.places.is_empty()
            && !self.may_have_forgotten(id, message.log)
            && !self.had_policy(
                Scope::log(message.log),
                Policy::Deduplication,
                message.sent_at,
            )
    }

    /// The earliest time at which a message can be published: when it is sent, or its commit is asked for.
    pub(crate) fn published_from(&self, id: MessageId) -> Duration {
        let message = &self.messages[id];
        match message.content.transaction {
            Some(number) => self.transactions[number]
                .commit_asked_at
                .unwrap_or(Duration::MAX),
            None => message.sent_at,
        }
    }

    pub(crate) fn is_committed(&self, number: usize) -> bool {
        matches!(self.transactions[number].outcome, Some((true, _)))
    }

    /// Whether its outcome was known before `time`.
    pub(crate) fn has_ended(&self, number: usize, time: Duration) -> bool {
        self.transactions[number]
            .outcome
            .is_some_and(|it| it.1 < time)
    }

    pub(crate) fn may_commit(&self, number: usize) -> bool {
        let transaction = &self.transactions[number];
        transaction.commit_asked_at.is_some() && !matches!(transaction.outcome, Some((false, _)))
    }

    pub(crate) fn is_open(&self, number: usize) -> bool {
        self.transactions[number].commit_asked_at.is_none() && self.cannot_have_aborted(number)
    }

    pub(crate) fn cannot_have_aborted(&self, number: usize) -> bool {
        let transaction = &self.transactions[number];
        let mut changes = self.changes_of(Scope::site(transaction.site));
        // A coordinator's first record is in the metadata store.
        let is_forgotten = changes.any(|it| {
            it.is_restore() && it.undoes(transaction.begun_at) && it.ended > transaction.begun_at
        });
        !transaction.asks_abort && self.now < transaction.expires_at && !is_forgotten
    }
}
