//! The keys of replicated subscriptions.

use super::setters::{Setter, boolean, millis, number, seconds, set};

#[rustfmt::skip]
pub const SETTERS: &[(&str, Setter)] = &[
    ("enableReplicatedSubscriptions", |s, v| set(&mut s.topics.replicated_subscriptions.is_enabled, boolean(v))),
    ("replicatedSubscriptionsSnapshotFrequencyMillis", |s, v| set(&mut s.topics.replicated_subscriptions.snapshot_interval, millis(v))),
    ("replicatedSubscriptionsSnapshotTimeoutSeconds", |s, v| set(&mut s.topics.replicated_subscriptions.snapshot_timeout, seconds(v))),
    ("replicatedSubscriptionsSnapshotMaxCachedPerSubscription", |s, v| set(&mut s.topics.replicated_subscriptions.cached_snapshots_max, number(v))),
];
