//! What brokers say about a subscription's backlog: its start, and its size.

use crate::duty::Duty;
use crate::{Log, MessageId, Model, Position};
use std::ops::{Range, RangeInclusive};
use std::time::Duration;

impl Model {
    /// At some time since `asked_at`, a subscription's cursor had these entries as acknowledged.
    ///
    /// This finds a loss when it happens, so that a later deletion or seek cannot excuse it.
    pub fn see_cursor(
        &mut self,
        subscription: usize,
        log: Log,
        acked: Range<Position>,
        asked_at: Duration,
    ) {
        let Some(stored) = self.logs.get(&log) else {
            return;
        };
        let settings = &self.subscriptions[subscription].settings;
        if !settings.kind.has_consumers() || self.was_restored_since(log.site, asked_at) {
            return;
        }
        let passed = Vec::from_iter(
            stored
                .copies
                .range((acked.start, 0)..(acked.end, 0))
                .map(|(_, id)| *id),
        );
        for id in passed {
            if self.progress(subscription, id).is_judged {
                continue;
            }
            let duty = self.duty(subscription, id);
            if self.is_processed(subscription, id) {
                self.progress(subscription, id).is_judged = duty == Duty::Owed;
                continue;
            }
            // A dead letter is seen only later.
            let may_be_moved = self.may_be_moved(subscription, id);
            // The position may be from before a rewind, also that of a former owner.
            let rewound_at = self.progress(subscription, id).rewound_at;
            let is_outdated = rewound_at > asked_at
                || (!rewound_at.is_zero() && self.former_owner(log, asked_at).is_some());
            if duty.is_owed() && !may_be_moved && !is_outdated {
                let detail = format!(", whose cursor has passed {acked:?}");
                self.find_for("message lost", subscription, id, &detail, duty.known());
            }
        }
    }

    /// Whether nothing can have taken a message out of a subscription's backlog.
    pub(crate) fn is_in_backlog(&self, subscription: usize, id: MessageId) -> bool {
        let state = &self.subscriptions[subscription];
        let progress = state.messages.get(&id);
        progress.is_none_or(|progress| progress.acks.is_empty())
            && !self.may_be_moved(subscription, id)
            && self.duty(subscription, id) == Duty::Owed
    }

    /// The least and the most messages that a subscription's backlog on a log can hold, unless
    /// something has changed since `asked_at`. A chunked message is one, and a marker none.
    pub fn backlog(
        &self,
        subscription: usize,
        log: Log,
        asked_at: Duration,
    ) -> RangeInclusive<usize> {
        let state = &self.subscriptions[subscription];
        let is_earlier = |time: Option<Duration>| time.is_some_and(|time| time < asked_at);
        let (mut least, mut most) = (0, 0);
        for (id, message) in self.messages.iter().enumerate() {
            if message.log != log || message.is_incomplete {
                continue;
            }
            if is_earlier(message.confirmed_at)
                && !state.settings.is_replicated
                && self.is_in_backlog(subscription, id)
            {
                least += 1;
            }
            let mut acks = state
                .messages
                .get(&id)
                .into_iter()
                .flat_map(|progress| &progress.acks);
            let is_acked = acks.any(|ack| {
                is_earlier(ack.confirmed_at)
                    && ack.transaction.is_none()
                    && ack.doubt.is_none()
                    && self.ack_holds(subscription, id, ack)
            });
            let is_gone = is_acked && self.is_stored_once(id, log);
            let copies = if is_gone { 0 } else { message.sends };
            most += copies + self.returned_copies_max(id);
        }
        // No client sees how often a link repeats a message.
        if self.settings.topology.has_inflow(log.site, log.topic) {
            most = usize::MAX;
        }
        least..=most
    }

    /// How often redrives may have stored a message again. Each copy is in every backlog.
    fn returned_copies_max(&self, id: MessageId) -> usize {
        let all = self
            .subscriptions
            .iter()
            .filter_map(|state| state.messages.get(&id));
        let dead_letters: usize = all.map(|progress| progress.dead_letters).sum();
        // A fault can make a redrive repeat a message.
        dead_letters * self.redrives.len() * if self.is_disturbed() { 3 } else { 1 }
    }
}
