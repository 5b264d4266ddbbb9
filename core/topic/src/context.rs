//! The context for handling one input: the current time, the effect list and pending operations.

use crate::admission_queue::AdmissionQueue;
use crate::backlog::age_search::AgeSearch;
use crate::backlog::size_scan::SizeScan;
use crate::compaction::stats::CompactionStats;
use crate::config::TopicConfig;
use crate::properties::PropertyChanges;
use crate::rate_limiter::RateLimiter;
use crate::stats::storage::{PerMinute, StorageStats};
use crate::stats::unloaded::TopicTotals;
use crate::subscription::admin::AdminTimeSearch;
use crate::subscription::analysis::Analysis;
use crate::subscription::recount::Recount;
use crate::subscription::subscribe_limits::SubscribeRateLimiter;
use crate::{TopicEffect, TopicSettings};
use hulse_chunks::{ChunkIndex, Wanted};
use hulse_collections::SmallMap;
use hulse_cursor::{Cursor, EntryRanges};
use hulse_events::dead_letter::DeadLetterReport;
use hulse_events::{
    AdminResult, BrokerError, ErrorCode, LogError, LogRequest, SessionEvent, StoredEntry, ToSession,
};
use hulse_model::{ConsumerId, Instant, Now, Position, RequestId, SessionId};
use hulse_replicated_subscriptions::SnapshotController;
use hulse_warnings::{Code, Observation, Warning};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Identifies a producer or consumer by its session and its id within that session.
pub(crate) type ClientKey = (SessionId, u64);

/// The operations that wait for a reply. All are abandoned when the log is closed.
#[derive(Debug, Default)]
pub(crate) struct InFlight {
    /// The subscription that issued each read.
    pub reads: SmallMap<u64, Arc<str>>,
    /// The subscription that issued each dead-letter request.
    pub dead_letters: BTreeMap<u64, Arc<str>>,
    /// How long closing the log waits for dead-letter responses.
    pub dead_letters_until: Option<Instant>,
    /// The responses to admin requests that wait for a cursor write, unless they are `Done`.
    pub reports: BTreeMap<(SessionId, RequestId), Box<DeadLetterReport>>,
    /// Other log operations.
    pub pending_ops: BTreeMap<u64, PendingOp>,
}

impl InFlight {
    /// Fails the admin operations among them.
    pub fn fail_all(self, reason: &str, ctx: &mut Context<'_>) {
        for op in self.pending_ops.into_values() {
            let callers = match op {
                PendingOp::AdminTimeSearch(search) => vec![search.caller],
                PendingOp::Analysis(analysis) => vec![analysis.caller],
                PendingOp::Recount(recount) => recount.callers,
                PendingOp::AdminRead(caller)
                | PendingOp::Trim(caller)
                | PendingOp::WriteCheck(caller)
                | PendingOp::Properties(caller, _) => vec![caller],
                PendingOp::SeekSearch(_)
                | PendingOp::LastMessageId
                | PendingOp::Markers(..)
                | PendingOp::BacklogAge(_)
                | PendingOp::SizeScan(_)
                | PendingOp::DeadLetterScan(_)
                | PendingOp::AgeSearch(..) => continue,
            };
            for caller in callers {
                caller.reject(ErrorCode::ServiceNotReady, reason, ctx);
            }
        }
    }
}

