//! Requests that take messages or acknowledgements away. Each acts at some time between its start
//! and its end.

use crate::duty::Event;
use crate::{Delivery, Log, MessageId, Model, Policy, Position};
use std::time::Duration;

/// What a change does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Of a subscription, a topic or all topics.
    Deletion {
        /// Whether it disconnects clients.
        is_forced: bool,
    },
    /// A subscription may discard this many entries.
    Skip(usize),
    /// A subscription may discard the messages of at least this age.
    Expire(Duration),
    /// A subscription may discard everything.
    ClearBacklog,
    /// One message is acknowledged for a subscription.
    SkipMessage(Delivery),
    /// A cursor moves to just before this entry.
    Seek(Position),
    /// A cursor moves to just before the first entry that was published at this time or later.
    SeekTime(Duration),
    /// A topic's schemas are deleted.
    SchemaDeletion,
    /// Dispatch stops.
    Pause,
    /// A pause ends.
    Resume,
    /// Of the messages in an entry, or of all.
    Release(Option<Position>),
    /// A log takes no more messages.
    Termination,
    /// The metadata store returns to its state at this time. It ends with the acceptance.
    Restore {
        /// When the backup was taken.
        backup: Duration,
    },
    /// It ends pauses, and coordinators forget the outcomes of finished transactions.
    HandBack,
    /// Brokers may lose their leases without noticing.
    LeaseLoss,
}

/// Something that interrupts work, but must lose nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Disturbance {
    /// The network delays segments.
    Latency,
    /// A topic is closed cleanly.
    Unload,
    /// Any other fault or operation that can take a topic from its clients.
    Fault,
}

/// What a change applies to. `None` is all.
#[derive(Clone, Copy, Debug)]
pub struct Scope {
    /// The site's number.
    pub site: usize,
    /// The topic's number.
    pub topic: Option<usize>,
    /// One of that topic's logs.
    pub log: Option<Log>,
    /// The subscription's number.
    pub subscription: Option<usize>,
}

impl Scope {
    /// Everything in a site.
    pub fn site(site: usize) -> Scope {
        Scope {
            site,
            topic: None,
            log: None,
            subscription: None,
        }
    }

    /// All logs of a topic.
    pub fn topic(site: usize, topic: usize) -> Scope {
        Scope {
            topic: Some(topic),
            ..Scope::site(site)
        }
    }

    /// One log.
    pub fn log(log: Log) -> Scope {
        Scope {
            log: Some(log),
            ..Scope::topic(log.site, log.topic)
        }
    }

    /// Narrows it to one subscription.
    pub fn of(self, subscription: usize) -> Scope {
        Scope {
            subscription: Some(subscription),
            ..self
        }
    }

    /// Whether it applies to all or a part of `other`. A change of one subscription does not apply
    /// to its topic.
    pub(crate) fn touches(&self, other: &Scope) -> bool {
        fn overlap<T: PartialEq>(a: Option<T>, b: Option<T>) -> bool {
            a.is_none() || b.is_none() || a == b
        }
        self.site == other.site
            && overlap(self.topic, other.topic)
            && overlap(self.log, other.log)
            && (self.subscription.is_none() || self.subscription == other.subscription)
    }
}

/// How a request has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// It has taken effect.
    Done,
    /// It has had no effect.
    Refused,
    /// It may have taken effect, also in part.
    Unknown,
}

pub(crate) struct Change {
    pub scope: Scope,
    pub effect: Effect,
    pub started: Duration,
    /// [`Duration::MAX`] while it is under way.
    pub ended: Duration,
    pub answer: Answer,
}

impl Change {
    pub fn event(&self) -> Event {
        let name = match self.effect {
            Effect::Deletion { .. } => "deletion",
            Effect::Skip(_) | Effect::Expire(_) | Effect::ClearBacklog | Effect::SkipMessage(_) => {
                "skip"
            }
            Effect::Seek(_) | Effect::SeekTime(_) => "seek",
            Effect::SchemaDeletion => "schema deletion",
            Effect::Pause | Effect::Resume => "pause",
            Effect::Release(_) => "release",
            Effect::Termination => "termination",
            Effect::Restore { .. } => "restore",
            Effect::HandBack => "hand-back",
            Effect::LeaseLoss => "lease loss",
        };
        Event {
            name,
            at: self.started,
        }
    }

    pub fn is_deletion(&self) -> bool {
        matches!(self.effect, Effect::Deletion { .. })
    }

    pub fn is_seek(&self) -> bool {
        matches!(self.effect, Effect::Seek(_) | Effect::SeekTime(_))
    }

    pub fn moves_cursor(&self) -> bool {
        !matches!(
            self.effect,
            Effect::Pause
                | Effect::Resume
                | Effect::Release(_)
                | Effect::HandBack
                | Effect::SchemaDeletion
        )
    }

    /// Whether it may undo what had happened by `time`.
    pub fn undoes(&self, time: Duration) -> bool {
        matches!(self.effect, Effect::Restore { backup } if backup < time)
    }

    pub fn is_restore(&self) -> bool {
        self.undoes(Duration::MAX)
    }
}

