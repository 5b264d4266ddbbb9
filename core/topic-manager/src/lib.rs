//! Owns: all topics of one shard: which are awake, when each wants to be woken, who their letters go to.
//! Never: awaits, reads a clock, holds a rule of Pulsar's (those live in `topic`).
//! Told: letters of sessions, replies of logs, that time came. Says: letters to sessions, requests to logs, when to wake it.
//! Read first: [`TopicManager::handle`], then [`recording`], which turns a desk's inputs into a file and back.

mod maintenance;
mod policy_hierarchy;
pub mod recording;
mod shutdown;
mod stats_registry;
mod timers;

pub use stats_registry::TopicStatsEntry;

use hulse_collections::SegmentedMap;
use hulse_events::{
    DeadLetterRequest, DeadLetterResponse, LogReply, LogRequest, Policies, ToSession, ToTopic,
    TopicCommand,
};
use hulse_model::{Instant, Now, TopicName};
use hulse_topic::{ProducerNameGenerator, Topic, TopicEffect, TopicInput, TopicSettings};
use maintenance::MaintenanceSchedule;
use policy_hierarchy::PolicyHierarchy;
use serde::{Deserialize, Serialize};
use shutdown::reject_at_shutdown;
use stats_registry::StatsRegistry;
use std::sync::Arc;
use timers::TimerQueue;

#[cfg(test)]
mod manager_tests;

/// Topics that are woken for one [`ManagerInput::Timeout`]. A hundred thousand may want it at the same moment, and letters
/// of others wait behind them.
const TIMEOUT_BATCH_SIZE: usize = 16;

/// One thing that happened, as a desk is told it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ManagerInput {
    /// A session wrote to a topic.
    Command(ToTopic),
    /// A log answered.
    LogReply {
        /// Whose log.
        topic: TopicName,
        /// What it said.
        reply: LogReply,
    },
    /// The courier answered.
    DeadLetterResponse {
        /// Who gave something up.
        topic: TopicName,
        /// What came of it.
        response: DeadLetterResponse,
    },
    /// The moment asked for with [`TopicManager::next_deadline`] is here (or earlier: then nothing happens).
    Timeout,
    /// A topic has something on disk that it may have kept for a while only: told of each after a start.
    LogFound {
        /// Whose log.
        topic: TopicName,
    },
    /// The policies of a namespace are these now. A namespace of which nothing was said has none.
    PoliciesChanged {
        /// `tenant/namespace`.
        namespace: String,
        /// What they say.
        policies: Box<Policies>,
    },
    /// The policies of one topic are these now. A topic of which nothing was said has none of its own.
    TopicPoliciesChanged {
        /// Its full name, without a partition: all partitions live by them.
        topic: String,
        /// What they say.
        policies: Box<Policies>,
    },
    /// Somebody wants all topics held to their backlog quotas now.
    CheckBacklogQuotas,
    /// The disk will be nearly full soon.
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
    /// The process is about to end: tell everyone, save everything.
    Shutdown,
}

/// One thing a desk says.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ManagerEffect {
    /// Hand this to its session.
    Event(ToSession),
    /// Hand this to the topic's log.
    Log {
        /// Whose log.
        topic: TopicName,
        /// What is asked.
        request: LogRequest,
    },
    /// Hand this to the courier.
    DeadLetterRequest {
        /// Who gives it up.
        topic: TopicName,
        /// What, and where to.
        request: Box<DeadLetterRequest>,
    },
    /// The courier shall carry back what it has not sent yet.
    CancelDeadLetters {
        /// Of which topic.
        topic: TopicName,
    },
    /// Something an operator should read: for the process's own log.
    Report {
        /// Whose story.
        topic: TopicName,
        /// What happened, to what, and what to do.
        text: String,
    },
}

/// A topic in memory.
struct LoadedTopic {
    /// Boxed: when a shelf grows, all that lies on it is moved.
    topic: Box<Topic>,
    /// Where it stands in the queue of those that want to be woken.
    deadline: Option<Instant>,
}

/// All topics of one shard.
pub struct TopicManager {
    hierarchy: PolicyHierarchy,
    names: Arc<ProducerNameGenerator>,
    topics: SegmentedMap<TopicName, LoadedTopic>,
    registry: StatsRegistry,
    /// Who wants to be woken.
    timers: TimerQueue,
    maintenance: MaintenanceSchedule,
    topic_effects: Vec<TopicEffect>,
    disk_is_full: bool,
    unacked_share: Option<u64>,
    shutting_down: bool,
}

impl TopicManager {
    /// A desk without topics; they wake when a letter comes for them.
    #[must_use]
    pub fn new(settings: Arc<TopicSettings>, names: Arc<ProducerNameGenerator>) -> TopicManager {
        TopicManager {
            hierarchy: PolicyHierarchy::new(settings),
            names,
            topics: SegmentedMap::default(),
            registry: StatsRegistry::default(),
            timers: TimerQueue::default(),
            maintenance: MaintenanceSchedule::default(),
            topic_effects: Vec::new(),
            disk_is_full: false,
            unacked_share: None,
            shutting_down: false,
        }
    }

