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

/// Something that somebody has asked for, and that removes messages.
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
    /// The confirmed messages, without those of transactions that have not committed.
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
        for id in (0..self.messages.len()).filter(|id| self.is_promised(*id)) {
            let excuse = |subscription| match self.duty(subscription, id) {
                Duty::NotOwed | Duty::Owed => None,
                Duty::Threatened(known) => Some(known.name),
                Duty::Removed(event) => Some(event.name),
            };
            tally.confirmed += 1;
            match (0..self.subscriptions.len()).find_map(excuse) {
                Some(name) => *tally.excused.entry(name).or_default() += 1,
                None => tally.held += 1,
            }
        }
        tally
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
        if !is_meant || !self.is_promised(id) {
            return Duty::NotOwed;
        }
        // A subscription starts at the earliest message.
        let is_retained = self.settings.retains_all && !settings.is_replicated;
        let since = self.exists_since(subscription);
        if !since.is_some_and(|since| since < message.sent_at || is_retained)
            || self.is_passed(subscription, id)
        {
            return Duty::NotOwed;
        }
        for site in self.sites_of(subscription) {
            if let Some(event) = self.removal_from_topic(id, site) {
                return Duty::Removed(event);
            }
        }
        let is_relayed = origin.site != settings.site;
        if (is_relayed || settings.kind != SubscriptionKind::Table)
            && (self.may_have_expired(id) || self.settings.evicts)
        {
            return Duty::NotOwed;
        }
        if is_relayed && topology.edge() == Some(settings.site) {
            let mut all = self.subscriptions.iter();
            let pulling = all.position(|state| state.settings.kind == SubscriptionKind::Edge);
            let upstream = pulling.map_or(Duty::NotOwed, |pulling| self.duty(pulling, id));
            if upstream != Duty::Owed {
                return upstream;
            }
        }
        self.threat_of_restore(subscription, id)
            .map_or(Duty::Owed, Duty::Threatened)
    }

    /// The event after which a confirmed message need not be in its topic at `site`.
    pub(crate) fn removal_from_topic(&self, id: MessageId, site: usize) -> Option<Event> {
        let message = &self.messages[id];
        let origin = message.log;
        for passed in self.settings.topology.route(origin.site, site) {
            let removes = |change: &&Change| match change.effect {
                // A terminated topic refuses what other sites send.
                Effect::Termination => passed != origin.site,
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
