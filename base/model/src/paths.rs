//! Every path in the metadata store. Those outside `/hulse` are Pulsar's and BookKeeper's.

pub mod cluster;
pub mod ledgers;

use crate::name::{url_decode, url_encode};
use crate::{Bundle, Domain, NamespaceName, TopicName};

/// The parent of all managed ledgers.
pub const MANAGED_LEDGERS: &str = "/managed-ledgers";

/// The next unreserved ledger id of the embedded bookie.
pub const NEXT_LEDGER_ID: &str = "/hulse/next-ledger-id";

/// The parent of all clusters.
pub const CLUSTERS: &str = "/admin/clusters";
/// The parent of all tenants and their namespaces.
pub const POLICIES: &str = "/admin/policies";

/// The states of the topics that are being deleted or expanded. Hulse only.
pub const DELETIONS: &str = "/hulse/deletions";

/// The state of a topic, which its partitions share. An active topic has no such node.
pub fn topic_state(topic: &TopicName) -> String {
    format!("{DELETIONS}/{}", url_encode(topic.base()))
}

/// The parent of the nodes of [`crate::deleted_topics`]. Hulse only.
pub const DELETED_PARTITIONED_TOPICS: &str = "/hulse/deleted-partitioned-topics";

/// The leases of running deletions and partition increases. Hulse only.
pub const TOPIC_LEASES: &str = "/hulse/topic-leases";

/// The parent of a topic's lease, which is an ephemeral key with a unique name.
pub fn topic_leases(topic: &TopicName) -> String {
    format!("{TOPIC_LEASES}/{}", topic.persistence_name())
}

/// The parent of the lease on a namespace's deletion. Hulse only.
pub fn namespace_leases(namespace: &NamespaceName) -> String {
    format!("{NAMESPACE_LEASES}/{namespace}")
}

/// The parent of those.
pub const NAMESPACE_LEASES: &str = "/hulse/namespace-leases";

/// The dynamic configuration of all brokers.
pub const DYNAMIC_CONFIGURATION: &str = "/admin/configuration";

/// One ephemeral key for each stream consumer of the v5 client API. Hulse only.
pub const STREAM_CONSUMERS: &str = "/hulse/stream-consumers";

/// Topic-level policies. Pulsar stores them as messages in a system topic of each namespace.
pub const TOPIC_POLICIES: &str = "/hulse/topic-policies";

/// The policies of a topic.
pub fn topic_policies(topic: &TopicName) -> String {
    format!("{TOPIC_POLICIES}/{}", topic.persistence_name())
}

/// The topic whose policies a path holds.
pub fn topic_of_policies(path: &str) -> Option<TopicName> {
    topic_of(path.strip_prefix(TOPIC_POLICIES)?.strip_prefix('/')?)
}

/// The parent of the policies of a namespace's topics.
pub fn topic_policies_of(namespace: &NamespaceName, domain: Domain) -> String {
    format!("{TOPIC_POLICIES}/{namespace}/{}", domain.as_str())
}

/// The path of Pulsar's `ClusterData`.
pub fn cluster(name: &str) -> String {
    format!("{CLUSTERS}/{name}")
}

/// The path of Pulsar's `ClusterPolicies`.
pub fn cluster_policies(name: &str) -> String {
    format!("{}/policies", cluster(name))
}

/// The namespace isolation policies of a cluster, by name.
pub fn isolation_policies(cluster_name: &str) -> String {
    format!("{}/namespaceIsolationPolicies", cluster(cluster_name))
}

/// The parent of a cluster's failure domains.
pub fn failure_domains(cluster_name: &str) -> String {
    format!("{}/failureDomain", cluster(cluster_name))
}

/// The path of Pulsar's `FailureDomain`.
pub fn failure_domain(cluster_name: &str, name: &str) -> String {
    format!("{}/{name}", failure_domains(cluster_name))
}

/// The root of all resource quotas.
pub const RESOURCE_QUOTAS: &str = "/loadbalance/resource-quota";
/// The resource quota of the bundles that have none of their own.
pub const DEFAULT_RESOURCE_QUOTA: &str = "/loadbalance/resource-quota/default";

/// The resource quota of a bundle.
pub fn resource_quota(bundle: &Bundle) -> String {
    format!("{RESOURCE_QUOTAS}/{bundle}")
}

/// The path of Pulsar's `TenantInfo`.
pub fn tenant(name: &str) -> String {
    format!("{POLICIES}/{name}")
}

