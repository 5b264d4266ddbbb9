//! The requests that wait for a transaction's coordinator, or for its outcome to be stored.

use crate::TopicEffect;
use crate::context::{Caller, ClientKey, Context};
use crate::dispatch::checksums::overtaken_ack;
use crate::subscription::consumers::reject_ack;
use crate::subscription::transactions::CursorBarrier;
use hulse_events::log::OpId;
use hulse_events::transactions::{
    Outcome, TxnAck, TxnCall, TxnId, TxnReply, TxnRequest, TxnResult,
};
use hulse_events::{AckKind, AdminResult, BrokerError, ErrorCode, SessionEvent, TopicCommand};
use hulse_model::{ConsumerId, Instant, Position, RequestId, SessionId, TopicName};
use hulse_transactions::{Host, Requester, Resolver, TransactionSettings};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long consumers wait for the outcomes of recovered transactions. Without that wait, a reader
/// could be told that the topic ends before messages whose commit was confirmed.
const RECOVERY_WAIT: Duration = Duration::from_secs(3);

/// The most acks that wait behind others. Further ones fail.
const BEHIND_MAX: usize = 10_000;

/// The part of a topic in transactions. It is created by the first one.
#[derive(Debug, Default)]
pub(crate) struct Participation {
    resolver: Resolver,
    waiting: BTreeMap<TxnId, Waiting>,
    /// Cumulative acks that would cover the messages of a waiting one, in order.
    behind: Vec<(SessionId, TopicCommand)>,
    /// Outcomes that wait for an append or a seek to complete, or for the index of chunked messages.
    deferred: BTreeMap<TxnId, Outcome>,
    /// The pending `StoreCommits` of each coordinator, with the buffer's record that it needs.
    storing: BTreeMap<u64, (Caller, u64, CursorBarrier)>,
    recovering_until: Option<Instant>,
}

/// The clients that wait for a verdict on one transaction.
#[derive(Debug, Default)]
pub(crate) struct Waiting {
    pub producers: BTreeSet<ClientKey>,
    pub acks: Vec<(SessionId, Box<TxnAck>)>,
}

impl Participation {
    pub fn resolver(&self) -> &Resolver {
        &self.resolver
    }

    pub fn resolver_mut(&mut self) -> &mut Resolver {
        &mut self.resolver
    }

    pub fn recover(&mut self, id: TxnId, now: Instant) {
        self.resolver.recover(id, now);
        self.recovering_until = Some(now.after(RECOVERY_WAIT));
    }

    pub fn is_recovering(&self) -> bool {
        self.recovering_until.is_some()
    }

    /// Returns whether the recovery has just ended.
    pub fn finish_recovery(&mut self, now: Instant) -> bool {
        self.recovering_until
            .take_if(|until| *until <= now || !self.resolver.has_unanswered())
            .is_some()
    }

    pub fn wait_for(&mut self, id: TxnId) -> &mut Waiting {
        self.waiting.entry(id).or_default()
    }

    pub fn awaited(&self) -> Vec<TxnId> {
        self.waiting.keys().copied().collect()
    }

    pub fn take_waiting(&mut self, id: TxnId) -> Waiting {
        self.waiting.remove(&id).unwrap_or_default()
    }

    /// Takes a cumulative ack while an earlier ack of its consumer waits. Returns any other command.
    pub fn hold_back(
        &mut self,
        session: SessionId,
        command: TopicCommand,
        ctx: &mut Context<'_>,
    ) -> Option<TopicCommand> {
        let waits = |consumer_id| {
            self.waiting
                .values()
                .flat_map(|it| &it.acks)
                .any(|(of, ack)| (*of, ack.consumer_id) == (session, consumer_id))
        };
        match cumulative_ack(&command).filter(|(consumer_id, _)| waits(*consumer_id)) {
            None => return Some(command),
            Some(_) if self.behind.len() < BEHIND_MAX => self.behind.push((session, command)),
            Some((consumer_id, request_id)) => reject_ack(session, consumer_id, request_id, ctx),
        }
        None
    }

    /// Refuses the consumer's waiting cumulative acks that cover an entry which it has now reported as damaged.
    /// One in a transaction is refused in its turn, because that gives its messages back.
    pub fn refuse_overtaken(
        &mut self,
        reporter: ClientKey,
        damaged: Position,
        ctx: &mut Context<'_>,
    ) {
        let mark = |session: SessionId, ack: &mut TxnAck| {
            ack.is_overtaken |= (session, ack.consumer_id) == reporter
                && ack.kind == AckKind::Cumulative
                && ack.ids.iter().any(|(id, _)| damaged <= id.position);
        };
        for (session, ack) in self.waiting.values_mut().flat_map(|it| &mut it.acks) {
            mark(*session, ack);
        }
        self.behind.retain_mut(|(session, command)| match command {
            TopicCommand::TransactionalAck(ack) => {
                mark(*session, ack);
                true
            }
            TopicCommand::Ack {
                consumer_id,
                request_id,
                ids,
                ..
            } if (*session, *consumer_id) == reporter
                && ids.iter().any(|id| damaged <= id.position) =>
            {
                if let Some(request_id) = *request_id {
                    let event = SessionEvent::AckDone {
                        request_id,
                        consumer_id: *consumer_id,
                        error: Some(overtaken_ack(ErrorCode::NotAllowedError)),
                    };
                    ctx.send_event(*session, event);
                }
                false
            }
            _ => true,
        });
    }

