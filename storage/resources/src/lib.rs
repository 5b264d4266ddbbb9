//! Owns: what is above single topics: clusters, tenants, namespaces and their policies, partitioned topics, lists of topics.
//! Never: opens a topic; knows who asks (a page or a command) or how the metadata store is reached.
//! Told: a [`ResourceRequest`], then replies of the metadata store. Says: requests to the store, then an answer or a [`ResourceError`].
//! Read first: [`operation`], then [`view`] (how decisions read), then the files of the questions; [`enforced`] is what topics
//! are told of a namespace's policies.
//!
//! Paths and values are Pulsar's (BROKER.md B2, B3, B19), so that other tools may read and write the same nodes. Every
//! change is a compare-and-set; one that comes too late is decided again on what is there now.
#![cfg_attr(
    not(test),
    deny(clippy::indexing_slicing, clippy::unwrap_used, clippy::expect_used)
)]

pub mod operation;
pub mod view;

pub mod enforced;

mod clusters;
mod intents;
pub mod pattern;
mod topic_index;
pub mod watchers;

mod namespaces;
mod partitioned;
mod paths;
mod permissions;
mod policies;
mod tenants;
mod topic_policies;
mod topics;

pub use operation::{ResourceOp, Step};
pub use policies::{exceeds_retention, is_default};
pub use topics::{is_system_topic, partitions_max};
pub use view::{ResourceError, ResourceErrorKind};
pub use watchers::Watchers;

#[cfg(test)]
mod enforced_tests;
#[cfg(test)]
mod resources_tests;
#[cfg(test)]
mod topic_index_tests;
#[cfg(test)]
mod topic_policies_tests;
#[cfg(test)]
mod watchers_tests;

use hulse_model::{NamespaceName, TopicName};
use serde_json::{Map, Value};

/// What is asked.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "each variant's text explains its fields")]
pub enum ResourceRequest {
    /// The names of all clusters.
    Clusters,
    /// What is known of a cluster.
    Cluster { cluster: String },
    /// Makes a cluster known, or changes what is known of it.
    PutCluster {
        cluster: String,
        data: Value,
        must_be_new: bool,
    },
    /// Whether a cluster's topics are in another one, and where (`ClusterPolicies`).
    Migration { cluster: String },
    /// Sets that.
    SetMigration { cluster: String, policies: Value },
    /// Forgets a cluster.
    DeleteCluster { cluster: String },
    /// The names of all tenants.
    Tenants,
    /// A tenant's TenantInfo.
    Tenant { tenant: String },
    /// Makes a tenant, or changes it.
    PutTenant {
        tenant: String,
        info: Value,
        must_be_new: bool,
    },
    /// Removes a tenant without namespaces.
    DeleteTenant { tenant: String },
    /// The namespaces of a tenant, `tenant/namespace`.
    Namespaces { tenant: String },
    /// The policies of a namespace, whole.
    Policies { namespace: NamespaceName },
    /// Makes a namespace with these policies (none: the defaults).
    CreateNamespace {
        namespace: NamespaceName,
        policies: Option<Value>,
        default_cluster: String,
        bundles: u32,
    },
    /// Removes a namespace without topics.
    DeleteNamespace { namespace: NamespaceName },
    /// One field of a namespace's policies.
    Policy {
        namespace: NamespaceName,
        field: &'static str,
    },
    /// Sets one field of a namespace's policies (null: removes it).
    SetPolicy {
        namespace: NamespaceName,
        field: &'static str,
        value: Value,
    },
    /// Sets some entries of fields of a namespace's policies that are maps (null: removes one). The others stay.
    SetPolicyEntries {
        namespace: NamespaceName,
        fields: Vec<&'static str>,
        entries: Map<String, Value>,
    },
    /// The policies of a topic itself, in the form of a namespace's: `{"local": {…}, "global": {…}}`; null: it has none.
    TopicPolicies { topic: TopicName },
    /// Sets one policy of a topic (null: removes it), or one entry of a policy that is a map.
    SetTopicPolicy {
        topic: TopicName,
        /// For all clusters that have the topic; what is said for this one alone goes before it.
        is_global: bool,
        field: &'static str,
        key: Option<String>,
        value: Value,
    },
    /// Forgets everything that a topic itself says.
    DeleteTopicPolicies { topic: TopicName },
    /// Who may do what in a namespace or with one of its topics: actions by role.
    Permissions {
        namespace: NamespaceName,
        topic: Option<String>,
    },
    /// Sets what a role may do in a namespace or with one of its topics (null: nothing more).
    SetPermission {
        namespace: NamespaceName,
        topic: Option<String>,
        role: String,
        actions: Value,
    },
    /// The topics of a namespace: every partition of the partitioned ones, and the others; without system topics
    /// unless asked for. A namespace that is not there has none, or is refused.
    Topics {
        namespace: NamespaceName,
        with_system_topics: bool,
        must_exist: bool,
    },
    /// The partitioned topics of a namespace.
    PartitionedTopics {
        namespace: NamespaceName,
        persistent: bool,
    },
    /// Makes a topic without partitions.
    CreateTopic { topic: TopicName },
    /// Makes a partitioned topic with all its partitions.
    CreatePartitioned {
        topic: TopicName,
        partitions: u32,
        limit: u32,
        properties: Value,
    },
    /// Makes a partitioned topic with all its partitions because somebody uses it. Answer: how many it has; if somebody
    /// has made it otherwise meanwhile, as that is (0: without partitions).
    AutoCreatePartitioned {
        topic: TopicName,
        partitions: u32,
        limit: u32,
    },
    /// The properties of a partitioned topic, by name; null: it was never given any.
    PartitionedProperties { topic: TopicName },
    /// Keeps properties of a partitioned topic, and forgets some (`None`).
    ChangePartitionedProperties {
        topic: TopicName,
        changes: Vec<(String, Option<String>)>,
    },
    /// Whether a topic may be deleted as one without partitions; no change.
    CheckNonPartitioned { topic: TopicName },
    /// Marks a partitioned topic as being deleted, so that no partition is made again; or takes the mark away. Answer:
    /// `{"partitions": their number, "wasMarked": whether it was marked before}`.
    MarkPartitionedDeleted { topic: TopicName, deleted: bool },
    /// Forgets a partitioned topic that is marked; its partitions are deleted already.
    DeletePartitioned { topic: TopicName },
    /// Whether a topic is kept in the store, with partitions or without.
    TopicExists { topic: TopicName },
    /// The topics that are noted as being deleted or growing: `[{"topic": name, "isMarked": …, "partitions": …}]`. `isMarked`:
    /// whether the record of a partitioned topic says that it is being deleted; `partitions`: how many it has, or was to get.
    /// Both null for other topics, whose logs know it.
    Intents,
    /// Notes that a topic is about to be deleted. Answer: whether it was not noted yet; if it was, something that
    /// was interrupted is still to be finished.
    RecordIntent { topic: TopicName },
    /// That is over, or never began.
    ClearIntent { topic: TopicName },
    /// Makes the partitions that a partitioned topic is to get, and notes how many that is. Nobody uses them until they count.
    PreparePartitions {
        topic: TopicName,
        partitions: u32,
        limit: u32,
    },
    /// From now on a partitioned topic has so many partitions.
    UpdatePartitions { topic: TopicName, partitions: u32 },
}
