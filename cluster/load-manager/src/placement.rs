//! Chooses the owner of a bundle that has none.
//!
//! Draining brokers and isolation policies exclude brokers. The other rules only narrow the
//! choice, in this order: topic limit, overload, anti-affinity, even distribution, least load.

use crate::LoadManager;
use crate::broker::Broker;
use hulse_model::{Bundle, Instant, NamespaceName};
use std::collections::BTreeMap;

/// Why no broker can own a bundle.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlacementError {
    /// Every broker is draining or excluded.
    #[error("no broker is available")]
    NoBroker,
    /// No broker of the namespace's isolation policy is available.
    #[error("no broker of the namespace isolation policy {0:?} is available")]
    NoIsolatedBroker(String),
    /// The namespace has no isolation policy and every available broker is reserved by one.
    #[error("every available broker is a primary broker of a namespace isolation policy")]
    NoSharedBroker,
}

/// A broker with its id.
pub(crate) type Candidate<'a> = (&'a str, &'a Broker);

impl LoadManager {
    /// Chooses a broker other than `exclude` and counts the bundle there at once. For a minute, the
    /// same bundle gets the same broker while that one is allowed.
    ///
    /// # Errors
    ///
    /// No broker may own the bundle.
    pub fn place(
        &mut self,
        now: Instant,
        bundle: &Bundle,
        exclude: Option<&str>,
    ) -> Result<String, PlacementError> {
        self.expire(now);
        let isolation = self.policies.isolation_of(&bundle.namespace);
        let allowed = self.allowed(isolation, exclude)?;
        if let Some((id, _)) = allowed.iter().find(|it| it.1.expects(now, bundle)) {
            return Ok((*id).to_owned());
        }

        // The report of the previous owner may still list the bundle.
        let brokers = self.brokers.values_mut();
        let listed = brokers.fold(None, |found, it| it.remove(now, bundle).or(found));
        let measured = listed.or_else(|| self.unlisted.get(bundle).map(|it| it.0));
        let quota = self.policies.quota(bundle);
        let load = measured.filter(|_| quota.dynamic).unwrap_or(quota.load());

        let isolation = self.policies.isolation_of(&bundle.namespace);
        let mut candidates = self.allowed(isolation, exclude)?;
        let topics_max = self.settings.broker_topics_max;
        keep_least(&mut candidates, |it| {
            it.1.topics().saturating_add(load.topics) > topics_max
        });
        keep_least(&mut candidates, |it| self.is_overloaded(it.1));
        let group_counts = self.anti_affinity_counts(&bundle.namespace);
        keep_least(&mut candidates, |it| group_counts.get(it.0).copied());
        if self.settings.distribute_bundles_evenly {
            keep_least(&mut candidates, |it| it.1.bundles_of(&bundle.namespace));
        }
        let after = |it: &Candidate<'_>| (it.1.cost() + load.cost) / it.1.cores();
        let best = candidates
            .iter()
            .min_by(|a, b| after(a).total_cmp(&after(b)));
        let id = best.ok_or(PlacementError::NoBroker)?.0.to_owned();
        self.assign(now, bundle, &id, load);
        Ok(id)
    }

    /// The brokers that may take the namespaces of an isolation policy, or those without one.
    pub(crate) fn allowed(
        &self,
        isolation: Option<&str>,
        exclude: Option<&str>,
    ) -> Result<Vec<Candidate<'_>>, PlacementError> {
        let all = self.brokers.iter().map(|(id, it)| (id.as_str(), it));
        let mut brokers: Vec<Candidate<'_>> = all.filter(|it| it.1.takes_bundles()).collect();
        if brokers.iter().all(|it| Some(it.0) == exclude) {
            return Err(PlacementError::NoBroker);
        }
        let policies = self.policies.isolation();
        let error = match isolation.and_then(|name| policies.get_key_value(name)) {
            Some((name, policy)) => {
                let primaries = brokers.iter().filter(|it| policy.is_primary(it.0));
                let usable = primaries.filter(|it| policy.is_available(it.1.cpu_percent()));
                let fails_over = usable.count() < policy.primaries_min;
                brokers.retain(|(id, _)| {
                    policy.is_primary(id) || (fails_over && policy.is_secondary(id))
                });
                PlacementError::NoIsolatedBroker(name.clone())
            }
            None => {
                brokers.retain(|(id, _)| !policies.values().any(|it| it.is_primary(id)));
                PlacementError::NoSharedBroker
            }
        };
        // Unloading a bundle from a healthy primary broker is no reason to fail over.
        brokers.retain(|it| Some(it.0) != exclude);
        if brokers.is_empty() {
            return Err(error);
        }
        Ok(brokers)
    }

    pub(crate) fn is_overloaded(&self, broker: &Broker) -> bool {
        broker.cpu_percent() > self.settings.overloaded_percent
    }

    /// Whether a move brings a bundle no closer to the other namespaces of its anti-affinity group.
    pub(crate) fn keeps_anti_affinity(&self, of: &NamespaceName, from: &str, to: &str) -> bool {
        let counts = self.anti_affinity_counts(of);
        counts.get(to) <= counts.get(from)
    }

    /// How many other namespaces of a namespace's anti-affinity group are in each broker's failure
    /// domain and on the broker itself. Empty without a group.
    fn anti_affinity_counts(&self, of: &NamespaceName) -> BTreeMap<&str, (usize, usize)> {
        let Some(others) = self.policies.anti_affinity_peers(of) else {
            return BTreeMap::new();
        };
        let count = |broker: &Broker| others.iter().filter(|it| broker.bundles_of(it) > 0).count();
        let domains = self.policies.domains_by_broker();
        // Brokers without a domain form one more.
        let domain = |id: &str| {
            let domain = domains.get(id).copied();
            domain.filter(|_| self.settings.failure_domains_enabled)
        };
        let mut totals: BTreeMap<Option<&str>, usize> = BTreeMap::new();
        for (id, broker) in &self.brokers {
            *totals.entry(domain(id)).or_default() += count(broker);
        }
        let brokers = self.brokers.iter();
        brokers
            .map(|(id, broker)| (id.as_str(), (totals[&domain(id)], count(broker))))
            .collect()
    }
}

fn keep_least<K: Ord>(brokers: &mut Vec<Candidate<'_>>, key: impl Fn(&Candidate<'_>) -> K) {
    if let Some(least) = brokers.iter().map(&key).min() {
        brokers.retain(|it| key(it) == least);
    }
}
