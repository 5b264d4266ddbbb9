//! The metadata keys that ownership reads and writes.

use hulse_model::paths::{self, RESOURCE_QUOTAS, cluster};
use hulse_model::{Bundle, BundleRange, NamespaceName};
use std::fmt;

/// The mirrored subtrees, each with the depth of its deepest keys.
pub(crate) const ROOTS: [(&str, usize); 9] = [
    (cluster::BROKERS, 1),
    (cluster::LEADER, 0),
    (cluster::OWNERS, 3),
    (cluster::LEASES, 3),
    (cluster::ASSIGNMENTS, 3),
    (paths::LOCAL_POLICIES, 2),
    (paths::POLICIES, 2),
    (paths::CLUSTERS, 3),
    (RESOURCE_QUOTAS, 4),
];

/// The prefixes to watch before the first input.
pub fn watched_paths() -> impl Iterator<Item = &'static str> {
    ROOTS.into_iter().map(|(root, _)| root)
}

/// The name of a lease within its namespace. No name is used twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Lease {
    pub range: BundleRange,
    /// The start of a broker that created it.
    pub instance: u64,
    /// Counts that instance's leases.
    pub serial: u64,
}

impl Lease {
    pub fn parse(name: &str) -> Option<Lease> {
        let (rest, serial) = name.rsplit_once('_')?;
        let (range, instance) = rest.rsplit_once('_')?;
        Some(Lease {
            range: BundleRange::parse(range)?,
            instance: instance.parse().ok()?,
            serial: serial.parse().ok()?,
        })
    }

    pub fn path(self, namespace: &NamespaceName) -> String {
        format!("{}/{self}", leases_of(namespace))
    }
}

impl fmt::Display for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}_{}_{}", self.range, self.instance, self.serial)
    }
}

pub(crate) fn leases_of(namespace: &NamespaceName) -> String {
    format!("{}/{namespace}", cluster::LEASES)
}

pub(crate) fn owner(bundle: &Bundle) -> String {
    format!("{}/{bundle}", cluster::OWNERS)
}

pub(crate) fn assignment(bundle: &Bundle) -> String {
    format!("{}/{bundle}", cluster::ASSIGNMENTS)
}

pub(crate) fn broker(id: &str) -> String {
    format!("{}/{id}", cluster::BROKERS)
}

/// What a path holds.
pub(crate) enum Key {
    Broker(String),
    Leader,
    Owner(Bundle),
    Lease(NamespaceName, Lease),
    Assignment(Bundle),
    LocalPolicies(NamespaceName),
    Policies(NamespaceName),
    Cluster(String),
    /// An isolation policy, failure domain or resource quota.
    Placement,
}

impl Key {
    pub fn parse(path: &str) -> Option<Key> {
        let below = |root: &str| path.strip_prefix(root)?.strip_prefix('/');
        let namespace = |names: &str| {
            let (tenant, local) = names.split_once('/')?;
            NamespaceName::new(tenant, local).ok()
        };
        if path == cluster::LEADER {
            Some(Key::Leader)
        } else if let Some(id) = below(cluster::BROKERS) {
            Some(Key::Broker(id.to_owned()))
        } else if let Some(bundle) = below(cluster::OWNERS) {
            Bundle::parse(bundle).map(Key::Owner)
        } else if let Some(bundle) = below(cluster::ASSIGNMENTS) {
            Bundle::parse(bundle).map(Key::Assignment)
        } else if let Some(rest) = below(cluster::LEASES) {
            let (names, lease) = rest.rsplit_once('/')?;
            Some(Key::Lease(namespace(names)?, Lease::parse(lease)?))
        } else if let Some(names) = below(paths::LOCAL_POLICIES) {
            namespace(names).map(Key::LocalPolicies)
        } else if let Some(names) = below(paths::POLICIES) {
            namespace(names).map(Key::Policies)
        } else if let Some(name) = below(paths::CLUSTERS).filter(|name| !name.contains('/')) {
            Some(Key::Cluster(name.to_owned()))
        } else {
            (below(paths::CLUSTERS).or(below(RESOURCE_QUOTAS))).map(|_| Key::Placement)
        }
    }
}
