//! What a topic knows about the transactions that use it, and its questions to their coordinators.
//!
//! It asks before the first send or ack of a transaction, so an invented or finished one never
//! holds back the topic. It keeps asking until the transaction ends, so a lost outcome does not.

use crate::Host;
use hulse_events::log::OpId;
use hulse_events::transactions::{
    Outcome, TxnId, TxnInfo, TxnReply, TxnRequest, TxnResult, TxnStatus, TxnUse, coordinator_topic,
};
use hulse_events::{BrokerError, ErrorCode};
use hulse_model::Instant;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How often an open transaction is asked about.
const POLL_INTERVAL: Duration = Duration::from_secs(10);
const RETRY_AFTER: Duration = Duration::from_millis(200);
/// A question is repeated after this long, and its answer is then ignored.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
const IDS_PER_QUESTION: usize = 1000;

/// The most transactions that use a topic at a time.
const TRANSACTIONS_MAX: usize = 100_000;
const STALE_IDS_MAX: usize = 1000;

/// What to do with a send or an ack.
#[derive(Debug, PartialEq)]
pub enum Verdict {
    /// It is part of its transaction.
    Accept,
    /// It is a plain send.
    ///
    /// Expectation: with batching, the Go client keeps sending the id of its last transaction.
    Plain,
    /// The coordinator has been asked.
    Wait,
    /// It fails.
    Refuse(BrokerError),
}

#[derive(Debug, Default)]
struct Known {
    /// `None` until the coordinator has answered.
    status: Option<TxnStatus>,
    question: Option<OpId>,
    ask_at: Instant,
    appends: u32,
    has_untagged_sends: bool,
}

/// The transactions that use a topic.
#[derive(Debug, Default)]
pub struct Resolver {
    known: BTreeMap<TxnId, Known>,
    questions: BTreeMap<OpId, (Instant, Vec<TxnId>)>,
    /// Committed transactions whose id a client may still send. It only saves questions.
    stale_ids: BTreeSet<TxnId>,
    next_poll: Option<Instant>,
}

impl Resolver {
    /// The number of transactions that have not ended here.
    #[must_use]
    pub fn count(&self) -> usize {
        self.known.len()
    }

    /// Whether a coordinator has yet to say anything about one of them.
    #[must_use]
    pub fn has_unanswered(&self) -> bool {
        self.known.values().any(|known| known.status.is_none())
    }

    /// Asks about a transaction that was found in the stored state.
    pub fn recover(&mut self, id: TxnId, now: Instant) {
        self.known.entry(id).or_default();
        self.poll_by(now);
    }

    /// Decides on a send or an ack, or asks the coordinator.
    pub fn check(&mut self, using: &TxnUse, host: &mut impl Host) -> Verdict {
        let id = using.id;
        let refuse = |code, reason: &str| {
            Verdict::Refuse(BrokerError::new(code, format!("Transaction {id} {reason}")))
        };
        if using.is_untagged && self.stale_ids.contains(&id) {
            return Verdict::Plain;
        }
        let Some(known) = self.known.get_mut(&id) else {
            if coordinator_topic(id.coordinator).is_none() {
                return refuse(ErrorCode::TransactionNotFound, "has no coordinator");
            }
            if self.known.len() >= TRANSACTIONS_MAX {
                let reason = format!("exceeds the limit of {TRANSACTIONS_MAX} per topic");
                return refuse(ErrorCode::NotAllowedError, &reason);
            }
            self.ask(&[id], host);
            return Verdict::Wait;
        };
        known.has_untagged_sends |= using.is_untagged;
        match &known.status {
            None => Verdict::Wait,
            Some(TxnStatus::Open(info)) if using.actor.may_use(info.owner.as_deref()) => {
                Verdict::Accept
            }
            Some(TxnStatus::Open(_) | TxnStatus::Unknown) => refuse(
                ErrorCode::TransactionNotFound,
                "was not found, or belongs to another role",
            ),
            Some(TxnStatus::NotRegistered) => refuse(
                ErrorCode::InvalidTxnStatus,
                "has not registered this topic with its coordinator",
            ),
            Some(TxnStatus::Ended(Outcome::Committed)) if using.is_untagged => Verdict::Plain,
            Some(TxnStatus::Ended(outcome)) => {
                Verdict::Refuse(crate::coordinator::ended_error(id, *outcome))
            }
        }
    }

    /// What its coordinator said about an open transaction.
    #[must_use]
    pub fn info(&self, id: TxnId) -> Option<&TxnInfo> {
        match &self.known.get(&id)?.status {
            Some(TxnStatus::Open(info)) => Some(info),
            _ => None,
        }
    }

