//! A named producer that switches clusters while it sends, and restarts in either.

use super::application::{configure, enqueue};
use super::scenario::Scenario;
use super::switches::Cluster;
use crate::client::support::{builder, eventually, kind};
use fastrand::Rng;
use futures_util::future::try_join_all;
use hulse_client::{AccessMode, Client, ErrorKind, Producer};

/// How often it switches or restarts.
const MOVES: usize = 16;

pub struct MovingProducer<'a> {
    clusters: &'a [Cluster<'a>; 2],
    scenario: &'a Scenario,
    random: Rng,
    name: String,
}

/// One run of the application.
struct Process {
    client: Client,
    producer: Producer,
    cluster: usize,
}

impl MovingProducer<'_> {
    /// Returns once all its messages have their receipts.
    pub async fn run(clusters: &[Cluster<'_>; 2], scenario: &Scenario, index: u32) {
        let mut this = MovingProducer {
            clusters,
            scenario,
            random: scenario.random_of(index),
            name: index.to_string(),
        };
        let numbers = Vec::from_iter(scenario.numbers_of(index));
        let (mut process, mut receipts) = (this.start(0).await, Vec::new());
        for numbers in numbers.chunks(numbers.len() / MOVES) {
            let is_switch = this.random.u8(..3) > 0;
            if is_switch {
                process.cluster = 1 - process.cluster;
            } else {
                process = this.restart(process).await;
            }
            let switch = process.client.switch_cluster(this.url(process.cluster));
            let send = async {
                for number in numbers {
                    receipts.push(enqueue(&process.producer, scenario, *number).await);
                }
            };
            tokio::join!(switch, send).0.unwrap();
            // Otherwise the next switch finds these messages unconfirmed.
            if this.random.bool() {
                process.producer.flush().await.unwrap();
            }
        }
        process.stop().await;
        try_join_all(receipts).await.unwrap();
    }

    fn url(&self, cluster: usize) -> &str {
        match self.scenario.has_resends() {
            true => self.clusters[cluster].proxy.url(),
            false => &self.clusters[cluster].fixture.url,
        }
    }

    async fn start(&self, cluster: usize) -> Process {
        let client = builder(self.url(cluster)).connect().await.unwrap();
        let producer = client.producer(self.clusters[cluster].fixture.topic("t"));
        let producer = (producer.name(&self.name)).access_mode(self.scenario.access_mode);
        let producer = configure(producer, self.scenario).create().await.unwrap();
        Process {
            client,
            producer,
            cluster,
        }
    }

    async fn restart(&mut self, process: Process) -> Process {
        process.stop().await;
        self.wait_until_gone(0..2).await;
        let cluster = self.random.usize(..2);
        if self.scenario.access_mode != AccessMode::Shared && self.random.bool() {
            self.check_fencing(cluster).await;
        }
        self.start(cluster).await
    }

    /// Replaces a process while it is in the other cluster, and lets it return.
    async fn check_fencing(&mut self, cluster: usize) {
        let replaced = self.start(cluster).await;
        let switch = |to| replaced.client.switch_cluster(self.url(to));
        switch(1 - cluster).await.unwrap();
        self.wait_until_gone([cluster]).await;
        self.start(cluster).await.stop().await;
        switch(cluster).await.unwrap();
        let sent = enqueue(&replaced.producer, self.scenario, 0).await;
        assert_eq!(kind(sent.await), ErrorKind::Fenced);
        replaced.client.close().await;
        self.wait_until_gone(0..2).await;
    }

    /// A broker refuses a new process until it has noticed the end of the previous one's connection.
    async fn wait_until_gone(&self, clusters: impl IntoIterator<Item = usize>) {
        for cluster in clusters {
            for index in 0..self.scenario.partitions {
                let (it, topic) = (
                    self.clusters[cluster].fixture,
                    format!("t-partition-{index}"),
                );
                let is_gone = || {
                    let stats = it.stats(&topic);
                    let mut publishers = stats["publishers"].as_array().unwrap().iter();
                    publishers.all(|it| it["producerName"] != self.name)
                };
                eventually(is_gone).await;
            }
        }
    }
}

impl Process {
    async fn stop(self) {
        self.producer.close().await.unwrap();
        self.client.close().await;
    }
}
