//! The native load that `cargo xtask bench nats` compares with.

pub mod machine_load;

use anyhow::Result;
use async_nats::jetstream::{self, stream};
use bytes::Bytes;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// As many bytes in flight as `hulse-client` has, and fewer messages than `async-nats` allows.
const IN_FLIGHT_BYTES: usize = 16 * 1024 * 1024;
const IN_FLIGHT_MESSAGES: usize = 4000;

/// Publishes to a new stream for some time and returns the number of acknowledged messages.
pub async fn produce(url: &str, time: Duration, size: usize) -> Result<String> {
    let mut context = jetstream::new(async_nats::connect(url).await?);
    context.set_timeout(Duration::from_secs(60));
    let name = "native".to_owned();
    let configuration = stream::Config {
        name,
        ..stream::Config::default()
    };
    context.create_stream(configuration).await?;
    let (payload, started, mut count) = (Bytes::from(vec![b'x'; size]), Instant::now(), 0);
    let in_flight = (IN_FLIGHT_BYTES / size.max(1)).min(IN_FLIGHT_MESSAGES);
    let mut acks = VecDeque::new();
    while started.elapsed() < time {
        for _ in 0..100 {
            acks.push_back(context.publish("native", payload.clone()).await?);
        }
        count += 100;
        for ack in acks.drain(..acks.len().saturating_sub(in_flight)) {
            ack.await?;
        }
    }
    for ack in acks {
        ack.await?;
    }
    Ok(count.to_string())
}
