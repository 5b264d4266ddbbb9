//! The state machine of one topic: producers, publish ordering, subscriptions, consumers, permits
//! and redelivery.
//!
//! The crate performs no I/O, reads no clock and does not know where entries are stored. A topic
//! consumes [`TopicInput`] (session commands, topic log replies, timeouts) and emits
//! [`TopicEffect`] (session events, topic log requests, the notice that it is unloaded).
//!
//! Start at [`Topic`], `inputs` and `phase`, then read `producers`, `consumers`, `subscription`,
//! `dispatch`, `acks` and `cursor_persistence`.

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