/// Operation ids, counters and rate limiters. They outlive an unload, so that reloading a topic
/// neither reuses an id nor resets a limit.
#[derive(Debug, Default)]
pub(crate) struct SharedState {
    last_op_id: u64,
    /// Replies up to this id belong to a log that was closed or lost.
    pub last_stale_op_id: u64,
    pub totals: TopicTotals,
    /// Number of backlog evictions by size and by age.
    pub evictions: (u64, u64),
    /// Allocated when the topic first has to do with offloading.
    pub offload: Option<Box<hulse_events::offload::OffloadStats>>,
    /// Allocated by the first append or read.
    pub storage: Option<Box<PerMinute<StorageStats>>>,
    /// Allocated once the topic is compacted.
    pub compaction: Option<Box<CompactionStats>>,
    /// Allocated once the topic has to do with replicated subscriptions.
    pub snapshots: Option<Box<SnapshotController>>,
    pub publish_limiter: RateLimiter,
    pub subscribe_limiter: SubscribeRateLimiter,
    /// The dispatch rate limiter of all subscriptions together.
    pub dispatch_limiter: RateLimiter,
    /// The subscription that last used the topic's dispatch rate. The others go first next time.
    pub last_dispatched: Option<Arc<str>>,
    /// A subscription tracks enough delayed messages for another index bucket.
    pub should_index_delayed: bool,
    /// The latest delivery time (Unix milliseconds) of any message dispatched since the topic last
    /// had no consumers.
    pub delivered_until: u64,
    /// Dispatch has stopped at this chunk until the topic's index has it.
    pub unknown_chunk: Option<Box<StoredEntry>>,
    /// A cursor moves once the index has read this.
    pub wanted_chunks: Option<Box<Wanted>>,
    /// The effects have a warning of mixed keys, of whose producer dispatch knows only the name.
    pub has_undescribed_producer: bool,
}

/// The purpose of a log operation in flight.
#[derive(Debug)]
pub(crate) enum PendingOp {
    /// A search by time for this subscription's seek.
    SeekSearch(Arc<str>),
    LastMessageId,
    /// A look for markers in this subscription's backlog, from this entry on.
    Markers(Arc<str>, Position),
    AdminTimeSearch(Box<AdminTimeSearch>),
    AdminRead(Caller),
    Analysis(Box<Analysis>),
    /// Reads the age of the oldest unacknowledged entry.
    BacklogAge(Position),
    /// Reads the entries from here on into the index of dead letters.
    DeadLetterScan(Position),
    /// A search for entries past the TTL or the age quota.
    AgeSearch(Box<AgeSearch>),
    /// A search for the entries beyond the size quota.
    SizeScan(Box<SizeScan>),
    Recount(Box<Recount>),
    /// An admin trim.
    Trim(Caller),
    /// An admin client's check of the stores.
    WriteCheck(Caller),
    /// An admin write of topic properties.
    Properties(Caller, PropertyChanges),
}

/// A consumer or admin client waiting for a response.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Caller {
    pub client_key: ClientKey,
    pub request_id: RequestId,
}

/// The consumer id that admin operations use on code paths shared with consumers. It cannot
/// collide, because admin sessions have no consumers.
pub(crate) const NO_CONSUMER: ConsumerId = u64::MAX;

impl Caller {
    pub fn admin(session: SessionId, request_id: RequestId) -> Caller {
        Caller::consumer(session, NO_CONSUMER, request_id)
    }

    pub fn consumer(session: SessionId, consumer_id: ConsumerId, request_id: RequestId) -> Caller {
        Caller {
            client_key: (session, consumer_id),
            request_id,
        }
    }

    /// Sends the result of an admin operation.
    pub fn respond(self, result: Result<AdminResult, BrokerError>, ctx: &mut Context<'_>) {
        let request_id = self.request_id;
        ctx.send_event(
            self.client_key.0,
            SessionEvent::AdminDone { request_id, result },
        );
    }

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
    pub fn new(base: u64, settings: &TopicSettings) -> SharedState {
        SharedState {
            last_op_id: base,
            last_stale_op_id: base,
            publish_limiter: RateLimiter::new(settings.publish_rate),
            dispatch_limiter: RateLimiter::new(settings.dispatch_rate),
            ..SharedState::default()
        }
    }
}

