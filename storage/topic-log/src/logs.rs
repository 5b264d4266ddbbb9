//! All topic logs of one shard.
//!
//! The operation id sent to a store identifies its origin. The upper half is the log number (not
//! reused, bit 63 clear) and the lower half the call id, in which bit 31 marks a read. Log number 0
//! is reserved: its lower half identifies a `Find` and one of its three nodes.

mod abandon;
mod compactions;
mod driver;
mod existence;
mod offload;
mod prefetch;
mod reads;
mod runs;

use crate::cache::TailCache;
use crate::cache::demand::Demand;
use crate::error_reply;
use crate::find::Find;
use crate::read::Read;
use crate::retention::{RetentionPolicies, RetentionScope};
use crate::settings::{Settings, Stats};
use bytes::Bytes;
use hulse_collections::{SegmentedMap, SmallQueue};
use hulse_events::log::OpId;
use hulse_events::{LogError, LogReply, LogRequest, Policies};
use hulse_ledger_store::{LedgerReply, LedgerRequest};
use hulse_managed_ledger::offload::OffloadRequest;
use hulse_managed_ledger::{ManagedLedger, StoreReply};
use hulse_metadata_store::{MetadataReply, MetadataRequest};
use hulse_model::{Instant, Now, Position, TopicName};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The highest log number. Larger values, up to bit 31, are for the shard's other users of the same
/// stores.
pub const LOG_NUMBER_MAX: u32 = 0x7FFF_FF00;

/// Maximum logs handled per call of [`TopicLogs::handle_timeout`]. If more are due, another call is
/// requested immediately.
const TIMEOUTS_PER_CALL: usize = 16;

/// An action for the shard to perform.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Send a request to the ledger store.
    Ledger(LedgerRequest),
    /// Send a request to the metadata store.
    Metadata(MetadataRequest),
    /// Send a request to the driver of the object stores.
    Offload(OffloadRequest),
    /// Send a reply to a topic.
    Reply(TopicName, LogReply),
    /// Send a run of [`LogReply::Stored`] to a topic.
    Stored(TopicName, Vec<(OpId, Position)>),
    /// Call [`TopicLogs::handle_timeout`] at this instant.
    WakeAt(Instant),
}

/// The logs of one shard.
#[derive(Debug)]
pub struct TopicLogs {
    retentions: RetentionPolicies,
    /// Never iterated.
    numbers: SegmentedMap<TopicName, u32>,
    /// Boxed, because the map moves its values when it grows.
    logs: SegmentedMap<u32, Box<Log>>,
    next_number: u32,
    /// The log that writes to each ledger. Never iterated.
    writers: Writers,
    deadlines: BTreeSet<(Instant, u32)>,
    finds: BTreeMap<u32, Find>,
    next_find: u32,
    compactions: compactions::Compactions,
    cache: TailCache,
    /// Whether a timer for cache expiry is pending.
    cache_timer_set: bool,
    /// A reused buffer for managed ledger effects.
    ledger_effects: Vec<hulse_managed_ledger::Effect>,
    /// The [`ManagedLedger::leftovers`] of closed logs, for their next opening.
    leftovers: BTreeMap<TopicName, Vec<i64>>,
    /// The summed counters of closed logs.
    closed_counters: hulse_managed_ledger::Counters,
}

#[derive(Debug)]
struct Log {
    topic: TopicName,
    machine: ManagedLedger,
    /// The bodies of pending appends, in order.
    bodies: SmallQueue<Bytes>,
    demand: Demand,
    reads: BTreeMap<u32, Read>,
    next_read: u32,
    deadline: Option<Instant>,
    ledgers: BTreeSet<i64>,
}

/// The log that writes to each ledger.
type Writers = SegmentedMap<i64, u32>;

const READ_BIT: u32 = 1 << 31;

