//! Owns: one desk with the logs of its topics, their schemas, and the ledger store below them, and the order in which they talk.
//! Never: waits, starts a thread, opens a file. The broker's threads and the simulator both drive it, turn by turn.
//! Told: [`ShardInput`]s. Says: [`ShardOutputs`].
//! Read first: [`Shard::turn`].
//!
//! ```text
//!   letters in ──▶ desk ──▶ topic-log ──▶ local ledger store ──▶ bookie requests out
//!   letters out ◀── │  ◀───────│───▶ metadata requests out ◀──────│
//!                   bookie and metadata replies come back in, bottom up
//! ```

mod ask;
mod errands;
mod prefetch;
mod round;
mod schemas;
mod terms;

pub use ask::{CloseFigures, ShardAnswer, ShardAsk};
pub use hulse_dead_letter::BYTES_MAX as DEAD_LETTER_BYTES_MAX;
pub use hulse_topic_manager::TopicFigures;

use errands::post;
use hulse_bookie::local::{LocalEffect, LocalLedgerStore};
use hulse_bookie::{BookieReply, BookieRequest};
use hulse_dead_letter::{Courier, CourierInput};
use hulse_events::{LogReply, Policies, Retention, SessionLetter, ToSession, ToTopic, TopicLetter};
use hulse_metadata_store::{MetadataReply, MetadataRequest};
use hulse_model::{Moment, NamespaceName, Now, RequestId, ShardId, TopicName};
use hulse_schema_registry::Registry;
use hulse_topic::{NameSource, TopicSettings};
use hulse_topic_log::{Effect as TopicLogEffect, LogsOf, Settings as TopicLogSettings, TopicLogs};
use hulse_topic_manager::{Desk, DeskEffect, DeskInput};
use round::Round;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use terms::AllTerms;

#[cfg(test)]
mod shard_tests;

/// One thing that happened, as a shard is told it.
#[derive(Debug)]
pub enum ShardInput {
    /// A session wrote to a topic of this shard.
    Letter(ToTopic),
    /// A topic wrote to the courier of this shard.
    ToCourier(SessionLetter),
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
    RoomWanted,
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
    Ask(ShardAsk),
    /// The moment of [`ShardOutputs::wake_at`] is here.
    TimeCame,
}

/// What a turn produced. The owner takes it all before the next turn.
#[derive(Debug, Default)]
pub struct ShardOutputs {
    /// For sessions, in order.
    pub letters: Vec<ToSession>,
    /// For other shards, in order: what couriers carry, and what topics answer them.
    pub between: Vec<(ShardId, ShardInput)>,
    /// For the bookie, in order.
    pub bookie: Vec<BookieRequest>,
    /// For the metadata store, in order.
    pub metadata: Vec<MetadataRequest>,
    /// What an operator should read, with the topic it is about.
    pub reports: Vec<(TopicName, String)>,
    /// Answers to asks.
    pub answers: Vec<ShardAnswer>,
    /// When the shard wants [`ShardInput::TimeCame`] at the latest; the newest value counts.
    pub wake_at: Option<Moment>,
}

/// How a shard is set up.
#[derive(Clone, Debug)]
pub struct ShardSettings {
    /// Which one it is, and of how many.
    pub place: (ShardId, usize),
    /// For topics.
    pub topic: Arc<TopicSettings>,
    /// Where generated producer names come from; this shard's own.
    pub names: Arc<NameSource>,
    /// For their logs.
    pub log: TopicLogSettings,
}

/// One desk with its logs and its ledger store.
pub struct Shard {
    desk: Desk,
    logs: TopicLogs,
    schemas: Registry,
    /// Deleted topics whose schemas are on their way out, by number.
    schemas_going: BTreeMap<RequestId, TopicName>,
    courier: Courier,
    place: (ShardId, usize),
    ledgers: LocalLedgerStore,
    round: Round,
    terms: AllTerms,
    logs_wake_at: Option<Moment>,
    work: VecDeque<Work>,
    desk_effects: Vec<DeskEffect>,
    log_effects: Vec<TopicLogEffect>,
    local_effects: Vec<LocalEffect>,
}

/// What is still to be carried between the rooms in this turn, first come first served.
enum Work {
    Desk(DeskInput),
    Courier(CourierInput),
    Log(TopicName, hulse_events::LogRequest),
    Ledger(hulse_ledger_store::LedgerRequest),
    LedgerAnswer(hulse_ledger_store::LedgerReply),
    /// This topic is deleted.
    ForgetSchemas(TopicName),
}

