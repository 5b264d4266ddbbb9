//! Owns: one topic - its producers and the order of their entries, its subscriptions, consumers, permits, redelivery.
//! Never: knows where entries are kept, a socket, or a clock.
//! Told: [`TopicInput`]: letters of sessions, answers of the log, that a moment has come.
//! Says: [`TopicEffect`]: letters to sessions, requests to the log, when to wake it, that it sleeps.
//! Read first: [`topic`](Topic), `inputs`, `phase`, then `producers`, `consumers`, `subscription`, `dispatch`, `acks`, `saving`.

mod inputs;
mod topic;

mod admission_queue;
mod age_search;
mod consumer_list;
mod deduplication;
mod delayed_index;
mod deletion;
mod expiry;
mod lag;
mod last_message_id;
mod lookup;
mod migration;
mod phase;
mod recount;
mod trimming;
mod unloaded_stats;

mod backlog_quota;
mod ledger_sizes;
mod message_counts;
mod prefetch;
mod producers;
mod rate_limiter;

mod acks;
mod admin;
mod consumer;
mod consumers;
mod creation;
mod cursor_persistence;
mod dead_letter_retention;
mod disk_space;
mod dispatch;
mod maintenance;
mod messages_per_entry;
mod non_durable;
mod non_persistent;
mod properties;
mod redelivery;
mod seek;
mod subscribe_limits;
mod subscription;
mod termination;
mod time_search;
mod unsubscribe;

mod consumer_stats;
mod details;
mod invariants;
mod leak_check;
mod stats;
mod why;

mod context;
mod settings;
mod timers;

pub use details::{SubscriptionDetails, TopicDetails};
pub use dispatch::filtering::FilterTotals;
pub use lag::Lag;
pub use prefetch::PrefetchScope;
pub use properties::{is_broker_property, validate_topic_properties};
pub use settings::{
    DeduplicationSettings, KeySharedSettings, ProducerNameGenerator, TopicSettings,
};
pub use stats::{
    BacklogStats, ConsumerStats, DrainingHash, KeySharedStats, ProducerStats, SubscriptionStats,
    TopicStats,
};
pub use topic::{Topic, TopicEffect, TopicInput};
pub use unloaded_stats::UnloadedStats;

#[cfg(test)]
mod tests;