impl TopicLogs {
    /// Starts with no open logs.
    #[must_use]
    pub fn new(settings: Settings) -> TopicLogs {
        TopicLogs {
            retentions: RetentionPolicies::new(settings.managed_ledger),
            numbers: SegmentedMap::default(),
            logs: SegmentedMap::default(),
            next_number: 1,
            writers: SegmentedMap::default(),
            deadlines: BTreeSet::new(),
            finds: BTreeMap::new(),
            next_find: 0,
            compactions: compactions::Compactions::default(),
            cache: TailCache::new(settings.cache_bytes),
            cache_timer_set: false,
            ledger_effects: Vec::new(),
            leftovers: BTreeMap::new(),
            closed_counters: hulse_managed_ledger::Counters::default(),
        }
    }

    /// Handles a topic's request.
    pub fn handle_request(
        &mut self,
        now: Now,
        topic: &TopicName,
        request: LogRequest,
        effects: &mut Vec<Effect>,
    ) {
        match request {
            LogRequest::Find { op_id } => self.find(topic, op_id, false, effects),
            LogRequest::FindAndCount { op_id } => self.find(topic, op_id, true, effects),
            LogRequest::Open { .. } | LogRequest::OpenToDelete => {
                self.open(now, topic, &request, None, effects)
            }
            LogRequest::DeleteUnopened => self.delete_unopened(now, topic, effects),
            request => match self.numbers.get(topic).copied() {
                Some(number) => self.handle_log_request(now, number, request, effects),
                None => {
                    let reply = error_reply::for_request(request, &not_open(topic));
                    effects.extend(reply.map(|reply| Effect::Reply(topic.clone(), reply)));
                }
            },
        }
    }

    /// Sets the retention, replication and offloading of the logs in `scope`. They inherit what `policies` leaves
    /// unset from the namespace or broker.
    pub fn set_policies(
        &mut self,
        now: Now,
        scope: RetentionScope<'_>,
        policies: &Policies,
        effects: &mut Vec<Effect>,
    ) {
        if self.retentions.set(scope, policies) {
            self.apply_settings(now, |topic| scope.contains(topic), effects);
        }
    }

    /// Changes the size of the cache, and settings of all logs that no policy overrides.
    pub fn change_settings(
        &mut self,
        now: Now,
        cache_bytes: usize,
        change: impl Fn(&mut hulse_managed_ledger::Settings),
        effects: &mut Vec<Effect>,
    ) {
        self.cache.resize(cache_bytes);
        self.retentions.change_all(change);
        self.apply_settings(now, |_| true, effects);
    }

    fn apply_settings(
        &mut self,
        now: Now,
        is_affected: impl Fn(&TopicName) -> bool,
        effects: &mut Vec<Effect>,
    ) {
        let affected = self.logs.iter().filter(|(_, log)| is_affected(&log.topic));
        let affected =
            affected.map(|(number, log)| (*number, self.retentions.for_topic(&log.topic)));
        let affected: BTreeMap<u32, Arc<hulse_managed_ledger::Settings>> = affected.collect();
        for (number, settings) in affected {
            self.drive(number, effects, |machine, out| {
                machine.change_settings(now, settings, out);
            });
        }
    }

    /// Handles a ledger store reply.
    pub fn handle_ledger(&mut self, now: Now, reply: LedgerReply, effects: &mut Vec<Effect>) {
        self.cache.set_time(now.instant);
        self.route_ledger_reply(now, reply, effects);
        self.set_cache_timer(effects);
    }

    fn set_cache_timer(&mut self, effects: &mut Vec<Effect>) {
        if !self.cache_timer_set
            && let Some(due) = self.cache.next_expiry()
        {
            self.cache_timer_set = true;
            effects.push(Effect::WakeAt(due));
        }
    }

    fn route_ledger_reply(&mut self, now: Now, reply: LedgerReply, effects: &mut Vec<Effect>) {
        let Some(op_id) = reply.op_id() else {
            let LedgerReply::Appended { ledger, .. } = &reply else {
                return;
            };
            let Some(number) = self.writers.get(ledger).copied() else {
                return;
            };
            return self.deliver_reply(now, number, StoreReply::Ledger(reply), effects);
        };
        let (number, call_id) = unpack_op_id(op_id);
        match reply {
            LedgerReply::Read { result, .. } if call_id & READ_BIT != 0 => {
                let Some(log) = self.logs.get_mut(&number) else {
                    return;
                };
                let Some(mut read) = log.reads.remove(&call_id) else {
                    return;
                };
                let next = read.handle_reply(number, &log.machine, &mut self.cache, result);
                self.continue_read(number, read, next, effects);
            }
            // The log has closed meanwhile, so nothing will ever refer to this ledger.
            LedgerReply::Created {
                result: Ok(ledger), ..
            } if !self.logs.contains_key(&number) => {
                let op_id = pack_op_id(NO_LOG, 0);
                effects.push(Effect::Ledger(LedgerRequest::Delete { op_id, ledger }));
            }
            reply => self.deliver_reply(now, number, StoreReply::Ledger(reply), effects),
        }
    }

