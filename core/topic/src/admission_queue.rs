//! Producers, consumers and admin operations waiting for admission: for the log to open, a conflict
//! to resolve or a subscription to be created.

use crate::Topic;
use crate::context::{ClientKey, Context, broker_error};
use crate::why::opening::explain_open_error;
use hulse_events::{AddConsumer, AddProducer, AdminOp, ErrorCode, SessionEvent};
use hulse_model::{Instant, RequestId, SessionId};
use std::collections::BTreeMap;

/// A queued request.
#[derive(Debug)]
pub(crate) struct PendingAdmission {
    pub session: SessionId,
    pub request: AdmissionRequest,
    pub waits_for: WaitsFor,
}

#[derive(Debug)]
pub(crate) enum AdmissionRequest {
    Producer(Box<AddProducer>),
    Consumer(Box<AddConsumer>),
    /// Only requires the topic to be open.
    Open {
        request_id: RequestId,
        may_create: bool,
    },
    /// An admin operation.
    Admin {
        request_id: RequestId,
        op: Box<AdminOp>,
        /// When it was queued.
        since: Instant,
    },
}

/// What a queued request is waiting for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum WaitsFor {
    /// The age of the oldest unacknowledged message.
    BacklogAge,
    /// The log to be open.
    Log,
    /// Completion of the appends that were in flight when one failed.
    Unfencing,
    /// The first record of this subscription's cursor.
    Subscription(String),
    /// A liveness probe of the session that it conflicts with.
    Probe(SessionId),
    /// Recovery of the producers' sequence ids.
    Deduplication,
    /// Pending appends of the previous producer with this name, which determine the last sequence
    /// id.
    PreviousProducer,
    /// Exclusive access. The client has been notified that it is queued.
    Exclusive,
}

impl WaitsFor {
    /// Whether the wait ends when appends complete.
    pub fn depends_on_appends(&self) -> bool {
        matches!(self, WaitsFor::Unfencing | WaitsFor::PreviousProducer)
    }
}

impl PendingAdmission {
    fn producer_key(&self) -> Option<ClientKey> {
        match &self.request {
            AdmissionRequest::Producer(add) => Some((self.session, add.producer_id)),
            AdmissionRequest::Consumer(_)
            | AdmissionRequest::Open { .. }
            | AdmissionRequest::Admin { .. } => None,
        }
    }

    fn consumer_key(&self) -> Option<ClientKey> {
        match &self.request {
            AdmissionRequest::Consumer(add) => Some((self.session, add.consumer_id)),
            AdmissionRequest::Producer(_)
            | AdmissionRequest::Open { .. }
            | AdmissionRequest::Admin { .. } => None,
        }
    }

    /// The client's request id. `None` for admin operations.
    pub fn request_id(&self) -> Option<RequestId> {
        match &self.request {
            AdmissionRequest::Producer(add) => Some(add.request_id),
            AdmissionRequest::Consumer(add) => Some(add.request_id),
            AdmissionRequest::Open { request_id, .. } => Some(*request_id),
            AdmissionRequest::Admin { .. } => None,
        }
    }

    /// The requested producer name.
    pub fn producer_name(&self) -> Option<&str> {
        match &self.request {
            AdmissionRequest::Producer(add) => add.name.as_deref(),
            AdmissionRequest::Consumer(_)
            | AdmissionRequest::Open { .. }
            | AdmissionRequest::Admin { .. } => None,
        }
    }

    /// Whether it is waiting because this producer name is in use.
    pub fn conflicts_on_producer_name(&self, name: &str) -> bool {
        self.producer_name() == Some(name) && matches!(self.waits_for, WaitsFor::Probe(_))
    }

    /// Whether it is waiting because of another consumer on this subscription.
    pub fn conflicts_on_subscription(&self, subscription: &str) -> bool {
        let named = matches!(&self.request, AdmissionRequest::Consumer(add) if add.subscription == subscription);
        named && matches!(self.waits_for, WaitsFor::Probe(_))
    }

    /// Whether the request may create the topic.
    pub fn may_create(&self) -> bool {
        match &self.request {
            AdmissionRequest::Producer(_) => true,
            AdmissionRequest::Consumer(add) => add.force_topic_creation,
            AdmissionRequest::Open { may_create, .. } => *may_create,
            AdmissionRequest::Admin { op, .. } => {
                matches!(
                    **op,
                    AdminOp::Subscribe { .. } | AdminOp::CreateNonPersistent
                )
            }
        }
    }

    /// Whether this is an explicit request to create the topic.
    pub fn is_create_request(&self) -> bool {
        matches!(&self.request, AdmissionRequest::Admin { op, .. } if **op == AdminOp::CreateNonPersistent)
    }

