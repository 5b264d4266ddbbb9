//! The configuration that a seed determines before a run: topics, clients and their behaviour.

mod admin_actions;
mod cluster;
mod deletions;
mod features;
mod limits;
mod many_consumers;

use crate::checks::SubscriptionName;
use crate::link::NetworkProfile;
pub use admin_actions::AdminAction;
pub use cluster::ClusterPlan;
pub use features::{DeadLetterPolicy, MessageFilter, color_of};
use hulse_events::{InitialPosition, SubscriptionType};
use hulse_io::Rng;
use hulse_model::TopicName;
use hulse_sim_io::SimRng;
pub use limits::Limits;
use std::time::Duration;

/// The configuration of one run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Number of shards.
    pub shards: usize,
    /// Topics by index: those that clients publish to, then dead-letter topics.
    pub topics: Vec<TopicName>,
    /// Clients, each with one connection at a time.
    pub clients: Vec<ClientPlan>,
    /// All subscriptions.
    pub subscriptions: Vec<SubscriptionName>,
    /// Network delay and fragmentation.
    pub network: NetworkProfile,
    /// Scale of the random delay before a shard or storage step.
    pub step_delay: Duration,
    /// Size of a segment, bytes.
    pub segment_bytes: u32,
    /// Entry cache size; small, so that entries are also read from disk.
    pub cache_bytes: usize,
    /// Entries per ledger before rollover.
    pub ledger_entries_max: i64,
    /// Records per cursor ledger before rollover.
    pub cursor_ledger_entries_max: i64,
    /// Maximum size of a cursor snapshot stored in its metadata node.
    pub node_snapshot_bytes_max: usize,
    /// Whether Key_Shared uses consistent hashing instead of range splitting.
    pub consistent_hashing: bool,
    /// Whether deduplication is enabled.
    pub deduplicates: bool,
    /// Messages that a consumer may hold unacknowledged.
    pub unacked_per_consumer_max: u64,
    /// Messages that all consumers of a subscription may hold unacknowledged.
    pub unacked_per_subscription_max: u64,
    /// The message TTL; zero disables it.
    pub message_ttl: Duration,
    /// Topic limits.
    pub limits: Limits,
    /// Whether one subscription has dozens of consumers.
    pub has_many_consumers: bool,
    /// Whether disk stalls are injected.
    pub has_slow_disk: bool,
    /// Whether the workload of transactions runs too.
    pub has_transfers: bool,
    /// Number of exclusive producers competing for the last topic; 0 for most seeds.
    pub exclusive_producers: usize,
    /// The enabled admin actions; empty for most seeds.
    pub admin_actions: Vec<AdminAction>,
    /// A subscription that is repeatedly deleted and recreated.
    pub recreated_subscription: Option<SubscriptionName>,
    /// A topic that is terminated during the run.
    pub terminated: Option<usize>,
    /// A topic that is repeatedly deleted and recreated.
    pub recreated_topic: Option<usize>,
}

/// A client.
#[derive(Clone, Debug, Default)]
pub struct ClientPlan {
    /// Its producers.
    pub producers: Vec<ProducerPlan>,
    /// Its consumers.
    pub consumers: Vec<ConsumerPlan>,
}

/// A producer.
#[derive(Clone, Debug)]
pub struct ProducerPlan {
    /// Producer index, unique across clients.
    pub number: usize,
    /// The topic index.
    pub topic: usize,
    /// Maximum batch size; 1 disables batching.
    pub batch_max: u64,
    /// Maximum number of pending sends.
    pub pending_max: usize,
    /// Payload size.
    pub message_bytes: usize,
    /// Whether it has a user-provided name.
    pub has_name: bool,
    /// Number of distinct keys; 0 for unkeyed messages.
    pub keys: u64,
    /// Percentage of sends with delayed delivery.
    pub delayed_percent: u64,
    /// Percentage of sends that are chunked messages.
    pub chunked_percent: u64,
    /// Whether messages carry a color property for filters.
    pub has_colors: bool,
}

