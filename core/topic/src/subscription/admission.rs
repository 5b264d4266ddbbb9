//! Consumer admission.

use super::Subscriptions;
use super::subscribe_limits::check_subscribe_limits;
use crate::admission_queue::WaitsFor;
use crate::config::TopicConfig;
use crate::context::{Context, broker_error};
use crate::dispatch::consumer::Consumer;
use crate::dispatch::filtering::Filters;
use crate::dispatch::policy::check_properties;
use crate::ledgers::Ledgers;
use hulse_events::{AddConsumer, BrokerError, ErrorCode, SessionEvent, SubscriptionType};
use hulse_model::SessionId;

pub(crate) use hulse_events::cursor_role::is_reserved;

/// The admission decision for a consumer.
pub(crate) enum ConsumerAdmission {
    Admit,
    Reject(ErrorCode, String),
    Wait(WaitsFor),
    CreateSubscription,
}

impl Subscriptions {
    /// Decides whether a consumer can be admitted now. `live_session` has just passed a liveness
    /// probe, so a conflict with one of its consumers is final.
    pub(crate) fn evaluate_consumer(
        &self,
        config: &TopicConfig,
        session: SessionId,
        add: &AddConsumer,
        live_session: Option<SessionId>,
    ) -> ConsumerAdmission {
        let limit =
            |text: &str| ConsumerAdmission::Reject(ErrorCode::ConsumerBusy, text.to_owned());
        let max = config.settings.consumers_max;
        if max > 0 && self.consumers.len() >= max {
            return limit("Topic reached max consumers limit");
        }
        let Some(subscription) = self.by_name.get(add.subscription.as_str()) else {
            if add.durable && !config.settings.auto_create_subscriptions {
                let text = "Subscription does not exist".to_owned();
                return ConsumerAdmission::Reject(ErrorCode::SubscriptionNotFound, text);
            }
            return ConsumerAdmission::CreateSubscription;
        };
        if subscription.cursor().is_durable() != add.durable {
            let existing = if add.durable { "NonDurable" } else { "Durable" };
            let text = format!("{existing} subscription with the same name already exists.");
            return ConsumerAdmission::Reject(ErrorCode::NotAllowedError, text);
        }
        if !subscription.is_ready() || subscription.is_fenced() {
            return ConsumerAdmission::Wait(WaitsFor::Subscription(add.subscription.clone()));
        }
        if let Some(text) = Filters::subscription_conflict(subscription.cursor(), add) {
            return ConsumerAdmission::Reject(ErrorCode::NotAllowedError, text);
        }
        let Some(first) = subscription.consumers().first() else {
            return self.evaluate_key_sharing(session, add, live_session);
        };
        if let Some(kind) = subscription
            .dispatcher
            .kind()
            .filter(|kind| *kind != add.subscription_type)
        {
            let text = format!(
                "Subscription is of different type. Active subscription type of '{}' is different than the connecting \
                 consumer's type '{}'.",
                kind.name(),
                add.subscription_type.name()
            );
            return ConsumerAdmission::Reject(ErrorCode::ConsumerBusy, text);
        }
        if add.subscription_type == SubscriptionType::Exclusive {
            let owner = first.client_key.0;
            if owner == session || Some(owner) == live_session {
                return limit("Exclusive consumer is already connected");
            }
            return ConsumerAdmission::Wait(WaitsFor::Probe(owner));
        }
        if let Some(text) = subscription.dispatcher.filters().consumer_conflict(add) {
            return limit(&text);
        }
        let max = config.settings.consumers_per_subscription_max;
        if max > 0 && subscription.consumers().len() >= max {
            return limit("Subscription reached max consumers limit");
        }
        self.evaluate_key_sharing(session, add, live_session)
    }

    /// The final admission check, for an existing subscription.
    fn evaluate_key_sharing(
        &self,
        session: SessionId,
        add: &AddConsumer,
        live_session: Option<SessionId>,
    ) -> ConsumerAdmission {
        let Some(subscription) = self.by_name.get(add.subscription.as_str()) else {
            return ConsumerAdmission::CreateSubscription;
        };
        match subscription.dispatcher.check_key_sharing(add) {
            Ok(()) => ConsumerAdmission::Admit,
            Err(error) => match error
                .owner
                .filter(|owner| *owner != session && Some(*owner) != live_session)
            {
                Some(owner) => ConsumerAdmission::Wait(WaitsFor::Probe(owner)),
                None => ConsumerAdmission::Reject(error.code, error.text),
            },
        }
    }

    pub(crate) fn attach_consumer(
        &mut self,
        ledgers: &Ledgers,
        session: SessionId,
        add: Box<AddConsumer>,
        ctx: &mut Context<'_>,
    ) {
        let (request_id, consumer_id) = (add.request_id, add.consumer_id);
        let client_key = (session, consumer_id);
        let mode = (add.subscription_type, add.keys.clone());
        let (filter, share) = (add.filter.clone(), ctx.config.unacked_share);
        let Some(name) = self
            .by_name
            .get(add.subscription.as_str())
            .map(|subscription| subscription.name().clone())
        else {
            return;
        };
        let consumer = Consumer::new(
            client_key,
            *add,
            ctx.config.settings.unwritten_bytes_max,
            ctx.now,
        );
        self.consumers.insert(client_key, name.clone());
        ctx.send_event(
            session,
            SessionEvent::Subscribed {
                request_id,
                consumer_id,
            },
        );
        self.with_subscription(ledgers, &name, ctx, |subscription, view, ctx| {
            if subscription.consumers().is_empty() {
                subscription
                    .dispatcher
                    .filters_mut()
                    .set_consumer_filter(filter);
                subscription
                    .dispatcher
                    .set_unacked_share(share, view.settings);
            }
            subscription.reconnect_deadline = None;
            subscription.cancel_expiry();
            subscription
                .dispatcher
                .add_consumer(consumer, mode, view, ctx)
        });
    }
}

/// Clears the SUBSCRIBE options that do not apply if the topic is non-persistent.
pub(crate) fn adapt_for_non_persistent(config: &TopicConfig, add: &mut AddConsumer) {
    if config.is_non_persistent() {
        add.durable = false;
        add.start = None;
        add.start_rollback_seconds = None;
        add.epoch = None;
    }
}

/// Rejects requests that are invalid or over a limit, regardless of the topic's state.
pub(crate) fn validate_consumer(
    add: &AddConsumer,
    ctx: &mut Context<'_>,
) -> Result<(), BrokerError> {
    let not_allowed = |text: String| broker_error(ErrorCode::NotAllowedError, text);
    if add.read_compacted && ctx.config.is_non_persistent() {
        let text = "readCompacted only valid on persistent topics";
        return Err(not_allowed(text.to_owned()));
    }
    if add.subscription.is_empty() {
        return Err(broker_error(
            ErrorCode::ProducerBusy,
            "Empty subscription name",
        ));
    }
    if is_reserved(&add.subscription) {
        let text = "Subscription with reserved subscription name attempted";
        return Err(broker_error(ErrorCode::ProducerBusy, text));
    }
    let is_single_active = matches!(
        add.subscription_type,
        SubscriptionType::Exclusive | SubscriptionType::Failover
    );
    if add.read_compacted && !is_single_active {
        let text = "readCompacted only allowed on failover or exclusive subscriptions";
        return Err(not_allowed(text.to_owned()));
    }
    check_properties(&ctx.config.name, &add.subscription, &add.properties).map_err(not_allowed)?;
    check_subscribe_limits(add, ctx).map_err(not_allowed)
}
