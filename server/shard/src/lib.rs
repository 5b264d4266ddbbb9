//! Owns: one desk with the logs of its topics, their schemas, and the ledger store below them, and the order in which they talk.
//! Never: waits, starts a thread, opens a file. The broker's threads and the simulator both drive it, turn by turn.
//! Told: [`ShardInput`]s. Says: [`ShardOutputs`].
//! Read first: [`Shard::step`].
//!
//! ```text
//!   letters in ──▶ desk ──▶ topic-log ──▶ local ledger store ──▶ bookie requests out
//!   letters out ◀── │  ◀───────│───▶ metadata requests out ◀──────│
//!                   bookie and metadata replies come back in, bottom up
//! ```

mod dead_letters;
mod prefetch;
mod requests;
mod retention_policies;
mod schemas;
mod topic_scan;

pub use hulse_dead_letter::BYTES_MAX as DEAD_LETTER_BYTES_MAX;
pub use hulse_topic_manager::TopicStatsEntry;
pub use requests::{DetailedTopicStats, ShardRequest, ShardResponse};

use dead_letters::route_event;
use hulse_bookie::local::{LocalEffect, LocalLedgerStore};
use hulse_bookie::{BookieReply, BookieRequest};
use hulse_dead_letter::{DeadLetterInput, DeadLetterProducer};
use hulse_events::{LogReply, Policies, Retention, SessionEvent, ToSession, ToTopic, TopicCommand};
use hulse_metadata_store::{MetadataReply, MetadataRequest};
use hulse_model::{Instant, NamespaceName, Now, RequestId, ShardId, TopicName};
use hulse_schema_registry::Registry;
use hulse_topic::{ProducerNameGenerator, TopicSettings};
use hulse_topic_log::{
    Effect as TopicLogEffect, RetentionScope, Settings as TopicLogSettings, TopicLogs,
};
use hulse_topic_manager::{ManagerEffect, ManagerInput, TopicManager};
use retention_policies::RetentionTracker;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use topic_scan::TopicScan;

#[cfg(test)]
mod shard_tests;

/// One thing that happened, as a shard is told it.
#[derive(Debug)]
pub enum ShardInput {
    /// A session wrote to a topic of this shard.
    Command(ToTopic),
    /// A topic wrote to the courier of this shard.
    DeadLetterEvent(SessionEvent),
    /// The bookie answered.
    Bookie(BookieReply),
    /// The metadata store answered.
    Metadata(MetadataReply),
    /// The policies of a namespace are these now. To be said of each namespace that has any before its first letter.
    PoliciesChanged {
        /// Whose.
        namespace: NamespaceName,
        /// What they say.
        policies: Box<Policies>,
    },
    /// The policies of one topic are these now. Said as early as those of namespaces.
    TopicPoliciesChanged {
        /// Its full name, without a partition: all partitions live by them.
        topic: String,
        /// What they say.
        policies: Box<Policies>,
    },
    /// The disk will be nearly full soon: what nobody waits for may go.
    ReclaimSpace,
    /// The disk is nearly full from now on, or has room again.
    DiskChanged {
        /// Which.
        is_full: bool,
    },
    /// All consumers of the broker together hold too many unacknowledged messages from now on, or no more.
    UnackedLimited {
        /// What a subscription may hold while they do.
        share: Option<u64>,
    },
    /// Somebody asks about the shard itself.
    Request(ShardRequest),
    /// The moment of [`ShardOutputs::next_deadline`] is here.
    Timeout,
}

/// What a turn produced. The owner takes it all before the next turn.
#[derive(Debug, Default)]
pub struct ShardOutputs {
    /// For sessions, in order.
    pub events: Vec<ToSession>,
    /// For other shards, in order: what couriers carry, and what topics answer them.
    pub cross_shard: Vec<(ShardId, ShardInput)>,
    /// For the bookie, in order.
    pub bookie: Vec<BookieRequest>,
    /// For the metadata store, in order.
    pub metadata: Vec<MetadataRequest>,
    /// What an operator should read, with the topic it is about.
    pub reports: Vec<(TopicName, String)>,
    /// Answers to asks.
    pub responses: Vec<ShardResponse>,
    /// When the shard wants [`ShardInput::Timeout`] at the latest; the newest value counts.
    pub next_deadline: Option<Instant>,
}