/// A consumer.
#[derive(Clone, Debug)]
pub struct ConsumerPlan {
    /// Consumer index, unique across clients.
    pub number: usize,
    /// What it subscribes to.
    pub subscription: SubscriptionName,
    /// The subscription type.
    pub kind: SubscriptionType,
    /// Where a new subscription begins.
    pub initial_position: InitialPosition,
    /// How it acknowledges.
    pub acks: AckMode,
    /// Receiver queue size.
    pub permits: u32,
    /// Dispatch priority; 0 is highest.
    pub priority_level: i32,
    /// The Key_Shared policy.
    pub keys: KeySharedPolicy,
    /// The message filter, identical for all consumers of a subscription.
    pub filter: MessageFilter,
    /// The subscription's dead-letter policy, if any.
    pub dead_letters: Option<DeadLetterPolicy>,
    /// Set if it consumes this subscription's dead-letter topic, whose messages are unordered and
    /// originate in another topic.
    pub reads_dead_letters_of: Option<SubscriptionName>,
    /// Whether it occasionally unsubscribes. Only the shard checker knows when the subscription was
    /// deleted, and hence what it must receive.
    pub is_recreated: bool,
}

/// How keys are assigned to a Key_Shared consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeySharedPolicy {
    /// Auto-split with per-key ordering.
    InOrder,
    /// Auto-split with out-of-order delivery allowed.
    OutOfOrder,
    /// A fixed, inclusive hash range.
    Sticky((i32, i32)),
}

/// How a consumer acknowledges.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AckMode {
    /// Entry by entry, in any order.
    Individual,
    /// Message by message, using batch index acks.
    BatchIndex,
    /// Up to a message.
    Cumulative,
}

impl Plan {
    /// Derives the plan from a seed. `shards` overrides the shard count.
    #[must_use]
    pub fn from_seed(seed: u64, shards: Option<usize>) -> Plan {
        let rng = &mut SimRng::new(seed ^ 0x0070_6c61_6e00_0000);
        let mut plan = Plan::without_features(seed, shards, rng);
        plan.add_features(rng);
        plan.has_transfers &= !plan.has_ttl();
        plan.add_many_consumers(seed);
        plan.add_exclusive_producers(seed);
        plan.choose_admin_actions(seed);
        plan.choose_recreated_subscription(seed);
        plan.choose_terminated_topic(seed);
        plan.choose_recreated_topic(seed);
        plan
    }

    fn without_features(seed: u64, shards: Option<usize>, rng: &mut SimRng) -> Plan {
        let random_shards = if rng.chance(1, 2) { 1 } else { 3 };
        let topics = 1 + rng.below(3) as usize;
        let mut plan = Plan {
            shards: shards.unwrap_or(random_shards),
            topics: (0..topics).filter_map(topic_name).collect(),
            clients: (0..2 + rng.below(3))
                .map(|_| ClientPlan::default())
                .collect(),
            subscriptions: Vec::new(),
            network: NetworkProfile {
                delay_min: Duration::from_micros(20),
                jitter: Duration::from_micros([50, 500, 5_000][rng.below(3) as usize]),
                splits_of_eight: rng.below(4),
            },
            step_delay: Duration::from_micros([20, 300, 3_000][rng.below(3) as usize]),
            segment_bytes: [16, 32, 64][rng.below(3) as usize] * 1024,
            cache_bytes: [0, 2, 64][rng.below(3) as usize] * 1024,
            ledger_entries_max: [20, 200, 1000][rng.below(3) as usize],
            cursor_ledger_entries_max: [10, 100, 10_000][rng.below(3) as usize],
            node_snapshot_bytes_max: [0, 40, 16 * 1024][rng.below(3) as usize],
            consistent_hashing: rng.chance(1, 2),
            deduplicates: rng.chance(1, 3),
            unacked_per_consumer_max: [30, 150, 50_000][rng.below(3) as usize],
            unacked_per_subscription_max: [100, 200_000][rng.below(2) as usize],
            message_ttl: Duration::ZERO,
            limits: Limits::from_seed(seed),
            has_many_consumers: false,
            has_slow_disk: SimRng::new(seed ^ 0x736c_6f77_0000).chance(1, 8),
            // None of these seeds is a regression seed or rolls the metadata store back.
            has_transfers: matches!(seed % 16, 8 | 15),
            exclusive_producers: 0,
            admin_actions: Vec::new(),
            recreated_subscription: None,
            terminated: None,
            recreated_topic: None,
        };
        plan.add_producers(rng);
        plan.add_consumers(rng);
        plan
    }