impl Model {
    /// A disturbance begins. Nobody sees when its last effect ends.
    pub fn disturb(&mut self, disturbance: Disturbance) {
        self.disturbances.insert(disturbance);
    }

    /// Whether something may have taken a topic from its clients by now.
    pub(crate) fn is_disturbed(&self) -> bool {
        self.disturbances.contains(&Disturbance::Unload)
            || self.disturbances.contains(&Disturbance::Fault)
    }

    /// Returns the number for [`Model::end_change`].
    pub fn begin_change(&mut self, scope: Scope, effect: Effect) -> usize {
        self.changes.push(Change {
            scope,
            effect,
            started: self.now,
            ended: Duration::MAX,
            answer: Answer::Unknown,
        });
        self.changes.len() - 1
    }

    /// No request of the change is under way any more.
    pub fn end_change(&mut self, number: usize, answer: Answer) {
        let change = &mut self.changes[number];
        (change.ended, change.answer) = (self.now, answer);
        let (scope, started) = (change.scope, change.started);
        match (change.effect, answer) {
            (Effect::Seek(position), Answer::Done) => self.rewind(scope, position, started),
            (Effect::SeekTime(time), Answer::Done) => {
                if let Some(position) = scope.log.and_then(|log| self.first_after_seek(log, time)) {
                    self.rewind(scope, position, started);
                }
            }
            (Effect::Deletion { is_forced }, Answer::Done) => {
                self.rewind(scope, (0, 0), started);
                if !is_forced {
                    self.check_unused(number);
                }
            }
            _ => {}
        }
    }

    /// The changes that may have taken effect on a scope.
    pub(crate) fn changes_of(&self, scope: Scope) -> impl Iterator<Item = &Change> {
        let all = self.changes.iter();
        all.filter(move |it| it.answer != Answer::Refused && it.scope.touches(&scope))
    }

    /// Whether a deletion or a restore is under way.
    pub fn is_changing(&self, scope: Scope) -> bool {
        self.may_have_removed(scope, self.now)
    }

    /// Whether one has been under way since `time`.
    pub fn may_have_removed(&self, scope: Scope, time: Duration) -> bool {
        (self.changes_of(scope)).any(|it| it.ended > time && (it.is_deletion() || it.is_restore()))
    }

    /// Whether a topic has been deleted in any site.
    pub fn was_deleted(&self, topic: usize) -> bool {
        let mut sites = 0..self.settings.topology.sites();
        sites.any(|site| {
            self.changes_of(Scope::topic(site, topic))
                .any(Change::is_deletion)
        })
    }

    /// Whether a log's counters may have started again.
    pub(crate) fn was_reset(&self, log: Log) -> bool {
        self.may_have_removed(Scope::log(log), Duration::ZERO)
    }

    /// Whether a log was terminated before `time`, and still is.
    pub fn is_terminated(&self, log: Log, time: Duration) -> bool {
        let changes = || self.changes_of(Scope::log(log));
        let terminations = changes().filter(|it| it.effect == Effect::Termination);
        let mut done = terminations.filter(|it| it.answer == Answer::Done && it.ended < time);
        done.any(|it| {
            let ends_it = |other: &Change| {
                other.ended > it.started && (other.is_deletion() || other.undoes(it.ended))
            };
            !changes().any(ends_it)
        })
    }

    /// Whether a topic may refuse messages for good.
    pub fn may_be_terminated(&self, site: usize, topic: usize) -> bool {
        (self.changes_of(Scope::topic(site, topic))).any(|it| it.effect == Effect::Termination)
    }

    /// Whether deduplication may have lost its memory of a message on its way to `log`.
    pub(crate) fn may_have_forgotten(&self, id: MessageId, log: Log) -> bool {
        let message = &self.messages[id];
        let mut sites = self.settings.topology.route(message.log.site, log.site);
        let was_off = sites.any(|site| {
            self.had_policy(
                Scope::topic(site, log.topic),
                Policy::NoDeduplication,
                message.sent_at,
            )
        });
        was_off || self.may_have_forgotten_since(message.sent_at, id, log)
    }

    /// Whether a topic on that way may have lost the position of a link, if it does not deduplicate.
    /// Apache Pulsar keeps none then.
    pub(crate) fn may_have_forgotten_link(&self, id: MessageId, log: Log) -> bool {
        let message = &self.messages[id];
        let mut sites = self.settings.topology.route(message.log.site, log.site);
        sites.any(|site| self.was_handed_back(site, message.sent_at))
            || self.may_have_forgotten_since(message.sent_at, id, log)
    }

    /// Whether a site's data may have been in Apache Pulsar's format since then.
    pub fn was_handed_back(&self, site: usize, since: Duration) -> bool {
        self.changes_of(Scope::site(site))
            .any(|change| change.effect == Effect::HandBack && change.ended > since)
    }

    /// Whether a topic on that way may have lost what it knew at `time`.
    pub(crate) fn may_have_forgotten_since(&self, time: Duration, id: MessageId, log: Log) -> bool {
        let mut sites = self
            .settings
            .topology
            .route(self.messages[id].log.site, log.site);
        sites.any(|site| self.may_have_removed(Scope::topic(site, log.topic), time))
    }
}
