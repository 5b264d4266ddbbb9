//! Producer admission.

use super::Publisher;
use super::fencing::AccessDecision;
use super::inbound::is_replicator;
use super::producers::Producer;
use crate::admission_queue::{AdmissionRequest, PendingAdmission, WaitsFor, enqueue_admission};
use crate::backlog::quota::{QuotaStatus, quota_exceeded_error};
use crate::config::TopicConfig;
use crate::context::{ClientKey, Context};
use crate::subscription::Subscriptions;
use crate::subscription::admission::is_reserved;
use hulse_events::{AccessMode, AddProducer, ErrorCode, SessionEvent};
use hulse_model::SessionId;

/// The admission decision for a producer.
pub(crate) enum ProducerAdmission {
    Admit { name: String },
    GrantExclusive { name: String },
    Reject(ErrorCode, String),
    Wait(WaitsFor),
    CreateSubscription(String),
}

impl Publisher {
    pub(crate) fn is_connected(&self, client_key: ClientKey) -> bool {
        self.producers.get(client_key).is_some()
    }

    /// Decides whether a producer can be admitted now. `live_session` has just passed a liveness
    /// probe, so a conflict with one of its producers is final.
    pub(crate) fn evaluate_producer(
        &self,
        subscriptions: &Subscriptions,
        session: SessionId,
        add: &AddProducer,
        live_session: Option<SessionId>,
        quota: QuotaStatus,
        ctx: &Context<'_>,
    ) -> ProducerAdmission {
        if let Some(error) = ctx.config.encryption_error(add) {
            return ProducerAdmission::Reject(error.code, error.message);
        }
        if let Some(error) = ctx.config.disk_full_error() {
            return ProducerAdmission::Reject(error.code, error.message);
        }
        if self.producers.fenced {
            return ProducerAdmission::Wait(WaitsFor::Unfencing);
        }
        if self.needs_write_check() {
            return ProducerAdmission::Wait(WaitsFor::WriteCheck);
        }
        match quota {
            QuotaStatus::Within => {}
            QuotaStatus::Exceeded(policy) => {
                let (code, text) = quota_exceeded_error(policy);
                return ProducerAdmission::Reject(code, text);
            }
            QuotaStatus::Unknown => return ProducerAdmission::Wait(WaitsFor::BacklogAge),
        }
        if self.deduplication.holds_up(add) {
            return ProducerAdmission::Wait(WaitsFor::Deduplication);
        }
        let max = ctx.config.settings.producers_max;
        // The limit does not apply to exclusive producers, which fence or outwait the others.
        // Replicators are neither limited nor counted.
        let is_limited = add.access_mode == AccessMode::Shared && !is_replicator(add);
        let counted = self.producers.iter();
        let counted = counted.filter(|producer| producer.replicator.is_none());
        if is_limited && max > 0 && self.producers.len() >= max && counted.count() >= max {
            return ProducerAdmission::Reject(
                ErrorCode::ProducerBusy,
                format!("Topic '{}' reached max producers limit", ctx.config.name),
            );
        }
        if let Some(name) = add
            .initial_subscription
            .as_deref()
            .filter(|name| !name.is_empty() && !ctx.config.is_non_persistent())
        {
            match subscriptions.get(name) {
                Some(subscription) if subscription.is_ready() => {}
                Some(_) => return ProducerAdmission::Wait(WaitsFor::Subscription(name.to_owned())),
                None if ctx.config.settings.auto_create_subscriptions => {
                    return ProducerAdmission::CreateSubscription(name.to_owned());
                }
                None => {
                    let text = "Could not create the initial subscription due to the \
                                auto subscription creation is not allowed."
                        .to_owned();
                    return ProducerAdmission::Reject(ErrorCode::NotAllowedError, text);
                }
            }
        }
        match self.evaluate_access(ctx.admissions, session, add, live_session) {
            AccessDecision::Reject(code, text) => return ProducerAdmission::Reject(code, text),
            AccessDecision::Wait(waits_for) => return ProducerAdmission::Wait(waits_for),
            AccessDecision::Grant => {
                return ProducerAdmission::GrantExclusive {
                    name: self.producer_name_for(ctx.config, add),
                };
            }
            AccessDecision::Shared => {}
        }
        let Some(name) = add.name.as_deref().filter(|name| !name.is_empty()) else {
            return ProducerAdmission::Admit {
                name: self.generated_name(ctx.config),
            };
        };
        match self.producers.key_by_name(name) {
            None if self.has_pending_publish(name) => {
                ProducerAdmission::Wait(WaitsFor::PreviousProducer)
            }
            None => ProducerAdmission::Admit {
                name: name.to_owned(),
            },
            Some((owner, _)) if owner == session || Some(owner) == live_session => {
                ProducerAdmission::Reject(
                    ErrorCode::ProducerBusy,
                    format!(
                        "Producer with name '{name}' is already connected to topic '{}'",
                        ctx.config.name
                    ),
                )
            }
            Some((owner, _)) => ProducerAdmission::Wait(WaitsFor::Probe(owner)),
        }
    }

