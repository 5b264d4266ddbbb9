//! Requests that need an open log. They are validated first, and queued while the topic loads.

use super::Lifecycle;
use crate::admission_queue::{
    AdmissionRequest, PendingAdmission, WaitsFor, enqueue_admission, reject_admissions,
};
use crate::config::TopicConfig;
use crate::context::{Caller, Context, broker_error};
use crate::publish::admission::validate_producer;
use crate::subscription::admission::{adapt_for_non_persistent, validate_consumer};
use hulse_events::{AddConsumer, AddProducer, AdminOp, BrokerError, ErrorCode};
use hulse_model::{Instant, RequestId, SessionId};

impl Lifecycle {
    /// Handles PARTITIONED_METADATA and LOOKUP, which do not load the topic.
    pub(crate) fn handle_lookup(
        &mut self,
        session: SessionId,
        request_id: RequestId,
        may_create: bool,
        ctx: &mut Context<'_>,
    ) {
        self.lookups
            .start_lookup(session, request_id, may_create, ctx);
    }

    /// Opens the topic ahead of the schema check for a producer or consumer.
    pub(crate) fn prepare(
        &mut self,
        session: SessionId,
        request_id: RequestId,
        may_create: bool,
        ctx: &mut Context<'_>,
    ) {
        self.retained.set_inactivity(None);
        let request = AdmissionRequest::Open {
            request_id,
            may_create,
        };
        let checked = self.check_available(ctx.config);
        self.submit(session, request, checked, ctx);
    }

    /// Handles PRODUCER.
    pub(crate) fn add_producer(
        &mut self,
        session: SessionId,
        add: Box<AddProducer>,
        ctx: &mut Context<'_>,
    ) {
        let client_key = (session, add.producer_id);
        let is_granting = self
            .loaded()
            .is_some_and(|loaded| loaded.is_granting_to(client_key));
        let checked = match ctx.admissions.has_producer(client_key) || is_granting {
            true => Err(already_pending("Producer", add.producer_id)),
            false => self
                .check_prepared(add.prepared_at, ctx.config)
                .and_then(|()| {
                    validate_producer(&add).map_err(|(code, text)| broker_error(code, text))
                }),
        };
        self.submit(session, AdmissionRequest::Producer(add), checked, ctx);
    }

    /// Handles SUBSCRIBE.
    pub(crate) fn add_consumer(
        &mut self,
        session: SessionId,
        mut add: Box<AddConsumer>,
        ctx: &mut Context<'_>,
    ) {
        adapt_for_non_persistent(ctx.config, &mut add);
        let checked = match ctx.admissions.has_consumer((session, add.consumer_id)) {
            true => Err(already_pending("Consumer", add.consumer_id)),
            false => self
                .check_prepared(add.prepared_at, ctx.config)
                .and_then(|()| validate_consumer(&add, ctx)),
        };
        self.submit(session, AdmissionRequest::Consumer(add), checked, ctx);
    }

    /// Runs an admin operation, opening the topic first if necessary.
    pub(crate) fn handle_admin_op(
        &mut self,
        session: SessionId,
        request_id: RequestId,
        op: Box<AdminOp>,
        ctx: &mut Context<'_>,
    ) {
        let caller = Caller::admin(session, request_id);
        if let Err(error) = self.check_available(ctx.config) {
            return caller.respond(Err(error), ctx);
        }
        if let AdminOp::UnloadUnused { must_be_inactive } = *op {
            return self.unload_unused(session, request_id, must_be_inactive, ctx);
        }
        let is_ready = self
            .loaded_mut()
            .is_some_and(|loaded| loaded.ensure_ready(ctx));
        let is_topic_explain = matches!(
            *op,
            AdminOp::Explain {
                subscription: None,
                ..
            }
        );
        if !is_ready && is_topic_explain && ctx.admissions.has_waiting_producers() {
            // The caller may be asking precisely because the topic does not open.
            let result = self.inspect(ctx.config, |topic| topic.explain(None, None, ctx));
            return caller.respond(Ok(result), ctx);
        }
        let since = ctx.now.instant;
        self.submit(
            session,
            AdmissionRequest::Admin {
                request_id,
                op,
                since,
            },
            Ok(()),
            ctx,
        );
    }

    /// Also fails if the client's schema may have been checked against a topic that was deleted since.
    fn check_prepared(
        &self,
        prepared_at: Option<Instant>,
        config: &TopicConfig,
    ) -> Result<(), BrokerError> {
        self.check_available(config)?;
        let is_reloaded = !self.is_open() || self.loaded_at > prepared_at;
        if prepared_at.is_some() && is_reloaded {
            let text = format!(
                "{} was unloaded during the schema check; try again",
                config.name
            );
            return Err(broker_error(ErrorCode::ServiceNotReady, text));
        }
        Ok(())
    }

    /// Fails if the topic's domain is disabled or the topic is being deleted.
    fn check_available(&self, config: &TopicConfig) -> Result<(), BrokerError> {
        let error = config
            .domain_disabled_error()
            .or_else(|| self.deletion_error(config));
        error.map_or(Ok(()), Err)
    }

    /// Rejects a request that failed its checks. Otherwise admits it, or queues it and loads the
    /// topic.
    pub(crate) fn submit(
        &mut self,
        session: SessionId,
        request: AdmissionRequest,
        checked: Result<(), BrokerError>,
        ctx: &mut Context<'_>,
    ) {
        let pending = PendingAdmission::new(session, request);
        if let Err(error) = checked {
            return pending.reject(error.code, &error.message, ctx);
        }
        if let Some(loaded) = self.loaded_mut() {
            return loaded.admit(pending, None, ctx);
        }
        enqueue_admission(session, pending.request, WaitsFor::Log, ctx);
        self.open_if_needed(ctx);
    }

    /// Rejects all requests that are waiting for admission.
    pub(crate) fn reject_pending_admissions(
        &mut self,
        code: ErrorCode,
        message: &str,
        ctx: &mut Context<'_>,
    ) {
        match self.loaded_mut() {
            Some(loaded) => loaded.reject_pending_admissions(code, message, ctx),
            None => reject_admissions(code, message, ctx),
        }
    }
}

fn already_pending(client: &str, id: u64) -> BrokerError {
    let text = format!("{client} {id} is already being created on the connection");
    broker_error(ErrorCode::ServiceNotReady, text)
}
