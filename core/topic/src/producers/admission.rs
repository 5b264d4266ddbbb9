//! Producer admission.

use super::Producer;
use super::exclusive::AccessDecision;
use crate::Topic;
use crate::admission_queue::{AdmissionRequest, PendingAdmission, WaitsFor};
use crate::backlog_quota::{QuotaStatus, quota_exceeded_error};
use crate::context::{ClientKey, Context};
use hulse_events::{AccessMode, AddProducer, ErrorCode, InitialPosition, SessionEvent};
use hulse_model::{SessionId, WallTime};

/// The admission decision for a producer.
enum Admission {
    Admit { name: String },
    GrantExclusive { name: String },
    Reject(ErrorCode, String),
    Wait(WaitsFor),
    CreateSubscription(String),
}

impl Topic {
    /// Handles PRODUCER.
    pub(crate) fn add_producer(
        &mut self,
        session: SessionId,
        add: Box<AddProducer>,
        ctx: &mut Context<'_>,
    ) {
        let client_key = (session, add.producer_id);
        if self.admission_queue.has_producer(client_key)
            || self.producers.exclusive.is_candidate(client_key)
        {
            let text = format!(
                "Producer {} is already being created on the connection",
                add.producer_id
            );
            reject(session, add, ErrorCode::ServiceNotReady, &text, ctx);
            return;
        }
        if let Some(error) = self
            .domain_disabled_error()
            .or_else(|| self.deletion_error())
        {
            reject(session, add, error.code, &error.message, ctx);
            return;
        }
        if let Err((code, text)) = validate_request(&add) {
            reject(session, add, code, text, ctx);
            return;
        }
        if !self.ensure_ready(ctx) {
            self.enqueue_admission(session, AdmissionRequest::Producer(add), WaitsFor::Log, ctx);
            self.open_if_needed(ctx);
            return;
        }
        self.admit_producer(session, add, None, ctx);
    }

    /// `live_session` has just passed a liveness probe, so a conflict with one of its producers is
    /// final.
    pub(crate) fn admit_producer(
        &mut self,
        session: SessionId,
        add: Box<AddProducer>,
        live_session: Option<SessionId>,
        ctx: &mut Context<'_>,
    ) {
        let client_key = (session, add.producer_id);
        if self.producers.get(client_key).is_some() {
            self.handle_repeated_producer(client_key, add, ctx);
            return;
        }
        if self.settings.migrated_to.is_some() {
            let pending = PendingAdmission {
                session,
                request: AdmissionRequest::Producer(add),
                waits_for: WaitsFor::Log,
            };
            return self.redirect(pending, ctx);
        }
        self.check_deduplication(ctx);
        match self.evaluate_producer(session, &add, live_session, ctx.now.wall) {
            Admission::Reject(code, text) => reject(session, add, code, &text, ctx),
            Admission::Wait(WaitsFor::Probe(owner)) => {
                self.wait_for_probe(session, AdmissionRequest::Producer(add), owner, ctx)
            }
            Admission::Wait(WaitsFor::BacklogAge) => {
                self.enqueue_admission(
                    session,
                    AdmissionRequest::Producer(add),
                    WaitsFor::BacklogAge,
                    ctx,
                );
                self.read_oldest(ctx);
            }
            Admission::Wait(WaitsFor::Exclusive) => self.wait_for_exclusive(session, add, ctx),
            Admission::Wait(waits_for) => {
                self.enqueue_admission(session, AdmissionRequest::Producer(add), waits_for, ctx);
            }
            Admission::GrantExclusive { name } => self.grant_exclusive(session, add, name, ctx),
            Admission::CreateSubscription(name) => {
                if self.create_subscription(&name, InitialPosition::Earliest, ctx) {
                    self.enqueue_admission(
                        session,
                        AdmissionRequest::Producer(add),
                        WaitsFor::Subscription(name),
                        ctx,
                    );
                } else {
                    let text = format!(
                        "Exceed the maximum number of subscriptions of the topic: {}",
                        self.name
                    );
                    reject(session, add, ErrorCode::NotAllowedError, &text, ctx);
                }
            }
            Admission::Admit { name } => {
                self.send_producer_ready(client_key, add.request_id, &name, ctx);
                self.deduplication.on_producer_added(&name);
                if add.carries_dead_letters {
                    self.mark_as_dead_letter_topic(ctx);
                }
                self.producers
                    .insert(Producer::new(client_key, name, *add, ctx.now.wall));
            }
        }
    }

