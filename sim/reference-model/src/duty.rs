//! Whether a subscription must get a message, and which event excuses it if not.

use crate::changes::Change;
use crate::{Effect, Known, MessageId, Model, Scope, SubscriptionKind};
use std::collections::BTreeMap;
use std::time::Duration;

/// What the promise says about one message and one subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Duty {
    /// The message is not confirmed, or is not meant for the subscription.
    NotOwed,
    /// The subscription must get the message.
    Owed,
    /// The subscription must get the message, but the event of a known fault has hit it.
    Threatened(Known),
    /// An event may have removed the message, as intended.
    Removed(Event),
}

/// The effect of a request or a policy that removes messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Event {
    pub name: &'static str,
    pub at: Duration,
}

impl Duty {
    /// Whether it is a finding if the message is missing.
    pub fn is_owed(self) -> bool {
        matches!(self, Duty::Owed | Duty::Threatened(_))
    }

    pub fn known(self) -> Option<Known> {
        match self {
            Duty::Threatened(known) => Some(known),
            _ => None,
        }
    }
}

/// How strictly a run's messages were judged.
#[derive(Debug, Default, PartialEq)]
pub struct Tally {
    /// The confirmed messages that are meant for a durable subscription.
    pub confirmed: u64,
    /// Those whose loss for any subscription would have failed the run.
    pub held: u64,
    /// The others, by the kind of event or the known fault that would have excused their loss.
    pub excused: BTreeMap<&'static str, u64>,
}

impl Model {
    /// To be called after [`Model::check_losses`].
    pub fn tally(&self) -> Tally {
        let mut tally = Tally::default();
        for id in 0..self.messages.len() {
            let mut is_wanted = false;
            let mut excuse = None;
            for (subscription, state) in self.subscriptions.iter().enumerate() {
                if !state.settings.kind.has_consumers() {
                    continue;
                }
                let is_judged = state
                    .messages
                    .get(&id)
                    .is_some_and(|progress| progress.is_judged);
                match self.duty(subscription, id) {
                    Duty::NotOwed => continue,
                    Duty::Threatened(known) if !is_judged => excuse = Some(known.name),
                    Duty::Removed(event) if !is_judged => excuse = Some(event.name),
                    _ => {}
                }
                is_wanted = true;
            }
            tally.confirmed += u64::from(is_wanted);
            match excuse {
                Some(name) => *tally.excused.entry(name).or_default() += 1,
                None => tally.held += u64::from(is_wanted),
            }
        }
        tally
    }

    /// A line for each event that excuses missing messages of a subscription, with those messages.
    pub fn excuses(&self) -> Vec<String> {
        let mut covered = BTreeMap::<(Event, &str), Vec<MessageId>>::new();
        for (subscription, state) in self.subscriptions.iter().enumerate() {
            for id in 0..self.messages.len() {
                if state.settings.kind.has_consumers()
                    && !self.is_processed(subscription, id)
                    && let Duty::Removed(event) = self.duty(subscription, id)
                {
                    covered
                        .entry((event, &state.settings.name))
                        .or_default()
                        .push(id);
                }
            }
        }
        let lines = covered
            .into_iter()
            .map(|((Event { name, at }, subscription), ids)| {
                format!("the {name} at {at:.3?} excuses {ids:?} for {subscription}")
            });
        lines.collect()
    }

    /// Whether a message has its receipt, and its transaction has committed.
    pub(crate) fn is_promised(&self, id: MessageId) -> bool {
        let message = &self.messages[id];
        let transaction = message.content.transaction;
        message.confirmed_at.is_some() && transaction.is_none_or(|number| self.is_committed(number))
    }