/// Passed to every handler while one input is processed.
pub(crate) struct Context<'a> {
    pub now: Now,
    pub effects: &'a mut Vec<TopicEffect>,
    pub config: &'a TopicConfig,
    pub shared: &'a mut SharedState,
    pub in_flight: &'a mut InFlight,
    pub admissions: &'a mut AdmissionQueue,
    /// Another input of the same run follows: see [`crate::Topic::handle_stored_in_run`].
    pub run_continues: bool,
    /// A read that starts now is for consumers that were waiting for new entries.
    pub is_tailing: bool,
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

    /// Sends a read whose result goes to this subscription, and returns its id.
    pub fn read_for(&mut self, name: &Arc<str>, request: impl FnOnce(u64) -> LogRequest) -> u64 {
        let op_id = self.next_op_id();
        self.in_flight.reads.insert(op_id, Arc::clone(name));
        self.send_log_request(request(op_id));
        op_id
    }

    /// The storage statistics of the current minute.
    pub fn storage_stats(&mut self) -> &mut StorageStats {
        self.shared
            .storage
            .get_or_insert_default()
            .current(self.now.instant)
    }

    /// The state of replicated subscriptions. From now on, messages trigger snapshots.
    pub fn snapshots(&mut self) -> &mut SnapshotController {
        self.shared.snapshots.get_or_insert_default()
    }

    /// Says whether the topic can be served, and if not, why.
    pub fn end_load(&mut self, problem: Option<String>) {
        let failure = problem.map(|it| (it, self.now.instant));
        self.effects.push(TopicEffect::LoadEnded(failure));
    }

    /// Logs a message for the operator.
    pub fn report(&mut self, text: String) {
        self.effects.push(TopicEffect::Report { text });
    }

    /// Reports a mistake.
    pub fn raise(&mut self, warning: Warning) {
        self.observe(Observation::Raised(warning));
    }

    /// Takes back the warnings that match this one.
    pub fn withdraw(&mut self, warning: Warning) {
        self.observe(Observation::Withdrawn(warning));
    }

    pub fn observe(&mut self, observation: Observation) {
        self.effects
            .push(TopicEffect::Warning(Box::new(observation)));
    }

    /// Counts a warning again if it was just raised, and returns whether it was. That spares a run of
    /// deliveries an allocation for each.
    pub fn repeat(&mut self, code: Code, subscription: &str) -> bool {
        if let Some(TopicEffect::Warning(last)) = self.effects.last_mut()
            && let Observation::Raised(warning) = &mut **last
            && warning.code == code
            && warning.subscription.as_deref() == Some(subscription)
        {
            warning.count += 1;
            return true;
        }
        false
    }
}

impl Context<'_> {
    /// Whether a cursor must not move here yet, because the index may lack a message that it would cut.
    /// The index then looks for those, and drives the subscriptions and the admissions again.
    pub fn must_look_around(
        &mut self,
        target: Position,
        index: Option<&ChunkIndex>,
        ranges: &EntryRanges,
    ) -> bool {
        let is_unknown = index.is_some_and(|it| !it.knows(target, ranges));
        if is_unknown {
            self.shared.wanted_chunks = Some(Box::new(Wanted::Around(target)));
        }
        is_unknown
    }

    /// Like [`Self::must_look_around`], for a cumulative ack of entries that dispatch has not read.
    pub fn must_scan_for_ack(
        &mut self,
        cursor: &Cursor,
        target: Position,
        index: Option<&ChunkIndex>,
        ranges: &EntryRanges,
    ) -> bool {
        let after = cursor.mark_delete();
        let Some(wanted) = index.and_then(|it| it.wanted_for_ack(after, target, ranges)) else {
            return false;
        };
        self.shared.wanted_chunks = Some(Box::new(wanted));
        true
    }
}

impl hulse_chunks::Host for Context<'_> {
    fn chunks_kept(&self) -> usize {
        self.config.settings.chunks_kept
    }

    fn timeout(&self) -> std::time::Duration {
        self.config.settings.chunked_message_timeout
    }
}

impl hulse_checkpoint::Host for Context<'_> {
    fn time(&self) -> Now {
        self.now
    }

    fn log(&mut self, request: impl FnOnce(u64) -> LogRequest) -> u64 {
        let op_id = self.next_op_id();
        self.send_log_request(request(op_id));
        op_id
    }

    fn warn(&mut self, text: String) {
        self.report(format!("{}: {text}", self.config.name));
    }
}

/// Shorthand for `BrokerError::new`.
pub(crate) fn broker_error(code: ErrorCode, message: impl Into<String>) -> BrokerError {
    BrokerError::new(code, message)
}

pub(crate) fn persistence_error(error: &LogError) -> BrokerError {
    broker_error(ErrorCode::PersistenceError, error.to_string())
}
