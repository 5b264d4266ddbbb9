//! Queues publishes that exceed the topic's publish rate. They count as pending on their
//! connection, which eventually stops being read; until then its other topics are unaffected.

use crate::Topic;
use crate::context::{ClientKey, Context};
use hulse_events::{Publish, SessionEvent};
use hulse_model::Instant;

/// A publish waiting for the rate limiter.
#[derive(Debug)]
pub(crate) struct ThrottledPublish {
    pub client_key: ClientKey,
    pub publish: Publish,
}

impl Topic {
    /// Whether a publish must wait, for the rate limiter or for earlier throttled publishes.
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

    /// When the next throttled publish may proceed.
    pub(crate) fn publish_throttle_deadline(&self, now: Instant) -> Option<Instant> {
        self.producers.throttled.front()?;
        Some(self.producers.throttle.blocked_until(now).unwrap_or(now))
    }

    /// Processes as many throttled publishes as the rate allows.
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

    /// Drops all throttled publishes. Their producers must be disconnected.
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