/// How a shard is set up.
#[derive(Clone, Debug)]
pub struct ShardSettings {
    /// Which one it is, and of how many.
    pub shard_index: (ShardId, usize),
    /// For topics.
    pub topic: Arc<TopicSettings>,
    /// Where generated producer names come from; this shard's own.
    pub names: Arc<ProducerNameGenerator>,
    /// For their logs.
    pub log: TopicLogSettings,
}

/// One desk with its logs and its ledger store.
pub struct Shard {
    manager: TopicManager,
    logs: TopicLogs,
    schemas: Registry,
    /// Deleted topics whose schemas are on their way out, by number.
    schema_deletions: BTreeMap<RequestId, TopicName>,
    dead_letters: DeadLetterProducer,
    shard_index: (ShardId, usize),
    ledgers: LocalLedgerStore,
    scan: TopicScan,
    retention_policies: RetentionTracker,
    logs_deadline: Option<Instant>,
    work: VecDeque<Work>,
    manager_effects: Vec<ManagerEffect>,
    log_effects: Vec<TopicLogEffect>,
    local_effects: Vec<LocalEffect>,
}

/// What is still to be carried between the rooms in this turn, first come first served.
enum Work {
    Manager(ManagerInput),
    DeadLetter(DeadLetterInput),
    Log(TopicName, hulse_events::LogRequest),
    Ledger(hulse_ledger_store::LedgerRequest),
    LedgerReply(hulse_ledger_store::LedgerReply),
    /// This topic is deleted.
    DeleteSchemas(TopicName),
}

impl Shard {
    /// A shard over a ledger store on this machine's bookie.
    #[must_use]
    pub fn new(settings: ShardSettings, ledgers: LocalLedgerStore) -> Shard {
        Shard {
            manager: TopicManager::new(settings.topic, settings.names),
            logs: TopicLogs::new(settings.log),
            schemas: Registry::new(),
            schema_deletions: BTreeMap::new(),
            dead_letters: DeadLetterProducer::new(settings.shard_index.0),
            shard_index: settings.shard_index,
            ledgers,
            scan: TopicScan::new(settings.shard_index),
            retention_policies: RetentionTracker::default(),
            logs_deadline: None,
            work: VecDeque::new(),
            manager_effects: Vec::new(),
            log_effects: Vec::new(),
            local_effects: Vec::new(),
        }
    }

