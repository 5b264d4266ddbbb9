//! The cluster's metadata as this broker last read it.

use crate::key::Lease;
use crate::records::{Assignment, BrokerAddress, Cluster, Leader, LocalPolicies, Owner, Policies};
use hulse_model::{Bundle, BundleRange, Bundles, NamespaceName};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A registered broker.
pub(crate) struct Member {
    pub address: Arc<BrokerAddress>,
    pub instance: Option<u64>,
    pub version: i64,
    /// Whether it takes bundles: it is a Hulse broker and is not draining.
    pub is_active: bool,
}

/// The nodes of one namespace. An `Err` says why a node is not valid JSON.
#[derive(Default)]
pub(crate) struct Namespace {
    pub policies: Option<Result<Policies, String>>,
    pub local_policies: Option<(Result<LocalPolicies, String>, i64)>,
    pub leases: BTreeSet<Lease>,
    pub owners: BTreeMap<BundleRange, Owner>,
    pub assignments: BTreeMap<BundleRange, (Assignment, i64)>,
    /// Whether the leader assigns its bundles without waiting for a lookup.
    pub needs_owners: bool,
}

impl Namespace {
    /// The bundles, once the local policies list them.
    pub fn bundles(&self) -> Option<&Bundles> {
        let (local, _) = self.local_policies.as_ref()?;
        local.as_ref().ok()?.bundles.as_ref()
    }

    /// Whether the range is one of the bundles.
    pub fn has(&self, range: BundleRange) -> bool {
        self.bundles().is_some_and(|all| has_range(all, range))
    }

    /// The bundles that share a hash with `range`.
    pub fn overlapping(&self, range: BundleRange) -> impl Iterator<Item = BundleRange> {
        let boundaries = self.bundles().map_or(&[][..], Bundles::boundaries);
        let first = boundaries.partition_point(|at| *at <= range.lower);
        let pairs = boundaries[first.saturating_sub(1)..].windows(2);
        let ranges = pairs.map(|pair| BundleRange {
            lower: pair[0],
            upper: pair[1],
        });
        ranges.take_while(move |other| other.lower < range.upper)
    }

    pub fn is_empty(&self) -> bool {
        self.policies.is_none()
            && self.local_policies.is_none()
            && self.leases.is_empty()
            && self.owners.is_empty()
            && self.assignments.is_empty()
    }
}

pub(crate) fn has_range(bundles: &Bundles, range: BundleRange) -> bool {
    let boundaries = bundles.boundaries();
    let index = boundaries.binary_search(&range.lower);
    index.is_ok_and(|index| boundaries.get(index + 1) == Some(&range.upper))
}

#[derive(Default)]
pub(crate) struct View {
    pub brokers: BTreeMap<String, Member>,
    pub leader: Option<(Leader, i64)>,
    pub clusters: BTreeMap<String, Cluster>,
    pub namespaces: BTreeMap<NamespaceName, Namespace>,
}

impl View {
    pub fn is_active(&self, broker: &str) -> bool {
        (self.brokers.get(broker)).is_some_and(|member| member.is_active)
    }

    /// Whether a bundle is to have an owner in `cluster`. `None` if a node is unreadable.
    pub fn is_served(&self, bundle: &Bundle, cluster: &str) -> Option<bool> {
        let Some(namespace) = self.namespaces.get(&bundle.namespace) else {
            return Some(false);
        };
        match (&namespace.policies, &namespace.local_policies) {
            (Some(Err(_)), _) | (_, Some((Err(_), _))) => None,
            (Some(Ok(policies)), _) => {
                Some(policies.includes(cluster) && namespace.has(bundle.range))
            }
            (None, _) => Some(false),
        }
    }

    /// The owner node of a bundle, unless it has outlived its lease.
    pub fn owner(&self, bundle: &Bundle) -> Option<&Owner> {
        let namespace = self.namespaces.get(&bundle.namespace)?;
        let exists = |name: &str| Lease::parse(name).is_some_and(|l| namespace.leases.contains(&l));
        let owner = namespace.owners.get(&bundle.range);
        owner.filter(|owner| owner.lease.as_deref().is_none_or(exists))
    }

    /// The assignment of a bundle, if its broker can take it.
    pub fn assignment(&self, bundle: &Bundle) -> Option<&Assignment> {
        let namespace = self.namespaces.get(&bundle.namespace)?;
        let (assignment, _) = namespace.assignments.get(&bundle.range)?;
        self.is_active(&assignment.broker).then_some(assignment)
    }

    /// Whether the holder of the lease with this name has been asked to release it.
    pub fn is_moving(&self, bundle: &Bundle, lease: &str) -> bool {
        let assignment = self.assignment(bundle);
        assignment.is_some_and(|assignment| assignment.from.as_deref() == Some(lease))
    }
}