    /// Takes one input and decides; what it says is added to `effects`, in order.
    pub fn handle(&mut self, now: Now, input: ManagerInput, effects: &mut Vec<ManagerEffect>) {
        match input {
            ManagerInput::Command(command) => self.handle_command(now, command, effects),
            ManagerInput::LogReply { topic, reply } => {
                // A reply for a topic that went to sleep has nobody left who waits for it.
                self.with_topic(&topic, effects, |topic, topic_effects| {
                    topic.handle(now, TopicInput::Log(reply), topic_effects);
                });
            }
            ManagerInput::DeadLetterResponse { topic, response } => {
                self.with_topic(&topic, effects, |topic, topic_effects| {
                    topic.handle(now, TopicInput::DeadLetterResponse(response), topic_effects);
                });
            }
            ManagerInput::Timeout => self.handle_timeout(now, effects),
            ManagerInput::LogFound { topic } => match self.topics.get_mut(&topic) {
                Some(loaded) => loaded.topic.schedule_maintenance(Some(now.instant)),
                None => self.maintenance.set(&topic, now.instant),
            },
            ManagerInput::PoliciesChanged {
                namespace,
                policies,
            } => {
                self.hierarchy.set_namespace(namespace.clone(), &policies);
                let predicate = |name: &TopicName| name.namespace().as_str() == namespace;
                self.settings_changed(now, predicate, effects);
            }
            ManagerInput::TopicPoliciesChanged { topic, policies } => {
                self.hierarchy.set_topic(topic.clone(), *policies);
                self.settings_changed(now, |name| name.base() == topic, effects);
            }
            ManagerInput::CheckBacklogQuotas => {
                self.for_each_topic(
                    effects,
                    |_| true,
                    |topic, topic_effects| topic.check_backlog_now(now, topic_effects),
                );
            }
            ManagerInput::ReclaimSpace => {
                self.for_each_topic(
                    effects,
                    |_| true,
                    |topic, topic_effects| topic.trim_if_unsubscribed(now, topic_effects),
                );
            }
            ManagerInput::DiskChanged { is_full } => {
                self.disk_is_full = is_full;
                if is_full {
                    self.maintenance.schedule_now(|_| true, now.instant);
                }
                self.for_each_topic(
                    effects,
                    |_| true,
                    |topic, topic_effects| topic.set_disk_full(now, is_full, topic_effects),
                );
            }
            ManagerInput::UnackedLimited { share } => {
                self.unacked_share = share;
                self.for_each_topic(
                    effects,
                    |_| true,
                    |topic, topic_effects| topic.limit_unacked(now, share, topic_effects),
                );
            }
            ManagerInput::Shutdown => self.begin_shutdown(now, effects),
        }
    }

