//! Producers, consumers and admin operations waiting for admission: for the log to open, a conflict
//! to resolve or a subscription to be created.

use crate::context::{ClientKey, Context, broker_error};
use crate::stats::why::opening::explain_open_error;
use hulse_events::transactions::TxnRequest;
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
    /// The index of the topic's dead letters.
    DeadLetterIndex,
    /// The log to be open.
    Log,
    /// Completion of the appends that were in flight when one failed.
    Unfencing,
    /// The log's check of its stores, after a failed append.
    WriteCheck,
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
    /// A request that has just arrived.
    pub fn new(session: SessionId, request: AdmissionRequest) -> PendingAdmission {
        PendingAdmission {
            session,
            request,
            waits_for: WaitsFor::Log,
        }
    }

    pub fn is_producer(&self) -> bool {
        matches!(self.request, AdmissionRequest::Producer(_))
    }

    pub fn is_unencrypted_producer(&self) -> bool {
        matches!(&self.request, AdmissionRequest::Producer(add) if !add.encrypted)
    }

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
            AdmissionRequest::Admin { op, .. } => matches!(
                **op,
                AdminOp::Subscribe { .. }
                    | AdminOp::Transaction(TxnRequest::Connect { .. } | TxnRequest::Begin { .. })
            ),
        }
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
                schema_updates_disabled: false,
                schema_validation_enforced: false,
                schema_strategy: None,
                at: None,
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

    /// Whether any producer is waiting for admission.
    pub fn has_waiting_producers(&self) -> bool {
        self.list.iter().any(PendingAdmission::is_producer)
    }

    /// Removes the request of this producer.
    pub fn take_producer(&mut self, client_key: ClientKey) -> Vec<PendingAdmission> {
        self.take(|pending| pending.producer_key() == Some(client_key))
    }

    /// Removes the requests that waited for this liveness probe. A stale token matches none.
    pub fn take_probed(&mut self, session: SessionId, token: u64) -> Vec<PendingAdmission> {
        if self.probes.get(&session) != Some(&token) {
            return Vec::new();
        }
        self.probes.remove(&session);
        self.take(|pending| pending.waits_for == WaitsFor::Probe(session))
    }

    /// Drops the queued requests and the probe of a closed session.
    pub fn remove_session(&mut self, session: SessionId) {
        self.probes.remove(&session);
        self.list.retain(|pending| pending.session != session);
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

/// Queues a request. Rejects it and returns false if the queue is full.
pub(crate) fn enqueue_admission(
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
    if ctx.admissions.len() >= ctx.config.settings.pending_admissions_max {
        let text = format!(
            "{}: {} producers and consumers are already waiting for admission; try again later",
            ctx.config.name,
            ctx.admissions.len()
        );
        pending.reject(ErrorCode::ServiceNotReady, &text, ctx);
        return false;
    }
    ctx.admissions.list.push(pending);
    true
}

/// Queues a request until the conflicting session `owner` is known to be alive or gone.
pub(crate) fn wait_for_probe(
    session: SessionId,
    request: AdmissionRequest,
    owner: SessionId,
    ctx: &mut Context<'_>,
) {
    enqueue_admission(session, request, WaitsFor::Probe(owner), ctx);
    let probed = ctx.admissions.probes.contains_key(&owner);
    let waited_for = ctx
        .admissions
        .list
        .iter()
        .any(|pending| pending.waits_for == WaitsFor::Probe(owner));
    if !probed && waited_for {
        let token = ctx.next_op_id();
        ctx.admissions.probes.insert(owner, token);
        ctx.send_event(
            owner,
            SessionEvent::CheckLiveness {
                topic: ctx.config.name.clone(),
                token,
            },
        );
    }
}

/// Handles CLOSE_CONSUMER for a consumer that is still pending.
pub(crate) fn cancel_consumer(client_key: ClientKey, ctx: &mut Context<'_>) {
    for pending in ctx
        .admissions
        .take(|pending| pending.consumer_key() == Some(client_key))
    {
        pending.reject(
            ErrorCode::ServiceNotReady,
            "The consumer was closed before it was created",
            ctx,
        );
    }
}

/// Rejects all queued requests.
pub(crate) fn reject_admissions(code: ErrorCode, message: &str, ctx: &mut Context<'_>) {
    for pending in ctx.admissions.take(|_| true) {
        pending.reject(code, message, ctx);
    }
    ctx.admissions.probes.clear();
}

/// Rejects a pending producer for which CLOSE_PRODUCER has arrived.
pub(crate) fn reject_closed_producer(pending: PendingAdmission, ctx: &mut Context<'_>) {
    let text = "The producer was closed before it was created";
    pending.reject(ErrorCode::ServiceNotReady, text, ctx);
}
