//! A standalone broker in one thread: shards, bookie, metadata store and one session per
//! connection, composed as in the real server. It has no clock or randomness, and schedules work
//! through [`BrokerEffect`]s.

mod admin;
mod inspection;
mod memory;
mod model_checks;
mod orphans;
mod sessions;
mod startup;

pub(crate) use inspection::{check_topic_drained, check_topic_state, is_deferring, stats_report};
pub(crate) use model_checks::check_topic_stalls;
pub use orphans::FaultHistory;
pub use sessions::{SessionOutput, Sessions};
pub use startup::{DELAY_TICK, FAILOVER_DELAY};
pub(crate) use startup::{session_settings, shard_settings};

use crate::checks::shard_checker::ShardChecker;
use crate::checks::stalls::CheckContext;
use crate::counts::Counts;
use crate::history::History;
use crate::plan::Plan;
use crate::violation::Violation;
use hulse_bookie::{
    Bookie, BookieReader, BookieReply, BookieRequest, LocalEffect, LocalLedgerStore,
};
use hulse_io::Preallocation;
use hulse_ledger_store::LedgerError;
use hulse_metadata_store::{EmbeddedStore, MetadataReply, MetadataRequest};
use hulse_model::{Instant, Now, SessionId, ShardId, TopicName};
use hulse_replicator::{NetworkEvent, NetworkRequest, ReplicationInput};
use hulse_shard::{Shard, ShardInput, ShardOutputs, ShardRequest};
use std::collections::VecDeque;

/// An action for the simulation to schedule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BrokerEffect {
    /// Call [`SimBroker::step_shard`].
    ShardStep(usize),
    /// Call [`SimBroker::step_shard`] at this instant.
    ShardWake(usize, Instant),
    /// Call [`SimBroker::step_bookie`].
    BookieStep,
    /// Call [`SimBroker::step_reader`].
    ReaderStep,
    /// Call [`SimBroker::step_metadata`].
    MetadataStep,
    /// Call [`Sessions::handle_session_events`].
    SessionEvents(SessionId),
    /// Call [`Sessions::handle_timeout`] at this instant.
    SessionWake(SessionId, Instant),
    /// Flush and close the connection.
    Close(SessionId, String),
    /// Log a message for the operator.
    Report(String),
}

/// One broker process, from start to exit.
pub struct SimBroker {
    shards: Vec<SimShard>,
    bookie: Bookie,
    bookie_inbox: Vec<(usize, BookieRequest)>,
    reader: BookieReader,
    reads: VecDeque<(usize, BookieRequest)>,
    metadata: EmbeddedStore,
    metadata_inbox: Vec<(usize, MetadataRequest)>,
    sessions: Sessions,
    shutting_down: bool,
    segments_scanned: u32,
    disk_is_full: bool,
    last_admin_request_id: u64,
    /// Total steps across all shards.
    steps: u64,
    effects: Vec<BrokerEffect>,
    /// The requests of replicators, each with its shard.
    network_requests: Vec<(usize, NetworkRequest)>,
}

struct SimShard {
    shard: Shard,
    /// The shard's client of the embedded ledger store.
    ledgers: LocalLedgerStore,
    inbox: Vec<ShardInput>,
    outputs: ShardOutputs,
    step_scheduled: bool,
    wake_at: Option<Instant>,
    /// Steps since the last stall check.
    steps_since_check: u64,
}

impl SimShard {
    fn take_inputs(&mut self, now: Now) -> Vec<ShardInput> {
        self.step_scheduled = false;
        let mut inputs = std::mem::take(&mut self.inbox);
        if self.wake_at.take_if(|at| *at <= now.instant).is_some() {
            inputs.push(ShardInput::Timeout);
        }
        inputs
    }
}

/// The smallest steps in which a shard behaves as in the broker, so that the checkers see which
/// inputs caused which events.
pub(crate) fn split_into_runs(inputs: Vec<ShardInput>) -> Vec<Vec<ShardInput>> {
    let mut runs: Vec<Vec<ShardInput>> = Vec::new();
    for input in inputs {
        match runs.last_mut() {
            Some(run) if run[0].forms_run_with(&input) => run.push(input),
            _ => runs.push(vec![input]),
        }
    }
    runs
}

impl SimBroker {
    /// Returns the effects produced since the last call.
    pub fn take_effects(&mut self) -> Vec<BrokerEffect> {
        std::mem::take(&mut self.effects)
    }

    /// Runs `act` on the sessions and routes their outputs.
    pub fn with_sessions<T>(&mut self, act: impl FnOnce(&mut Sessions) -> T) -> T {
        let result = act(&mut self.sessions);
        for output in self.sessions.take_outputs() {
            match output {
                SessionOutput::Effect(effect) => self.effects.push(effect),
                SessionOutput::Command(command) => self.send_to_topic(command),
                SessionOutput::FindOwner(..) => unreachable!("only a cluster looks for owners"),
            }
        }
        result
    }