    /// For a `why` request, when it was queued and its request id.
    pub fn explain_request(&self) -> Option<(Instant, RequestId)> {
        match &self.request {
            AdmissionRequest::Admin {
                request_id,
                op,
                since,
            } if matches!(**op, AdminOp::Explain { .. }) => Some((*since, *request_id)),
            _ => None,
        }
    }

    /// Responds with an error.
    pub fn reject(self, code: ErrorCode, message: &str, ctx: &mut Context<'_>) {
        let error = broker_error(code, message);
        let is_explain = self.explain_request().is_some();
        let event = match self.request {
            AdmissionRequest::Producer(add) => SessionEvent::ProducerRejected {
                request_id: add.request_id,
                producer_id: add.producer_id,
                error,
            },
            AdmissionRequest::Consumer(add) => SessionEvent::SubscribeRejected {
                request_id: add.request_id,
                consumer_id: add.consumer_id,
                error,
            },
            AdmissionRequest::Open { request_id, .. } => SessionEvent::Prepared {
                request_id,
                is_unused: Err(error),
            },
            AdmissionRequest::Admin { request_id, .. } => SessionEvent::AdminDone {
                request_id,
                result: match is_explain {
                    true => explain_open_error(error),
                    false => Err(error),
                },
            },
        };
        ctx.send_event(self.session, event);
    }
}

/// Queued requests in arrival order, and outstanding liveness probes.
#[derive(Debug, Default)]
pub(crate) struct AdmissionQueue {
    list: Vec<PendingAdmission>,
    /// Probed sessions, with the token that each will echo.
    probes: BTreeMap<SessionId, u64>,
}

impl AdmissionQueue {
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    pub fn len(&self) -> usize {
        self.list.len()
    }

    pub fn iter(&self) -> impl Iterator<Item = &PendingAdmission> {
        self.list.iter()
    }

    pub fn has_producer(&self, client_key: ClientKey) -> bool {
        self.list
            .iter()
            .any(|pending| pending.producer_key() == Some(client_key))
    }

    pub fn has_consumer(&self, client_key: ClientKey) -> bool {
        self.list
            .iter()
            .any(|pending| pending.consumer_key() == Some(client_key))
    }

    /// Whether a producer is waiting for exclusive access.
    pub fn has_exclusive_waiter(&self) -> bool {
        self.list
            .iter()
            .any(|pending| pending.waits_for == WaitsFor::Exclusive)
    }

    /// Removes the producer that has waited longest for exclusive access.
    pub fn take_first_for_exclusive(&mut self) -> Option<PendingAdmission> {
        let first = self
            .list
            .iter()
            .position(|pending| pending.waits_for == WaitsFor::Exclusive)?;
        Some(self.list.remove(first))
    }

    /// Removes the matching requests, in arrival order.
    pub fn take(&mut self, matches: impl Fn(&PendingAdmission) -> bool) -> Vec<PendingAdmission> {
        if !self.list.iter().any(&matches) {
            return Vec::new();
        }
        let (taken, kept) = std::mem::take(&mut self.list)
            .into_iter()
            .partition(matches);
        self.list = kept;
        taken
    }
}

impl Topic {
    /// Opens the topic ahead of the schema check for a producer or consumer.
    pub(crate) fn prepare(
        &mut self,
        session: SessionId,
        request_id: RequestId,
        may_create: bool,
        ctx: &mut Context<'_>,
    ) {
        if let Some(error) = self
            .domain_disabled_error()
            .or_else(|| self.deletion_error())
        {
            let is_blank = Err(error);
            let event = SessionEvent::Prepared {
                request_id,
                is_unused: is_blank,
            };
            return ctx.send_event(session, event);
        }
        if self.ensure_ready(ctx) {
            return self.send_prepared(session, request_id, ctx);
        }
        let request = AdmissionRequest::Open {
            request_id,
            may_create,
        };
        self.enqueue_admission(session, request, WaitsFor::Log, ctx);
        self.open_if_needed(ctx);
    }

    fn send_prepared(&self, session: SessionId, request_id: RequestId, ctx: &mut Context<'_>) {
        let constrains_schema = |consumer: &crate::consumer::Consumer| !consumer.accepts_any_schema;
        let has_consumers = self
            .subscriptions
            .values()
            .any(|subscription| subscription.consumers.iter().any(constrains_schema));
        let is_blank = self.producers.is_empty() && !has_consumers && self.entry_ranges.is_empty();
        let is_blank = Ok(is_blank);
        ctx.send_event(
            session,
            SessionEvent::Prepared {
                request_id,
                is_unused: is_blank,
            },
        );
    }

