//! Runs one resource request against the metadata store.

use crate::view::{Halt, Outcome, ResourceError, ResourceErrorKind, View, Write};
use crate::{
    ResourceRequest, clusters, intents, namespaces, partitioned, permissions, policies, tenants,
    topic_policies, topics,
};
use hulse_metadata_store::{MetadataError, MetadataReply, MetadataRequest};
use serde_json::Value;

/// Maximum evaluations of a request that keeps conflicting. One competing writer wins each round,
/// so this exceeds the number of operations that a broker runs concurrently.
const TRIES_MAX: u32 = 200;

/// A resource request in progress.
#[derive(Debug)]
pub struct ResourceOp {
    request: ResourceRequest,
    view: View,
    tries: u32,
    /// The writes in flight, and the response if they succeed.
    pending_writes: Option<(Vec<Write>, Value)>,
    /// The partial writes of a conflicting attempt are being undone.
    rolling_back: bool,
}

/// What to do next.
#[derive(Debug, PartialEq)]
pub enum Step {
    /// Send these to the store, then call [`ResourceOp::advance`] with the replies, in order.
    Send(Vec<MetadataRequest>),
    /// The result as JSON; null if there is nothing to return.
    Done(Result<Value, ResourceError>),
}

impl ResourceOp {
    /// Creates the operation. Start it with `advance(Vec::new())`.
    #[must_use]
    pub fn new(request: ResourceRequest) -> ResourceOp {
        ResourceOp {
            request,
            view: View::default(),
            tries: 0,
            pending_writes: None,
            rolling_back: false,
        }
    }

    /// Handles the replies to the previous step and returns the next.
    pub fn advance(&mut self, replies: Vec<MetadataReply>) -> Step {
        if let Some((writes, response)) = self.pending_writes.take() {
            return self.on_written(&writes, response, replies);
        }
        if std::mem::take(&mut self.rolling_back) {
            return self.evaluate();
        }
        for reply in replies {
            if let Err(error) = self.record_reply(reply) {
                return failed(&error);
            }
        }
        self.evaluate()
    }

    fn record_reply(&mut self, reply: MetadataReply) -> Result<(), MetadataError> {
        match reply {
            MetadataReply::Got { path, result, .. } => {
                let node = result?.map(|(value, stat)| (value, stat.version));
                self.view.insert_node(path, node);
            }
            MetadataReply::Children { path, result, .. } => {
                self.view.insert_children(path, result?);
            }
            // Reads get no other replies. Change notifications are ignored, because the writes
            // detect conflicts.
            _ => {}
        }
        Ok(())
    }

    fn evaluate(&mut self) -> Step {
        match evaluate(&self.request, &mut self.view) {
            Ok(Outcome { writes, response }) if writes.is_empty() => Step::Done(Ok(response)),
            Ok(Outcome { writes, response }) => {
                let requests = writes.iter().map(|write| write.request(0)).collect();
                self.pending_writes = Some((writes, response));
                Step::Send(requests)
            }
            Err(Halt::NeedsRead) => Step::Send(std::mem::take(&mut self.view.pending_reads)),
            Err(Halt::Error(error)) => Step::Done(Err(error)),
        }
    }

    fn on_written(
        &mut self,
        writes: &[Write],
        response: Value,
        replies: Vec<MetadataReply>,
    ) -> Step {
        let mut conflict = false;
        let mut created = Vec::new();
        for (write, reply) in writes.iter().zip(replies) {
            let result = match reply {
                MetadataReply::Put { result, .. } => result.map(drop),
                MetadataReply::Deleted { result, .. } => result,
                _ => Ok(()),
            };
            match result {
                Ok(()) if write.may_exist => created.push(Write::delete(write.path.clone(), 0)),
                Ok(()) => {}
                Err(MetadataError::BadVersion(..)) => conflict |= !write.may_exist,
                // A child node was created concurrently.
                Err(MetadataError::NotEmpty(_)) => conflict = true,
                Err(error) => return failed(&error),
            }
        }
        if !conflict {
            return Step::Done(Ok(response));
        }
        self.tries += 1;
        if self.tries >= TRIES_MAX {
            let text = "too many concurrent modifications; try again later";
            return Step::Done(Err(ResourceError::new(ResourceErrorKind::Storage, text)));
        }
        self.view.clear();
        if created.is_empty() {
            return self.evaluate();
        }
        // Remove our partitions: another writer may have created the topic with fewer.
        self.rolling_back = true;
        Step::Send(created.iter().map(|write| write.request(0)).collect())
    }
}

fn failed(error: &MetadataError) -> Step {
    let kind = match error {
        // Paths are built from the names in the request.
        MetadataError::BadPath(..) => ResourceErrorKind::Precondition,
        _ => ResourceErrorKind::Storage,
    };
    Step::Done(Err(ResourceError::new(kind, error.to_string())))
}

