//! Topic deletion. An interrupted deletion is completed by `recovery.rs`.

use super::{LeasedTopic, Workflows};
use crate::http::error::{ApiError, ApiResult};
use hulse_events::{ErrorCode, SchemaRequest, schema_owner};
use hulse_model::{Domain, TopicName, paths};
use hulse_resources::ResourceRequest;
use serde::Deserialize;
use serde_json::Value;
use std::fmt::Display;

/// The result of marking a partitioned topic as deleted.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Marked {
    pub partitions: u32,
    was_marked: bool,
}

impl Workflows {
    /// Deletes a topic, or a partitioned topic with all its partitions. Requires `force` if it has
    /// producers or consumers.
    pub async fn delete_topic(
        &self,
        topic: &TopicName,
        with_partitions: bool,
        force: bool,
    ) -> ApiResult<()> {
        self.broker
            .protect_coordinators(topic.namespace(), Some(topic))?;
        let leased = LeasedTopic::acquire(&self.broker, topic).await?;
        let result = leased.delete(with_partitions, force).await;
        leased.release().await;
        result
    }
}

impl LeasedTopic {
    pub(crate) async fn delete(&self, with_partitions: bool, force: bool) -> ApiResult<()> {
        let is_first = self.record_intent().await?;
        let result = match with_partitions {
            true => {
                let deleted = self.delete_partitioned(force).await;
                // Policies and schemas were deleted before the partitioned topic metadata.
                deleted.map(|()| PendingCleanup::Nothing)
            }
            false => self.delete_non_partitioned(force).await,
        };
        match result {
            Ok(cleanup) => {
                self.complete_deletion(cleanup).await;
                Ok(())
            }
            Err(DeleteError::NotStarted(error)) => {
                // An earlier intent belongs to another unfinished operation and is kept.
                if is_first {
                    self.clear_intent().await;
                }
                Err(error)
            }
            // A missing topic may still have schemas. Delete them, as Pulsar does.
            Err(DeleteError::NotFound(error)) => {
                self.complete_deletion(PendingCleanup::PoliciesAndSchemas)
                    .await;
                Err(error)
            }
            Err(DeleteError::Incomplete(error)) => Err(error),
        }
    }

    async fn delete_non_partitioned(&self, force: bool) -> Result<PendingCleanup, DeleteError> {
        let topic = || self.topic.clone();
        let expected = ResourceRequest::CheckNonPartitioned { topic: topic() };
        let expected = self.broker.update_metadata(expected).await;
        expected.map_err(DeleteError::NotStarted)?;
        // Unreadable policies must not prevent the deletion.
        let policies = self
            .broker
            .topic_policies(&self.topic)
            .await
            .unwrap_or_default();
        let not_found = match self
            .broker
            .delete_topic(&self.topic, force, self.lease.path())
            .await
        {
            Ok(()) => None,
            Err(error) if error.is_missing_topic() => Some(DeleteError::NotFound(error)),
            Err(error) => return Err(to_delete_error(error)),
        };
        if self.topic.domain() == Domain::Persistent {
            // The shard deletes the schemas right after the log, before a client can register new
            // ones.
            return not_found.map_or(Ok(PendingCleanup::Policies(policies)), Err);
        }
        let was_created = self
            .lease
            .metadata(ResourceRequest::DeleteNonPersistent { topic: topic() });
        match (
            was_created.await.map_err(DeleteError::Incomplete)?,
            not_found,
        ) {
            (false, Some(error)) => Err(error),
            _ => Ok(PendingCleanup::PoliciesAndSchemas),
        }
    }

    /// Deletes in two phases. The topic is first marked as deleted, so that reconnecting clients
    /// cannot recreate partitions. The marker is rolled back only if no partition was deleted;
    /// otherwise a retry or the recovery continues.
    pub(super) async fn delete_partitioned(&self, force: bool) -> Result<(), DeleteError> {
        let topic = &self.topic;
        if !force {
            // Also check before marking: after a crash, recovery would see the marker and no
            // clients, and delete the topic.
            let partitions = match self.broker.partition_count(topic, false).await {
                Ok(count) => count,
                // The topic is missing, or is already marked and its deletion continues.
                Err(error) if error.is_missing_topic() => 0,
                Err(error) => return Err(DeleteError::NotStarted(error)),
            };
            let partitions: Vec<TopicName> = topic.partitions(partitions).collect();
            self.ensure_all_unused(&partitions).await?;
        }
        let mark = |deleted| ResourceRequest::MarkPartitionedDeleted {
            topic: topic.clone(),
            deleted,
        };
        let marked = self.lease.metadata(mark(true)).await;
        let marked: Marked = marked.map_err(DeleteError::NotStarted)?;
        let partitions = topic.partitions(marked.partitions).collect();
        match self.delete_partitions(partitions, force).await {
            Ok(()) => {}
            Err(DeleteError::NotStarted(error)) if !marked.was_marked => {
                if let Err(failure) = self.lease.update_metadata(mark(false)).await {
                    tracing::warn!(
                        "cannot clear the deletion marker of {topic}, which is still in use: \
                         {failure}. New clients cannot find the topic until it is deleted and \
                         recreated"
                    );
                }
                return Err(DeleteError::NotStarted(error));
            }
            Err(error) => return Err(DeleteError::Incomplete(error.into_inner())),
        }
        // Clean up while the marker still rejects new clients, so that their schemas and policies
        // cannot be deleted by mistake.
        let policies = ResourceRequest::DeleteTopicPolicies {
            topic: topic.clone(),
        };
        let result = match (topic.domain(), self.delete_policies(policies).await) {
            (Domain::Persistent, Ok(())) => self.delete_schemas(Vec::new()).await,
            (Domain::NonPersistent, Ok(())) => self.delete_unused_schemas().await,
            (_, failure) => failure,
        };
        if let Err(failure) = result {
            return Err(DeleteError::Incomplete(ApiError::new(503, failure)));
        }
        let request = ResourceRequest::DeletePartitioned {
            topic: topic.clone(),
        };
        self.lease
            .update_metadata(request)
            .await
            .map_err(DeleteError::Incomplete)
    }