    fn evaluate_producer(
        &self,
        session: SessionId,
        add: &AddProducer,
        live_session: Option<SessionId>,
        now: WallTime,
    ) -> Admission {
        if let Some(error) = self.termination_error() {
            return Admission::Reject(error.code, error.message);
        }
        if let Some(error) = self.disk_full_error() {
            return Admission::Reject(error.code, error.message);
        }
        if self.producers.fenced {
            return Admission::Wait(WaitsFor::Unfencing);
        }
        match self.quota_status(now) {
            QuotaStatus::Within => {}
            QuotaStatus::Exceeded(policy) => {
                let (code, text) = quota_exceeded_error(policy);
                return Admission::Reject(code, text);
            }
            QuotaStatus::Unknown => return Admission::Wait(WaitsFor::BacklogAge),
        }
        if self.deduplication.is_recovering() {
            return Admission::Wait(WaitsFor::Deduplication);
        }
        let max = self.settings.producers_max;
        // The limit does not apply to exclusive producers, which fence or outwait the others.
        let is_shared = add.access_mode == AccessMode::Shared;
        if is_shared && max > 0 && self.producers.len() >= max {
            return Admission::Reject(
                ErrorCode::ProducerBusy,
                format!("Topic '{}' reached max producers limit", self.name),
            );
        }
        if let Some(name) = add
            .initial_subscription
            .as_deref()
            .filter(|name| !name.is_empty() && !self.is_non_persistent())
        {
            match self.subscriptions.get(name) {
                Some(subscription) if subscription.is_ready() => {}
                Some(_) => return Admission::Wait(WaitsFor::Subscription(name.to_owned())),
                None if self.settings.auto_create_subscriptions => {
                    return Admission::CreateSubscription(name.to_owned());
                }
                None => {
                    let text = "Could not create the initial subscription due to the \
                                auto subscription creation is not allowed."
                        .to_owned();
                    return Admission::Reject(ErrorCode::NotAllowedError, text);
                }
            }
        }
        match self.evaluate_access(session, add, live_session) {
            AccessDecision::Reject(code, text) => return Admission::Reject(code, text),
            AccessDecision::Wait(waits_for) => return Admission::Wait(waits_for),
            AccessDecision::Grant => {
                return Admission::GrantExclusive {
                    name: self.producer_name_for(add),
                };
            }
            AccessDecision::Shared => {}
        }
        let Some(name) = add.name.as_deref().filter(|name| !name.is_empty()) else {
            return Admission::Admit {
                name: self.generated_name(),
            };
        };
        match self.producers.key_by_name(name) {
            None if self.has_pending_publish(name) => Admission::Wait(WaitsFor::PreviousProducer),
            None => Admission::Admit {
                name: name.to_owned(),
            },
            Some((owner, _)) if owner == session || Some(owner) == live_session => {
                Admission::Reject(
                    ErrorCode::ProducerBusy,
                    format!(
                        "Producer with name '{name}' is already connected to topic '{}'",
                        self.name
                    ),
                )
            }
            Some((owner, _)) => Admission::Wait(WaitsFor::Probe(owner)),
        }
    }

    /// The requested name, or a generated one.
    fn producer_name_for(&self, add: &AddProducer) -> String {
        let requested = add.name.clone().filter(|name| !name.is_empty());
        requested.unwrap_or_else(|| self.generated_name())
    }

    /// Queues the producer for exclusive access and notifies it that it is not ready yet.
    fn wait_for_exclusive(
        &mut self,
        session: SessionId,
        mut add: Box<AddProducer>,
        ctx: &mut Context<'_>,
    ) {
        let name = self.producer_name_for(&add);
        add.name = Some(name.clone());
        let (request_id, producer_id) = (add.request_id, add.producer_id);
        if self.enqueue_admission(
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
    fn generated_name(&self) -> String {
        loop {
            let name = self.names.next_name();
            if self.producers.key_by_name(&name).is_none() {
                return name;
            }
        }
    }

    /// Handles PRODUCER for an existing producer: the client missed the first response, or is
    /// reconnecting on the same connection with a higher epoch.
    fn handle_repeated_producer(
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
            reject(client_key.0, add, ErrorCode::ServiceNotReady, &text, ctx);
            return;
        }
        producer.epoch = producer.epoch.max(add.epoch);
        let name = producer.name.clone();
        self.send_producer_ready(client_key, add.request_id, &name, ctx);
    }

    pub(crate) fn send_producer_ready(
        &self,
        (session, producer_id): ClientKey,
        request_id: u64,
        name: &str,
        ctx: &mut Context<'_>,
    ) {
        ctx.send_event(
            session,
            SessionEvent::ProducerReady {
                request_id,
                producer_id,
                name: name.to_owned(),
                last_sequence_id: self.deduplication.last_sequence_id(name),
                topic_epoch: self.producers.exclusive.epoch,
                ready: true,
            },
        );
    }
}

/// Rejects requests that are invalid regardless of the topic's state.
fn validate_request(add: &AddProducer) -> Result<(), (ErrorCode, &'static str)> {
    if let Some(name) = add.initial_subscription.as_deref()
        && crate::consumers::is_reserved(name)
    {
        return Err((
            ErrorCode::ProducerBusy,
            "Subscription with reserved subscription name attempted",
        ));
    }
    Ok(())
}

fn reject(
    session: SessionId,
    add: Box<AddProducer>,
    code: ErrorCode,
    text: &str,
    ctx: &mut Context<'_>,
) {
    PendingAdmission {
        session,
        request: AdmissionRequest::Producer(add),
        waits_for: WaitsFor::Log,
    }
    .reject(code, text, ctx);
}
