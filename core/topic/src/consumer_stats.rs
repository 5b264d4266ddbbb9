//! The CONSUMER_STATS command.

use crate::Topic;
use crate::consumer::Consumer;
use crate::context::{Caller, Context};
use hulse_events::{ConsumerReport, ErrorCode, SessionEvent};
use hulse_model::WallTime;

impl Topic {
    pub(crate) fn handle_consumer_stats(&mut self, caller: Caller, ctx: &mut Context<'_>) {
        let (session, consumer_id) = caller.client_key;
        let subscription = self
            .consumers
            .get(&caller.client_key)
            .and_then(|name| self.subscriptions.get(name));
        let found = subscription.and_then(|subscription| {
            let consumer = subscription
                .consumers
                .iter()
                .find(|consumer| consumer.client_key == caller.client_key)?;
            Some((subscription, consumer, subscription.kind?))
        });
        let Some((subscription, consumer, subscription_type)) = found else {
            let text = format!("Consumer {consumer_id} not found");
            return caller.reject(ErrorCode::ConsumerNotFound, text, ctx);
        };
        let rate = |count| per_second(count, consumer, ctx.now.wall);
        let report = ConsumerReport {
            request_id: caller.request_id,
            consumer_id,
            name: consumer.name.clone(),
            subscription_type,
            messages_out_rate: rate(consumer.totals.messages_out),
            bytes_out_rate: rate(consumer.totals.bytes_out),
            redelivered_rate: rate(consumer.totals.redelivered),
            acks_rate: rate(consumer.totals.acked),
            permits: consumer.permits,
            unacked_messages: consumer.unacked,
            blocked_on_unacked: consumer.blocked,
            backlog_entries: subscription.cursor.backlog(&self.entry_ranges),
            address: consumer.info.address.clone(),
            connected_since: consumer.info.connected_since,
        };
        ctx.send_event(session, SessionEvent::ConsumerStats(Box::new(report)));
    }
}

/// The average rate since the consumer connected, over at least one second.
fn per_second(count: u64, consumer: &Consumer, now: WallTime) -> f64 {
    let millis = now.0.saturating_sub(consumer.info.connected_since.0);
    count as f64 * 1000.0 / millis.max(1000) as f64
}