    pub(crate) fn duty(&self, subscription: usize, id: MessageId) -> Duty {
        let message = &self.messages[id];
        let settings = &self.subscriptions[subscription].settings;
        let (origin, topology) = (message.log, self.settings.topology);
        let is_meant = origin.topic == settings.topic
            && (message.content.passes_filter || !settings.has_filter)
            && topology.flows(origin.topic, origin.site, settings.site);
        // A subscription of the same site gets every later commit, whenever its messages were sent.
        let published_at = if origin.site == settings.site && !settings.is_replicated {
            self.published_from(id)
        } else {
            message.sent_at
        };
        let is_before_start = settings
            .latest_from
            .is_some_and(|start| published_at < start);
        if !is_meant || is_before_start || !self.is_promised(id) {
            return Duty::NotOwed;
        }
        // A subscription that starts at the earliest message gets all that is retained.
        let is_retained =
            self.settings.retains_all && !settings.is_replicated && settings.latest_from.is_none();
        let log = (origin.site == settings.site).then_some(origin);
        let since = self.exists_on_since(subscription, log);
        if !since.is_some_and(|since| since < published_at || is_retained) {
            return self
                .last_removal_of(subscription)
                .map_or(Duty::NotOwed, Duty::Removed);
        }
        let removal = |site| {
            self.removal_from_topic(id, site)
                .or_else(|| self.discard_of(subscription, id, site))
        };
        if let Some(event) = self
            .sites_of(subscription)
            .find_map(removal)
            .or_else(|| self.move_past(subscription, id))
        {
            return Duty::Removed(event);
        }

        if topology.edge() == Some(settings.site) && !self.has_reached(id, settings.site) {
            let mut all = self.subscriptions.iter();
            let pulling = all.position(|state| state.settings.kind == SubscriptionKind::Edge);
            let upstream = pulling.map_or(Duty::NotOwed, |pulling| self.duty(pulling, id));
            if upstream != Duty::Owed {
                return upstream;
            }
        }
        self.threat_of_habit(subscription, id)
            .or_else(|| self.threat_of_restore(subscription, id))
            .map_or(Duty::Owed, Duty::Threatened)
    }

    /// The latest deletion or restore that may have removed a subscription.
    fn last_removal_of(&self, subscription: usize) -> Option<Event> {
        let changes = self.changes_of_subscription(subscription);
        changes
            .filter(|change| change.is_deletion() || change.is_restore())
            .last()
            .map(Change::event)
    }

    /// The seek or skip by id that may have moved a cursor past a message, or the restore of a state before
    /// a seek.
    fn move_past(&self, subscription: usize, id: MessageId) -> Option<Event> {
        let message = &self.messages[id];
        let state = &self.subscriptions[subscription];
        let rewound_at = state.messages.get(&id).map(|progress| progress.rewound_at);
        let passes = |change: &&Change| match (change.effect, change.scope.log) {
            _ if change.ended < message.sent_at => false,
            _ if rewound_at.is_some_and(|at| change.undoes(at)) => true,
            (_, Some(log)) if log.site == message.log.site && log != message.log => false,
            (Effect::Seek(target), Some(log)) => {
                let first_copy = self.positions_of(id, log).min();
                state.settings.is_replicated || first_copy.is_none_or(|position| position < target)
            }
            (Effect::SeekTime(time), Some(log)) => message.sent_at <= self.reach_of_seek(log, time),
            // A restore can give the position to another message.
            (Effect::SkipMessage(skipped), Some(log)) => {
                skipped.id == id || message.places.contains(&(log, skipped.place))
            }
            _ => false,
        };
        self.changes_of_subscription(subscription)
            .find(passes)
            .map(Change::event)
    }

    /// Whether a message is known to have been stored in a site.
    fn has_reached(&self, id: MessageId, site: usize) -> bool {
        let message = &self.messages[id];
        message.log.site == site || message.places.iter().any(|(log, _)| log.site == site)
    }

    /// The sites on which it still depends whether `site` delivers a message.
    pub(crate) fn rest_of_route(
        &self,
        id: MessageId,
        site: usize,
    ) -> impl Iterator<Item = usize> + Clone {
        let from = if self.has_reached(id, site) {
            site
        } else {
            self.messages[id].log.site
        };
        self.settings.topology.route(from, site)
    }

    /// The event after which a confirmed message need not be in its topic at `site`.
    pub(crate) fn removal_from_topic(&self, id: MessageId, site: usize) -> Option<Event> {
        let message = &self.messages[id];
        let origin = message.log;
        for passed in self.rest_of_route(id, site) {
            let removes = |change: &&Change| match change.effect {
                // A terminated topic refuses what other sites send.
                Effect::Termination => !self.has_reached(id, passed),
                _ if change.ended < message.sent_at => false,
                Effect::Restore { .. } => self.restore_removes(change, id),
                _ => change.is_deletion(),
            };
            let mut changes = self.changes_of(Scope::topic(passed, origin.topic));
            if let Some(change) = changes.find(removes) {
                return Some(change.event());
            }
        }
        None
    }
}
