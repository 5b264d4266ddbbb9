//! What a client library does between the application and the broker.

use crate::known::{CUMULATIVE_ACK_TAKES_ABORTED_PART, STALE_ACK_TAKES_ABORTED};
use crate::subscriptions::Threat;
use crate::{Delivery, Known, MessageId, Model, Position, Session};

impl Model {
    /// The application has acknowledged messages. Its library sends that later, or never.
    pub fn process(&mut self, session: &Session, deliveries: &[Delivery]) {
        self.acknowledge(session, deliveries, None, false);
        for delivery in deliveries {
            if let Some(ack) = self
                .progress(session.subscription, delivery.id)
                .acks
                .last_mut()
            {
                ack.is_sent = false;
            }
        }
    }

    /// A consumer's library has dropped a message in a way that can lose it.
    pub fn see_dropped(&mut self, session: &Session, id: MessageId, known: Known) {
        self.progress(session.subscription, id)
            .threats
            .push(Threat {
                known,
                needs_abort_of: None,
            });
    }

    /// A message is about to be confirmed as a duplicate of another message, for a known cause.
    pub fn see_mistaken_duplicate(&mut self, id: MessageId, known: Known) {
        self.messages[id].threat = Some(known);
    }

    /// The cumulative ack that was just sent names `position`. It `is_stale` if the application got its
    /// message before a rewind or a reconnect.
    pub fn see_cumulative_ack(
        &mut self,
        session: &Session,
        position: Position,
        transaction: Option<usize>,
        is_stale: bool,
    ) {
        let state = &self.subscriptions[session.subscription];
        let Some(stored) = self.logs.get(&session.log) else {
            return;
        };
        let may_abort = |number| Some(number) != transaction && !self.is_committed(number);
        let (mut may_be_returned, mut rewound) = (Vec::new(), Vec::new());
        for (&place, &id) in stored.copies.range(..=(position, u32::MAX)) {
            let Some(progress) = state.messages.get(&id) else {
                continue;
            };
            if progress.acks.is_empty() {
                if is_stale && !progress.rewound_at.is_zero() {
                    rewound.push(Delivery { id, place });
                }
            } else if progress
                .acks
                .iter()
                .all(|ack| ack.transaction.is_some_and(may_abort))
            {
                may_be_returned.push(id);
            }
        }
        let names_returned_entry = state.holds.iter().any(|hold| {
            hold.log == session.log && hold.up_to.0 >= position && may_abort(hold.transaction)
        });
        // As in Pulsar, such an ack undoes a seek.
        self.process(session, &rewound);
        let known = if is_stale {
            STALE_ACK_TAKES_ABORTED
        } else if names_returned_entry {
            CUMULATIVE_ACK_TAKES_ABORTED_PART
        } else {
            return;
        };
        for id in may_be_returned {
            let progress = self.progress(session.subscription, id);
            let needs_abort_of = progress.acks.last().and_then(|ack| ack.transaction);
            progress.threats.push(Threat {
                known,
                needs_abort_of,
            });
        }
    }

    /// The known fault of a library's habits that may have kept a message from a subscription.
    pub(crate) fn threat_of_habit(&self, subscription: usize, id: MessageId) -> Option<Known> {
        let progress = self.subscriptions[subscription].messages.get(&id);
        let mut threats = progress.into_iter().flat_map(|progress| &progress.threats);
        let threat = threats.find(|threat| {
            !threat
                .needs_abort_of
                .is_some_and(|number| self.is_committed(number))
        });
        self.messages[id]
            .threat
            .or(threat.map(|threat| threat.known))
    }
}
