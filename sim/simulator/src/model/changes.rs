//! Requests that take messages or acknowledgements away. Each acts at some time between its start
//! and its end.

use super::{Delivery, Log, MessageId, Model, Position};
use crate::exceptions::Known;
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Of a subscription, a topic or all topics.
    Deletion {
        is_forced: bool,
    },
    Skip,
    SkipMessage(Delivery),
    Seek(Position),
    Pause,
    Resume,
    /// Of the messages in an entry, or of all.
    Release(Option<Position>),
    Termination,
    /// The metadata store returns to its state at this time. It ends with the acceptance.
    Restore {
        backup: Duration,
    },
    /// It ends pauses, and coordinators forget the outcomes of finished transactions.
    HandBack,
    /// Brokers may lose their leases without noticing.
    LeaseLoss,
}

/// What a change applies to. `None` is all.
#[derive(Clone, Copy, Debug)]
pub struct Scope {
    pub site: usize,
    pub topic: Option<usize>,
    pub log: Option<Log>,
    pub subscription: Option<usize>,
}

impl Scope {
    pub fn site(site: usize) -> Scope {
        Scope {
            site,
            topic: None,
            log: None,
            subscription: None,
        }
    }

    pub fn topic(site: usize, topic: usize) -> Scope {
        Scope {
            topic: Some(topic),
            ..Scope::site(site)
        }
    }

    pub fn log(log: Log) -> Scope {
        Scope {
            log: Some(log),
            ..Scope::topic(log.site, log.topic)
        }
    }

    pub fn of(self, subscription: usize) -> Scope {
        Scope {
            subscription: Some(subscription),
            ..self
        }
    }

    /// Whether it applies to all or a part of `other`. A change of one subscription does not apply
    /// to its topic.
    fn touches(&self, other: &Scope) -> bool {
        fn overlap<T: PartialEq>(a: Option<T>, b: Option<T>) -> bool {
            a.is_none() || b.is_none() || a == b
        }
        self.site == other.site
            && overlap(self.topic, other.topic)
            && overlap(self.log, other.log)
            && (self.subscription.is_none() || self.subscription == other.subscription)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    Done,
    Refused,
    Unknown,
}

pub(super) struct Change {
    pub scope: Scope,
    pub effect: Effect,
    pub started: Duration,
    /// [`Duration::MAX`] while it is under way.
    pub ended: Duration,
    pub answer: Answer,
}

impl Change {
    pub fn is_deletion(&self) -> bool {
        matches!(self.effect, Effect::Deletion { .. })
    }

    pub fn moves_cursor(&self) -> bool {
        !matches!(
            self.effect,
            Effect::Pause | Effect::Resume | Effect::Release(_) | Effect::HandBack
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
    pub(super) fn changes_of(&self, scope: Scope) -> impl Iterator<Item = &Change> {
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

    pub fn was_restored(&self, site: usize) -> bool {
        self.changes_of(Scope::site(site)).any(Change::is_restore)
    }

    /// Whether a backup may lack the topic, because no receipt of it is older.
    pub(super) fn is_newer_than_backup(&self, log: Log) -> bool {
        let own = self
            .messages
            .iter()
            .filter(|it| (it.log.site, it.log.topic) == (log.site, log.topic));
        let first = own
            .filter_map(|it| it.confirmed_at)
            .min()
            .unwrap_or(Duration::MAX);
        self.changes_of(Scope::site(log.site))
            .any(|it| it.undoes(first))
    }

    /// Whether a topic has been deleted in any site.
    pub fn was_deleted(&self, topic: usize) -> bool {
        let mut sites = 0..self.plan.sites();
        sites.any(|site| {
            self.changes_of(Scope::topic(site, topic))
                .any(Change::is_deletion)
        })
    }

    pub fn was_restored_since(&self, site: usize, time: Duration) -> bool {
        (self.changes_of(Scope::site(site))).any(|it| it.is_restore() && it.ended > time)
    }

    /// Whether a restore has taken back what happened at `time`.
    pub fn was_rolled_back(&self, site: usize, time: Duration) -> bool {
        (self.changes_of(Scope::site(site))).any(|it| it.undoes(time) && time < it.started)
    }

    pub fn is_restore_pending(&self, site: usize) -> bool {
        self.was_restored_since(site, self.now)
    }

    /// Whether a log's counters may have started again.
    pub(super) fn was_reset(&self, log: Log) -> bool {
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
    pub(super) fn may_have_forgotten(&self, id: MessageId, log: Log) -> bool {
        self.may_have_forgotten_since(self.messages[id].sent_at, id, log)
    }

    /// Whether a topic on that way may have lost what it knew at `time`.
    pub(super) fn may_have_forgotten_since(&self, time: Duration, id: MessageId, log: Log) -> bool {
        let mut sites = self.route(self.messages[id].log.site, log.site);
        sites.any(|site| self.may_have_removed(Scope::topic(site, log.topic), time))
    }

    /// Whether a restore keeps a message that is newer than its backup: that must know the log.
    fn is_kept_by(&self, change: &Change, log: Log, stored_at: Duration) -> bool {
        let is_in_backup = |at: Duration| !change.undoes(at);
        let mut messages = self.messages.iter().filter(|it| it.log == log);
        change.is_restore()
            && stored_at < change.started
            && !self.plan.has(crate::switches::Switch::ApacheBookies)
            && !self.was_deleted(log.topic)
            && messages.any(|it| it.confirmed_at.is_some_and(is_in_backup))
    }

    /// Why a confirmed message need not be in its topic at `site`, if there is a reason. The reason
    /// is `None` where that is as intended.
    pub(super) fn may_be_gone(&self, id: MessageId, site: usize) -> Option<Option<Known>> {
        let message = &self.messages[id];
        let (origin, topic) = (message.log.site, message.log.topic);
        let mut known = None;
        for passed in self.route(origin, site) {
            // Clients do not see when it reaches another site.
            let stored_at = message.confirmed_at.filter(|_| passed == origin);
            let removes = |change: &Change| match change.effect {
                Effect::Termination => passed != origin,
                _ if change.ended < message.sent_at => false,
                _ if stored_at.is_some_and(|at| self.is_kept_by(change, message.log, at)) => false,
                _ => change.is_deletion() || change.undoes(stored_at.unwrap_or(Duration::MAX)),
            };
            let scope = Scope::topic(passed, topic);
            if self.changes_of(scope).any(removes) {
                return Some(None);
            }
        }
        if origin != site && self.may_have_expired(id) {
            return Some(None);
        }
        if origin != site && self.evicts() {
            known = Some(Known::Eviction);
        }
        known.map(Some)
    }

    pub(super) fn evicts(&self) -> bool {
        self.plan.quota_policy() == Some("consumer_backlog_eviction")
    }

    /// The sites that a message passes. The edge broker is linked to the first region.
    fn route(&self, from: usize, to: usize) -> impl Iterator<Item = usize> + use<> {
        let is_indirect = from != to && [Some(from), Some(to)].contains(&self.plan.edge());
        [from, to].into_iter().chain(is_indirect.then_some(0))
    }
}
