//! Tells whether a cluster serves this client. One can accept connections while its metadata store is down.

use crate::driver::{DriverHandle, Settings};
use crate::lookup::Listener;
use crate::util::lock;
use crate::{Error, ErrorKind, Result};
use hulse_model::{Backoff, TopicName};
use hulse_pulsar_wire::client::Route;
use hulse_pulsar_wire::proto::CommandLookupTopic;
use hulse_pulsar_wire::proto::base_command::Cmd;
use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How many of the client's latest topics take turns in the checks.
const TOPICS_MAX: usize = 16;

/// Looked up while the client has no topic. That creates nothing, and a refusal is an answer too.
const ANY_TOPIC: &str = "persistent://public/default/hulse-client-check";

const RETRY_DELAYS: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(1));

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

    /// Whether the cluster names the topic's broker, and that broker answers. A final refusal, as for a
    /// deleted topic, is no fault of the cluster.
    pub async fn serves(&self, cluster: &DriverHandle, topic: Option<&TopicName>) -> bool {
        let check = async {
            let Some(topic) = topic else {
                let response = send(cluster, None, self.listener.request(ANY_TOPIC)).await;
                return !response.is_err_and(|error| error.kind() == ErrorKind::Timeout);
            };
            let (backoff, mut failures) = (Backoff::new(RETRY_DELAYS.0, RETRY_DELAYS.1), 0);
            while self
                .ask_owner(cluster, topic)
                .await
                .as_ref()
                .is_err_and(Error::is_retryable)
            {
                sleep(backoff.fail(&mut failures)).await;
            }
            !cluster.has_stopped()
        };
        timeout(self.patience, check).await.unwrap_or(false)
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
