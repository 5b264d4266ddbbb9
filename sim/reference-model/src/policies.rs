//! The policies that change what is promised, and when each was in force.

use crate::{Model, Scope};
use std::time::Duration;

/// A policy of a namespace or a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Policy {
    /// Messages expire at this age.
    Ttl(Duration),
    /// A backlog is cut down when it reaches this many bytes.
    Eviction(usize),
    /// A resent message is stored again.
    NoDeduplication,
    /// A topic deduplicates although its namespace does not. It knows nothing of earlier messages.
    Deduplication,
    /// Delayed messages come at once.
    NoDelays,
}

pub(crate) struct PolicyPeriod {
    scope: Scope,
    policy: Policy,
    started: Duration,
    /// [`Duration::MAX`] until every broker knows of its removal.
    ended: Duration,
}

impl Model {
    /// A policy is asked for. Returns the number for [`Model::end_policy`].
    pub fn begin_policy(&mut self, scope: Scope, policy: Policy) -> usize {
        self.policies.push(PolicyPeriod {
            scope,
            policy,
            started: self.now,
            ended: Duration::MAX,
        });
        self.policies.len() - 1
    }

    /// No broker applies the policy any more.
    pub fn end_policy(&mut self, number: usize) {
        self.policies[number].ended = self.now;
    }

    /// The policies that may have been in force at some time from `since` on.
    pub(crate) fn policies_since(
        &self,
        scope: Scope,
        since: Duration,
    ) -> impl Iterator<Item = Policy> {
        let applies = move |period: &&PolicyPeriod| {
            let is_restored = || {
                self.changes_of(scope)
                    .any(|change| change.undoes(period.ended) && change.ended > period.started)
            };
            period.scope.touches(&scope) && (period.ended >= since || is_restored())
        };
        self.policies
            .iter()
            .filter(applies)
            .map(|period| period.policy)
    }

    pub(crate) fn had_policy(&self, scope: Scope, policy: Policy, since: Duration) -> bool {
        self.policies_since(scope, since)
            .any(|other| other == policy)
    }
}