    /// Takes all of `inputs` (leaving it empty), decides, and adds what it says to `outputs`.
    pub fn step(&mut self, now: Now, inputs: &mut Vec<ShardInput>, outputs: &mut ShardOutputs) {
        self.prefetch(inputs);
        for input in inputs.drain(..) {
            match input {
                ShardInput::Command(message) => self.handle_command(now, message, outputs),
                ShardInput::DeadLetterEvent(message) => {
                    let message = DeadLetterInput::Event(message);
                    self.work.push_back(Work::DeadLetter(message));
                }
                ShardInput::Bookie(reply) => {
                    self.ledgers.handle_bookie(reply, &mut self.local_effects);
                    self.route_local_effects(outputs);
                }
                ShardInput::Metadata(reply) => self.handle_metadata_reply(now, reply, outputs),
                ShardInput::PoliciesChanged {
                    namespace,
                    policies,
                } => {
                    if self
                        .retention_policies
                        .update(namespace.as_str(), &policies)
                    {
                        self.scan.rescan(now, &namespace, None);
                    }
                    let scope = RetentionScope::Namespace(&namespace);
                    self.retention_changed(now, scope, policies.retention, outputs);
                    let namespace = namespace.to_string();
                    self.work
                        .push_back(Work::Manager(ManagerInput::PoliciesChanged {
                            namespace,
                            policies,
                        }));
                }
                ShardInput::TopicPoliciesChanged { topic, policies } => {
                    if self.retention_policies.update(&topic, &policies)
                        && let Ok(name) = TopicName::parse(&topic)
                    {
                        self.scan.rescan(now, name.namespace(), Some(&topic));
                    }
                    let scope = RetentionScope::Topic(&topic);
                    self.retention_changed(now, scope, policies.retention, outputs);
                    let input = ManagerInput::TopicPoliciesChanged { topic, policies };
                    self.work.push_back(Work::Manager(input));
                }
                ShardInput::ReclaimSpace => self
                    .work
                    .push_back(Work::Manager(ManagerInput::ReclaimSpace)),
                ShardInput::DiskChanged { is_full } => {
                    let input = ManagerInput::DiskChanged { is_full };
                    self.work.push_back(Work::Manager(input));
                }
                ShardInput::UnackedLimited { share } => {
                    let input = ManagerInput::UnackedLimited { share };
                    self.work.push_back(Work::Manager(input));
                }
                ShardInput::Request(request) => self.handle_request(now, request, outputs),
                ShardInput::Timeout => {
                    self.work.push_back(Work::Manager(ManagerInput::Timeout));
                    if self
                        .logs_deadline
                        .is_some_and(|instant| instant <= now.instant)
                    {
                        self.logs_deadline = None;
                        self.logs.handle_timeout(now, &mut self.log_effects);
                        self.route_log_effects(outputs);
                    }
                }
            }
            self.drain_work(now, outputs);
        }
        self.scan.poll(now, &mut outputs.metadata);
        let due = [
            self.manager.next_deadline(),
            self.logs_deadline,
            self.scan.due(),
        ];
        outputs.next_deadline = Instant::earliest(&due);
    }

    /// What is kept for things under way, and how much. To be asked when nothing is, and everything is acknowledged; then it
    /// must find nothing.
    #[must_use]
    pub fn leftover_state(&self) -> Option<(&'static str, usize)> {
        let counts = [
            ("requests to logs", self.logs.pending_ops()),
            ("requests to the ledger store", self.ledgers.left_over()),
            (
                "dead letters on their way",
                self.dead_letters.leftover_state(),
            ),
            ("work between rooms", self.work.len()),
            (
                "questions about schemas",
                usize::from(!self.schemas.is_idle()),
            ),
        ];
        let counts = counts.into_iter().find(|(_, count)| *count > 0);
        counts.or_else(|| {
            self.manager
                .topics()
                .find_map(hulse_topic::Topic::find_leak)
        })
    }

    /// The desk, for those who look in.
    #[must_use]
    pub fn manager(&self) -> &TopicManager {
        &self.manager
    }

    /// The logs, for those who look in.
    #[must_use]
    pub fn logs(&self) -> &TopicLogs {
        &self.logs
    }

    /// Registries of schemas have their own letters, all others are for topics.
    fn handle_command(&mut self, now: Now, command: ToTopic, outputs: &mut ShardOutputs) {
        match command {
            ToTopic {
                topic,
                session,
                command:
                    TopicCommand::Schema {
                        request_id,
                        request,
                    },
            } => self.handle_schema_request(now, &topic, session, request_id, request, outputs),
            command => {
                let command = ManagerInput::Command(command);
                self.work.push_back(Work::Manager(command));
            }
        }
    }

    fn retention_changed(
        &mut self,
        now: Now,
        scope: RetentionScope<'_>,
        retention: Option<Retention>,
        outputs: &mut ShardOutputs,
    ) {
        self.logs
            .set_retention(now, scope, retention, &mut self.log_effects);
        self.route_log_effects(outputs);
    }

