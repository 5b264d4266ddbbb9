//! The transaction coordinator: opens transactions, records their participants and decides their
//! outcomes.
//!
//! Nothing leaves it before the state that it reflects is durable. A denial ("not found", "not
//! registered") waits for a new record, because a broker that has lost the coordinator without
//! knowing it cannot write one.

mod notifier;
mod outcomes;
mod reports;
mod stored;
mod table;

pub use stored::StoredCoordinator;

use crate::records::{self, POLICY};
use crate::{Host, Requester};
use hulse_checkpoint::{RecordNumber, Writer};
use hulse_events::log::OpId;
use hulse_events::transaction_reports::CoordinatorStats;
use hulse_events::transactions::{
    Actor, Outcome, Participant, TxnId, TxnInfo, TxnReply, TxnRequest, TxnResult, TxnStatus,
};
use hulse_events::{BrokerError, ErrorCode, LogError, SavedCursor};
use hulse_model::{Instant, SessionId, TopicName};
use notifier::Notifier;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;
use table::{Change, Table};

/// How often timeouts are checked and topics are asked to store commits.
const TICK: Duration = Duration::from_millis(500);

/// One coordinator.
#[derive(Debug)]
pub struct Coordinator {
    id: u64,
    table: Table,
    writer: Writer,
    notifier: Notifier,
    /// Replies, by the record that they wait for.
    replies: BTreeMap<RecordNumber, Vec<(Requester, TxnResult)>>,
    /// Outcomes that the participants get once their record is stored.
    decisions: VecDeque<(RecordNumber, TxnId)>,
    watchers: BTreeSet<SessionId>,
    next_tick: Option<Instant>,
    counters: CoordinatorStats,
}

impl Coordinator {
    /// A coordinator that has stored nothing yet.
    #[must_use]
    pub fn new(id: u64) -> Coordinator {
        Coordinator {
            id,
            table: Table::default(),
            writer: Writer::new(&POLICY),
            notifier: Notifier::default(),
            replies: BTreeMap::new(),
            decisions: VecDeque::new(),
            watchers: BTreeSet::new(),
            next_tick: None,
            counters: CoordinatorStats::default(),
        }
    }

    /// Restores a coordinator, which goes on with the transactions that were ending.
    ///
    /// # Errors
    ///
    /// The records are of a newer version, or some are lost and `skip_lost` is off.
    pub fn restore(
        id: u64,
        saved: &SavedCursor,
        skip_lost: bool,
        host: &mut impl Host,
    ) -> Result<Coordinator, String> {
        let mut own = Coordinator::new(id);
        own.writer = Writer::restored(&POLICY, saved);
        let lost = records::decode(saved, |record| own.table.decode(record))?;
        // An unfinished transaction may have been committed on some of its topics.
        if let Some(reason) = lost {
            let text = format!("records of its transactions are lost ({reason})");
            if !skip_lost {
                return Err(format!(
                    "{text}. To go on, and treat transactions with an unknown outcome as aborted, \
                     set autoSkipNonRecoverableData=true"
                ));
            }
            own.writer.request_reset();
            host.warn(format!(
                "{text}; going on (autoSkipNonRecoverableData=true)"
            ));
        }
        for (id, _) in own.table.iter().filter(|(_, it)| it.outcome.is_some()) {
            own.notifier.expect(id);
            own.decisions.push_back((0, id));
        }
        Ok(own)
    }

    /// Whether any transaction is open or ending.
    #[must_use]
    pub fn has_transactions(&self) -> bool {
        self.table.iter().len() > 0
    }

    /// Whether a record is being written.
    #[must_use]
    pub fn is_writing(&self) -> bool {
        self.writer.is_writing()
    }