    /// Admits a producer under `name` and notifies it.
    pub(crate) fn connect_producer(
        &mut self,
        client_key: ClientKey,
        name: String,
        add: AddProducer,
        ctx: &mut Context<'_>,
    ) {
        self.send_producer_ready(client_key, &add, &name, ctx);
        self.deduplication.on_producer_added(&name, &add, ctx);
        self.producers
            .insert(Producer::new(client_key, name, add, ctx.now.wall));
    }

    /// The requested name, or a generated one.
    fn producer_name_for(&self, config: &TopicConfig, add: &AddProducer) -> String {
        let requested = add.name.clone().filter(|name| !name.is_empty());
        requested.unwrap_or_else(|| self.generated_name(config))
    }

    /// Queues the producer for exclusive access and notifies it that it is not ready yet.
    pub(crate) fn wait_for_exclusive(
        &mut self,
        session: SessionId,
        mut add: Box<AddProducer>,
        ctx: &mut Context<'_>,
    ) {
        let name = self.producer_name_for(ctx.config, &add);
        add.name = Some(name.clone());
        let (request_id, producer_id) = (add.request_id, add.producer_id);
        if enqueue_admission(
            session,
            AdmissionRequest::Producer(add),
            WaitsFor::Exclusive,
            ctx,
        ) {
            let event = SessionEvent::ProducerReady {
                request_id,
                producer_id,
                name,
                last_sequence_id: -1,
                topic_epoch: None,
                ready: false,
            };
            ctx.send_event(session, event);
        }
    }

    /// Generates a name, skipping any that a user has already chosen.
    fn generated_name(&self, config: &TopicConfig) -> String {
        loop {
            let name = config.names.next_name();
            if self.producers.key_by_name(&name).is_none() {
                return name;
            }
        }
    }

    /// Handles PRODUCER for an existing producer: the client missed the first response, or is
    /// reconnecting on the same connection with a higher epoch.
    pub(crate) fn handle_repeated_producer(
        &mut self,
        client_key: ClientKey,
        add: Box<AddProducer>,
        ctx: &mut Context<'_>,
    ) {
        let Some(producer) = self.producers.get_mut(client_key) else {
            return;
        };
        if producer.close_request.is_some() {
            let text = format!(
                "Producer {} is being closed on the connection",
                add.producer_id
            );
            let pending = PendingAdmission::new(client_key.0, AdmissionRequest::Producer(add));
            return pending.reject(ErrorCode::ServiceNotReady, &text, ctx);
        }
        producer.epoch = producer.epoch.max(add.epoch);
        let name = producer.name.clone();
        self.deduplication.on_producer_added(&name, &add, ctx);
        self.send_producer_ready(client_key, &add, &name, ctx);
    }

    fn send_producer_ready(
        &self,
        (session, producer_id): ClientKey,
        add: &AddProducer,
        name: &str,
        ctx: &mut Context<'_>,
    ) {
        ctx.send_event(
            session,
            SessionEvent::ProducerReady {
                request_id: add.request_id,
                producer_id,
                name: name.to_owned(),
                last_sequence_id: self.deduplication.last_sequence_id(name, add),
                topic_epoch: self.producers.exclusive.epoch,
                ready: true,
            },
        );
    }
}

/// Rejects requests that are invalid regardless of the topic's state.
pub(crate) fn validate_producer(add: &AddProducer) -> Result<(), (ErrorCode, &'static str)> {
    if let Some(name) = add.initial_subscription.as_deref()
        && is_reserved(name)
    {
        return Err((
            ErrorCode::ProducerBusy,
            "Subscription with reserved subscription name attempted",
        ));
    }
    Ok(())
}