    /// Whether the transaction has ended without a commit.
    #[must_use]
    pub fn is_aborted(&self, id: TxnId) -> bool {
        self.known.get(&id).is_some_and(|known| {
            matches!(
                known.status,
                Some(TxnStatus::Ended(Outcome::Aborted | Outcome::TimedOut))
            )
        })
    }

    /// Counts an append that has started (1) or completed (-1).
    pub fn count_append(&mut self, id: TxnId, change: i32) {
        if let Some(known) = self.known.get_mut(&id) {
            known.appends = known.appends.saturating_add_signed(change);
        }
    }

    /// Whether entries of the transaction are on their way to the log.
    #[must_use]
    pub fn is_appending(&self, id: TxnId) -> bool {
        self.known.get(&id).is_some_and(|known| known.appends > 0)
    }

    /// Takes a status, and returns false if the transaction does not use the topic. An answer that
    /// is still on its way will be ignored.
    pub fn set_status(&mut self, id: TxnId, status: TxnStatus, now: Instant) -> bool {
        let Some(known) = self.known.get_mut(&id) else {
            return false;
        };
        (known.question, known.ask_at) = (None, now.after(POLL_INTERVAL));
        if !matches!(known.status, Some(TxnStatus::Ended(_))) {
            known.status = Some(status);
        }
        true
    }

    /// Call once the topic holds nothing of the transaction.
    pub fn forget(&mut self, id: TxnId) {
        if let Some(known) = self.known.remove(&id)
            && known.has_untagged_sends
            && known.status == Some(TxnStatus::Ended(Outcome::Committed))
        {
            if self.stale_ids.len() >= STALE_IDS_MAX {
                self.stale_ids.clear();
            }
            self.stale_ids.insert(id);
        }
    }

    /// Returns the statuses in an answer that nothing has overtaken.
    pub fn on_answer(
        &mut self,
        op_id: OpId,
        result: TxnResult,
        now: Instant,
    ) -> Vec<(TxnId, TxnStatus)> {
        let (_, ids) = self.questions.remove(&op_id).unwrap_or_default();
        let mut statuses = match result {
            Ok(TxnReply::Statuses(statuses)) => statuses,
            Err(error) if error.code == ErrorCode::TopicNotFound => {
                vec![TxnStatus::Unknown; ids.len()]
            }
            _ => Vec::new(),
        }
        .into_iter();
        let mut answers = Vec::new();
        for id in ids {
            let known = self
                .known
                .get_mut(&id)
                .filter(|known| known.question == Some(op_id));
            match (known, statuses.next()) {
                (Some(_), Some(status)) => answers.push((id, status)),
                (Some(known), None) if known.status.is_none() => {
                    known.ask_at = now;
                    self.poll_by(now.after(RETRY_AFTER));
                }
                _ => {}
            }
        }
        answers
    }

    /// Asks the questions that are due.
    pub fn drive(&mut self, host: &mut impl Host) {
        let now = host.time().instant;
        if self.next_poll.take_if(|at| *at <= now).is_none() {
            return;
        }
        self.questions.retain(|_, (until, _)| *until > now);
        let due = self.known.iter().filter(|(_, known)| known.ask_at <= now);
        let due = Vec::from_iter(due.map(|(id, _)| *id));
        for ids in due.chunk_by(|one, next| one.coordinator == next.coordinator) {
            ids.chunks(IDS_PER_QUESTION)
                .for_each(|ids| self.ask(ids, host));
        }
        let next = self.known.values().map(|known| known.ask_at).min();
        self.next_poll = next.map(|at| at.max(now.after(POLL_INTERVAL / 10)));
    }

    /// When to call [`Self::drive`].
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        self.next_poll
    }

    fn poll_by(&mut self, at: Instant) {
        self.next_poll = Instant::earliest(&[self.next_poll, Some(at)]);
    }

    /// The ids have one coordinator.
    fn ask(&mut self, ids: &[TxnId], host: &mut impl Host) {
        let Some(coordinator) = ids.first().and_then(|id| coordinator_topic(id.coordinator)) else {
            return;
        };
        let request = TxnRequest::Status {
            topic: host.topic().clone(),
            ids: ids.to_vec(),
        };
        let op_id = host.call(coordinator, request);
        let until = host.time().instant.after(ANSWER_TIMEOUT);
        for id in ids {
            let known = self.known.entry(*id).or_default();
            (known.question, known.ask_at) = (Some(op_id), until);
        }
        self.questions.insert(op_id, (until, ids.to_vec()));
        self.poll_by(until);
    }
}
