//! What all connections and pages of one broker share.

use crate::asks::Asks;
use crate::clerk::Clerk;
use crate::memory_room::MemoryRoom;
use crate::registry::Registry;
use crate::threads::desk_inbox::DeskInbox;
use crate::{BrokerSettings, counters::Counters};
use hulse_events::Refusal;
use hulse_io::Clock;
use hulse_model::{Moment, NamespaceName, Now, ShardId, TopicName, WallTime};
use hulse_os_io::OsClock;
use hulse_session::{Gate, SessionSettings};
use hulse_shard::{ShardAnswer, ShardAsk};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// What all connections and pages share. Nothing in it decides anything about a topic.
pub struct House {
    /// As the application gave them.
    pub settings: BrokerSettings,
    /// For sessions.
    pub session_settings: Arc<SessionSettings>,
    /// Who may do what.
    pub gate: Arc<dyn Gate>,
    /// Who is connected.
    pub registry: Arc<Registry>,
    /// One for each shard.
    pub desks: Vec<Arc<DeskInbox>>,
    /// Questions about what is above topics.
    pub clerk: Clerk,
    /// Questions to shards.
    pub asks: Arc<Asks>,
    /// Memory for what goes through connections.
    pub memory: Arc<MemoryRoom>,
    /// For the metrics page.
    pub counters: Arc<Counters>,
    /// The only clock.
    pub clock: OsClock,
}

impl House {
    /// Both clocks, as the core wants them.
    pub fn now(&self) -> Now {
        read(&self.clock)
    }

    /// The non-persistent topics of a namespace that have producers or consumers, sorted; `None` if a shard does not
    /// answer in time.
    pub async fn passing(&self, namespace: &NamespaceName) -> Option<Vec<String>> {
        let mut names = Vec::new();
        for desk in &self.desks {
            let question = |id| ShardAsk::Passing {
                id,
                namespace: namespace.clone(),
            };
            match self.asks.ask(desk, question).await? {
                ShardAnswer::Passing { topics, .. } => names.extend(topics),
                _ => return None,
            }
        }
        names.sort();
        Some(names)
    }

    /// Makes a topic with partitions because somebody uses it; how many it has.
    pub async fn make_partitioned(
        &self,
        topic: TopicName,
        partitions: u32,
    ) -> Result<u32, Refusal> {
        let most = self.settings.partitions_per_topic_max;
        self.clerk.make_partitioned(topic, partitions, most).await
    }

    /// The desk whose shard has this topic; each topic has one as long as the process lives.
    pub fn shard_of(&self, topic: &TopicName) -> usize {
        ShardId::of(topic, self.desks.len()).index()
    }
}

/// Both clocks, as the core wants them.
pub fn read(clock: &OsClock) -> Now {
    Now {
        moment: Moment(clock.monotonic_ns()),
        wall: WallTime(clock.wall_ms()),
    }
}

/// When, on the system's own clock, a moment will be; now if it is past.
pub fn instant_of(clock: &OsClock, moment: Moment) -> Instant {
    let left = moment.since(Moment(clock.monotonic_ns()));
    // A wait of more than a day may end early: who is woken early does nothing and waits again.
    Instant::now() + left.min(Duration::from_secs(86_400))
}