    /// Handles a metadata store reply.
    pub fn handle_metadata(&mut self, now: Now, reply: MetadataReply, effects: &mut Vec<Effect>) {
        let Some(op_id) = reply.op_id() else {
            return;
        };
        let (number, call_id) = unpack_op_id(op_id);
        if number == 0 {
            return self.handle_find_reply(call_id, reply, effects);
        }
        self.deliver_reply(now, number, StoreReply::Metadata(reply), effects);
    }

    /// Runs the work scheduled by [`Effect::WakeAt`]. May be called at any time.
    pub fn handle_timeout(&mut self, now: Now, effects: &mut Vec<Effect>) {
        self.start_next_compaction(now, effects);
        let mut handled = 0;
        while handled < TIMEOUTS_PER_CALL
            && let Some((at, number)) = self.deadlines.first().copied()
            && at <= now.instant
        {
            handled += 1;
            self.deadlines.pop_first();
            if let Some(log) = self.logs.get_mut(&number) {
                log.deadline = None;
            }
            self.drive(number, effects, |machine, out| {
                machine.handle_timeout(now, out)
            });
        }
        self.cache.set_time(now.instant);
        let cache_due = self.cache.evict_expired();
        self.cache_timer_set = cache_due.is_some();
        let log_due = self.deadlines.first().map(|(at, _)| *at);
        effects.extend(Instant::earliest(&[log_due, cache_due]).map(Effect::WakeAt));
    }

    /// Current statistics. Iterates over all logs, so call it for metrics, not in every event-loop
    /// iteration.
    #[must_use]
    pub fn stats(&self) -> Stats {
        let mut stats = Stats {
            cache_hits: self.cache.hits,
            cache_misses: self.cache.misses,
            cache_hit_bytes: self.cache.hit_bytes,
            entries_missed: self.cache.entries_missed,
            bytes_missed: self.cache.bytes_missed,
            cache_evictions: self.cache.evictions(),
            cache_bytes: self.cache.bytes() as u64,
            logs: self.logs.len() as u64,
            ledgers_open: 0,
            rollovers: self.closed_counters.rollovers,
            trims: self.closed_counters.trims,
        };
        for log in self.logs.values() {
            let counters = log.machine.counters();
            stats.ledgers_open += u64::from(log.machine.open_ledger().is_some());
            stats.rollovers += counters.rollovers;
            stats.trims += counters.trims;
        }
        stats
    }

    /// The number of reads, appends and finds without a reply. Must be 0 when storage is idle.
    #[must_use]
    pub fn pending_ops(&self) -> usize {
        let logs = self.logs.values();
        let of_logs = logs.map(|log| log.bodies.len() + log.reads.len());
        self.finds.len() + of_logs.sum::<usize>()
    }

    /// Describes the ledgers and cursors of an open log.
    #[must_use]
    pub fn details(&self, topic: &TopicName) -> Option<hulse_managed_ledger::LogDetails> {
        let log = self.logs.get(self.numbers.get(topic)?)?;
        Some(log.machine.details())
    }

    /// Handles `Open` or `OpenToDelete` in a cluster. `owner` is unique to this broker's ownership of the
    /// topic.
    pub fn open_as(
        &mut self,
        now: Now,
        topic: &TopicName,
        request: &LogRequest,
        owner: &str,
        effects: &mut Vec<Effect>,
    ) {
        self.open(now, topic, request, Some(owner), effects);
    }

