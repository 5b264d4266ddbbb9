//! A light load in proportion to the brokers. Each topic has a producer and a consumer.

use crate::support::cluster::service_url;
use crate::support::{admin, eventually};
use anyhow::{Result, ensure};
use hulse_client::Client;
use hulse_test_servers::Broker;
use serde_json::json;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;
use tokio::sync::watch;

const BROKERS_PER_NAMESPACE: usize = 5;
const BUNDLES_PER_NAMESPACE: u32 = 10;
const TOPICS_PER_NAMESPACE: usize = 50;
const MESSAGE_INTERVAL: Duration = Duration::from_secs(5);

/// Runs until it is dropped.
pub struct Load {
    runtime: Runtime,
    /// For each topic, when the last message that has arrived was sent.
    progress: Vec<watch::Receiver<Instant>>,
}

impl Load {
    /// Returns once every topic has delivered a message.
    pub fn start(brokers: &[Broker]) -> Result<Load> {
        let mut load = Load {
            runtime: Runtime::new()?,
            progress: Vec::new(),
        };
        let started = Instant::now();
        let client = load
            .runtime
            .block_on(Client::connect(service_url(brokers)))?;
        for index in 0..brokers.len() / BROKERS_PER_NAMESPACE {
            let namespace = format!("public/scale-{index}");
            admin::create_namespace(&brokers[0], &namespace, BUNDLES_PER_NAMESPACE, json!({}))?;
            for index in 0..TOPICS_PER_NAMESPACE {
                let (client, topic) = (client.clone(), format!("persistent://{namespace}/{index}"));
                let (sender, receiver) = watch::channel(started);
                load.progress.push(receiver);
                load.runtime.spawn(async move {
                    if let Err(error) = exchange(&client, &topic, &sender).await {
                        eprintln!("{topic}: {error:#}");
                    }
                });
            }
            load.wait_for_messages_after(started)?;
        }
        Ok(load)
    }

    /// Waits until every topic has delivered a new message.
    pub fn wait_for_all_topics(&self) -> Result<()> {
        self.wait_for_messages_after(Instant::now())
    }

    fn wait_for_messages_after(&self, time: Instant) -> Result<()> {
        eventually(|| {
            let silent = self
                .progress
                .iter()
                .filter(|it| *it.borrow() <= time)
                .count();
            ensure!(silent == 0, "{silent} topics deliver nothing");
            Ok(())
        })
    }
}

async fn exchange(client: &Client, topic: &str, progress: &watch::Sender<Instant>) -> Result<()> {
    // All topics send at the same times.
    let mut ticks = tokio::time::interval_at((*progress.borrow()).into(), MESSAGE_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    let consumer = client.consumer("scale").topic(topic).subscribe().await?;
    let producer = client.producer(topic).create().await?;
    loop {
        ticks.tick().await;
        let sent_at = Instant::now();
        match producer.message("light").send().await {
            Ok(_) => {
                consumer.ack(&consumer.receive().await?)?;
                progress.send_replace(sent_at);
            }
            Err(error) => eprintln!("{topic}: {error}"),
        }
    }
}