/// The policies of a namespace. The namespace exists if this node does.
pub fn policies(namespace: &NamespaceName) -> String {
    format!("{POLICIES}/{namespace}")
}

/// The namespace whose policies a path holds.
pub fn namespace_of_policies(path: &str) -> Option<NamespaceName> {
    NamespaceName::parse(path.strip_prefix(POLICIES)?.strip_prefix('/')?).ok()
}

/// The root of the namespaces' local policies.
pub const LOCAL_POLICIES: &str = "/admin/local-policies";

/// The format and name of a cluster, and its BookKeeper instance. The first broker writes it.
pub const CLUSTER_MARKER: &str = "/hulse/cluster";

/// The state of a takeover from Apache Pulsar, or of a hand-back. Hulse only.
pub const TAKEOVER: &str = "/hulse/takeover";

/// Exists while topics keep all data after a restore. Hulse only.
pub const RESTORE_HOLD: &str = "/hulse/restore-hold";

/// The path of Pulsar's `LocalPolicies`.
pub fn local_policies(namespace: &NamespaceName) -> String {
    format!("{LOCAL_POLICIES}/{namespace}")
}

/// The parent of all partitioned topics of a namespace.
pub fn partitioned_of(namespace: &NamespaceName, domain: Domain) -> String {
    format!("/admin/partitioned-topics/{namespace}/{}", domain.as_str())
}

/// The path of Pulsar's `PartitionedTopicMetadata`.
pub fn partitioned(topic: &TopicName) -> String {
    let parent = partitioned_of(topic.namespace(), topic.domain());
    format!("{parent}/{}", url_encode(topic.local()))
}

/// The parent of the logs of a namespace's persistent topics.
pub fn logs_of(namespace: &NamespaceName) -> String {
    format!(
        "{MANAGED_LEDGERS}/{namespace}/{}",
        Domain::Persistent.as_str()
    )
}

/// The parent of a namespace's explicitly created non-persistent topics. Hulse only.
pub fn non_persistent_of(namespace: &NamespaceName) -> String {
    let domain = Domain::NonPersistent.as_str();
    format!("{MANAGED_LEDGERS}/{namespace}/{domain}")
}

/// The managed ledger node of a persistent topic. The topic exists if this node does. A
/// non-persistent topic has an empty node here if it was created explicitly.
pub fn log(topic: &TopicName) -> String {
    format!("{MANAGED_LEDGERS}/{}", topic.persistence_name())
}

/// The node of a cursor; `log` is the path of its managed ledger and `encoded_name` its URL-encoded
/// name.
pub fn cursor(log: &str, encoded_name: &str) -> String {
    format!("{log}/{encoded_name}")
}

/// The topic of a managed ledger path; `None` for any other path, including a cursor's.
pub fn topic_of_log(path: &str) -> Option<TopicName> {
    let topic = topic_of(path.strip_prefix(MANAGED_LEDGERS)?.strip_prefix('/')?);
    topic.filter(|topic| topic.domain() == Domain::Persistent)
}

/// Parses the path suffix `tenant/namespace/domain/local`.
pub fn topic_of(names: &str) -> Option<TopicName> {
    let mut parts = names.split('/');
    let namespace = NamespaceName::new(parts.next()?, parts.next()?).ok()?;
    let domain = parts.next()?;
    let local = url_decode(parts.next()?)?;
    if parts.next().is_some() {
        return None;
    }
    TopicName::parse(&format!("{domain}://{namespace}/{local}")).ok()
}

/// Whether Pulsar allows this as the name of a tenant, namespace or cluster.
pub fn is_valid_name(name: &str) -> bool {
    NamespaceName::new(name, "x").is_ok()
}

/// The parent of the guards of schema versions that are being added. Hulse only.
pub fn schema_guards(id: &str) -> String {
    format!("/hulse/schema-guards/{id}")
}

/// The ledgers of a topic's schema versions, from before their removal until they are deleted. Hulse only.
pub fn dropped_schemas(id: &str) -> String {
    format!("{DROPPED_SCHEMAS}/{}", url_encode(id))
}

/// The parent of those keys.
pub const DROPPED_SCHEMAS: &str = "/hulse/dropped-schemas";

/// The schema locator of a topic; `id` is `tenant/namespace/local`.
pub fn schema(id: &str) -> String {
    format!("/schemas/{id}")
}