    /// Runs a shard on all its queued inputs.
    ///
    /// # Errors
    /// An invariant is violated.
    pub fn step_shard(
        &mut self,
        number: usize,
        now: Now,
        plan: &Plan,
        checker: &mut ShardChecker,
        history: &mut History,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        let Some(sim_shard) = self.shards.get_mut(number) else {
            return Ok(());
        };
        checker.model.set_time(now.instant);
        for mut run in split_into_runs(sim_shard.take_inputs(now)) {
            for input in &run {
                if let ShardInput::Command(message) = input
                    && let Some(topic) = plan.topic_index(&message.topic)
                {
                    checker.on_command(topic, message);
                }
            }
            let before = sim_shard.outputs.events.len();
            sim_shard.shard.step(now, &mut run, &mut sim_shard.outputs);
            for message in sim_shard.outputs.events.get(before..).unwrap_or_default() {
                checker.on_event(message)?;
            }
            checker.after_step()?;
        }
        self.route_outputs(number);
        let check_ctx = CheckContext {
            now,
            clock_was_set: history.clock_was_set,
            plan,
        };
        self.maybe_check_stalls(number, &checker.model, &check_ctx, counts)?;
        self.run_periodic_checks(number, &check_ctx, &mut checker.model, history, counts)
    }

    /// Like [`Self::step_shard`], for a workload that has its own checks.
    pub fn step_shard_unchecked(&mut self, number: usize, now: Now) {
        if let Some(sim_shard) = self.shards.get_mut(number) {
            let mut inputs = sim_shard.take_inputs(now);
            (sim_shard.shard).step(now, &mut inputs, &mut sim_shard.outputs);
            self.route_outputs(number);
        }
    }

    /// Returns the requests of replicators since the last call, each with its shard.
    pub fn take_network_requests(&mut self) -> Vec<(usize, NetworkRequest)> {
        std::mem::take(&mut self.network_requests)
    }

    /// Queues an event for a shard's replicators.
    pub fn handle_network_event(&mut self, shard: usize, event: NetworkEvent) {
        self.send_to_shard(
            shard,
            ShardInput::Replication(ReplicationInput::Network(event)),
        );
    }

    /// Runs the bookie on all queued requests, with one commit for all shards.
    pub fn step_bookie(&mut self) {
        let waiting = std::mem::take(&mut self.bookie_inbox);
        let (appends, others): (Vec<_>, Vec<_>) = waiting
            .into_iter()
            .partition(|(_, request)| matches!(request, BookieRequest::Append { .. }));
        // The bookie replies to all appends in order, then to all other requests in order.
        let (callers, requests): (Vec<usize>, Vec<BookieRequest>) =
            appends.into_iter().chain(others).unzip();
        let replies = self.bookie.step(requests);
        self.bookie.compact_now();
        // Invariant: one reply per request, or a shard would wait forever.
        assert_eq!(replies.len(), callers.len(), "one bookie reply per request");
        for (caller, reply) in callers.into_iter().zip(replies) {
            self.run_ledger_client(caller, |ledgers, effects| {
                ledgers.handle_bookie(reply, effects)
            });
        }
    }

    /// Serves one queued read, if any.
    ///
    /// # Errors
    /// An entry is corrupt, although no corruption is injected.
    pub fn step_reader(&mut self) -> Result<(), Violation> {
        let Some((caller, request)) = self.reads.pop_front() else {
            return Ok(());
        };
        let Some(reply) = self.reader.handle_read(&request) else {
            return Ok(());
        };
        if let BookieReply::Read {
            result: Err(error @ LedgerError::Corrupt(..)),
            ..
        } = &reply
        {
            return Err(Violation::new("corrupt entry", error.to_string()));
        }
        self.run_ledger_client(caller, |ledgers, effects| {
            ledgers.handle_bookie(reply, effects)
        });
        Ok(())
    }

    /// The fatal storage error, if any. A disk that has failed once is no longer trusted.
    #[must_use]
    pub fn poison(&self) -> Option<String> {
        self.bookie
            .poison_reason()
            .or(self.metadata.poisoned())
            .map(str::to_owned)
    }

    /// Preallocates the next segment, like the real server's background thread. Disk errors are
    /// logged.
    pub fn prepare_segment(&mut self) {
        if let Err(error) = self.bookie.spares().prepare(Preallocation::ZeroFill) {
            self.effects.push(BrokerEffect::Report(format!(
                "cannot preallocate a segment: {error}"
            )));
        }
    }

    /// Runs the metadata store on all queued requests, with one commit.
    pub fn step_metadata(&mut self, now: Now) {
        let waiting = std::mem::take(&mut self.metadata_inbox);
        let (callers, requests): (Vec<usize>, Vec<MetadataRequest>) = waiting.into_iter().unzip();
        let replies: Vec<MetadataReply> = self.metadata.step(now.wall, requests);
        for (caller, reply) in callers.into_iter().zip(replies) {
            match LocalLedgerStore::owns(&reply) {
                true => self.run_ledger_client(caller, |ledgers, effects| {
                    ledgers.handle_metadata(reply, effects);
                }),
                false => self.send_to_shard(caller, ShardInput::Metadata(reply)),
            }
        }
    }

