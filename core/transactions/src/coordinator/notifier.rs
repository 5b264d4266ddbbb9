//! Takes outcomes to the participants.
//!
//! Each is told once, which is all that the client waits for. An abort then needs nothing more: a
//! topic that missed it asks. A commit is repeated, in batches, until the topic has stored it.

use super::table::Transaction;
use crate::{Host, Requester};
use hulse_events::log::OpId;
use hulse_events::transactions::{Outcome, TxnId, TxnReply, TxnRequest, TxnResult};
use hulse_events::{BrokerError, ErrorCode};
use hulse_model::{Instant, TopicName};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a client waits for the participants.
const APPLY_TIMEOUT: Duration = Duration::from_secs(3);
const STORE_TIMEOUT: Duration = Duration::from_secs(30);
const IDS_PER_CALL: usize = 20_000;

#[derive(Debug, Default)]
pub(super) struct Notifier {
    ending: BTreeMap<TxnId, Ending>,
    /// The commits that each topic has yet to store, oldest first.
    unstored: BTreeMap<TopicName, Unstored>,
    calls: BTreeMap<OpId, (Instant, Call)>,
    finished: Vec<TxnId>,
}

#[derive(Debug, Default)]
struct Ending {
    waiters: Vec<Requester>,
    /// The topics that have not replied to `Apply`; `None` until the outcome is durable.
    applying: Option<usize>,
    storing: usize,
}

#[derive(Debug, Default)]
struct Unstored {
    ids: Vec<TxnId>,
    is_calling: bool,
}

#[derive(Debug)]
enum Call {
    Apply(TxnId),
    /// This many of the topic's oldest commits.
    Store(TopicName, usize),
}

impl Notifier {
    /// An outcome is being stored.
    pub fn expect(&mut self, id: TxnId) {
        self.ending.entry(id).or_default();
    }

    pub fn reply_when_applied(&mut self, id: TxnId, to: Requester, host: &mut impl Host) {
        match self.ending.get_mut(&id) {
            Some(ending) if ending.applying != Some(0) => ending.waiters.push(to),
            _ => host.reply(to, Ok(TxnReply::Done)),
        }
    }

    /// The outcome is durable.
    pub fn notify(
        &mut self,
        id: TxnId,
        outcome: Outcome,
        transaction: &Transaction,
        host: &mut impl Host,
    ) {
        let topics = transaction.topics();
        let (count, is_commit) = (topics.len(), outcome == Outcome::Committed);
        for topic in topics {
            let subscriptions = transaction.subscriptions_of(topic);
            let op_id = host.call(
                topic.clone(),
                TxnRequest::Apply {
                    id,
                    outcome,
                    subscriptions,
                },
            );
            self.calls.insert(
                op_id,
                (host.time().instant.after(APPLY_TIMEOUT), Call::Apply(id)),
            );
            if is_commit {
                self.unstored.entry(topic.clone()).or_default().ids.push(id);
            }
        }
        self.update(id, host, |ending| {
            ending.applying = Some(count);
            ending.storing = if is_commit { count } else { 0 };
        });
    }

    pub fn on_reply(&mut self, op_id: OpId, result: &TxnResult, host: &mut impl Host) {
        // A deleted topic has nothing left to commit.
        let is_done = result
            .as_ref()
            .err()
            .is_none_or(|error| error.code == ErrorCode::TopicNotFound);
        if let Some((_, call)) = self.calls.remove(&op_id) {
            self.complete(call, is_done, host);
        }
    }

    pub fn tick(&mut self, host: &mut impl Host) {
        let now = host.time().instant;
        for (_, (_, call)) in
            Vec::from_iter(self.calls.extract_if(.., |_, (until, _)| *until <= now))
        {
            self.complete(call, false, host);
        }
        self.unstored.retain(|_, unstored| !unstored.ids.is_empty());
        for (topic, unstored) in &mut self.unstored {
            if !std::mem::replace(&mut unstored.is_calling, true) {
                let ids = Vec::from_iter(unstored.ids.iter().take(IDS_PER_CALL).copied());
                let call = Call::Store(topic.clone(), ids.len());
                let op_id = host.call(topic.clone(), TxnRequest::StoreCommits { ids });
                self.calls.insert(op_id, (now.after(STORE_TIMEOUT), call));
            }
        }
    }

    fn complete(&mut self, call: Call, is_done: bool, host: &mut impl Host) {
        match call {
            Call::Apply(id) => self.update(id, host, |it| {
                it.applying = it.applying.map(|count| count - 1)
            }),
            Call::Store(topic, count) => {
                let unstored = self.unstored.entry(topic).or_default();
                unstored.is_calling = false;
                if is_done {
                    for id in Vec::from_iter(unstored.ids.drain(..count)) {
                        self.update(id, host, |ending| ending.storing -= 1);
                    }
                }
            }
        }
    }

    fn update(&mut self, id: TxnId, host: &mut impl Host, change: impl FnOnce(&mut Ending)) {
        let ending = self.ending.entry(id).or_default();
        change(ending);
        if ending.applying != Some(0) {
            return;
        }
        for to in std::mem::take(&mut ending.waiters) {
            host.reply(to, Ok(TxnReply::Done));
        }
        if ending.storing == 0 {
            self.ending.remove(&id);
            self.finished.push(id);
        }
    }

    /// The transactions that need nothing more.
    pub fn take_finished(&mut self) -> Vec<TxnId> {
        std::mem::take(&mut self.finished)
    }

    /// Replies to all who wait: with success where the outcome is durable.
    pub fn fail_requests(&mut self, error: &BrokerError, host: &mut impl Host) {
        for ending in self.ending.values_mut() {
            for to in ending.waiters.drain(..) {
                host.reply(
                    to,
                    ending
                        .applying
                        .map(|_| TxnReply::Done)
                        .ok_or_else(|| error.clone()),
                );
            }
        }
    }
}
