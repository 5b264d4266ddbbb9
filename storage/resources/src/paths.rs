//! Metadata store paths.

use hulse_model::name::{url_decode, url_encode};
use hulse_model::{Domain, NamespaceName, TopicName};

pub(crate) const CLUSTERS: &str = "/admin/clusters";
pub(crate) const POLICIES: &str = "/admin/policies";

/// Intents of unfinished deletions and partition increases. Hulse only.
pub(crate) const DELETIONS: &str = "/hulse/deletions";

pub(crate) fn deletion(topic: &TopicName) -> String {
    format!("{DELETIONS}/{}", url_encode(topic.as_str()))
}

/// Topic-level policies. Pulsar stores them as messages in a system topic of each namespace.
pub(crate) const TOPIC_POLICIES: &str = "/hulse/topic-policies";

pub(crate) fn topic_policies(topic: &TopicName) -> String {
    format!("{TOPIC_POLICIES}/{}", topic.persistence_name())
}

/// The parent of the policies of a namespace's topics.
pub(crate) fn topic_policies_of(namespace: &NamespaceName, domain: Domain) -> String {
    format!("{TOPIC_POLICIES}/{namespace}/{}", domain.as_str())
}

pub(crate) fn cluster(name: &str) -> String {
    format!("{CLUSTERS}/{name}")
}

/// The path of Pulsar's `ClusterPolicies`.
pub(crate) fn cluster_policies(name: &str) -> String {
    format!("{}/policies", cluster(name))
}

pub(crate) fn tenant(name: &str) -> String {
    format!("{POLICIES}/{name}")
}

pub(crate) fn policies(namespace: &NamespaceName) -> String {
    format!("{POLICIES}/{namespace}")
}

/// The path of Pulsar's `LocalPolicies`.
pub(crate) fn local_policies(namespace: &NamespaceName) -> String {
    format!("/admin/local-policies/{namespace}")
}

/// The parent of all partitioned topics of a namespace.
pub(crate) fn partitioned_of(namespace: &NamespaceName, domain: Domain) -> String {
    format!("/admin/partitioned-topics/{namespace}/{}", domain.as_str())
}

pub(crate) fn partitioned(topic: &TopicName) -> String {
    let parent = partitioned_of(topic.namespace(), topic.domain());
    format!("{parent}/{}", url_encode(topic.local()))
}

/// The parent of the logs of a namespace's persistent topics.
pub(crate) fn logs_of(namespace: &NamespaceName) -> String {
    format!(
        "/managed-ledgers/{namespace}/{}",
        Domain::Persistent.as_str()
    )
}

/// The managed ledger node of a persistent topic. The topic exists if this node does.
pub(crate) fn log(topic: &TopicName) -> String {
    format!("/managed-ledgers/{}", topic.persistence_name())
}

/// The topic of a managed ledger path; `None` for any other path, including a cursor's.
pub(crate) fn topic_of_log(path: &str) -> Option<TopicName> {
    let topic = topic_of(path.strip_prefix("/managed-ledgers/")?);
    topic.filter(|topic| topic.domain() == Domain::Persistent)
}

/// Parses the path suffix `tenant/namespace/domain/local`.
pub(crate) fn topic_of(names: &str) -> Option<TopicName> {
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
pub(crate) fn is_valid_name(name: &str) -> bool {
    NamespaceName::new(name, "x").is_ok()
}
