//! Publishes that come faster than a topic's rate wait here. What waits counts as under way at its connection, which in
//! the end is read no further; other topics of that connection go on until then.

use crate::Topic;
use crate::context::{ClientKey, Context};
use hulse_events::{Publish, SessionEvent};
use hulse_model::Instant;

/// A publish that waits for the rate.
#[derive(Debug)]
pub(crate) struct ThrottledPublish {
    pub client_key: ClientKey,
    pub publish: Publish,
}

impl Topic {
    /// Whether a publish has to wait, for the rate or behind others that do.
    pub(crate) fn is_publish_throttled(&self, now: Instant) -> bool {
        !self.producers.throttled.is_empty() || self.producers.throttle.blocked_until(now).is_some()
    }

    pub(crate) fn throttle_publish(&mut self, client_key: ClientKey, publish: Publish) {
        if let Some(producer) = self.producers.get_mut(client_key) {
            producer.pending += 1;
        }
        self.totals.publishes_throttled += 1;
        self.producers.throttled.push_back(ThrottledPublish {
            client_key,
            publish,
        });
    }

    /// When the next of them may go on.
    pub(crate) fn publish_throttle_deadline(&self, now: Instant) -> Option<Instant> {
        self.producers.throttled.front()?;
        Some(self.producers.throttle.blocked_until(now).unwrap_or(now))
    }

    /// As many as the rate allows now.
    pub(crate) fn release_throttled(&mut self, ctx: &mut Context<'_>) {
        while self
            .producers
            .throttle
            .blocked_until(ctx.now.instant)
            .is_none()
            && let Some(ThrottledPublish {
                client_key,
                publish,
            }) = self.producers.throttled.pop_front()
        {
            if let Some(producer) = self.producers.get_mut(client_key) {
                producer.pending -= 1;
            }
            self.process_publish(client_key, publish, ctx);
            self.finish_close_if_drained(client_key, ctx);
        }
    }

    /// None of them will be stored: their producers have to go.
    pub(crate) fn drop_throttled(&mut self, ctx: &mut Context<'_>) {
        for ThrottledPublish { client_key, .. } in std::mem::take(&mut self.producers.throttled) {
            let (session, producer_id) = client_key;
            ctx.send_event(session, SessionEvent::Dropped { producer_id });
            if let Some(producer) = self.producers.get_mut(client_key) {
                producer.pending -= 1;
            }
        }
    }
}
