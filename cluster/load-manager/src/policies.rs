//! The metadata that constrains placement.

use crate::{IsolationPolicy, ResourceQuota};
use hulse_model::{Bundle, NamespaceName, paths};
use serde_json::Value;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(crate) struct Policies {
    isolation: BTreeMap<String, IsolationPolicy>,
    /// The brokers of each failure domain.
    domains: BTreeMap<String, Vec<String>>,
    anti_affinity_groups: BTreeMap<NamespaceName, String>,
    /// By the path of their node.
    quotas: BTreeMap<String, ResourceQuota>,
}

impl Policies {
    /// A value that cannot be parsed counts as absent. The admin API stores no such value.
    pub(crate) fn update(&mut self, cluster: &str, path: &str, value: Option<&[u8]>) {
        let json = || value.and_then(|it| serde_json::from_slice::<Value>(it).ok());
        let below = |parent: &str| path.strip_prefix(parent)?.strip_prefix('/');
        if path == paths::isolation_policies(cluster) {
            let parse = |(name, policy): (&String, &Value)| {
                Some((name.clone(), IsolationPolicy::parse(policy).ok()?))
            };
            let json = json().unwrap_or_default();
            let policies = json.as_object().into_iter().flatten();
            self.isolation = policies.filter_map(parse).collect();
        } else if let Some(domain) = below(&paths::failure_domains(cluster)) {
            let brokers = json().and_then(|it| serde_json::from_value(it["brokers"].clone()).ok());
            set(&mut self.domains, domain.to_owned(), brokers);
        } else if let Some(Ok(namespace)) = below(paths::LOCAL_POLICIES).map(NamespaceName::parse) {
            let json = json().unwrap_or_default();
            let group = json["namespaceAntiAffinityGroup"].as_str();
            let group = group.filter(|it| !it.is_empty()).map(str::to_lowercase);
            set(&mut self.anti_affinity_groups, namespace, group);
        } else if below(paths::RESOURCE_QUOTAS).is_some() {
            let quota = json().and_then(|it| serde_json::from_value(it).ok());
            set(&mut self.quotas, path.to_owned(), quota);
        }
    }

    pub(crate) fn isolation(&self) -> &BTreeMap<String, IsolationPolicy> {
        &self.isolation
    }

    /// The name of the first isolation policy that covers a namespace.
    pub(crate) fn isolation_of(&self, namespace: &NamespaceName) -> Option<&str> {
        let found = self.isolation.iter().find(|it| it.1.covers(namespace));
        found.map(|it| it.0.as_str())
    }

    /// The failure domain of each broker that has one.
    pub(crate) fn domains_by_broker(&self) -> BTreeMap<&str, &str> {
        let mut domains = BTreeMap::new();
        for (domain, brokers) in &self.domains {
            domains.extend(brokers.iter().map(|it| (it.as_str(), domain.as_str())));
        }
        domains
    }

    /// The other namespaces of a namespace's anti-affinity group.
    pub(crate) fn anti_affinity_peers(&self, of: &NamespaceName) -> Option<Vec<&NamespaceName>> {
        let group = self.anti_affinity_groups.get(of)?;
        let members = self.anti_affinity_groups.iter().filter(|it| it.1 == group);
        Some(members.map(|it| it.0).filter(|it| *it != of).collect())
    }

    pub(crate) fn quota(&self, bundle: &Bundle) -> ResourceQuota {
        let own = self.quotas.get(&paths::resource_quota(bundle));
        let quota = own.or_else(|| self.quotas.get(paths::DEFAULT_RESOURCE_QUOTA));
        quota.copied().unwrap_or(ResourceQuota::INITIAL)
    }
}

fn set<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}