    fn open(
        &mut self,
        now: Now,
        topic: &TopicName,
        request: &LogRequest,
        owner: Option<&str>,
        effects: &mut Vec<Effect>,
    ) {
        if self.numbers.contains_key(topic) {
            let error = LogError::Io(format!("the log of {topic} is already open"));
            return effects.push(Effect::Reply(topic.clone(), LogReply::OpenFailed { error }));
        }
        let settings = self.retentions.for_topic(topic);
        let number = self.allocate_number();
        let first_op_id = pack_op_id(number, 0);
        let mut machine = ManagedLedger::open(
            now,
            topic,
            matches!(request, LogRequest::Open { create: true }),
            settings,
            first_op_id,
            &mut self.ledger_effects,
        );
        if matches!(request, LogRequest::OpenToDelete) {
            machine = machine.opened_to_delete();
        }
        if let Some(owner) = owner {
            machine = machine.with_owner(owner);
        }
        self.register(number, topic, machine, effects);
    }

    fn delete_unopened(&mut self, now: Now, topic: &TopicName, effects: &mut Vec<Effect>) {
        if self.numbers.contains_key(topic) {
            let result = Err(LogError::Io(format!("the log of {topic} is open")));
            return effects.push(Effect::Reply(topic.clone(), LogReply::Deleted { result }));
        }
        let settings = self.retentions.for_topic(topic);
        let number = self.allocate_number();
        let first_op_id = pack_op_id(number, 0);
        let machine = ManagedLedger::delete_unopened(
            now,
            topic,
            settings,
            first_op_id,
            &mut self.ledger_effects,
        );
        self.register(number, topic, machine, effects);
    }

    /// Adds a log and processes the effects that it has already emitted.
    fn register(
        &mut self,
        number: u32,
        topic: &TopicName,
        mut machine: ManagedLedger,
        effects: &mut Vec<Effect>,
    ) {
        if let Some(leftovers) = self.leftovers.remove(topic) {
            machine.adopt_leftovers(leftovers);
        }
        let log = Log {
            topic: topic.clone(),
            machine,
            bodies: SmallQueue::default(),
            demand: Demand::new(),
            reads: BTreeMap::new(),
            next_read: 0,
            deadline: None,
            ledgers: BTreeSet::new(),
        };
        self.numbers.insert(topic.clone(), number);
        self.logs.insert(number, Box::new(log));
        self.drive(number, effects, |_, _| {});
    }

    fn allocate_number(&mut self) -> u32 {
        loop {
            let number = self.next_number;
            self.next_number = if number >= LOG_NUMBER_MAX {
                1
            } else {
                number + 1
            };
            if !self.logs.contains_key(&number) {
                return number;
            }
        }
    }

    fn handle_log_request(
        &mut self,
        now: Now,
        number: u32,
        request: LogRequest,
        effects: &mut Vec<Effect>,
    ) {
        match request {
            LogRequest::Append { .. } => return self.append(now, number, [request], effects),
            LogRequest::Read {
                op_id,
                from,
                until,
                entries_max,
                bytes_max,
            } => {
                return self.read(
                    number,
                    Read::range(op_id, from, until, entries_max, bytes_max),
                    effects,
                );
            }
            LogRequest::Compaction(request) => {
                return self.handle_compaction(now, number, request, effects);
            }
            LogRequest::ReadAt { op_id, positions } => {
                return self.read(number, Read::positions(op_id, positions), effects);
            }
            _ => {}
        }
        self.drive(number, effects, |machine, out| {
            machine.handle(now, request, out)
        });
    }

    fn deliver_reply(
        &mut self,
        now: Now,
        number: u32,
        reply: StoreReply,
        effects: &mut Vec<Effect>,
    ) {
        self.drive(number, effects, |machine, out| {
            machine.handle_reply(now, reply, out)
        });
    }
}

fn not_open(topic: &TopicName) -> LogError {
    LogError::Io(format!("the log of {topic} is not open"))
}

/// No log has this number, so ledger replies addressed to it are ignored.
const NO_LOG: u32 = 0;

fn pack_op_id(number: u32, call_id: u32) -> u64 {
    (u64::from(number) << 32) | u64::from(call_id)
}

fn unpack_op_id(op_id: u64) -> (u32, u32) {
    ((op_id >> 32) as u32, op_id as u32)
}

#[cfg(test)]
mod tests;
