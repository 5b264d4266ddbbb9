//! Owns: all topics of one shard: which are awake, when each wants to be woken, who their letters go to.
//! Never: awaits, reads a clock, holds a rule of Pulsar's (those live in `topic`).
//! Told: letters of sessions, replies of logs, that time came. Says: letters to sessions, requests to logs, when to wake it.
//! Read first: [`Desk::handle`], then [`recording`], which turns a desk's inputs into a file and back.

mod alarm;
mod closing;
mod hierarchy;
pub mod recording;
mod register;
mod sleepers;

pub use register::TopicFigures;

use alarm::Queue;
use closing::refuse_at_shutdown;
use hierarchy::Hierarchy;
use hulse_collections::Shelves;
use hulse_events::{
    Forward, Forwarded, LogReply, LogRequest, Policies, ToSession, ToTopic, TopicLetter,
};
use hulse_model::{Moment, Now, TopicName};
use hulse_topic::{NameSource, Topic, TopicEffect, TopicInput, TopicSettings};
use register::Register;
use serde::{Deserialize, Serialize};
use sleepers::Sleepers;
use std::sync::Arc;

#[cfg(test)]
mod desk_tests;

/// Topics that are woken for one [`DeskInput::TimeCame`]. A hundred thousand may want it at the same moment, and letters
/// of others wait behind them.
const WOKEN_AT_ONCE: usize = 16;

/// One thing that happened, as a desk is told it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum DeskInput {
    /// A session wrote to a topic.
    LetterCame(ToTopic),
    /// A log answered.
    LogAnswered {
        /// Whose log.
        topic: TopicName,
        /// What it said.
        reply: LogReply,
    },
    /// The courier answered.
    Forwarded {
        /// Who gave something up.
        topic: TopicName,
        /// What came of it.
        answer: Forwarded,
    },
    /// The moment asked for with [`Desk::wake_at`] is here (or earlier: then nothing happens).
    TimeCame,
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
    BacklogsToCheck,
    /// The disk will be nearly full soon.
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
    /// The process is about to end: tell everyone, save everything.
    ShutdownBegan,
}