    /// Handles a request.
    pub fn handle(&mut self, from: Requester, request: TxnRequest, host: &mut impl Host) {
        self.abort_expired(host);
        let handled = match request {
            TxnRequest::Connect { watch } => {
                self.watchers.extend(watch.then_some(from.0));
                Ok((0, TxnReply::Done))
            }
            TxnRequest::Begin { owner, timeout_ms } => self.begin(owner, timeout_ms, host),
            TxnRequest::Add {
                id,
                actor,
                participants,
                short_names,
            } => (self.add(id, &actor, participants))
                .inspect(|_| self.table.keep_short_names(id, short_names)),
            TxnRequest::End { id, actor, commit } => match self.end(id, &actor, commit) {
                Ok(()) => return self.notifier.reply_when_applied(id, from, host),
                Err(error) => Err(error),
            },
            TxnRequest::Status { topic, ids } => {
                let (records, statuses): (Vec<_>, _) =
                    ids.into_iter().map(|id| self.status(id, &topic)).unzip();
                Ok((
                    records.into_iter().max().unwrap_or(0),
                    TxnReply::Statuses(statuses),
                ))
            }
            TxnRequest::Apply { .. } | TxnRequest::StoreCommits { .. } => Err(BrokerError::new(
                ErrorCode::NotAllowedError,
                "A coordinator takes no part in transactions",
            )),
        };
        let (record, result) = match handled {
            Ok((record, reply)) => (record, Ok(reply)),
            Err(error) => (self.writer.request(), Err(error)),
        };
        match record <= self.writer.stored() {
            true => host.reply(from, result),
            false => self.replies.entry(record).or_default().push((from, result)),
        }
    }

    fn change(&mut self, id: TxnId, change: Change) -> RecordNumber {
        let record = self.writer.request();
        self.table.change(id, change, record);
        record
    }

    fn begin(
        &mut self,
        owner: Option<String>,
        timeout_ms: u64,
        host: &impl Host,
    ) -> Result<(RecordNumber, TxnReply), BrokerError> {
        self.table.check_room_to_begin(host.settings().open_max)?;
        let opened_at = host.time().wall;
        let id = TxnId {
            coordinator: self.id,
            sequence: self.table.next_sequence(opened_at),
        };
        let record = self.change(
            id,
            Change::Begin(TxnInfo {
                owner,
                opened_at,
                timeout_ms,
            }),
        );
        self.counters.created += 1;
        Ok((record, TxnReply::Begun(id)))
    }

    fn add(
        &mut self,
        id: TxnId,
        actor: &Actor,
        participants: Vec<Participant>,
    ) -> Result<(RecordNumber, TxnReply), BrokerError> {
        if let Some(outcome) = self.table.outcome(id, actor)? {
            return Err(ended_error(id, outcome));
        }
        for participant in self.table.new_participants(id, participants)? {
            self.change(id, Change::Add(participant));
        }
        Ok((self.table.get(id).map_or(0, |it| it.record), TxnReply::Done))
    }

    fn end(&mut self, id: TxnId, actor: &Actor, commit: bool) -> Result<(), BrokerError> {
        let wanted = if commit {
            Outcome::Committed
        } else {
            Outcome::Aborted
        };
        match self.table.outcome(id, actor)? {
            None => self.decide(id, wanted),
            Some(outcome) if outcome == wanted => {}
            Some(outcome) => return Err(ended_error(id, outcome)),
        }
        Ok(())
    }

    /// Whether this actor's transaction was aborted for its timeout.
    #[must_use]
    pub fn has_timed_out(&self, id: TxnId, actor: &Actor) -> bool {
        matches!(self.table.outcome(id, actor), Ok(Some(Outcome::TimedOut)))
    }

    fn decide(&mut self, id: TxnId, outcome: Outcome) {
        let record = self.change(id, Change::Decide(outcome));
        self.decisions.push_back((record, id));
        self.notifier.expect(id);
    }

    fn abort_expired(&mut self, host: &impl Host) {
        while let Some(id) = self.table.first_expired(host.time().wall) {
            self.decide(id, Outcome::TimedOut);
        }
    }

