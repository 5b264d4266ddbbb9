//! The context for handling one input: the current time, the effect list and pending operations.

use crate::TopicEffect;
use crate::admin::AdminTimeSearch;
use crate::age_search::AgeSearch;
use crate::properties::PropertyChanges;
use crate::rate_limiter::RateLimiter;
use crate::recount::Recount;
use hulse_collections::SmallMap;
use hulse_events::{BrokerError, ErrorCode, LogRequest, SessionEvent, ToSession};
use hulse_model::{Instant, Now, Position, RequestId, SessionId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Identifies a producer or consumer by its session and its id within that session.
pub(crate) type ClientKey = (SessionId, u64);

/// Mutable state shared by a topic and its subscriptions: operation ids, pending operations and
/// dispatch limits.
#[derive(Debug, Default)]
pub(crate) struct SharedState {
    last_op_id: u64,
    /// The subscription that issued each read in flight.
    pub reads: SmallMap<u64, Arc<str>>,
    /// The subscription that issued each dead-letter request in flight.
    pub dead_letters: BTreeMap<u64, Arc<str>>,
    /// How long closing the log waits for dead-letter responses.
    pub dead_letters_until: Option<Instant>,
    /// Other log operations in flight.
    pub pending_ops: BTreeMap<u64, PendingOp>,
    /// The topic's dispatch rate limiter.
    pub dispatch_limiter: RateLimiter,
    /// The subscription that last used the topic's dispatch rate. The others go first next time.
    pub last_dispatched: Option<Arc<str>>,
    /// A subscription tracks enough delayed messages for another index bucket.
    pub should_index_delayed: bool,
    /// The latest delivery time (Unix milliseconds) of any message dispatched since the topic last
    /// had no consumers.
    pub delivered_until: u64,
}

/// The purpose of a log operation in flight.
#[derive(Debug)]
pub(crate) enum PendingOp {
    /// A search by time for this subscription's seek.
    SeekSearch(Arc<str>),
    LastMessageId,
    AdminTimeSearch(Box<AdminTimeSearch>),
    AdminRead(Caller),
    /// Reads the age of the oldest unacknowledged entry.
    BacklogAge(Position),
    /// A search for entries past the TTL or the age quota.
    AgeSearch(Box<AgeSearch>),
    DeduplicationReplay,
    Recount(Box<Recount>),
    /// An admin trim.
    Trim(Caller),
    /// An admin write of topic properties.
    Properties(Caller, PropertyChanges),
}

/// A consumer or admin client waiting for a response.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Caller {
    pub client_key: ClientKey,
    pub request_id: RequestId,
}

impl Caller {
    /// Responds with an error.
    pub fn reject(self, code: ErrorCode, text: impl Into<String>, ctx: &mut Context<'_>) {
        let event = SessionEvent::RequestRejected {
            request_id: self.request_id,
            error: broker_error(code, text),
        };
        ctx.send_event(self.client_key.0, event);
    }

    /// Responds with Pulsar's error for an unknown consumer.
    pub fn reject_unknown_consumer(self, ctx: &mut Context<'_>) {
        self.reject(ErrorCode::MetadataError, "Consumer not found", ctx);
    }
}

impl SharedState {
    /// Operation ids start after `base`.
    pub fn new(base: u64, dispatch_limiter: RateLimiter) -> SharedState {
        SharedState {
            last_op_id: base,
            reads: SmallMap::default(),
            dead_letters: BTreeMap::new(),
            dead_letters_until: None,
            pending_ops: BTreeMap::new(),
            dispatch_limiter,
            last_dispatched: None,
            should_index_delayed: false,
            delivered_until: 0,
        }
    }
}

/// Passed to every handler while one input is processed.
pub(crate) struct Context<'a> {
    pub now: Now,
    pub effects: &'a mut Vec<TopicEffect>,
    pub shared: SharedState,
}

impl Context<'_> {
    /// Returns an operation id that this topic has not used before.
    pub fn next_op_id(&mut self) -> u64 {
        self.shared.last_op_id += 1;
        self.shared.last_op_id
    }

    pub fn send_event(&mut self, session: SessionId, event: SessionEvent) {
        self.effects
            .push(TopicEffect::Event(ToSession { session, event }));
    }

    pub fn send_log_request(&mut self, request: LogRequest) {
        self.effects.push(TopicEffect::Log(request));
    }

    /// Logs a message for the operator.
    pub fn report(&mut self, text: String) {
        self.effects.push(TopicEffect::Report { text });
    }
}

/// Shorthand for `BrokerError::new`.
pub(crate) fn broker_error(code: ErrorCode, message: impl Into<String>) -> BrokerError {
    BrokerError::new(code, message)
}