    /// Tells all shards to notify their clients, persist their state and unload their topics.
    pub fn shut_down_shards(&mut self) {
        self.shutting_down = true;
        for number in 0..self.shards.len() {
            self.send_to_shard(number, ShardInput::Request(ShardRequest::Shutdown));
        }
    }

    /// Whether the broker is shutting down and all state is persisted.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.shutting_down
            && self
                .shards
                .iter()
                .all(|sim_shard| sim_shard.inbox.is_empty() && sim_shard.shard.is_idle())
    }

    /// Closes the entry log, the last step of a shutdown.
    ///
    /// # Errors
    /// A disk operation failed.
    pub fn close_log(&mut self) -> Result<(), String> {
        self.bookie
            .close()
            .map(drop)
            .map_err(|error| error.to_string())
    }

    /// Number of segments scanned at startup.
    #[must_use]
    pub fn segments_scanned(&self) -> u32 {
        self.segments_scanned
    }

    /// Notifies the shards when the disk becomes full or has space again, using the same rule as
    /// the real server. `None` means no known limit.
    pub fn check_disk_space(&mut self, free_bytes: Option<u64>, segment_bytes: u64) {
        /// Free space, in segments, that publishing may not use.
        const RESERVED_SEGMENTS: u64 = 4;
        let reserved = (RESERVED_SEGMENTS + u64::from(self.disk_is_full)) * segment_bytes;
        let spares = self.bookie.spares().ready() as u64 * segment_bytes;
        let is_full = free_bytes.is_some_and(|free| free + spares < reserved);
        if is_full == self.disk_is_full {
            return;
        }
        self.disk_is_full = is_full;
        for number in 0..self.shards.len() {
            self.send_to_shard(number, ShardInput::DiskChanged { is_full });
        }
    }

    fn shard_of(&self, topic: &TopicName) -> usize {
        ShardId::for_topic(topic, self.shards.len()).index()
    }

    fn send_to_shard(&mut self, number: usize, input: ShardInput) {
        let Some(sim_shard) = self.shards.get_mut(number) else {
            return;
        };
        sim_shard.inbox.push(input);
        if !sim_shard.step_scheduled {
            sim_shard.step_scheduled = true;
            self.effects.push(BrokerEffect::ShardStep(number));
        }
    }

    fn send_to_bookie(&mut self, caller: usize, request: BookieRequest) {
        if request.is_read() {
            self.effects.push(BrokerEffect::ReaderStep);
            self.reads.push_back((caller, request));
            return;
        }
        if self.bookie_inbox.is_empty() {
            self.effects.push(BrokerEffect::BookieStep);
        }
        self.bookie_inbox.push((caller, request));
    }

    fn send_to_metadata(&mut self, caller: usize, request: MetadataRequest) {
        if self.metadata_inbox.is_empty() {
            self.effects.push(BrokerEffect::MetadataStep);
        }
        self.metadata_inbox.push((caller, request));
    }

    /// Gives an input to a shard's ledger client and routes its effects.
    fn run_ledger_client(
        &mut self,
        number: usize,
        step: impl FnOnce(&mut LocalLedgerStore, &mut Vec<LocalEffect>),
    ) {
        let mut effects = Vec::new();
        if let Some(sim_shard) = self.shards.get_mut(number) {
            step(&mut sim_shard.ledgers, &mut effects);
        }
        for effect in effects {
            match effect {
                LocalEffect::Bookie(request) => self.send_to_bookie(number, request),
                LocalEffect::Metadata(request) => self.send_to_metadata(number, request),
                LocalEffect::Reply(reply) => self.send_to_shard(number, ShardInput::Ledger(reply)),
            }
        }
    }

    fn route_outputs(&mut self, number: usize) {
        let Some(sim_shard) = self.shards.get_mut(number) else {
            return;
        };
        let mut outputs = std::mem::take(&mut sim_shard.outputs);
        if let Some(instant) = outputs.next_deadline.take()
            && sim_shard.wake_at != Some(instant)
        {
            sim_shard.wake_at = Some(instant);
            self.effects.push(BrokerEffect::ShardWake(number, instant));
        }
        for (topic, text) in outputs.reports.drain(..) {
            self.effects
                .push(BrokerEffect::Report(format!("{topic}: {text}")));
        }
        self.run_ledger_client(number, |ledgers, effects| {
            for request in outputs.ledger.drain(..) {
                ledgers.handle_request(request, effects);
            }
        });
        for request in outputs.metadata.drain(..) {
            self.send_to_metadata(number, request);
        }
        let requests = outputs.replication.drain(..);
        (self.network_requests).extend(requests.map(|request| (number, request)));
        for (shard, input) in outputs.cross_shard.drain(..) {
            self.send_to_shard(shard.index(), input);
        }
        for message in outputs.events.drain(..) {
            self.with_sessions(|sessions| sessions.route_event(message));
        }
    }
}
