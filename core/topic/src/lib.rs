//! Owns: one topic - its producers and the order of their entries, its subscriptions, consumers, permits, redelivery.
//! Never: knows where entries are kept, a socket, or a clock.
//! Told: [`TopicInput`]: letters of sessions, answers of the log, that a moment has come.
//! Says: [`TopicEffect`]: letters to sessions, requests to the log, when to wake it, that it sleeps.
//! Read first: [`topic`](Topic), `inputs`, `phase`, then `producers`, `consumers`, `subscription`, `dispatch`, `acks`, `saving`.

mod inputs;
mod topic;

mod counting;
mod crew;
mod deduplication;
mod delays;
mod ending;
mod expiry;
mod find;
mod keepsake;
mod lag;
mod last_id;
mod migrating;
mod needed;
mod newcomers;
mod old;
mod phase;

mod prefetch;
mod producers;
mod quota;
mod rate;
mod tally;
mod volume;

mod acks;
mod consumer;
mod consumers;
mod creating;
mod disk;
mod dispatch;
mod passing;
mod per_entry;
mod properties;
mod readers;
mod redeliver;
mod saving;
mod seek;
mod subscribers;
mod subscription;
mod tasks;
mod tending;
mod terminating;
mod time_search;
mod unclaimed;
mod unsubscribe;

mod check;
mod details;
mod left_over;
mod reports;
mod stats;
mod why;

mod settings;
mod timers;
mod turn;

pub use details::{SubscriptionDetails, TopicDetails};
pub use dispatch::filtering::FilterTotals;
pub use keepsake::Keepsake;
pub use lag::Lag;
pub use prefetch::Side;
pub use properties::{expect_properties, is_told_by_broker};
pub use settings::{DeduplicationSettings, KeySettings, NameSource, TopicSettings};
pub use stats::{
    BacklogStats, ConsumerStats, DrainingSlot, KeyStats, ProducerStats, SubscriptionStats,
    TopicStats,
};
pub use topic::{Topic, TopicEffect, TopicInput};

#[cfg(test)]
mod tests;
