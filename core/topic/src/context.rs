//! One input being handled: the time, the list of effects, and the next ticket.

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

/// A producer or consumer of a topic: its session, and its id there.
pub(crate) type ClientKey = (SessionId, u64);

/// Tickets for the log, and who asked with those of reads.
#[derive(Debug, Default)]
pub(crate) struct SharedState {
    last_op_id: u64,
    /// Reads under way: the subscription that asked. One per subscription.
    pub reads: SmallMap<u64, Arc<str>>,
    /// Entries on their way to dead-letter topics: the subscription that gave each up.
    pub dead_letters: BTreeMap<u64, Arc<str>>,
    /// How long the closing of the log waits for them.
    pub dead_letters_until: Option<Instant>,
    /// Reads under way that look for something.
    pub pending_ops: BTreeMap<u64, PendingOp>,
    /// What all subscriptions together may deliver.
    pub dispatch_limiter: RateLimiter,
    /// Who delivered last, where that is limited: the others come before it next.
    pub last_dispatched: Option<Arc<str>>,
    /// A subscription has set aside enough delayed messages for another bucket of the index.
    pub should_index_delayed: bool,
    /// The latest time that a message named which was delivered as due since anybody consumes, milliseconds since 1970.
    pub delivered_until: u64,
}

/// What a read looks for.
#[derive(Debug)]
pub(crate) enum PendingOp {
    /// Where a time begins, for this subscription's seek.
    SeekSearch(Arc<str>),
    /// The last message.
    LastMessageId,
    /// Where a time begins, for a task.
    AdminTimeSearch(Box<AdminTimeSearch>),
    /// One entry, for a task.
    AdminRead(Caller),
    /// How old this entry is, which somebody has not acknowledged for longest.
    BacklogAge(Position),
    /// Where entries begin that are not too old.
    AgeSearch(Box<AgeSearch>),
    /// The sequence ids of producers.
    DeduplicationReplay,
    /// How many messages there are, for a task.
    Recount(Box<Recount>),
    /// Not a read: a trim that somebody waits for.
    Trim(Caller),
    /// No read: properties of the topic on their way to the disk, for a task.
    Properties(Caller, PropertyChanges),
}

/// A consumer that waits for the answer to a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Caller {
    pub client_key: ClientKey,
    pub request_id: RequestId,
}

impl Caller {
    /// Says no.
    pub fn reject(self, code: ErrorCode, text: impl Into<String>, ctx: &mut Context<'_>) {
        let event = SessionEvent::RequestRejected {
            request_id: self.request_id,
            error: broker_error(code, text),
        };
        ctx.send_event(self.client_key.0, event);
    }

    /// Nobody sits there, in Pulsar's words.
    pub fn reject_unknown_consumer(self, ctx: &mut Context<'_>) {
        self.reject(ErrorCode::MetadataError, "Consumer not found", ctx);
    }
}

impl SharedState {
    /// Counts tickets from here.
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

/// What everybody needs while one input is handled.
pub(crate) struct Context<'a> {
    pub now: Now,
    pub effects: &'a mut Vec<TopicEffect>,
    pub shared: SharedState,
}

impl Context<'_> {
    /// A ticket never used before by this topic.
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

    /// Something an operator should read.
    pub fn report(&mut self, text: String) {
        self.effects.push(TopicEffect::Report { text });
    }
}

/// A refusal in one word less.
pub(crate) fn broker_error(code: ErrorCode, message: impl Into<String>) -> BrokerError {
    BrokerError::new(code, message)
}