/// One thing a desk says.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum DeskEffect {
    /// Hand this to its session.
    Letter(ToSession),
    /// Hand this to the topic's log.
    Log {
        /// Whose log.
        topic: TopicName,
        /// What is asked.
        request: LogRequest,
    },
    /// Hand this to the courier.
    Forward {
        /// Who gives it up.
        topic: TopicName,
        /// What, and where to.
        forward: Box<Forward>,
    },
    /// The courier shall carry back what it has not sent yet.
    Recall {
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
struct Awake {
    /// Boxed: when a shelf grows, all that lies on it is moved.
    topic: Box<Topic>,
    /// Where it stands in the queue of those that want to be woken.
    rings_at: Option<Moment>,
}

/// All topics of one shard.
pub struct Desk {
    hierarchy: Hierarchy,
    names: Arc<NameSource>,
    topics: Shelves<TopicName, Awake>,
    register: Register,
    /// Who wants to be woken.
    alarm: Queue,
    sleepers: Sleepers,
    effects_of_topic: Vec<TopicEffect>,
    disk_is_full: bool,
    unacked_share: Option<u64>,
    shutting_down: bool,
}

impl Desk {
    /// A desk without topics; they wake when a letter comes for them.
    #[must_use]
    pub fn new(settings: Arc<TopicSettings>, names: Arc<NameSource>) -> Desk {
        Desk {
            hierarchy: Hierarchy::new(settings),
            names,
            topics: Shelves::default(),
            register: Register::default(),
            alarm: Queue::default(),
            sleepers: Sleepers::default(),
            effects_of_topic: Vec::new(),
            disk_is_full: false,
            unacked_share: None,
            shutting_down: false,
        }
    }

    /// Takes one input and decides; what it says is added to `effects`, in order.
    pub fn handle(&mut self, now: Now, input: DeskInput, effects: &mut Vec<DeskEffect>) {
        match input {
            DeskInput::LetterCame(letter) => self.letter_came(now, letter, effects),
            DeskInput::LogAnswered { topic, reply } => {
                // A reply for a topic that went to sleep has nobody left who waits for it.
                self.visit(&topic, effects, |topic, said| {
                    topic.handle(now, TopicInput::Log(reply), said);
                });
            }
            DeskInput::Forwarded { topic, answer } => {
                self.visit(&topic, effects, |topic, said| {
                    topic.handle(now, TopicInput::Forwarded(answer), said);
                });
            }
            DeskInput::TimeCame => self.time_came(now, effects),
            DeskInput::LogFound { topic } => match self.topics.get_mut(&topic) {
                Some(awake) => awake.topic.remind(Some(now.moment)),
                None => self.sleepers.set(&topic, now.moment),
            },
            DeskInput::PoliciesChanged {
                namespace,
                policies,
            } => {
                self.hierarchy.set_namespace(namespace.clone(), &policies);
                let is_meant = |name: &TopicName| name.namespace().as_str() == namespace;
                self.settings_changed(now, is_meant, effects);
            }
            DeskInput::TopicPoliciesChanged { topic, policies } => {
                self.hierarchy.set_topic(topic.clone(), *policies);
                self.settings_changed(now, |name| name.base() == topic, effects);
            }
            DeskInput::BacklogsToCheck => {
                self.visit_all(
                    effects,
                    |_| true,
                    |topic, said| topic.check_backlog_now(now, said),
                );
            }
            DeskInput::RoomWanted => {
                self.visit_all(
                    effects,
                    |_| true,
                    |topic, said| topic.make_room_ahead(now, said),
                );
            }
            DeskInput::DiskChanged { is_full } => {
                self.disk_is_full = is_full;
                if is_full {
                    self.sleepers.call(|_| true, now.moment);
                }
                self.visit_all(
                    effects,
                    |_| true,
                    |topic, said| topic.disk_changed(now, is_full, said),
                );
            }
            DeskInput::UnackedLimited { share } => {
                self.unacked_share = share;
                self.visit_all(
                    effects,
                    |_| true,
                    |topic, said| topic.limit_unacked(now, share, said),
                );
            }
            DeskInput::ShutdownBegan => self.shutdown_began(now, effects),
        }
    }

    /// When this desk next wants [`DeskInput::TimeCame`].
    #[must_use]
    pub fn wake_at(&self) -> Option<Moment> {
        let sleepers = self.sleepers.next().filter(|_| !self.shutting_down);
        Moment::earliest(&[self.alarm.next(), sleepers])
    }

    /// Topics that are in memory, in no order.
    pub fn topics(&self) -> impl Iterator<Item = &Topic> {
        self.topics.iter().map(|(_, awake)| awake.topic.as_ref())
    }

    /// A topic, if it is in memory.
    #[must_use]
    pub fn topic(&self, name: &TopicName) -> Option<&Topic> {
        self.topics.get(name).map(|awake| awake.topic.as_ref())
    }

    /// How many topics are in memory.
    #[must_use]
    pub fn awake(&self) -> usize {
        self.topics.len()
    }

    /// True when no topic is in memory: after a shutdown, everything is saved.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.topics.is_empty()
    }

    fn letter_came(&mut self, now: Now, to: ToTopic, effects: &mut Vec<DeskEffect>) {
        let ToTopic {
            topic: name,
            session,
            letter,
        } = to;
        let mut letter = Some(letter);
        self.visit(&name, effects, |topic, said| {
            if let Some(letter) = letter.take() {
                topic.handle(now, TopicInput::Letter { session, letter }, said);
            }
        });
        let letter = match letter {
            // A farewell to a topic that is not awake wakes nobody.
            None | Some(TopicLetter::SessionGone) => return,
            Some(letter) => letter,
        };
        if self.shutting_down {
            return refuse_at_shutdown(&name, session, &letter, effects);
        }
        self.wake(now, &name);
        self.visit(&name, effects, |topic, said| {
            topic.handle(now, TopicInput::Letter { session, letter }, said);
        });
    }

    fn wake(&mut self, now: Now, name: &TopicName) {
        let settings = self.hierarchy.of(name);
        let mut topic = Topic::new(name.clone(), settings, Arc::clone(&self.names));
        topic.remind(self.sleepers.forget(name));
        if let Some(keepsake) = self.register.wake(name) {
            topic.remember(keepsake);
        }
        topic.disk_changed(now, self.disk_is_full, &mut self.effects_of_topic);
        if self.unacked_share.is_some() {
            topic.limit_unacked(now, self.unacked_share, &mut self.effects_of_topic);
        }
        let awake = Awake {
            topic: Box::new(topic),
            rings_at: None,
        };
        self.topics.insert(name.clone(), awake);
    }

    /// Something happens to a topic, if it is awake, and what it says is carried out. Looks the name up once: of many topics,
    /// most of what one visit costs is finding it and its parts in memory.
    fn visit(
        &mut self,
        name: &TopicName,
        effects: &mut Vec<DeskEffect>,
        act: impl FnOnce(&mut Topic, &mut Vec<TopicEffect>),
    ) {
        let crowd = self.topics.len();
        let Some(Awake { topic, rings_at }) = self.topics.get_mut(name) else {
            return;
        };
        topic.look_about(crowd);
        act(topic, &mut self.effects_of_topic);
        if *rings_at != topic.wake_at() {
            self.alarm.change(name, *rings_at, topic.wake_at());
            *rings_at = topic.wake_at();
        }
        let mut asleep = None;
        for effect in self.effects_of_topic.drain(..) {
            match effect {
                TopicEffect::Letter(letter) => effects.push(DeskEffect::Letter(letter)),
                TopicEffect::Log(request) => effects.push(DeskEffect::Log {
                    topic: name.clone(),
                    request,
                }),
                TopicEffect::Forward(forward) => effects.push(DeskEffect::Forward {
                    topic: name.clone(),
                    forward,
                }),
                TopicEffect::Recall => effects.push(DeskEffect::Recall {
                    topic: name.clone(),
                }),
                TopicEffect::Report { text } => effects.push(DeskEffect::Report {
                    topic: name.clone(),
                    text,
                }),
                TopicEffect::Asleep { due } => asleep = Some(due),
            }
        }
        if let Some(due) = asleep {
            self.fall_asleep(name, due);
        }
    }

    /// Nothing wakes it any more but a letter, or what it left on disk.
    fn fall_asleep(&mut self, name: &TopicName, due: Option<Moment>) {
        let awake = self.topics.remove(name);
        let keepsake = awake.and_then(|mut awake| awake.topic.keepsake());
        self.register.sleep(name, keepsake);
        if let Some(due) = due {
            self.sleepers.set(name, due);
        }
    }

    fn time_came(&mut self, now: Now, effects: &mut Vec<DeskEffect>) {
        // Those who ask again for a moment that is already here are served in the next turn, so that a
        // topic that is always in a hurry cannot keep the desk from everybody else. So is who comes behind a crowd.
        for name in self.alarm.take_due(now.moment, WOKEN_AT_ONCE) {
            if let Some(awake) = self.topics.get_mut(&name) {
                awake.rings_at = None;
            }
            self.visit(&name, effects, |topic, said| {
                topic.handle(now, TopicInput::TimeCame, said);
            });
        }
        if self.shutting_down {
            return;
        }
        for name in self.sleepers.take_due(now.moment) {
            self.wake(now, &name);
            self.visit(&name, effects, |topic, said| {
                topic.look_after_log(now, said);
            });
        }
    }

    /// Other settings hold for the topics that are meant.
    fn settings_changed(
        &mut self,
        now: Now,
        is_meant: impl Fn(&TopicName) -> bool,
        effects: &mut Vec<DeskEffect>,
    ) {
        self.sleepers.call(&is_meant, now.moment);
        for name in self.sorted(is_meant) {
            let settings = self.hierarchy.of(&name);
            self.visit(&name, effects, |topic, said| {
                topic.change_settings(now, settings, said);
            });
        }
    }

    fn shutdown_began(&mut self, now: Now, effects: &mut Vec<DeskEffect>) {
        self.shutting_down = true;
        self.visit_all(
            effects,
            |_| true,
            |topic, said| topic.begin_shutdown(now, said),
        );
    }

    fn sorted(&self, is_meant: impl Fn(&TopicName) -> bool) -> Vec<TopicName> {
        let names = self.topics.iter().map(|(name, _)| name);
        let mut names: Vec<TopicName> = names.filter(|name| is_meant(name)).cloned().collect();
        names.sort();
        names
    }

    /// Does something with each topic in memory that is meant, in the order of their names.
    fn visit_all(
        &mut self,
        effects: &mut Vec<DeskEffect>,
        is_meant: impl Fn(&TopicName) -> bool,
        visit: impl Fn(&mut Topic, &mut Vec<TopicEffect>),
    ) {
        for name in self.sorted(is_meant) {
            self.visit(&name, effects, &visit);
        }
    }
}
