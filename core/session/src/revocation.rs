//! Disconnects the producers, consumers and watchers whose permission was revoked.
//!
//! A command is authorized and its handle is added in one call. A change of permissions therefore
//! either precedes the check or finds the handle here, even if the topic has not admitted it yet.

use crate::authorization::{Action, Resource};
use crate::commands::{close_consumer, close_producer, scalable_topics};
use crate::handles::HandleState;
use crate::interface::{CloseReason, SessionEffect};
use crate::session::{Context, Phase, Session};
use hulse_events::BrokerError;
use hulse_model::Now;

impl Session {
    /// Must be called after each change of permissions. Returns the reason of each disconnection,
    /// for the log.
    pub fn recheck_permissions(
        &mut self,
        now: Now,
        effects: &mut Vec<SessionEffect>,
    ) -> Vec<BrokerError> {
        if self.phase == Phase::Closed {
            return Vec::new();
        }
        let ctx = &mut Context { now, effects };
        let denial = |state, action, resource| match state {
            HandleState::Closing(_) => None,
            HandleState::Pending(_) | HandleState::Ready => self.authorize(action, resource).err(),
        };
        let producers = self.producers.iter().filter_map(|(id, producer)| {
            let resource = Resource::Topic(&producer.topic);
            Some((id, denial(producer.state, Action::OpenProducer, resource)?))
        });
        let consumers = self.consumers.iter().filter_map(|(id, consumer)| {
            let resource = Resource::Subscription(&consumer.topic, &consumer.subscription);
            Some((id, denial(consumer.state, Action::Subscribe, resource)?))
        });
        let watches = self.watches.values().filter_map(|(_, namespace)| {
            let resource = Resource::Namespace(namespace.as_str());
            self.authorize(Action::ListTopics, resource).err()
        });
        let (producers, consumers): (Vec<_>, Vec<_>) = (producers.collect(), consumers.collect());
        let mut errors: Vec<BrokerError> = watches.chain(scalable_topics::denials(self)).collect();
        let close_reason = if !errors.is_empty() {
            Some(CloseReason::WatchRevoked)
        } else if !producers.is_empty() && !self.peer.supports_close_producer() {
            Some(CloseReason::CloseUnsupported("a producer"))
        } else if !consumers.is_empty() && !self.peer.supports_close_consumer() {
            Some(CloseReason::CloseUnsupported("a consumer"))
        } else {
            None
        };
        errors.extend(
            producers
                .iter()
                .chain(&consumers)
                .map(|(_, error)| error.clone()),
        );
        match close_reason {
            Some(reason) => self.close(ctx, reason),
            None => {
                for (id, error) in producers {
                    close_producer::disconnect(self, ctx, id, error);
                }
                for (id, error) in consumers {
                    close_consumer::disconnect(self, ctx, id, error);
                }
            }
        }
        self.finish_input(ctx);
        errors
    }
}