    /// Deletes the partitions. Without `force`, deletes none if any is in use.
    async fn delete_partitions(
        &self,
        partitions: Vec<TopicName>,
        force: bool,
    ) -> Result<(), DeleteError> {
        if !force {
            self.ensure_all_unused(&partitions).await?;
        }
        let mut any_deleted = false;
        for partition in partitions {
            match self
                .broker
                .delete_topic(&partition, force, self.lease.path())
                .await
            {
                Ok(()) => any_deleted = true,
                Err(error) if error.is_missing_topic() => {}
                Err(error) if any_deleted => return Err(DeleteError::Incomplete(error)),
                Err(error) => return Err(to_delete_error(error)),
            }
        }
        Ok(())
    }

    /// Fails with the topic's usual error if a partition has clients.
    async fn ensure_all_unused(&self, partitions: &[TopicName]) -> Result<(), DeleteError> {
        let ensure_unused = |partition| async move {
            match self.broker.is_in_use(partition).await? {
                true => Err(ApiError::new(
                    412,
                    "Topic has active producers/subscriptions",
                )),
                false => Ok(()),
            }
        };
        let unused = self.broker.try_each(partitions, ensure_unused).await;
        unused.map(drop).map_err(DeleteError::NotStarted)
    }

    /// Cleans up after a deleted topic. On failure the intent record stays for the recovery.
    async fn complete_deletion(&self, cleanup: PendingCleanup) {
        let result = match cleanup {
            PendingCleanup::Nothing => Ok(()),
            PendingCleanup::Policies(previous) => self.delete_orphan_policies(previous).await,
            PendingCleanup::PoliciesAndSchemas => self.delete_policies_and_schemas().await,
        };
        match result {
            Ok(()) => self.clear_intent().await,
            Err(failure) => tracing::warn!("{failure}"),
        }
    }

    /// Also revokes the permissions on the topic, so that a new topic of its name has none.
    async fn delete_policies(&self, request: ResourceRequest) -> Result<(), String> {
        let topic = self.topic.clone();
        let revoked = self
            .lease
            .update_metadata(ResourceRequest::DeleteTopicPermissions { topic })
            .await;
        revoked.map_err(|error| self.cleanup_error("permissions", error))?;
        let result = self.lease.update_metadata(request).await;
        result.map_err(|error| self.cleanup_error("policies", error))
    }

    /// Keeps policies that differ from `previous` if the topic has been recreated.
    async fn delete_orphan_policies(&self, previous: Value) -> Result<(), String> {
        let topic = self.topic.clone();
        let request = ResourceRequest::DeleteOrphanPolicies { topic, previous };
        self.delete_policies(request).await
    }

    /// Deletes a deleted topic's policies and schema history. Skips partitions, which share both,
    /// and topics that have been recreated.
    pub async fn delete_policies_and_schemas(&self) -> Result<(), String> {
        if self.topic.partition().is_some() {
            return Ok(());
        }
        self.delete_orphan_policies(Value::Null).await?;
        self.delete_unused_schemas().await
    }

    /// Keeps the schemas if the topic was recreated, or a persistent topic of its name shares them.
    async fn delete_unused_schemas(&self) -> Result<(), String> {
        let persistent = schema_owner(&self.topic);
        let persistent = persistent.map_err(|error| self.cleanup_error("schemas", error))?;
        let mut absent = vec![paths::log(&persistent), paths::partitioned(&persistent)];
        if persistent != self.topic {
            absent.push(paths::log(&self.topic));
        }
        self.delete_schemas(absent).await
    }

    async fn delete_schemas(&self, absent: Vec<String>) -> Result<(), String> {
        let lease = self.lease.path().to_owned();
        let purged = self
            .broker
            .schema(&self.topic, SchemaRequest::Purge { lease, absent });
        let purged = purged.await.map(drop);
        purged.map_err(|error| self.cleanup_error("schemas", error))
    }

    fn cleanup_error(&self, subject: &str, failure: impl Display) -> String {
        format!(
            "{} was deleted, but deleting its {subject} failed: {failure}",
            self.topic
        )
    }
}

/// What remains to be deleted after the topic itself.
enum PendingCleanup {
    Nothing,
    /// The policies, as they were before the deletion.
    Policies(Value),
    PoliciesAndSchemas,
}

/// Why a deletion ended early.
pub(super) enum DeleteError {
    /// The topic is unchanged.
    NotStarted(ApiError),
    /// There is no such topic.
    NotFound(ApiError),
    /// The topic may be partially deleted.
    Incomplete(ApiError),
}

impl DeleteError {
    pub fn into_inner(self) -> ApiError {
        let (Self::NotStarted(error) | Self::NotFound(error) | Self::Incomplete(error)) = self;
        error
    }
}

fn to_delete_error(error: ApiError) -> DeleteError {
    // With this code, the topic is in use.
    match error.has_code(ErrorCode::NotAllowedError) {
        true => DeleteError::NotStarted(error),
        false => DeleteError::Incomplete(error),
    }
}
