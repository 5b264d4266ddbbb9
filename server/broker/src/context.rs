//! The shared broker context.

use crate::authorization::AuthorizationService;
use crate::connection::read_turns::ReadTurns;
use crate::connection::refusal_log::RefusalLog;
use crate::membership::ClusterHandle;
use crate::memory_manager::MemoryManager;
use crate::registry::SessionRegistry;
use crate::resources_client::ResourcesClient;
use crate::shard_client::ShardClient;
use crate::supervisor::Supervisor;
use crate::threads::shard_inbox::ShardInbox;
use crate::{BrokerSettings, counters::Counters};
use hulse_auth::Authenticator;
use hulse_events::BrokerError;
use hulse_io::Clock;
use hulse_ledger_store::{LedgerStore, ReplicationStats};
use hulse_model::{NamespaceName, Now, ShardId, TopicName, WallTime};
use hulse_os_io::OsClock;
use hulse_session::SessionSettings;
use hulse_shard::{ShardRequest, ShardResponse};
use hulse_util::credentials::Credentials;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

const PING_TIMEOUT: Duration = Duration::from_secs(10);

/// What the threads of the broker and of its stores share.
#[derive(Clone)]
pub(crate) struct Services {
    pub clock: OsClock,
    pub supervisor: Supervisor,
    pub counters: Arc<Counters>,
}

impl Services {
    pub fn new() -> Services {
        Services {
            clock: OsClock::new(),
            supervisor: Supervisor::default(),
            counters: Arc::default(),
        }
    }
}

/// State shared by all connections and HTTP handlers. It contains no topic logic.
pub struct BrokerContext {
    /// The settings at the start. Read a dynamic key from [`BrokerContext::current_settings`].
    pub settings: BrokerSettings,
    pub(crate) current_settings: watch::Sender<Arc<BrokerSettings>>,
    /// The settings for new sessions.
    pub session_settings: Arc<SessionSettings>,
    /// Checks credentials. `None` if authentication is disabled.
    pub authenticator: Option<Authenticator>,
    /// What this broker presents to other brokers.
    pub broker_credentials: Credentials,
    /// Authorizes commands, HTTP requests and dead letters.
    pub authorization: Arc<AuthorizationService>,
    /// The connected sessions.
    pub registry: Arc<SessionRegistry>,
    /// One inbox per shard.
    pub inboxes: Vec<Arc<ShardInbox>>,
    /// Access to cluster, tenant and namespace metadata.
    pub resources: ResourcesClient,
    /// Bundle ownership. `None` for a standalone broker, which owns every topic.
    pub cluster: Option<ClusterHandle>,
    /// Starts TLS on connections to other brokers.
    pub tls_connector: hulse_util::tls::Connector,
    pub(crate) remotes: Arc<crate::replication::Endpoints>,
    pub(crate) consumer_groups: Arc<crate::consumer_groups::ConsumerGroups>,
    pub(crate) refusals: RefusalLog,
    pub(crate) read_turns: ReadTurns,
    pub(crate) ledgers: Arc<dyn LedgerStore>,
    /// The driver of the object stores.
    pub offloader: Arc<hulse_offload::Offloader>,
    /// Sends requests to shards.
    pub shard_client: Arc<ShardClient>,
    /// Broker-wide limits on connection memory.
    pub memory: Arc<MemoryManager>,
    /// The headers of a response to `OPTIONS`.
    pub description: [(&'static str, String); 2],
    /// The topics that are due for deletion.
    pub inactive_topics: crate::inactive_topics::InactiveTopics,
    /// The mistakes that this broker has seen.
    pub warnings: Arc<crate::warnings::Warnings>,
    /// Notified when an admin asks the broker to stop.
    pub shutdown_request: tokio::sync::Notify,
    /// I/O layer metrics.
    pub counters: Arc<Counters>,
    /// The broker's single time source.
    pub clock: OsClock,
}

impl BrokerContext {
    /// The settings with the dynamic configuration applied.
    pub fn current_settings(&self) -> Arc<BrokerSettings> {
        self.current_settings.borrow().clone()
    }

    /// Follows [`BrokerContext::current_settings`].
    pub fn watch_settings(&self) -> watch::Receiver<Arc<BrokerSettings>> {
        self.current_settings.subscribe()
    }

    /// The current monotonic and wall-clock time.
    pub fn now(&self) -> Now {
        read_clock(&self.clock)
    }

    /// The counters of the BookKeeper client. `None` in standalone.
    pub fn replication_stats(&self) -> Option<ReplicationStats> {
        self.ledgers.stats()
    }

    /// Whether the ledger store responds within ten seconds.
    pub async fn ping_ledger_store(&self) -> bool {
        let (sender, receiver) = oneshot::channel();
        // The send fails if this call has timed out.
        self.ledgers.ping(Box::new(move || _ = sender.send(())));
        matches!(timeout(PING_TIMEOUT, receiver).await, Ok(Ok(())))
    }

    /// The sorted non-persistent topics of a namespace that are loaded. Returns `None` if
    /// a shard times out.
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

    /// Auto-creates a partitioned topic and returns its partition count.
    pub async fn auto_create_partitioned(
        &self,
        topic: TopicName,
        partitions: u32,
    ) -> Result<u32, BrokerError> {
        let max = self.current_settings().partitions_per_topic_max;
        self.resources
            .auto_create_partitioned(topic, partitions, max)
            .await
    }

    /// Gives the topic of a partition the local partition count on another cluster.
    pub async fn replicate_partitions(
        &self,
        remote: &str,
        partition: &TopicName,
    ) -> Result<(), String> {
        crate::replication::create_topic(&self.remotes, remote, partition, false).await?;
        crate::replication::create_topic(&self.remotes, remote, partition, true)
            .await
            .map(drop)
    }

    /// The index of the shard that owns a topic, fixed for the life of the process.
    pub fn shard_of(&self, topic: &TopicName) -> usize {
        ShardId::for_topic(topic, self.inboxes.len()).index()
    }
}

/// The current monotonic and wall-clock time.
pub fn read_clock(clock: &OsClock) -> Now {
    Now {
        instant: hulse_model::Instant(clock.monotonic_ns()),
        wall: WallTime(clock.wall_ms()),
    }
}

/// Converts a broker instant to a `std` instant. Past instants become the current time.
pub fn to_std_instant(clock: &OsClock, instant: hulse_model::Instant) -> Instant {
    let remaining = instant.since(hulse_model::Instant(clock.monotonic_ns()));
    // Cap the wait at one day. An early wakeup is harmless because the caller waits again.
    Instant::now() + remaining.min(Duration::from_secs(86_400))
}