    fn add_producers(&mut self, rng: &mut SimRng) {
        let producers = self.topics.len() + rng.below(2) as usize;
        for number in 0..producers {
            // The first producer always sends large batches, so that every seed reaches its message
            // target.
            let size = if number == 0 { 2 } else { rng.below(3) };
            let batch_max = [1, 8, 80][size as usize];
            let producer = ProducerPlan {
                number,
                topic: number % self.topics.len(),
                batch_max,
                pending_max: 1 + rng.below(6) as usize,
                // A batch fits into an entry of the smallest segment.
                message_bytes: [10, 20, 2400 / batch_max as usize][rng.below(3) as usize],
                has_name: rng.chance(1, 2),
                keys: [0, 3, 30][rng.below(3) as usize],
                delayed_percent: [0, 0, 5][rng.below(3) as usize],
                chunked_percent: 0,
                has_colors: false,
            };
            let client = rng.below(self.clients.len() as u64) as usize;
            self.clients[client].producers.push(producer);
        }
    }

    fn add_consumers(&mut self, rng: &mut SimRng) {
        let mut number = 0;
        for topic in 0..self.topics.len() {
            for name in ["a", "b"].iter().take(1 + rng.below(2) as usize) {
                let subscription = SubscriptionName {
                    topic,
                    name: (*name).into(),
                };
                self.add_subscription(&subscription, &mut number, rng);
                self.subscriptions.push(subscription);
            }
        }
    }

    fn add_subscription(
        &mut self,
        subscription: &SubscriptionName,
        number: &mut usize,
        rng: &mut SimRng,
    ) {
        let kind = SubscriptionType::ALL[rng.below(4) as usize];
        let consumers = match kind {
            SubscriptionType::Exclusive => 1,
            SubscriptionType::KeyShared => 2 + rng.below(3),
            _ => 1 + rng.below(3),
        };
        let initial_position = if rng.chance(3, 4) {
            InitialPosition::Earliest
        } else {
            InitialPosition::Latest
        };
        let sharing = rng.below(4);
        for at in 0..consumers {
            let acks = match (rng.below(3), kind) {
                (0, _) => AckMode::Individual,
                (1, SubscriptionType::Exclusive | SubscriptionType::Failover) => {
                    AckMode::Cumulative
                }
                _ => AckMode::BatchIndex,
            };
            let consumer = ConsumerPlan {
                number: *number,
                subscription: subscription.clone(),
                kind,
                initial_position,
                acks,
                permits: [5, 50, 300][rng.below(3) as usize],
                priority_level: rng.below(2) as i32,
                keys: match sharing {
                    0 => KeySharedPolicy::Sticky(hash_range(at, consumers)),
                    1 => KeySharedPolicy::OutOfOrder,
                    _ => KeySharedPolicy::InOrder,
                },
                filter: MessageFilter::All,
                dead_letters: None,
                reads_dead_letters_of: None,
                is_recreated: false,
            };
            *number += 1;
            let client = rng.below(self.clients.len() as u64) as usize;
            self.clients[client].consumers.push(consumer);
        }
    }

    /// Whether a message TTL is set.
    #[must_use]
    pub fn has_ttl(&self) -> bool {
        !self.message_ttl.is_zero()
    }

    /// Names of a topic's subscriptions.
    pub fn subscriptions_of(&self, topic: &TopicName) -> impl Iterator<Item = &str> {
        let number = self.topic_index(topic).unwrap_or(usize::MAX);
        let names = self.subscriptions.iter();
        let names = names.filter(move |name| name.topic == number);
        names.map(|name| &*name.name)
    }

    /// The index of a topic.
    #[must_use]
    pub fn topic_index(&self, name: &TopicName) -> Option<usize> {
        self.topics.iter().position(|topic| topic == name)
    }
}

/// Returns one of `count` equal parts of the sticky hash range.
fn hash_range(index: u64, count: u64) -> (i32, i32) {
    const HASH_RANGE_SIZE: u64 = 65_536;
    let border = |index: u64| i32::try_from(HASH_RANGE_SIZE * index / count).unwrap_or(0);
    (border(index), border(index + 1) - 1)
}

fn topic_name(number: usize) -> Option<TopicName> {
    TopicName::parse(&format!("persistent://public/default/topic-{number}")).ok()
}