    /// When this desk next wants [`ManagerInput::Timeout`].
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        let maintenance = self
            .maintenance
            .next_deadline()
            .filter(|_| !self.shutting_down);
        Instant::earliest(&[self.timers.next_deadline(), maintenance])
    }

    /// Topics that are in memory, in no order.
    pub fn topics(&self) -> impl Iterator<Item = &Topic> {
        self.topics.iter().map(|(_, loaded)| loaded.topic.as_ref())
    }

    /// A topic, if it is in memory.
    #[must_use]
    pub fn topic(&self, name: &TopicName) -> Option<&Topic> {
        self.topics.get(name).map(|loaded| loaded.topic.as_ref())
    }

    /// How many topics are in memory.
    #[must_use]
    pub fn loaded_count(&self) -> usize {
        self.topics.len()
    }

    /// True when no topic is in memory: after a shutdown, everything is saved.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.topics.is_empty()
    }

    fn handle_command(&mut self, now: Now, to: ToTopic, effects: &mut Vec<ManagerEffect>) {
        let ToTopic {
            topic: name,
            session,
            command,
        } = to;
        let mut command = Some(command);
        self.with_topic(&name, effects, |topic, topic_effects| {
            if let Some(command) = command.take() {
                topic.handle(now, TopicInput::Command { session, command }, topic_effects);
            }
        });
        let command = match command {
            // A farewell to a topic that is not awake wakes nobody.
            None | Some(TopicCommand::SessionClosed) => return,
            Some(command) => command,
        };
        if self.shutting_down {
            return reject_at_shutdown(&name, session, &command, effects);
        }
        self.load(now, &name);
        self.with_topic(&name, effects, |topic, topic_effects| {
            topic.handle(now, TopicInput::Command { session, command }, topic_effects);
        });
    }

    fn load(&mut self, now: Now, name: &TopicName) {
        let settings = self.hierarchy.settings_for(name);
        let mut topic = Topic::new(name.clone(), settings, Arc::clone(&self.names));
        topic.schedule_maintenance(self.maintenance.cancel(name));
        if let Some(unloaded_stats) = self.registry.mark_loaded(name) {
            topic.restore_unloaded_stats(unloaded_stats);
        }
        topic.set_disk_full(now, self.disk_is_full, &mut self.topic_effects);
        if self.unacked_share.is_some() {
            topic.limit_unacked(now, self.unacked_share, &mut self.topic_effects);
        }
        let loaded = LoadedTopic {
            topic: Box::new(topic),
            deadline: None,
        };
        self.topics.insert(name.clone(), loaded);
    }

    /// Something happens to a topic, if it is awake, and what it says is carried out. Looks the name up once: of many topics,
    /// most of what one visit costs is finding it and its parts in memory.
    fn with_topic(
        &mut self,
        name: &TopicName,
        effects: &mut Vec<ManagerEffect>,
        action: impl FnOnce(&mut Topic, &mut Vec<TopicEffect>),
    ) {
        let loaded_count = self.topics.len();
        let Some(LoadedTopic { topic, deadline }) = self.topics.get_mut(name) else {
            return;
        };
        topic.set_loaded_topic_count(loaded_count);
        action(topic, &mut self.topic_effects);
        if *deadline != topic.next_deadline() {
            self.timers
                .reschedule(name, *deadline, topic.next_deadline());
            *deadline = topic.next_deadline();
        }
        let mut unloaded = None;
        for effect in self.topic_effects.drain(..) {
            match effect {
                TopicEffect::Event(event) => effects.push(ManagerEffect::Event(event)),
                TopicEffect::Log(request) => effects.push(ManagerEffect::Log {
                    topic: name.clone(),
                    request,
                }),
                TopicEffect::DeadLetterRequest(request) => {
                    effects.push(ManagerEffect::DeadLetterRequest {
                        topic: name.clone(),
                        request,
                    })
                }
                TopicEffect::CancelDeadLetters => effects.push(ManagerEffect::CancelDeadLetters {
                    topic: name.clone(),
                }),
                TopicEffect::Report { text } => effects.push(ManagerEffect::Report {
                    topic: name.clone(),
                    text,
                }),
                TopicEffect::Unloaded { due } => unloaded = Some(due),
            }
        }
        if let Some(due) = unloaded {
            self.unload(name, due);
        }
    }

    /// Nothing wakes it any more but a letter, or what it left on disk.
    fn unload(&mut self, name: &TopicName, due: Option<Instant>) {
        let loaded = self.topics.remove(name);
        let unloaded_stats = loaded.and_then(|mut loaded| loaded.topic.take_unloaded_stats());
        self.registry.mark_unloaded(name, unloaded_stats);
        if let Some(due) = due {
            self.maintenance.set(name, due);
        }
    }

    fn handle_timeout(&mut self, now: Now, effects: &mut Vec<ManagerEffect>) {
        // Those who ask again for a moment that is already here are served in the next turn, so that a
        // topic that is always in a hurry cannot keep the desk from everybody else. So is who comes behind a crowd.
        for name in self.timers.take_due(now.instant, TIMEOUT_BATCH_SIZE) {
            if let Some(loaded) = self.topics.get_mut(&name) {
                loaded.deadline = None;
            }
            self.with_topic(&name, effects, |topic, topic_effects| {
                topic.handle(now, TopicInput::Timeout, topic_effects);
            });
        }
        if self.shutting_down {
            return;
        }
        for name in self.maintenance.take_due(now.instant) {
            self.load(now, &name);
            self.with_topic(&name, effects, |topic, topic_effects| {
                topic.open_for_maintenance(now, topic_effects);
            });
        }
    }

    /// Other settings hold for the topics that are meant.
    fn settings_changed(
        &mut self,
        now: Now,
        predicate: impl Fn(&TopicName) -> bool,
        effects: &mut Vec<ManagerEffect>,
    ) {
        self.maintenance.schedule_now(&predicate, now.instant);
        for name in self.sorted_names(predicate) {
            let settings = self.hierarchy.settings_for(&name);
            self.with_topic(&name, effects, |topic, topic_effects| {
                topic.change_settings(now, settings, topic_effects);
            });
        }
    }

    fn begin_shutdown(&mut self, now: Now, effects: &mut Vec<ManagerEffect>) {
        self.shutting_down = true;
        self.for_each_topic(
            effects,
            |_| true,
            |topic, topic_effects| topic.begin_shutdown(now, topic_effects),
        );
    }

    fn sorted_names(&self, predicate: impl Fn(&TopicName) -> bool) -> Vec<TopicName> {
        let names = self.topics.iter().map(|(name, _)| name);
        let mut names: Vec<TopicName> = names.filter(|name| predicate(name)).cloned().collect();
        names.sort();
        names
    }

    /// Does something with each topic in memory that is meant, in the order of their names.
    fn for_each_topic(
        &mut self,
        effects: &mut Vec<ManagerEffect>,
        predicate: impl Fn(&TopicName) -> bool,
        action: impl Fn(&mut Topic, &mut Vec<TopicEffect>),
    ) {
        for name in self.sorted_names(predicate) {
            self.with_topic(&name, effects, &action);
        }
    }
}