impl Shard {
    /// A shard over a ledger store on this machine's bookie.
    #[must_use]
    pub fn new(settings: ShardSettings, ledgers: LocalLedgerStore) -> Shard {
        Shard {
            desk: Desk::new(settings.topic, settings.names),
            logs: TopicLogs::new(settings.log),
            schemas: Registry::new(),
            schemas_going: BTreeMap::new(),
            courier: Courier::new(settings.place.0),
            place: settings.place,
            ledgers,
            round: Round::new(settings.place),
            terms: AllTerms::default(),
            logs_wake_at: None,
            work: VecDeque::new(),
            desk_effects: Vec::new(),
            log_effects: Vec::new(),
            local_effects: Vec::new(),
        }
    }

    /// Takes all of `inputs` (leaving it empty), decides, and adds what it says to `outputs`.
    pub fn turn(&mut self, now: Now, inputs: &mut Vec<ShardInput>, outputs: &mut ShardOutputs) {
        self.prefetch(inputs);
        for input in inputs.drain(..) {
            match input {
                ShardInput::Letter(letter) => self.letter_came(now, letter, outputs),
                ShardInput::ToCourier(letter) => {
                    let letter = CourierInput::LetterCame(letter);
                    self.work.push_back(Work::Courier(letter));
                }
                ShardInput::Bookie(reply) => {
                    self.ledgers.handle_bookie(reply, &mut self.local_effects);
                    self.sort_local_effects(outputs);
                }
                ShardInput::Metadata(reply) => self.metadata_answered(now, reply, outputs),
                ShardInput::PoliciesChanged {
                    namespace,
                    policies,
                } => {
                    if self.terms.change(namespace.as_str(), &policies) {
                        self.round.visit(now, &namespace, None);
                    }
                    let whose = LogsOf::Namespace(&namespace);
                    self.retention_changed(now, whose, policies.retention, outputs);
                    let namespace = namespace.to_string();
                    self.work.push_back(Work::Desk(DeskInput::PoliciesChanged {
                        namespace,
                        policies,
                    }));
                }
                ShardInput::TopicPoliciesChanged { topic, policies } => {
                    if self.terms.change(&topic, &policies)
                        && let Ok(name) = TopicName::parse(&topic)
                    {
                        self.round.visit(now, name.namespace(), Some(&topic));
                    }
                    let whose = LogsOf::Topic(&topic);
                    self.retention_changed(now, whose, policies.retention, outputs);
                    let input = DeskInput::TopicPoliciesChanged { topic, policies };
                    self.work.push_back(Work::Desk(input));
                }
                ShardInput::RoomWanted => self.work.push_back(Work::Desk(DeskInput::RoomWanted)),
                ShardInput::DiskChanged { is_full } => {
                    let input = DeskInput::DiskChanged { is_full };
                    self.work.push_back(Work::Desk(input));
                }
                ShardInput::UnackedLimited { share } => {
                    let input = DeskInput::UnackedLimited { share };
                    self.work.push_back(Work::Desk(input));
                }
                ShardInput::Ask(ask) => self.asked(now, ask, outputs),
                ShardInput::TimeCame => {
                    self.work.push_back(Work::Desk(DeskInput::TimeCame));
                    if self.logs_wake_at.is_some_and(|moment| moment <= now.moment) {
                        self.logs_wake_at = None;
                        self.logs.handle_time(now, &mut self.log_effects);
                        self.sort_log_effects(outputs);
                    }
                }
            }
            self.carry_on(now, outputs);
        }
        self.round.go_on(now, &mut outputs.metadata);
        let due = [self.desk.wake_at(), self.logs_wake_at, self.round.due()];
        outputs.wake_at = Moment::earliest(&due);
    }

    /// What is kept for things under way, and how much. To be asked when nothing is, and everything is acknowledged; then it
    /// must find nothing.
    #[must_use]
    pub fn left_over(&self) -> Option<(&'static str, usize)> {
        let rooms = [
            ("requests to logs", self.logs.left_over()),
            ("requests to the ledger store", self.ledgers.left_over()),
            ("dead letters on their way", self.courier.left_over()),
            ("work between rooms", self.work.len()),
            (
                "questions about schemas",
                usize::from(!self.schemas.is_idle()),
            ),
        ];
        let rooms = rooms.into_iter().find(|(_, count)| *count > 0);
        rooms.or_else(|| self.desk.topics().find_map(hulse_topic::Topic::left_over))
    }

    /// The desk, for those who look in.
    #[must_use]
    pub fn desk(&self) -> &Desk {
        &self.desk
    }

    /// The logs, for those who look in.
    #[must_use]
    pub fn logs(&self) -> &TopicLogs {
        &self.logs
    }

