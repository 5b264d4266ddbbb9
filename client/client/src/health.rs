//! Tells whether a cluster serves this client. One can accept connections while its metadata store is down.

use crate::driver::{DriverHandle, Settings};
use crate::lookup::Listener;
use crate::util::lock;
use crate::{Error, ErrorKind, Result};
use futures_util::future::join_all;
use hulse_model::{Backoff, TopicName};
use hulse_pulsar_wire::client::Route;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_partitioned_topic_metadata_response::LookupType;
use hulse_pulsar_wire::proto::{CommandLookupTopic, CommandPartitionedTopicMetadata};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How many of the client's latest topics take turns in the checks.
const TOPICS_MAX: usize = 16;

/// Looked up while the client has no topic. That creates nothing, and a refusal is an answer too.
const ANY_TOPIC: &str = "persistent://public/default/hulse-client-check";

const RETRY_DELAYS: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(1));

/// What a check has found, from the worst to the best.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Verdict {
    Down,
    /// It has refused the topic for good, as for a missing namespace. So may every cluster.
    Refuses,
    Serves,
}

pub(crate) struct Health {
    listener: Listener,
    /// Whether the client needs the addresses that brokers advertise.
    uses_owner_address: bool,
    patience: Duration,
    /// The next one to check is first.
    topics: Mutex<VecDeque<TopicName>>,
}

impl Health {
    pub fn new(settings: &Settings, patience: Duration) -> Health {
        Health {
            listener: Listener {
                is_tls: settings.protocol.use_tls,
                name: settings.protocol.listener_name.clone(),
            },
            uses_owner_address: !settings.prefer_service_url,
            patience,
            topics: Mutex::default(),
        }
    }

    /// How long a check waits for each step.
    pub fn patience(&self) -> Duration {
        self.patience
    }

    /// Notes that the client uses a topic.
    pub fn note_topic(&self, topic: &TopicName) {
        let mut topics = lock(&self.topics);
        if !topics.contains(topic) {
            topics.truncate(TOPICS_MAX - 1);
            topics.push_front(topic.clone());
        }
    }

    /// The topic for the next round of checks.
    pub fn next_topic(&self) -> Option<TopicName> {
        let mut topics = lock(&self.topics);
        let next = topics.pop_front()?;
        topics.push_back(next.clone());
        Some(next)
    }

    /// Whether the cluster answers a lookup at all.
    pub async fn answers(&self, cluster: &DriverHandle) -> bool {
        let lookup = send(cluster, None, self.listener.request(ANY_TOPIC));
        match timeout(self.patience, lookup).await {
            Ok(response) => !response.is_err_and(|error| error.kind() == ErrorKind::Timeout),
            Err(_) => false,
        }
    }

    /// A cluster serves a topic if it names its broker, and that broker answers.
    pub async fn check(&self, cluster: &DriverHandle, topic: Option<&TopicName>) -> Verdict {
        let Some(topic) = topic else {
            return match self.answers(cluster).await {
                true => Verdict::Serves,
                false => Verdict::Down,
            };
        };
        let check = async {
            let (backoff, mut failures) = (Backoff::new(RETRY_DELAYS.0, RETRY_DELAYS.1), 0);
            loop {
                match self.ask_owner(cluster, topic).await {
                    Ok(()) => return Verdict::Serves,
                    Err(_) if cluster.has_stopped() => return Verdict::Down,
                    Err(error) if !error.is_retryable() => return Verdict::Refuses,
                    Err(_) => sleep(backoff.fail(&mut failures)).await,
                }
            }
        };
        timeout(self.patience, check).await.unwrap_or(Verdict::Down)
    }

    /// Fails if one of these topics and partitions is no part of the cluster's topic of its name. A broker would
    /// create it as a topic of its own, whose messages no consumer of that topic gets. A topic that the cluster
    /// refuses, or does not describe in time, passes: the client reports that when it opens the topic.
    pub async fn check_partitions(&self, cluster: &DriverHandle, used: &[TopicName]) -> Result<()> {
        let mut needed = BTreeMap::<&str, u32>::new();
        for name in used {
            let count = needed.entry(name.base()).or_default();
            *count = name.partition().map_or(0, |index| index + 1).max(*count);
        }
        let check = async |(topic, needed): (&str, u32)| {
            let count = timeout(self.patience, partition_count(cluster, topic)).await;
            match count.ok().flatten() {
                Some(count) if count < needed || needed == 0 && count > 0 => Err(Error::invalid(
                    format!("{topic} has {count} partitions there, and the client uses {needed}"),
                )),
                _ => Ok(()),
            }
        };
        join_all(needed.into_iter().map(check))
            .await
            .into_iter()
            .collect()
    }

    async fn ask_owner(&self, cluster: &DriverHandle, topic: &TopicName) -> Result<()> {
        let send = |route, request| send(cluster, route, request);
        let owner = self.listener.find_owner(topic.as_str(), send).await?;
        if self.uses_owner_address {
            send(Some(owner), self.listener.request(topic.as_str())).await?;
        }
        Ok(())
    }
}

fn send(
    cluster: &DriverHandle,
    route: Option<Route>,
    request: CommandLookupTopic,
) -> impl Future<Output = Result<Cmd>> {
    cluster.ask(move |state, reply| {
        let build = |request_id| {
            Cmd::LookupTopic(CommandLookupTopic {
                request_id,
                ..request
            })
        };
        state.call_broker(route, build, move |_, response| reply.send(response));
    })
}

/// As the first producer or consumer would, this creates the topic if the cluster's policy says so.
async fn partition_count(cluster: &DriverHandle, topic: &str) -> Option<u32> {
    let topic = Some(topic.to_owned());
    let response = cluster.ask(move |state, reply| {
        let build = |request_id| {
            Cmd::PartitionMetadata(CommandPartitionedTopicMetadata {
                topic,
                request_id,
                ..Default::default()
            })
        };
        state.call_broker(None, build, move |_, response| reply.send(response));
    });
    match response.await.ok()? {
        Cmd::PartitionMetadataResponse(it) if it.response() != LookupType::Failed => {
            Some(it.partitions())
        }
        _ => None,
    }
}
