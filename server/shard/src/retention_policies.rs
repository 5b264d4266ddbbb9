//! Detects changes to retention, TTL, backlog quotas, offloading, replication and limits on
//! inactivity, after which unloaded topics must be rescanned.

use hulse_events::offload::OffloadPolicy;
use hulse_events::replication::Remotes;
use hulse_events::{BacklogQuota, InactiveTopicPolicy, Policies, Retention};
use std::collections::BTreeMap;
use std::time::Duration;

/// The latest non-default policies, by namespace or topic name.
#[derive(Debug, Default)]
pub(crate) struct RetentionTracker(BTreeMap<String, RetentionPolicies>);

#[derive(Debug, Default, PartialEq)]
struct RetentionPolicies {
    message_ttl: Option<Duration>,
    compaction_threshold: Option<u64>,
    retention: Option<Retention>,
    backlog_bytes: Option<BacklogQuota>,
    backlog_age: Option<BacklogQuota>,
    inactive_topics: Option<InactiveTopicPolicy>,
    subscription_expiry: Option<Duration>,
    offload: Option<Box<OffloadPolicy>>,
    /// The other clusters, whose cursors hold data.
    remotes: Vec<String>,
}

impl RetentionTracker {
    /// Records the policies and returns whether those that affect data lifetime changed.
    pub(crate) fn update(&mut self, scope: &str, policies: &Policies) -> bool {
        let current = RetentionPolicies {
            message_ttl: policies.message_ttl,
            compaction_threshold: policies.compaction_threshold,
            retention: policies.retention,
            backlog_bytes: policies.backlog_bytes,
            backlog_age: policies.backlog_age,
            inactive_topics: policies.inactive_topics,
            subscription_expiry: policies.subscription_expiry,
            offload: policies.offload.clone(),
            remotes: match &policies.replication {
                Some(Remotes::Known(names)) => names.clone(),
                _ => Vec::new(),
            },
        };
        if current == RetentionPolicies::default() {
            return self.0.remove(scope).is_some();
        }
        let changed = self.0.get(scope) != Some(&current);
        if changed {
            self.0.insert(scope.to_owned(), current);
        }
        // Nothing of a held topic expires.
        changed && !policies.is_held
    }
}
