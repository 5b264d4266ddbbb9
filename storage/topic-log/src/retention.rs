//! Resolves each log's retention and replication: the topic's policy, else the namespace's, else the
//! broker's settings.

use foldhash::fast::FixedState;
use hulse_events::offload::OffloadPolicy;
use hulse_events::{Policies, Retention};
use hulse_managed_ledger::Settings;
use hulse_model::ledger::Quorum;
use hulse_model::{NamespaceName, TopicName};
use std::collections::HashMap;
use std::sync::Arc;

/// The logs that a retention policy applies to.
#[derive(Clone, Copy, Debug)]
pub enum RetentionScope<'a> {
    /// All topics of a namespace that have no policy of their own.
    Namespace(&'a NamespaceName),
    /// A topic or all its partitions, by full name without a partition suffix.
    Topic(&'a str),
}

impl RetentionScope<'_> {
    pub(crate) fn contains(self, topic: &TopicName) -> bool {
        match self {
            RetentionScope::Namespace(namespace) => topic.namespace() == namespace,
            RetentionScope::Topic(name) => topic.base() == name,
        }
    }
}

/// The policies of one namespace or topic that affect its logs. `None` inherits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct LogPolicies {
    retention: Option<Retention>,
    persistence: Option<Quorum>,
    offload: Option<Box<OffloadPolicy>>,
    is_restored: bool,
}

impl LogPolicies {
    fn of(policies: &Policies) -> LogPolicies {
        LogPolicies {
            retention: policies.retention,
            persistence: policies.persistence,
            offload: policies.offload.clone(),
            is_restored: policies.is_restored,
        }
    }

    fn apply_to(&self, inherited: &Settings) -> Arc<Settings> {
        let mut settings = inherited.clone();
        if let Some(Retention { age, bytes }) = self.retention {
            (settings.retention_age, settings.retention_bytes) = (age, bytes);
        }
        settings.is_restored |= self.is_restored;
        settings.quorum = self.persistence.or(settings.quorum);
        if let Some(policy) = &self.offload {
            settings.offload = Arc::new(settings.offload.with_policy(policy));
        }
        Arc::new(settings)
    }
}

/// The settings of a log under a namespace's or topic's policies.
#[must_use]
pub fn with_policies(inherited: &Settings, policies: &Policies) -> Arc<Settings> {
    LogPolicies::of(policies).apply_to(inherited)
}

/// Managed ledger settings by scope.
#[derive(Debug)]
pub(crate) struct RetentionPolicies {
    broker: Arc<Settings>,
    /// The order never matters.
    namespaces: HashMap<NamespaceName, Arc<Settings>, FixedState>,
    /// By full name without a partition suffix. Never iterated.
    topics: HashMap<String, LogPolicies, FixedState>,
}

impl RetentionPolicies {
    pub fn new(broker: Settings) -> RetentionPolicies {
        RetentionPolicies {
            broker: Arc::new(broker),
            namespaces: HashMap::with_hasher(FixedState::default()),
            topics: HashMap::with_hasher(FixedState::default()),
        }
    }

    pub fn change_all(&mut self, change: impl Fn(&mut Settings)) {
        for settings in self.namespaces.values_mut().chain([&mut self.broker]) {
            change(Arc::make_mut(settings));
        }
    }

    pub fn for_topic(&self, topic: &TopicName) -> Arc<Settings> {
        let inherited = self.namespaces.get(topic.namespace());
        let inherited = inherited.unwrap_or(&self.broker);
        match self.topics.get(topic.base()) {
            Some(own) => own.apply_to(inherited),
            None => Arc::clone(inherited),
        }
    }

    /// Replaces the policies of a scope. Returns `false` if it has none and had none.
    pub fn set(&mut self, scope: RetentionScope<'_>, policies: &Policies) -> bool {
        let policies = LogPolicies::of(policies);
        let is_set = policies != LogPolicies::default();
        match scope {
            RetentionScope::Namespace(name) if is_set => {
                self.namespaces
                    .insert(name.clone(), policies.apply_to(&self.broker));
            }
            RetentionScope::Topic(name) if is_set => {
                self.topics.insert(name.to_owned(), policies);
            }
            RetentionScope::Namespace(name) => return self.namespaces.remove(name).is_some(),
            RetentionScope::Topic(name) => return self.topics.remove(name).is_some(),
        }
        true
    }
}

#[cfg(test)]
mod tests;