    pub fn take_behind(&mut self) -> Vec<(SessionId, TopicCommand)> {
        std::mem::take(&mut self.behind)
    }

    pub fn on_session_closed(&mut self, session: SessionId) {
        self.behind.retain(|(of, _)| *of != session);
        for waiting in self.waiting.values_mut() {
            waiting.producers.retain(|(of, _)| *of != session);
            waiting.acks.retain(|(of, _)| *of != session);
        }
    }

    pub fn defer(&mut self, id: TxnId, outcome: Outcome) {
        self.deferred.entry(id).or_insert(outcome);
    }

    pub fn is_deferred(&self, id: TxnId) -> bool {
        self.deferred.contains_key(&id)
    }

    pub fn take_deferred(&mut self) -> BTreeMap<TxnId, Outcome> {
        std::mem::take(&mut self.deferred)
    }

    /// Returns the coordinator's earlier request, which it has given up on.
    pub fn reply_when_stored(
        &mut self,
        coordinator: u64,
        caller: Caller,
        record: u64,
        cursors: CursorBarrier,
    ) -> Option<Caller> {
        Some(
            self.storing
                .insert(coordinator, (caller, record, cursors))?
                .0,
        )
    }

    pub fn reply_if_stored(
        &mut self,
        is_stored: impl Fn(u64, &CursorBarrier) -> bool,
        ctx: &mut Context<'_>,
    ) {
        for (_, (caller, ..)) in self
            .storing
            .extract_if(.., |_, (_, record, cursors)| is_stored(*record, cursors))
        {
            caller.respond(Ok(AdminResult::Transaction(TxnReply::Done)), ctx);
        }
    }

    pub fn is_storing(&self) -> bool {
        !self.storing.is_empty()
    }

    pub fn fail_storing(&mut self, error: &BrokerError, ctx: &mut Context<'_>) {
        for (caller, ..) in std::mem::take(&mut self.storing).into_values() {
            caller.respond(Err(error.clone()), ctx);
        }
    }

    /// Replies to all requests when the log is closed or lost.
    pub fn close(mut self, error: &BrokerError, ctx: &mut Context<'_>) {
        self.fail_storing(error, ctx);
        for (session, ack) in self.waiting.into_values().flat_map(|waiting| waiting.acks) {
            refuse_ack(session, &ack, error.clone(), ctx);
        }
        for (session, command) in self.behind {
            cumulative_ack(&command)
                .into_iter()
                .for_each(|(consumer_id, request_id)| {
                    reject_ack(session, consumer_id, request_id, ctx)
                });
        }
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        Instant::earliest(&[self.resolver.next_deadline(), self.recovering_until])
    }
}

/// The consumer and the request of a cumulative ack.
fn cumulative_ack(command: &TopicCommand) -> Option<(ConsumerId, Option<RequestId>)> {
    match command {
        TopicCommand::Ack {
            consumer_id,
            request_id,
            kind: AckKind::Cumulative,
            ..
        } => Some((*consumer_id, *request_id)),
        TopicCommand::TransactionalAck(ack) if ack.kind == AckKind::Cumulative => {
            Some((ack.consumer_id, Some(ack.request_id)))
        }
        _ => None,
    }
}

pub(crate) fn refuse_ack(
    session: SessionId,
    ack: &TxnAck,
    error: BrokerError,
    ctx: &mut Context<'_>,
) {
    let event = SessionEvent::AckDone {
        request_id: ack.request_id,
        consumer_id: ack.consumer_id,
        error: Some(error),
    };
    ctx.send_event(session, event);
}

impl Host for Context<'_> {
    fn topic(&self) -> &TopicName {
        &self.config.name
    }

    fn settings(&self) -> &TransactionSettings {
        &self.config.settings.transactions
    }

    fn call(&mut self, target: TopicName, request: TxnRequest) -> OpId {
        let op_id = self.next_op_id();
        self.effects.push(TopicEffect::Call(Box::new(TxnCall {
            op_id,
            target,
            request,
        })));
        op_id
    }

    fn reply(&mut self, (session, request_id): Requester, result: TxnResult) {
        Caller::admin(session, request_id).respond(result.map(AdminResult::Transaction), self);
    }
}
