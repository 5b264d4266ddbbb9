//! A consumer's periodic work: ack timeouts, and chunked messages that have stalled.

use super::{AckKind, Subscription};
use crate::util::lock;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const CHUNK_TICK: Duration = Duration::from_millis(100);

/// An ack timeout is late by at most a tenth, or the lower of these bounds.
const ACK_TICK: (Duration, Duration) = (Duration::from_millis(10), Duration::from_secs(1));

/// Never returns.
pub(super) async fn run(subscription: &Subscription) {
    tokio::join!(maintain_chunks(subscription), expire_acks(subscription));
}

async fn maintain_chunks(subscription: &Subscription) {
    let started = lock(&subscription.unpacker).chunks.started();
    loop {
        started.notified().await;
        loop {
            sleep(CHUNK_TICK).await;
            let mut partitions = lock(&subscription.unpacker).chunks.partitions();
            let congested = subscription.client.driver().ask(move |state, reply| {
                partitions.retain(|id| state.is_congested(*id));
                reply.send(Ok(partitions));
            });
            let congested = congested.await.unwrap_or_default();
            // Time in which this process did not run is no evidence against the broker.
            if !lock(&subscription.unpacker)
                .chunks
                .maintain(CHUNK_TICK, &congested)
            {
                break;
            }
        }
    }
}

async fn expire_acks(subscription: &Subscription) {
    while let Some(timeout) = subscription.options.ack_timeout {
        sleep((timeout / 10).clamp(ACK_TICK.0, ACK_TICK.1)).await;
        for partition in subscription.partitions() {
            let expired = lock(&partition.unacked).take_expired(Instant::now());
            for (id, delivery) in expired {
                partition.report(|| delivery.id(id.batch), AckKind::Timeout);
                delivery.redeliver(Duration::ZERO);
                delivery.settle(1);
            }
        }
    }
}
