//! The state machine of one topic. It performs no I/O and reads no clock: [`Topic`] consumes
//! [`TopicInput`] (session commands, log replies, timeouts) and emits [`TopicEffect`].
//!
//! Three layers decide where an input goes:
//!
//! | Folder | Job |
//! | --- | --- |
//! | `topic/` | the public API; routes each input |
//! | `lifecycle/` | loading, unloading, deletion, lookups, termination, migration |
//! | `loaded/` | owns the components while the log is open and orders the steps that span several |
//!
//! The components keep their fields private, borrow the siblings that they need, report back
//! through return values, and never refer to the layers above:
//!
//! | Folder | Job |
//! | --- | --- |
//! | `publish/` | producers, access modes and fencing, deduplication, publish rate limit |
//! | `subscription/` | consumer admission, cursor persistence, seek, delayed message index |
//! | `dispatch/` | one subscription's dispatcher: the four types, permits, acks, redelivery |
//! | `backlog/` | backlog quota, message TTL, trimming, dead-letter retention |
//! | `compaction/` | starts compactions and runs their rounds |
//! | `transactions` | the requests that wait for a coordinator, or for an outcome to be stored |
//! | `ledgers/` | which entries exist, with their sizes, message counts and times |
//! | `stats/` | read-only views: statistics, lag, `why` |
//!
//! Every handler receives a `Context`: the time, the effect list, the settings and the few things
//! that outlive an unload, such as the `admission_queue`.

mod admission_queue;
mod backlog;
mod compaction;
mod config;
mod context;
mod dispatch;
mod ledgers;
mod lifecycle;
mod loaded;
mod offload;
mod properties;
mod publish;
mod rate_limiter;
mod replicator_settings;
mod settings;
mod stats;
mod subscription;
mod topic;
mod transactions;

pub use compaction::stats::{CompactionStats, CompactionStatus, CompactionWork};
pub use dispatch::filtering::FilterTotals;
pub use dispatch::has_returned_messages;
pub use dispatch::resume_point::ResumePoint;
pub use hulse_compaction::CompactionSettings;
pub use hulse_replicated_subscriptions::{ReplicatedSubscriptionSettings, SnapshotStats};
pub use hulse_transactions::TransactionSettings;
pub use properties::{is_broker_property, validate_topic_properties};
pub use publish::deduplication::sequences::Sequences;
pub use replicator_settings::ReplicatorSettings;
pub use settings::{
    DeduplicationSettings, KeySharedSettings, ProducerNameGenerator, TopicSettings,
};
pub use stats::details::{SubscriptionDetails, TopicDetails};
pub use stats::lag::Lag;
pub use stats::snapshot::{
    BacklogStats, ConsumerStats, DrainingHash, KeySharedStats, ProducerStats, SubscriptionStats,
    ThrottleEvents, TopicStats,
};
pub use stats::storage::{PerMinute, StorageStats};
pub use stats::traffic::Traffic;
pub use stats::unloaded::UnloadedStats;
pub use subscription::replicators::ReplicatorStats;
pub use topic::prefetch::PrefetchScope;
pub use topic::{Topic, TopicEffect, TopicInput};

#[cfg(test)]
mod tests;
