//! Producers and consumers that wait to be admitted: for the log, for a place that is taken, for a new subscription.

use crate::Topic;
use crate::context::{ClientKey, Context, broker_error};
use crate::why::opening::explain_open_error;
use hulse_events::{AddConsumer, AddProducer, AdminOp, ErrorCode, SessionEvent};
use hulse_model::{Instant, RequestId, SessionId};
use std::collections::BTreeMap;

/// Somebody who waits.
#[derive(Debug)]
pub(crate) struct PendingAdmission {
    pub session: SessionId,
    pub request: AdmissionRequest,
    pub waits_for: WaitsFor,
}

/// What it wants to be.
#[derive(Debug)]
pub(crate) enum AdmissionRequest {
    Producer(Box<AddProducer>),
    Consumer(Box<AddConsumer>),
    /// Only that the topic is open.
    Open {
        request_id: RequestId,
        may_create: bool,
    },
    /// Something done to the topic.
    Admin {
        request_id: RequestId,
        op: Box<AdminOp>,
        /// When it began to wait.
        since: Instant,
    },
}

/// What it waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum WaitsFor {
    /// How old the oldest message is that was not acknowledged.
    BacklogAge,
    /// The log to be open.
    Log,
    /// The end of the appends that were under way when one failed.
    Unfencing,
    /// The first record of this subscription's cursor.
    Subscription(String),
    /// Whether the session that has the place it wants is alive.
    Probe(SessionId),
    /// The sequence ids of all producers to be known.
    Deduplication,
    /// What the last producer of its name has sent to be on disk: it is told how far that got.
    PreviousProducer,
    /// The topic for itself. It was told that it has to wait.
    Exclusive,
}

impl WaitsFor {
    /// The answer to appends.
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

    /// Of the request by which a client wants to use the topic.
    pub fn request_id(&self) -> Option<RequestId> {
        match &self.request {
            AdmissionRequest::Producer(add) => Some(add.request_id),
            AdmissionRequest::Consumer(add) => Some(add.request_id),
            AdmissionRequest::Open { request_id, .. } => Some(*request_id),
            AdmissionRequest::Admin { .. } => None,
        }
    }

    /// By which a producer wants to be known.
    pub fn producer_name(&self) -> Option<&str> {
        match &self.request {
            AdmissionRequest::Producer(add) => add.name.as_deref(),
            AdmissionRequest::Consumer(_)
            | AdmissionRequest::Open { .. }
            | AdmissionRequest::Admin { .. } => None,
        }
    }

    /// Waits because this producer name is taken.
    pub fn conflicts_on_producer_name(&self, name: &str) -> bool {
        self.producer_name() == Some(name) && matches!(self.waits_for, WaitsFor::Probe(_))
    }

    /// Waits because this subscription has a consumer.
    pub fn conflicts_on_subscription(&self, subscription: &str) -> bool {
        let named = matches!(&self.request, AdmissionRequest::Consumer(add) if add.subscription == subscription);
        named && matches!(self.waits_for, WaitsFor::Probe(_))
    }

    /// Whether the topic may be made for it.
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

    /// Whether it is nothing but to make the topic.
    pub fn is_create_request(&self) -> bool {
        matches!(&self.request, AdmissionRequest::Admin { op, .. } if **op == AdminOp::CreateNonPersistent)
    }

    /// Since when it waits to hear why something waits, and under which number, if it asks that.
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

    /// Says no.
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

/// Who waits, in the order they came, and who was asked whether they live.
#[derive(Debug, Default)]
pub(crate) struct AdmissionQueue {
    list: Vec<PendingAdmission>,
    /// Sessions that were asked, with the token they will echo.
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

    /// Somebody waits for the topic to be free of others.
    pub fn has_exclusive_waiter(&self) -> bool {
        self.list
            .iter()
            .any(|pending| pending.waits_for == WaitsFor::Exclusive)
    }

    /// Takes out who waits longest for the topic to be free of others.
    pub fn take_first_for_exclusive(&mut self) -> Option<PendingAdmission> {
        let first = self
            .list
            .iter()
            .position(|pending| pending.waits_for == WaitsFor::Exclusive)?;
        Some(self.list.remove(first))
    }

    /// Takes out those that match, in the order they came.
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
    /// Somebody with a schema is about to come.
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

    /// Somebody has to wait; no more than a bounded number may. Whether it does.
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
                "{}: {} producers and consumers wait to be admitted already; try again later",
                self.name,
                self.admission_queue.len()
            );
            pending.reject(ErrorCode::ServiceNotReady, &text, ctx);
            return false;
        }
        self.admission_queue.list.push(pending);
        true
    }

    /// Somebody has to wait until it is known whether the session that has its place is alive.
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

    /// A session that was asked is alive: who wants a place that it still has is refused.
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

    /// A session is gone: so are its newcomers and the probe of it.
    pub(crate) fn drop_admissions_of(&mut self, session: SessionId) {
        self.admission_queue.probes.remove(&session);
        drop(
            self.admission_queue
                .take(|pending| pending.session == session),
        );
    }

    /// What some waited for has come.
    pub(crate) fn retry_admissions(
        &mut self,
        matches: impl Fn(&PendingAdmission) -> bool,
        ctx: &mut Context<'_>,
    ) {
        for pending in self.admission_queue.take(matches) {
            self.admit(pending, None, ctx);
        }
    }

    /// `alive`: a session known to be alive, whose places are not up for grabs.
    fn admit(
        &mut self,
        pending: PendingAdmission,
        live_session: Option<SessionId>,
        ctx: &mut Context<'_>,
    ) {
        if !self.ensure_ready(ctx) {
            // Somebody before him had the topic unloaded: he would be in a topic that forgets everybody.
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

    /// CLOSE_PRODUCER for one that waits: it is not admitted.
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

    /// CLOSE_CONSUMER for one that waits: it is not admitted.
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

    /// Nobody who waits will be admitted.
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
