//! Queues publishes that exceed the topic's publish rate. They count as pending on their
//! connection, which eventually stops being read; until then its other topics are unaffected.

use super::Publisher;
use crate::context::{ClientKey, Context, SharedState};
use hulse_events::{Publish, SessionEvent};
use hulse_model::Instant;

/// A publish waiting for the rate limiter.
#[derive(Debug)]
pub(super) struct ThrottledPublish {
    pub client_key: ClientKey,
    pub publish: Publish,
}

impl Publisher {
    /// Whether a publish must wait, for the rate limiter or for earlier throttled publishes.
    pub(crate) fn is_publish_throttled(&self, shared: &SharedState, now: Instant) -> bool {
        !self.producers.throttled.is_empty() || shared.publish_limiter.blocked_until(now).is_some()
    }

    pub(crate) fn throttle_publish(
        &mut self,
        client_key: ClientKey,
        publish: Publish,
        ctx: &mut Context<'_>,
    ) {
        if let Some(producer) = self.producers.get_mut(client_key) {
            producer.pending += 1;
        }
        ctx.shared.totals.publishes_throttled += 1;
        self.producers.throttled.push_back(ThrottledPublish {
            client_key,
            publish,
        });
    }

    /// When the next throttled publish may proceed.
    pub(crate) fn publish_throttle_deadline(
        &self,
        shared: &SharedState,
        now: Instant,
    ) -> Option<Instant> {
        self.producers.throttled.front()?;
        Some(shared.publish_limiter.blocked_until(now).unwrap_or(now))
    }

    /// Removes the next throttled publish if the rate allows it now.
    pub(crate) fn pop_throttled(&mut self, ctx: &Context<'_>) -> Option<(ClientKey, Publish)> {
        if ctx
            .shared
            .publish_limiter
            .blocked_until(ctx.now.instant)
            .is_some()
        {
            return None;
        }
        let ThrottledPublish {
            client_key,
            publish,
        } = self.producers.throttled.pop_front()?;
        if let Some(producer) = self.producers.get_mut(client_key) {
            producer.pending -= 1;
        }
        Some((client_key, publish))
    }

    /// Drops all throttled and held publishes. Their producers must be disconnected.
    pub(crate) fn drop_throttled(&mut self, ctx: &mut Context<'_>) {
        self.drop_throttled_of(|_| true, ctx);
    }

    /// The same for some producers.
    pub(crate) fn drop_throttled_of(
        &mut self,
        is_closed: impl Fn(ClientKey) -> bool,
        ctx: &mut Context<'_>,
    ) {
        for client_key in self.producer_keys() {
            if is_closed(client_key) {
                self.drop_held(client_key, ctx);
            }
        }
        for throttled in std::mem::take(&mut self.producers.throttled) {
            let client_key = throttled.client_key;
            if !is_closed(client_key) {
                self.producers.throttled.push_back(throttled);
                continue;
            }
            let (session, producer_id) = client_key;
            ctx.send_event(session, SessionEvent::Dropped { producer_id });
            if let Some(producer) = self.producers.get_mut(client_key) {
                producer.pending -= 1;
            }
        }
    }
}
