//! Who may consume, and what consumers say.

use crate::Topic;
use crate::consumer::Consumer;
use crate::dispatch::keys::admission::KeyRefusal;
use crate::dispatch::retries::check_properties;
use crate::newcomers::{Newcomer, WaitsFor, Wish};
use crate::saving::Waiter;
use crate::turn::{Seat, Turn, refusal};
use hulse_events::{
    AckId, AckKind, AddConsumer, RefusalCode, SeekTarget, SessionLetter, SubscriptionType,
};
use hulse_model::{ConsumerId, Position, RequestId, SessionId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Names that Pulsar's brokers use for cursors of their own.
const RESERVED_NAMES: [&str; 4] = [
    "__compaction",
    "pulsar.dedup",
    "__pending_ack_state",
    "transaction.subscription",
];
const RESERVED_PREFIX: &str = "pulsar.repl.";

/// Whether clients may not use this subscription name.
pub(crate) fn is_reserved(name: &str) -> bool {
    RESERVED_NAMES.contains(&name) || name.starts_with(RESERVED_PREFIX)
}

/// What becomes of a newcomer.
enum Answer {
    Admit,
    Refuse(RefusalCode, String),
    Wait(WaitsFor),
    Create,
}

impl Topic {
    /// SUBSCRIBE came.
    pub(crate) fn add_consumer(
        &mut self,
        session: SessionId,
        mut add: Box<AddConsumer>,
        turn: &mut Turn<'_>,
    ) {
        self.without_place(&mut add);
        if self.newcomers.has_consumer((session, add.consumer_id)) {
            let text = format!(
                "Consumer {} is already being created on the connection",
                add.consumer_id
            );
            refuse(session, add, RefusalCode::ServiceNotReady, &text, turn);
            return;
        }
        if let Some(refusal) = self.refuses_domain().or_else(|| self.refuses_at_end()) {
            refuse(session, add, refusal.code, &refusal.message, turn);
            return;
        }
        if add.read_compacted && self.only_passes() {
            let text = "readCompacted only valid on persistent topics";
            refuse(session, add, RefusalCode::NotAllowedError, text, turn);
            return;
        }
        if let Err((code, text)) = servable(&add) {
            refuse(session, add, code, text, turn);
            return;
        }
        let properties = &add.properties;
        if let Err(text) = check_properties(&self.name, &add.subscription, properties) {
            return refuse(session, add, RefusalCode::NotAllowedError, &text, turn);
        }
        if let Err(text) = self.may_subscribe(&add, turn.now.moment) {
            return refuse(session, add, RefusalCode::NotAllowedError, &text, turn);
        }
        if !self.is_open_to(turn) {
            self.wait(session, Wish::Consumer(add), WaitsFor::Log, turn);
            self.open_where_wanted(turn);
            return;
        }
        self.admit_consumer(session, add, None, turn);
    }

    /// `alive`: a session known to be alive, whose places are not up for grabs.
    pub(crate) fn admit_consumer(
        &mut self,
        session: SessionId,
        add: Box<AddConsumer>,
        alive: Option<SessionId>,
        turn: &mut Turn<'_>,
    ) {
        let (request_id, consumer_id) = (add.request_id, add.consumer_id);
        if self.consumers.contains_key(&(session, consumer_id)) {
            turn.tell(
                session,
                SessionLetter::Subscribed {
                    request_id,
                    consumer_id,
                },
            );
            return;
        }
        if self.has_nothing_new_for(&add) {
            return self.send_consumer_on(session, add, turn);
        }
        match self.judge_consumer(session, &add, alive) {
            Answer::Refuse(code, text) => refuse(session, add, code, &text, turn),
            Answer::Wait(WaitsFor::Probe(holder)) => {
                self.wait_for_probe(session, Wish::Consumer(add), holder, turn)
            }
            Answer::Wait(waits_for) => {
                self.wait(session, Wish::Consumer(add), waits_for, turn);
            }
            Answer::Create => {
                let name = add.subscription.clone();
                if !add.durable && self.create_reading(&add, turn) {
                    self.seat_or_rewind(session, add, turn);
                } else if add.durable && self.create_subscription_for(&add, turn) {
                    self.wait(
                        session,
                        Wish::Consumer(add),
                        WaitsFor::Subscription(name),
                        turn,
                    );
                } else {
                    let text = format!(
                        "Exceed the maximum number of subscriptions of the topic: {}",
                        self.name
                    );
                    refuse(session, add, RefusalCode::NotAllowedError, &text, turn);
                }
            }
            Answer::Admit => self.seat_or_rewind(session, add, turn),
        }
    }

    /// Lets a consumer in; one that starts by time after a seek to there.
    fn seat_or_rewind(
        &mut self,
        session: SessionId,
        mut add: Box<AddConsumer>,
        turn: &mut Turn<'_>,
    ) {
        let Some(seconds) = add.start_rollback_seconds.take() else {
            return self.seat_consumer(session, add, turn);
        };
        let time_ms = turn.now.wall.0.saturating_sub(seconds.saturating_mul(1000));
        let name = add.subscription.clone();
        let waits_for = WaitsFor::Subscription(name.clone());
        self.wait(session, Wish::Consumer(add), waits_for, turn);
        self.start_seek(&name, None, SeekTarget::Time(time_ms), turn);
    }

    fn seat_consumer(&mut self, session: SessionId, add: Box<AddConsumer>, turn: &mut Turn<'_>) {
        if self.is_emptied(&add.subscription) {
            let name = add.subscription.clone();
            self.send_consumer_on(session, add, turn);
            return self.vanish_where_due(&name, turn);
        }
        let (request_id, consumer_id) = (add.request_id, add.consumer_id);
        let seat = (session, consumer_id);
        let how = (add.subscription_type, add.keys.clone());
        let (filter, share) = (add.filter.clone(), self.unacked_share);
        let Some(name) = self
            .subscriptions
            .get(add.subscription.as_str())
            .map(|found| found.name.clone())
        else {
            return;
        };
        let consumer = Consumer::new(seat, *add, self.settings.unwritten_bytes_max, turn.now);
        self.consumers.insert(seat, name.clone());
        turn.tell(
            session,
            SessionLetter::Subscribed {
                request_id,
                consumer_id,
            },
        );
        self.with(&name, turn, |subscription, view, turn| {
            if subscription.consumers.is_empty() {
                subscription.begin_filter(filter);
                subscription.hold_to_share(share, view.settings);
            }
            subscription.join(consumer, how, view, turn)
        });
    }

    fn judge_consumer(
        &self,
        session: SessionId,
        add: &AddConsumer,
        alive: Option<SessionId>,
    ) -> Answer {
        let limit = |text: &str| Answer::Refuse(RefusalCode::ConsumerBusy, text.to_owned());
        let most = self.settings.consumers_max;
        if most > 0 && self.consumers.len() >= most {
            return limit("Topic reached max consumers limit");
        }
        let Some(subscription) = self.subscriptions.get(add.subscription.as_str()) else {
            if add.durable && !self.settings.auto_create_subscriptions {
                let text = "Subscription does not exist".to_owned();
                return Answer::Refuse(RefusalCode::SubscriptionNotFound, text);
            }
            return Answer::Create;
        };
        if subscription.cursor.is_durable() != add.durable {
            let there = if add.durable { "NonDurable" } else { "Durable" };
            let text = format!("{there} subscription with the same name already exists.");
            return Answer::Refuse(RefusalCode::NotAllowedError, text);
        }
        if !subscription.is_ready() || subscription.is_fenced() {
            return Answer::Wait(WaitsFor::Subscription(add.subscription.clone()));
        }
        if let Some(text) = subscription.refuses_filter(add) {
            return Answer::Refuse(RefusalCode::NotAllowedError, text);
        }
        let Some(first) = subscription.consumers.first() else {
            return self.judge_keys(session, add, alive);
        };
        if let Some(kind) = subscription
            .kind
            .filter(|kind| *kind != add.subscription_type)
        {
            let text = format!(
                "Subscription is of different type. Active subscription type of '{}' is different than the connecting \
                 consumer's type '{}'.",
                kind.name(),
                add.subscription_type.name()
            );
            return Answer::Refuse(RefusalCode::ConsumerBusy, text);
        }
        if add.subscription_type == SubscriptionType::Exclusive {
            let holder = first.seat.0;
            if holder == session || Some(holder) == alive {
                return limit("Exclusive consumer is already connected");
            }
            return Answer::Wait(WaitsFor::Probe(holder));
        }
        if let Some(text) = subscription.refuses_other_filter(add) {
            return limit(&text);
        }
        let most = self.settings.consumers_per_subscription_max;
        if most > 0 && subscription.consumers.len() >= most {
            return limit("Subscription reached max consumers limit");
        }
        self.judge_keys(session, add, alive)
    }

    /// The last question, about a subscription that is there.
    fn judge_keys(
        &self,
        session: SessionId,
        add: &AddConsumer,
        alive: Option<SessionId>,
    ) -> Answer {
        let Some(subscription) = self.subscriptions.get(add.subscription.as_str()) else {
            return Answer::Create;
        };
        match subscription.judge_keys(add) {
            Ok(()) => Answer::Admit,
            Err(KeyRefusal::Refused(code, text)) => Answer::Refuse(code, text),
            Err(KeyRefusal::Taken((holder, _))) if holder != session && Some(holder) != alive => {
                Answer::Wait(WaitsFor::Probe(holder))
            }
            Err(KeyRefusal::Taken(seat)) => {
                let (code, text) = subscription.refuse_taken(seat);
                Answer::Refuse(code, text)
            }
        }
    }

    /// FLOW came.
    pub(crate) fn flow(
        &mut self,
        session: SessionId,
        consumer_id: ConsumerId,
        permits: u32,
        turn: &mut Turn<'_>,
    ) {
        let seat = (session, consumer_id);
        let Some(name) = self.consumers.get(&seat).cloned() else {
            return;
        };
        self.with(&name, turn, |subscription, _, turn| {
            let now = turn.now.wall;
            subscription.totals.granted_at = now;
            if let Some(consumer) = subscription.consumer(seat) {
                consumer.grant(permits, now);
            }
            subscription.tell_role_first(seat, turn);
        });
    }

    /// The connection has taken some of what was delivered.
    pub(crate) fn written(
        &mut self,
        session: SessionId,
        consumer_id: ConsumerId,
        bytes: u64,
        turn: &mut Turn<'_>,
    ) {
        let seat = (session, consumer_id);
        let Some(name) = self.consumers.get(&seat).cloned() else {
            return;
        };
        self.with(&name, turn, |subscription, _, _| {
            if let Some(consumer) = subscription.consumer(seat) {
                consumer.written(bytes);
            }
        });
    }

    /// ACK came.
    pub(crate) fn ack(
        &mut self,
        session: SessionId,
        consumer_id: ConsumerId,
        request_id: Option<RequestId>,
        kind: AckKind,
        ids: &[AckId],
        turn: &mut Turn<'_>,
    ) {
        let seat = (session, consumer_id);
        let Some(name) = self.consumers.get(&seat).cloned() else {
            if let Some(request_id) = request_id {
                let text = format!("Consumer {consumer_id} is not connected to {}", self.name);
                let refusal = Some(refusal(RefusalCode::ConsumerNotFound, text));
                turn.tell(
                    session,
                    SessionLetter::AckDone {
                        request_id,
                        consumer_id,
                        refusal,
                    },
                );
            }
            return;
        };
        if self.only_passes() {
            let found = self.subscriptions.get_mut(&name);
            if let Some(consumer) = found.and_then(|found| found.consumer(seat)) {
                consumer.last.acked = turn.now.wall;
            }
            if let Some(request_id) = request_id {
                let refusal = None;
                let letter = SessionLetter::AckDone {
                    request_id,
                    consumer_id,
                    refusal,
                };
                turn.tell(session, letter);
            }
            return;
        }
        let most = self.settings.ack_waiters_max;
        self.with(&name, turn, |subscription, view, turn| {
            let acked = subscription.ack(seat, kind, ids, view, turn.now.wall);
            let Some(request_id) = request_id else { return };
            match acked {
                Ok(()) => subscription
                    .saving
                    .wait(Waiter { seat, request_id }, most, turn),
                Err(refusal) => {
                    let refusal = Some(refusal);
                    turn.tell(
                        session,
                        SessionLetter::AckDone {
                            request_id,
                            consumer_id,
                            refusal,
                        },
                    );
                }
            }
        });
    }

    /// REDELIVER_UNACKNOWLEDGED_MESSAGES came.
    pub(crate) fn redeliver(
        &mut self,
        session: SessionId,
        consumer_id: ConsumerId,
        positions: &[Position],
        epoch: Option<u64>,
        turn: &mut Turn<'_>,
    ) {
        let seat = (session, consumer_id);
        let Some(name) = self
            .consumers
            .get(&seat)
            .cloned()
            .filter(|_| !self.only_passes())
        else {
            return;
        };
        self.with(&name, turn, |subscription, view, turn| {
            let now = turn.now.moment;
            subscription.redeliver(seat, positions, epoch, view.settings, now)
        });
    }

    /// CLOSE_CONSUMER came.
    pub(crate) fn close_consumer(
        &mut self,
        session: SessionId,
        consumer_id: ConsumerId,
        request_id: RequestId,
        turn: &mut Turn<'_>,
    ) {
        let seat = (session, consumer_id);
        self.cancel_consumer(seat, turn);
        turn.tell(
            session,
            SessionLetter::ConsumerLeft {
                request_id,
                consumer_id,
            },
        );
        self.remove_consumers(&[seat], turn);
    }

    /// Consumers are gone, all at once, so that none is given what another of them held; who wanted a place of theirs
    /// may have it.
    pub(crate) fn remove_consumers(&mut self, seats: &[Seat], turn: &mut Turn<'_>) {
        let mut leaving: BTreeMap<Arc<str>, BTreeSet<Seat>> = BTreeMap::new();
        for seat in seats {
            if let Some(name) = self.consumers.remove(seat) {
                leaving.entry(name).or_default().insert(*seat);
            }
        }
        for (name, seats) in leaving {
            self.with(&name, turn, |subscription, view, turn| {
                subscription.leave(&seats, view, turn);
            });
            self.vanish_where_due(&name, turn);
            self.readmit(|newcomer| newcomer.wants_place_in(&name), turn);
        }
    }
}

/// What cannot be served whatever the topic's state.
fn servable(add: &AddConsumer) -> Result<(), (RefusalCode, &'static str)> {
    if add.subscription.is_empty() {
        return Err((RefusalCode::ProducerBusy, "Empty subscription name"));
    }
    if is_reserved(&add.subscription) {
        return Err((
            RefusalCode::ProducerBusy,
            "Subscription with reserved subscription name attempted",
        ));
    }
    // No topic is ever compacted here, and of one that was not the compacted view is all there is. Table views ask for it.
    let is_alone = matches!(
        add.subscription_type,
        SubscriptionType::Exclusive | SubscriptionType::Failover
    );
    if add.read_compacted && !is_alone {
        let text = "readCompacted only allowed on failover or exclusive subscriptions";
        return Err((RefusalCode::NotAllowedError, text));
    }
    Ok(())
}

fn refuse(
    session: SessionId,
    add: Box<AddConsumer>,
    code: RefusalCode,
    text: &str,
    turn: &mut Turn<'_>,
) {
    Newcomer {
        session,
        wish: Wish::Consumer(add),
        waits_for: WaitsFor::Log,
    }
    .refuse(code, text, turn);
}