    fn status(&mut self, id: TxnId, topic: &TopicName) -> (RecordNumber, TxnStatus) {
        match (
            self.table.outcome(id, &Actor::Unrestricted),
            self.table.get(id),
        ) {
            (Ok(Some(outcome)), found) => {
                (found.map_or(0, |it| it.record), TxnStatus::Ended(outcome))
            }
            (_, Some(open)) => match open.registration(topic) {
                Some(record) => (record, TxnStatus::Open(open.info.clone())),
                None => (self.writer.request(), TxnStatus::NotRegistered),
            },
            (_, None) => (self.writer.request(), TxnStatus::Unknown),
        }
    }

    /// Handles the result of a write.
    pub fn on_saved(&mut self, op_id: OpId, result: Result<(), LogError>, host: &mut impl Host) {
        if let Err(error) = self.writer.on_saved(op_id, result, host) {
            self.fail_requests(&error, host);
        }
        while let Some(first) = self.replies.first_entry()
            && *first.key() <= self.writer.stored()
        {
            for (to, result) in first.remove() {
                host.reply(to, result);
            }
        }
    }

    /// Handles a topic's reply.
    pub fn on_reply(&mut self, op_id: OpId, result: &TxnResult, host: &mut impl Host) {
        self.notifier.on_reply(op_id, result, host);
    }

    /// Forgets a session that has closed.
    pub fn on_session_closed(&mut self, session: SessionId) {
        self.watchers.remove(&session);
    }

    /// Does the work that is due. Call after each input.
    pub fn drive(&mut self, host: &mut impl Host) {
        let (now, stored) = (host.time(), self.writer.stored());
        self.counters.loaded_at.get_or_insert(now.wall);
        while let Some((_, id)) = self.decisions.pop_front_if(|(record, _)| *record <= stored) {
            if let Some(found) = self.table.get(id)
                && let Some(outcome) = found.outcome
            {
                self.notifier.notify(id, outcome, found, host);
                self.count_outcome(outcome, now.wall.0.saturating_sub(found.info.opened_at.0));
            }
        }
        if self.next_tick.take_if(|at| *at <= now.instant).is_some() {
            self.abort_expired(host);
            self.notifier.tick(host);
        }
        for id in self.notifier.take_finished() {
            // This rides on a later record. If it is lost, the participants are told again.
            self.table.change(id, Change::Finish(now.wall), stored);
        }
        if self.has_transactions() {
            self.next_tick.get_or_insert(now.instant.after(TICK));
        }
        self.writer
            .write_changes(host.settings().deltas_bytes_min, host, |is_snapshot| {
                records::encode(|out| self.table.encode(is_snapshot, out))
            });
    }

    /// When to call [`Self::drive`].
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        Instant::earliest(&[self.next_tick, self.writer.retry_at()])
    }

    /// Replies to all requests when the log is closed or lost, and returns the sessions to tell.
    pub fn close(mut self, error: &BrokerError, host: &mut impl Host) -> BTreeSet<SessionId> {
        self.fail_requests(error, host);
        self.watchers
    }

    fn fail_requests(&mut self, error: &BrokerError, host: &mut impl Host) {
        for (to, _) in std::mem::take(&mut self.replies).into_values().flatten() {
            host.reply(to, Err(error.clone()));
        }
        self.notifier.fail_requests(error, host);
    }
}

/// The error for using a transaction that has ended.
///
/// Expectation: Flink takes InvalidTxnStatus to mean "already committed".
pub(crate) fn ended_error(id: TxnId, outcome: Outcome) -> BrokerError {
    let (code, state) = match outcome {
        Outcome::Committed => (ErrorCode::InvalidTxnStatus, "is already committed"),
        Outcome::Aborted => (ErrorCode::TransactionNotFound, "was aborted"),
        Outcome::TimedOut => (ErrorCode::TransactionNotFound, "timed out and was aborted"),
    };
    BrokerError::new(code, format!("Transaction {id} {state}"))
}
