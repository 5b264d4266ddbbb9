//! What an application does with the messages of its consumer.

use super::Consumer;
use crate::client::receiver::Received;
use crate::switches::Switch;
use crate::{dice, outcome};
use std::time::Duration;

/// With a dead-letter policy, the application never accepts a message whose id this divides.
const POISON: usize = 11;

impl Consumer<'_> {
    /// Acknowledges or rejects some of the queue.
    pub(super) async fn work(&mut self, is_slow: bool) {
        let mut count = self.state.queue.len();
        if is_slow {
            outcome::exercised_on(self.log, Switch::SlowConsumers);
            count = dice::below(count + 1);
        } else if dice::one_in(3) {
            count = 1 + dice::below(count);
        }
        let mut accepted = Vec::new();
        for _ in 0..count {
            let at = if is_slow && !self.is_cumulative {
                dice::below(self.state.queue.len())
            } else {
                0
            };
            let message = self.state.queue.remove(at);
            match self.draw_failure(&message) {
                None => accepted.push(message),
                Some(_) if self.is_cumulative => {
                    // The application must not go on without it, since its next ack would cover it.
                    self.state.queue.insert(0, message);
                    self.accept(accepted).await;
                    return self.request_redelivery(&[]);
                }
                Some(delay) => self.redeliver_after(message, delay),
            }
        }
        self.accept(accepted).await;
    }

    /// If the application fails on a message, returns how much later the library asks for it again.
    fn draw_failure(&mut self, message: &Received) -> Option<Duration> {
        let (world, options) = (self.world, self.state.options);
        if self.subscription.has_dead_letters && message.delivery.id.is_multiple_of(POISON) {
            return Some(options.nack_delay);
        }
        // Some applications fail for a while on every message.
        let timeout_odds = world.plan.choose("ack timeouts", &[12, 12, 1]);
        if options.ack_timeout.is_some()
            && message.redelivery_count == 0
            && !self.is_cumulative
            && world.acts(Switch::AckTimeouts, timeout_odds)
        {
            outcome::exercised_on(self.log, Switch::AckTimeouts);
            if dice::one_in(4) {
                // It is only late, so its ack follows the redelivery request.
                self.state.queue.push(message.clone());
                return Some(Duration::ZERO);
            }
            return options.ack_timeout;
        }
        let has_backoff = self.subscription.backoff.is_some();
        let switch = if has_backoff && dice::one_in(2) {
            Switch::Backoff
        } else {
            Switch::NegativeAcks
        };
        if world.acts(switch, if has_backoff { 6 } else { 12 }) {
            outcome::exercised_on(self.log, switch);
            return Some(options.nack_delay);
        }
        None
    }

    /// Acknowledges messages, in a transaction or without.
    async fn accept(&mut self, accepted: Vec<Received>) {
        if accepted.is_empty() {
            return;
        }
        let (library, name) = (self.client.library, Some(self.subscription.name.as_str()));
        let mut part = self.transactions.join(library, self.log, name).await;
        // Two transactions compete for the messages.
        if part.is_some()
            && !self.is_cumulative
            && dice::one_in(10)
            && let Some(rival) = self.transactions.join(library, self.log, name).await
        {
            self.acknowledge(accepted.clone(), Some(rival));
        }
        // What an abort has given back comes after later messages, which its ack does not cover.
        let is_cumulative = self.is_cumulative;
        for run in accepted
            .chunk_by(|one, next| !is_cumulative || one.delivery.place < next.delivery.place)
        {
            self.acknowledge(run.to_vec(), part.take());
        }
    }

    /// An application that was written for Pulsar asks for a redelivery after an abort.
    pub(super) fn follow_transactions(&mut self) {
        let has_abort = self
            .uncommitted
            .iter()
            .any(|transaction| transaction.is_committed() == Some(false));
        self.uncommitted
            .retain(|transaction| transaction.is_committed().is_none());
        if has_abort && self.is_cumulative && dice::one_in(2) {
            self.request_redelivery(&[]);
        }
    }
}