    /// Registries of schemas have their own letters, all others are for topics.
    fn letter_came(&mut self, now: Now, letter: ToTopic, outputs: &mut ShardOutputs) {
        match letter {
            ToTopic {
                topic,
                session,
                letter: TopicLetter::Schema { request_id, ask },
            } => self.schema_asked(now, &topic, session, request_id, ask, outputs),
            letter => {
                let letter = DeskInput::LetterCame(letter);
                self.work.push_back(Work::Desk(letter));
            }
        }
    }

    fn retention_changed(
        &mut self,
        now: Now,
        whose: LogsOf<'_>,
        retention: Option<Retention>,
        outputs: &mut ShardOutputs,
    ) {
        self.logs
            .retain(now, whose, retention, &mut self.log_effects);
        self.sort_log_effects(outputs);
    }

    fn metadata_answered(&mut self, now: Now, reply: MetadataReply, outputs: &mut ShardOutputs) {
        if LocalLedgerStore::owns(&reply) {
            self.ledgers.handle_metadata(reply, &mut self.local_effects);
            self.sort_local_effects(outputs);
        } else if Round::owns(&reply) {
            if let Some(topic) = self.round.answered(now, reply) {
                self.work
                    .push_back(Work::Desk(DeskInput::LogFound { topic }));
            }
        } else if let Some(reply) = self.schema_metadata_answered(now, reply, outputs) {
            self.logs.handle_metadata(now, reply, &mut self.log_effects);
            self.sort_log_effects(outputs);
        }
    }

    fn carry_on(&mut self, now: Now, outputs: &mut ShardOutputs) {
        while let Some(work) = self.work.pop_front() {
            match work {
                Work::Courier(input) => self.on_errand(now, input, outputs),
                Work::Desk(input) => {
                    self.desk.handle(now, input, &mut self.desk_effects);
                    self.sort_desk_effects(outputs);
                }
                Work::Log(topic, request) => {
                    self.logs
                        .handle_request(now, &topic, request, &mut self.log_effects);
                    self.sort_log_effects(outputs);
                }
                Work::Ledger(request) => {
                    self.ledgers
                        .handle_request(request, &mut self.local_effects);
                    self.sort_local_effects(outputs);
                }
                Work::LedgerAnswer(reply) if self.is_of_schemas(&reply) => {
                    self.schema_ledger_answered(now, reply, outputs);
                }
                Work::ForgetSchemas(topic) => self.forget_schemas(now, topic, outputs),
                Work::LedgerAnswer(reply) => {
                    self.logs.handle_ledger(now, reply, &mut self.log_effects);
                    self.sort_log_effects(outputs);
                }
            }
        }
    }

    fn sort_desk_effects(&mut self, outputs: &mut ShardOutputs) {
        for effect in self.desk_effects.drain(..) {
            match effect {
                DeskEffect::Letter(letter) => {
                    post(self.place, letter, &mut self.work, outputs);
                }
                DeskEffect::Forward { topic, forward } => {
                    let errand = CourierInput::Forward(topic, *forward);
                    self.work.push_back(Work::Courier(errand));
                }
                DeskEffect::Recall { topic } => {
                    let recall = CourierInput::Recall(topic);
                    self.work.push_back(Work::Courier(recall));
                }
                DeskEffect::Log { topic, request } => {
                    self.work.push_back(Work::Log(topic, request))
                }
                DeskEffect::Report { topic, text } => outputs.reports.push((topic, text)),
            }
        }
    }

    fn sort_log_effects(&mut self, outputs: &mut ShardOutputs) {
        for effect in self.log_effects.drain(..) {
            match effect {
                TopicLogEffect::Ledger(request) => self.work.push_back(Work::Ledger(request)),
                TopicLogEffect::Metadata(request) => outputs.metadata.push(request),
                TopicLogEffect::Reply(topic, reply) => {
                    if matches!(reply, LogReply::Deleted { result: Ok(()) }) {
                        // Before the topic hears of it and lets newcomers in, who bring schemas of their own.
                        self.work.push_back(Work::ForgetSchemas(topic.clone()));
                    }
                    self.work
                        .push_back(Work::Desk(DeskInput::LogAnswered { topic, reply }));
                }
                TopicLogEffect::WakeAt(moment) => {
                    let earlier = self.logs_wake_at.is_none_or(|set| moment < set);
                    if earlier {
                        self.logs_wake_at = Some(moment);
                    }
                }
            }
        }
    }

    fn sort_local_effects(&mut self, outputs: &mut ShardOutputs) {
        for effect in self.local_effects.drain(..) {
            match effect {
                LocalEffect::Bookie(request) => outputs.bookie.push(request),
                LocalEffect::Metadata(request) => outputs.metadata.push(request),
                LocalEffect::Reply(reply) => self.work.push_back(Work::LedgerAnswer(reply)),
            }
        }
    }
}