    fn handle_metadata_reply(
        &mut self,
        now: Now,
        reply: MetadataReply,
        outputs: &mut ShardOutputs,
    ) {
        if LocalLedgerStore::owns(&reply) {
            self.ledgers.handle_metadata(reply, &mut self.local_effects);
            self.route_local_effects(outputs);
        } else if TopicScan::owns(&reply) {
            if let Some(topic) = self.scan.handle_reply(now, reply) {
                self.work
                    .push_back(Work::Manager(ManagerInput::LogFound { topic }));
            }
        } else if let Some(reply) = self.handle_schema_metadata_reply(now, reply, outputs) {
            self.logs.handle_metadata(now, reply, &mut self.log_effects);
            self.route_log_effects(outputs);
        }
    }

    fn drain_work(&mut self, now: Now, outputs: &mut ShardOutputs) {
        while let Some(work) = self.work.pop_front() {
            match work {
                Work::DeadLetter(input) => self.handle_dead_letter_input(now, input, outputs),
                Work::Manager(input) => {
                    self.manager.handle(now, input, &mut self.manager_effects);
                    self.route_manager_effects(outputs);
                }
                Work::Log(topic, request) => {
                    self.logs
                        .handle_request(now, &topic, request, &mut self.log_effects);
                    self.route_log_effects(outputs);
                }
                Work::Ledger(request) => {
                    self.ledgers
                        .handle_request(request, &mut self.local_effects);
                    self.route_local_effects(outputs);
                }
                Work::LedgerReply(reply) if self.is_schema_reply(&reply) => {
                    self.handle_schema_ledger_reply(now, reply, outputs);
                }
                Work::DeleteSchemas(topic) => self.delete_schemas(now, topic, outputs),
                Work::LedgerReply(reply) => {
                    self.logs.handle_ledger(now, reply, &mut self.log_effects);
                    self.route_log_effects(outputs);
                }
            }
        }
    }

    fn route_manager_effects(&mut self, outputs: &mut ShardOutputs) {
        for effect in self.manager_effects.drain(..) {
            match effect {
                ManagerEffect::Event(event) => {
                    route_event(self.shard_index, event, &mut self.work, outputs);
                }
                ManagerEffect::DeadLetterRequest {
                    topic,
                    request: dead_letter,
                } => {
                    let input = DeadLetterInput::Request(topic, *dead_letter);
                    self.work.push_back(Work::DeadLetter(input));
                }
                ManagerEffect::CancelDeadLetters { topic } => {
                    let cancel = DeadLetterInput::Cancel(topic);
                    self.work.push_back(Work::DeadLetter(cancel));
                }
                ManagerEffect::Log { topic, request } => {
                    self.work.push_back(Work::Log(topic, request))
                }
                ManagerEffect::Report { topic, text } => outputs.reports.push((topic, text)),
            }
        }
    }

    fn route_log_effects(&mut self, outputs: &mut ShardOutputs) {
        for effect in self.log_effects.drain(..) {
            match effect {
                TopicLogEffect::Ledger(request) => self.work.push_back(Work::Ledger(request)),
                TopicLogEffect::Metadata(request) => outputs.metadata.push(request),
                TopicLogEffect::Reply(topic, reply) => {
                    if matches!(reply, LogReply::Deleted { result: Ok(()) }) {
                        // Before the topic hears of it and lets newcomers in, who bring schemas of their own.
                        self.work.push_back(Work::DeleteSchemas(topic.clone()));
                    }
                    self.work
                        .push_back(Work::Manager(ManagerInput::LogReply { topic, reply }));
                }
                TopicLogEffect::WakeAt(instant) => {
                    let earlier = self.logs_deadline.is_none_or(|set| instant < set);
                    if earlier {
                        self.logs_deadline = Some(instant);
                    }
                }
            }
        }
    }

    fn route_local_effects(&mut self, outputs: &mut ShardOutputs) {
        for effect in self.local_effects.drain(..) {
            match effect {
                LocalEffect::Bookie(request) => outputs.bookie.push(request),
                LocalEffect::Metadata(request) => outputs.metadata.push(request),
                LocalEffect::Reply(reply) => self.work.push_back(Work::LedgerReply(reply)),
            }
        }
    }
}
