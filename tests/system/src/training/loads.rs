//! The loads of the training. They have fixed counts, so that their weights are alike on every machine.

use crate::support::admin;
use crate::support::pulsar::Endpoints;
use anyhow::{Context, Result};
use futures_util::future::try_join_all;
use hulse_client::SubscriptionType::{self, Exclusive, Failover, KeyShared, Shared};
use hulse_client::{Batching, Bytes, Client, Consumer, Producer};
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;
use xtask::run::LONG_TIMEOUT;

struct Load {
    name: &'static str,
    connections: usize,
    topics: usize,
    /// Of all topics together, as are the consumers.
    producers: usize,
    consumers: usize,
    subscription: SubscriptionType,
    /// Of each producer.
    messages: usize,
    bytes: usize,
    /// The most messages in an entry.
    batch: u32,
    /// A producer waits for its receipts after this many messages.
    window: usize,
    /// Whether the consumers come only after the producers have finished.
    is_backlog: bool,
}

const UNBATCHED: Load = Load {
    name: "unbatched",
    connections: 4,
    topics: 1,
    producers: 4,
    consumers: 4,
    subscription: Shared,
    messages: 5_000,
    bytes: 1024,
    batch: 1,
    window: 500,
    is_backlog: false,
};

#[rustfmt::skip]
const LOADS: [Load; 8] = [
    UNBATCHED,
    Load { name: "unbatched-backlog", messages: 12_000, is_backlog: true, ..UNBATCHED },
    Load { name: "batched-backlog", messages: 30_000, batch: 120, is_backlog: true, ..UNBATCHED },
    Load { name: "batched", messages: 15_000, batch: 10, ..UNBATCHED },
    Load { name: "exclusive", consumers: 1, subscription: Exclusive, batch: 4, ..UNBATCHED },
    Load { name: "one-at-a-time", producers: 1, messages: 1_000, window: 1, subscription: Failover, ..UNBATCHED },
    Load { name: "keys", connections: 50, producers: 500, consumers: 20, subscription: KeyShared,
           messages: 100, bytes: 128, window: 10, ..UNBATCHED },
    Load { name: "topics", topics: 500, producers: 500, consumers: 500, messages: 30, window: 1, ..UNBATCHED },
];

/// Runs each load until all its messages are acknowledged.
pub fn run(broker: &Endpoints) -> Result<()> {
    // On one thread, a producer fills its window before any of it is written. The broker then gets bursts, as
    // from a faster client than this unoptimized one.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    for load in &LOADS {
        let started = Instant::now();
        let run = async { tokio::time::timeout(LONG_TIMEOUT, load.run(&broker.url)).await? };
        runtime.block_on(run).context(load.name)?;
        println!("  {}: {:.1?}", load.name, started.elapsed());
    }
    admin::get(&broker.web, "/metrics/").map(drop)
}

impl Load {
    async fn run(&self, url: &str) -> Result<()> {
        let clients = try_join_all((0..self.connections).map(|_| Client::connect(url))).await?;
        let client = |index: usize| &clients[index % self.connections];
        let topic = |index: usize| format!("{}-{}", self.name, index % self.topics);
        let subscribe = || {
            try_join_all((0..self.consumers).map(|index| {
                let consumer = client(index).consumer("s").topic(topic(index));
                consumer.subscription_type(self.subscription).subscribe()
            }))
        };
        let batching = Batching::new().max_messages(self.batch);
        let batching = (self.batch > 1).then_some(batching.max_delay(Duration::from_millis(100)));
        let producers = (0..self.producers).map(|index| client(index).producer(topic(index)));
        let producers = try_join_all(producers.map(|it| it.batching(batching).create())).await?;
        let publish = try_join_all(
            (0..)
                .zip(&producers)
                .map(|(seed, it)| self.publish(it, seed)),
        );
        let consumers = subscribe().await?;
        if self.is_backlog {
            try_join_all(consumers.iter().map(Consumer::close)).await?;
            publish.await?;
            self.consume(&subscribe().await?).await?;
        } else {
            tokio::try_join!(publish, self.consume(&consumers))?;
        }
        for client in &clients {
            client.close().await;
        }
        Ok(())
    }

    async fn publish(&self, producer: &Producer, seed: u64) -> Result<()> {
        let payload = Bytes::from(vec![b'x'; self.bytes]);
        let mut random = fastrand::Rng::with_seed(seed);
        for count in 1..=self.messages {
            let mut message = producer.message(payload.clone());
            if self.subscription == KeyShared {
                message = message.key(random.i32(..).to_string());
            }
            drop(message.enqueue().await?);
            if count.is_multiple_of(self.window) {
                producer.flush().await?;
            }
        }
        Ok(producer.close().await?)
    }

    async fn consume(&self, consumers: &[Consumer]) -> Result<()> {
        let received = Semaphore::new(0);
        let receive = async |consumer: &Consumer| -> Result<()> {
            loop {
                consumer.ack(&consumer.receive().await?)?;
                received.add_permits(1);
            }
        };
        let total = u32::try_from(self.producers * self.messages)?;
        tokio::select! {
            failure = try_join_all(consumers.iter().map(receive)) => drop(failure?),
            all = received.acquire_many(total) => drop(all?),
        }
        try_join_all(consumers.iter().map(Consumer::close)).await?;
        Ok(())
    }
}