    /// Queues a request. Rejects it and returns false if the queue is full.
    pub(crate) fn enqueue_admission(
        &mut self,
        session: SessionId,
        request: AdmissionRequest,
        waits_for: WaitsFor,
        ctx: &mut Context<'_>,
    ) -> bool {
        let pending = PendingAdmission {
            session,
            request,
            waits_for,
        };
        if self.admission_queue.len() >= self.settings.pending_admissions_max {
            let text = format!(
                "{}: {} producers and consumers are already waiting for admission; try again later",
                self.name,
                self.admission_queue.len()
            );
            pending.reject(ErrorCode::ServiceNotReady, &text, ctx);
            return false;
        }
        self.admission_queue.list.push(pending);
        true
    }

    /// Queues a request until the conflicting session `owner` is known to be alive or gone.
    pub(crate) fn wait_for_probe(
        &mut self,
        session: SessionId,
        request: AdmissionRequest,
        owner: SessionId,
        ctx: &mut Context<'_>,
    ) {
        self.enqueue_admission(session, request, WaitsFor::Probe(owner), ctx);
        let probed = self.admission_queue.probes.contains_key(&owner);
        let waited_for = self
            .admission_queue
            .list
            .iter()
            .any(|pending| pending.waits_for == WaitsFor::Probe(owner));
        if !probed && waited_for {
            let token = ctx.next_op_id();
            self.admission_queue.probes.insert(owner, token);
            ctx.send_event(
                owner,
                SessionEvent::CheckLiveness {
                    topic: self.name.clone(),
                    token,
                },
            );
        }
    }

    /// The probed session is alive, so requests that still conflict with it are rejected.
    pub(crate) fn on_probe_reply(&mut self, session: SessionId, token: u64, ctx: &mut Context<'_>) {
        if self.admission_queue.probes.get(&session) != Some(&token) {
            return;
        }
        self.admission_queue.probes.remove(&session);
        let waiting = self
            .admission_queue
            .take(|pending| pending.waits_for == WaitsFor::Probe(session));
        for pending in waiting {
            self.admit(pending, Some(session), ctx);
        }
    }

    /// Drops the queued requests and the probe of a closed session.
    pub(crate) fn drop_admissions_of(&mut self, session: SessionId) {
        self.admission_queue.probes.remove(&session);
        drop(
            self.admission_queue
                .take(|pending| pending.session == session),
        );
    }

    /// Re-evaluates the matching requests.
    pub(crate) fn retry_admissions(
        &mut self,
        matches: impl Fn(&PendingAdmission) -> bool,
        ctx: &mut Context<'_>,
    ) {
        for pending in self.admission_queue.take(matches) {
            self.admit(pending, None, ctx);
        }
    }

    /// `live_session` has just passed a liveness probe, so a conflict with it is final.
    fn admit(
        &mut self,
        pending: PendingAdmission,
        live_session: Option<SessionId>,
        ctx: &mut Context<'_>,
    ) {
        if !self.ensure_ready(ctx) {
            // An earlier request started an unload, which would silently drop a client admitted
            // now.
            self.enqueue_admission(pending.session, pending.request, WaitsFor::Log, ctx);
            return self.open_if_needed(ctx);
        }
        match pending.request {
            AdmissionRequest::Producer(add) => {
                self.admit_producer(pending.session, add, live_session, ctx)
            }
            AdmissionRequest::Consumer(add) => {
                self.admit_consumer(pending.session, add, live_session, ctx)
            }
            AdmissionRequest::Open { request_id, .. } => {
                self.send_prepared(pending.session, request_id, ctx)
            }
            AdmissionRequest::Admin { request_id, op, .. } => {
                self.handle_admin_op(pending.session, request_id, op, ctx);
            }
        }
    }

    /// Handles CLOSE_PRODUCER for a producer that is still pending.
    pub(crate) fn cancel_producer(&mut self, client_key: ClientKey, ctx: &mut Context<'_>) {
        let waiting = self
            .admission_queue
            .take(|pending| pending.producer_key() == Some(client_key));
        let candidate = self.drop_candidate(|other| other == client_key, ctx);
        for pending in waiting.into_iter().chain(candidate) {
            pending.reject(
                ErrorCode::ServiceNotReady,
                "The producer was closed before it was created",
                ctx,
            );
        }
    }

    /// Handles CLOSE_CONSUMER for a consumer that is still pending.
    pub(crate) fn cancel_consumer(&mut self, client_key: ClientKey, ctx: &mut Context<'_>) {
        for pending in self
            .admission_queue
            .take(|pending| pending.consumer_key() == Some(client_key))
        {
            pending.reject(
                ErrorCode::ServiceNotReady,
                "The consumer was closed before it was created",
                ctx,
            );
        }
    }

    pub(crate) fn reject_pending_admissions(
        &mut self,
        code: ErrorCode,
        message: &str,
        ctx: &mut Context<'_>,
    ) {
        for pending in self.admission_queue.take(|_| true) {
            pending.reject(code, message, ctx);
        }
        self.admission_queue.probes.clear();
        self.reject_candidate(code, message, ctx);
    }
}
