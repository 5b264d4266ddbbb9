//! What all connections and pages of one broker share.

use crate::memory_manager::MemoryManager;
use crate::registry::SessionRegistry;
use crate::resources_client::ResourcesClient;
use crate::shard_client::ShardClient;
use crate::threads::shard_inbox::ShardInbox;
use crate::{BrokerSettings, counters::Counters};
use hulse_events::BrokerError;
use hulse_io::Clock;
use hulse_model::{NamespaceName, Now, ShardId, TopicName, WallTime};
use hulse_os_io::OsClock;
use hulse_session::{AuthorizationProvider, SessionSettings};
use hulse_shard::{ShardRequest, ShardResponse};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// What all connections and pages share. Nothing in it decides anything about a topic.
pub struct BrokerContext {
    /// As the application gave them.
    pub settings: BrokerSettings,
    /// For sessions.
    pub session_settings: Arc<SessionSettings>,
    /// Who may do what.
    pub authorization: Arc<dyn AuthorizationProvider>,
    /// Who is connected.
    pub registry: Arc<SessionRegistry>,
    /// One for each shard.
    pub inboxes: Vec<Arc<ShardInbox>>,
    /// Questions about what is above topics.
    pub resources: ResourcesClient,
    /// Questions to shards.
    pub shard_client: Arc<ShardClient>,
    /// Memory for what goes through connections.
    pub memory: Arc<MemoryManager>,
    /// For the metrics page.
    pub counters: Arc<Counters>,
    /// The only clock.
    pub clock: OsClock,
}

impl BrokerContext {
    /// Both clocks, as the core wants them.
    pub fn now(&self) -> Now {
        read_clock(&self.clock)
    }

    /// The non-persistent topics of a namespace that have producers or consumers, sorted; `None` if a shard does not
    /// answer in time.
    pub async fn non_persistent_topics(&self, namespace: &NamespaceName) -> Option<Vec<String>> {
        let mut names = Vec::new();
        for inbox in &self.inboxes {
            let request = |id| ShardRequest::NonPersistentTopics {
                id,
                namespace: namespace.clone(),
            };
            match self.shard_client.request(inbox, request).await? {
                ShardResponse::NonPersistentTopics { topics, .. } => names.extend(topics),
                _ => return None,
            }
        }
        names.sort();
        Some(names)
    }

    /// Makes a topic with partitions because somebody uses it; how many it has.
    pub async fn auto_create_partitioned(
        &self,
        topic: TopicName,
        partitions: u32,
    ) -> Result<u32, BrokerError> {
        let max = self.settings.partitions_per_topic_max;
        self.resources
            .auto_create_partitioned(topic, partitions, max)
            .await
    }

    /// The desk whose shard has this topic; each topic has one as long as the process lives.
    pub fn shard_of(&self, topic: &TopicName) -> usize {
        ShardId::for_topic(topic, self.inboxes.len()).index()
    }
}

/// Both clocks, as the core wants them.
pub fn read_clock(clock: &OsClock) -> Now {
    Now {
        instant: hulse_model::Instant(clock.monotonic_ns()),
        wall: WallTime(clock.wall_ms()),
    }
}

/// When, on the system's own clock, a moment will be; now if it is past.
pub fn to_std_instant(clock: &OsClock, instant: hulse_model::Instant) -> Instant {
    let remaining = instant.since(hulse_model::Instant(clock.monotonic_ns()));
    // A wait of more than a day may end early: who is woken early does nothing and waits again.
    Instant::now() + remaining.min(Duration::from_secs(86_400))
}