fn evaluate(request: &ResourceRequest, view: &mut View) -> Result<Outcome, Halt> {
    match request {
        ResourceRequest::Clusters => clusters::list(view),
        ResourceRequest::Cluster { cluster } => clusters::get(view, cluster),
        ResourceRequest::PutCluster {
            cluster,
            data,
            must_be_new,
        } => clusters::put(view, cluster, data, *must_be_new),
        ResourceRequest::Migration { cluster } => clusters::migration(view, cluster),
        ResourceRequest::SetMigration { cluster, policies } => {
            clusters::set_migration(view, cluster, policies)
        }
        ResourceRequest::DeleteCluster { cluster } => clusters::delete(view, cluster),
        ResourceRequest::Tenants => tenants::list(view),
        ResourceRequest::Tenant { tenant } => tenants::get(view, tenant),
        ResourceRequest::PutTenant {
            tenant,
            info,
            must_be_new,
        } => tenants::put(view, tenant, info, *must_be_new),
        ResourceRequest::DeleteTenant { tenant } => tenants::delete(view, tenant),
        ResourceRequest::Namespaces { tenant } => namespaces::list(view, tenant),
        ResourceRequest::Policies { namespace } => policies::get_all(view, namespace),
        ResourceRequest::CreateNamespace {
            namespace,
            policies,
            default_cluster,
            bundles,
        } => namespaces::create(
            view,
            namespace,
            policies.as_ref(),
            default_cluster,
            *bundles,
        ),
        ResourceRequest::DeleteNamespace { namespace } => namespaces::delete(view, namespace),
        ResourceRequest::Policy { namespace, field } => policies::get(view, namespace, field),
        ResourceRequest::SetPolicy {
            namespace,
            field,
            value,
        } => policies::set(view, namespace, field, value),
        ResourceRequest::SetPolicyEntries {
            namespace,
            fields,
            entries,
        } => policies::set_entries(view, namespace, fields, entries),
        ResourceRequest::TopicPolicies { topic } => topic_policies::get(view, topic),
        ResourceRequest::SetTopicPolicy {
            topic,
            is_global,
            field,
            key,
            value,
        } => topic_policies::set(view, topic, *is_global, (field, key.as_deref()), value),
        ResourceRequest::DeleteTopicPolicies { topic } => topic_policies::delete(view, topic),
        ResourceRequest::Permissions { namespace, topic } => {
            permissions::list(view, namespace, topic.as_deref())
        }
        ResourceRequest::SetPermission {
            namespace,
            topic,
            role,
            actions,
        } => permissions::set(view, namespace, topic.as_deref(), role, actions),
        ResourceRequest::Topics {
            namespace,
            with_system_topics,
            must_exist,
        } => topics::list(view, namespace, *with_system_topics, *must_exist),
        ResourceRequest::PartitionedTopics {
            namespace,
            persistent,
        } => topics::list_partitioned(view, namespace, *persistent),
        ResourceRequest::CreateTopic { topic } => topics::create(view, topic),
        ResourceRequest::CreatePartitioned {
            topic,
            partitions,
            limit,
            properties,
        } => topics::create_partitioned(view, topic, *partitions, *limit, properties),
        ResourceRequest::AutoCreatePartitioned {
            topic,
            partitions,
            limit,
        } => topics::auto_create_partitioned(view, topic, *partitions, *limit),
        ResourceRequest::PartitionedProperties { topic } => partitioned::properties(view, topic),
        ResourceRequest::ChangePartitionedProperties { topic, changes } => {
            partitioned::change_properties(view, topic, changes)
        }
        ResourceRequest::CheckNonPartitioned { topic } => {
            topics::check_non_partitioned(view, topic)
        }
        ResourceRequest::MarkPartitionedDeleted { topic, deleted } => {
            topics::mark_partitioned_deleted(view, topic, *deleted)
        }
        ResourceRequest::DeletePartitioned { topic } => topics::delete_partitioned(view, topic),
        ResourceRequest::TopicExists { topic } => topics::exists(view, topic),
        ResourceRequest::Intents => intents::list(view),
        ResourceRequest::RecordIntent { topic } => intents::record_deletion(view, topic),
        ResourceRequest::ClearIntent { topic } => intents::clear(view, topic),
        ResourceRequest::PreparePartitions {
            topic,
            partitions,
            limit,
        } => topics::prepare_partitions(view, topic, *partitions, *limit),
        ResourceRequest::CreateMissedPartitions { topic } => {
            topics::create_missed_partitions(view, topic)
        }
        ResourceRequest::UpdatePartitions { topic, partitions } => {
            topics::update_partitions(view, topic, *partitions)
        }
    }
}
