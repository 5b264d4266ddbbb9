//! Topic deletion. A deletion interrupted by a crash is completed at the next start
//! (`recovery.rs`).

use super::Workflows;
use crate::http::error::{ApiError, ApiResult};
use hulse_events::{ErrorCode, SchemaRequest, schema_owner};
use hulse_model::{Domain, TopicName};
use hulse_resources::ResourceRequest;
use serde::Deserialize;
use std::fmt::Display;

/// The result of marking a partitioned topic as deleted.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Marked {
    partitions: u32,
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
        let _guard = self.locks.try_acquire(topic)?;
        // A topic with no stored state needs no crash recovery.
        let is_stored = with_partitions || topic.domain() == Domain::Persistent;
        let is_first = is_stored && self.record_intent(topic).await?;
        let result = match with_partitions {
            true => {
                let deleted = self.delete_partitioned(topic, force).await;
                // Policies and schemas were deleted before the partitioned topic metadata.
                deleted.map(|()| PendingCleanup::Nothing)
            }
            false => self.delete_non_partitioned(topic, force).await,
        };
        match result {
            Ok(cleanup) => {
                self.complete_deletion(topic, cleanup).await;
                Ok(())
            }
            Err(DeleteError::NotStarted(error)) => {
                self.clear_own_intent(topic, is_first).await;
                Err(error)
            }
            // A missing topic may still have schemas. Delete them, as Pulsar does.
            Err(DeleteError::NotFound(error)) => {
                self.complete_deletion(topic, PendingCleanup::PoliciesAndSchemas)
                    .await;
                Err(error)
            }
            Err(DeleteError::Incomplete(error)) => Err(error),
        }
    }

    async fn delete_non_partitioned(
        &self,
        topic: &TopicName,
        force: bool,
    ) -> Result<PendingCleanup, DeleteError> {
        let expected = ResourceRequest::CheckNonPartitioned {
            topic: topic.clone(),
        };
        let expected = self.broker.update_metadata(expected).await;
        expected.map_err(DeleteError::NotStarted)?;
        // The shard deletes the schemas right after the log, before a client can register new ones.
        match self.broker.delete_topic(topic, force).await {
            Ok(()) if topic.domain() == Domain::Persistent => Ok(PendingCleanup::Policies),
            Ok(()) => Ok(PendingCleanup::PoliciesAndSchemas),
            Err(error) if error.is_missing_topic() => Err(DeleteError::NotFound(error)),
            Err(error) => Err(to_delete_error(error)),
        }
    }

    /// Deletes in two phases. The topic is first marked as deleted, so that reconnecting clients
    /// cannot recreate partitions. The marker is rolled back only if no partition was deleted;
    /// otherwise a retry or the next start continues.
    pub(super) async fn delete_partitioned(
        &self,
        topic: &TopicName,
        force: bool,
    ) -> Result<(), DeleteError> {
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
        let marked = self.broker.metadata(mark(true)).await;
        let marked: Marked = marked.map_err(DeleteError::NotStarted)?;
        // Non-persistent partitions disappear with their last client.
        let stored = topic.partitions(match topic.domain() {
            Domain::Persistent => marked.partitions,
            Domain::NonPersistent => 0,
        });
        match self.delete_partitions(stored.collect(), force).await {
            Ok(()) => {}
            Err(DeleteError::NotStarted(error)) if !marked.was_marked => {
                if let Err(failure) = self.broker.update_metadata(mark(false)).await {
                    tracing::warn!(
                        "cannot clear the deletion marker of {topic}, which is still in use: \
                         {failure}. New clients cannot find the topic until it is deleted and \
                         recreated"
                    );
                }
                return Err(DeleteError::NotStarted(error));
            }
            Err(
                DeleteError::NotStarted(error)
                | DeleteError::NotFound(error)
                | DeleteError::Incomplete(error),
            ) => {
                return Err(DeleteError::Incomplete(error));
            }
        }
        // Clean up while the marker still rejects new clients, so that their schemas and policies
        // cannot be deleted by mistake.
        let result = match (topic.domain(), self.delete_policies(topic).await) {
            (Domain::Persistent, Ok(())) => self.delete_schemas(topic).await,
            (Domain::NonPersistent, Ok(())) => self.delete_unused_schemas(topic).await,
            (_, failure) => failure,
        };
        if let Err(failure) = result {
            return Err(DeleteError::Incomplete(ApiError::new(503, failure)));
        }
        let request = ResourceRequest::DeletePartitioned {
            topic: topic.clone(),
        };
        let result = self.broker.update_metadata(request).await;
        result.map_err(DeleteError::Incomplete)?;
        Ok(())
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
            match self.broker.delete_topic(&partition, force).await {
                Ok(()) => any_deleted = true,
                Err(error) if error.is_missing_topic() => {}
                Err(error) if any_deleted => return Err(DeleteError::Incomplete(error)),
                Err(error) => return Err(to_delete_error(error)),
            }
        }
        Ok(())
    }

    async fn ensure_all_unused(&self, partitions: &[TopicName]) -> Result<(), DeleteError> {
        for partition in partitions {
            let unused = self.ensure_unused(partition).await;
            unused.map_err(DeleteError::NotStarted)?;
        }
        Ok(())
    }

    /// Fails with the topic's usual error if it has clients. An unloaded topic has none and is not
    /// loaded for this check.
    async fn ensure_unused(&self, topic: &TopicName) -> ApiResult<()> {
        let snapshot = self.broker.stats_if_loaded(topic).await?;
        let is_used = snapshot.is_some_and(|snapshot| {
            let stats = &snapshot.stats;
            let mut subscriptions = stats.subscriptions.iter();
            !stats.producers.is_empty()
                || stats.pending_admissions > 0
                || subscriptions.any(|subscription| !subscription.consumers.is_empty())
        });
        match is_used {
            true => {
                let text = "Topic has active producers/subscriptions";
                Err(ApiError::new(412, text))
            }
            false => Ok(()),
        }
    }

    /// Cleans up after a deleted topic. On failure the intent record stays and the next start
    /// retries.
    async fn complete_deletion(&self, topic: &TopicName, cleanup: PendingCleanup) {
        let result = match cleanup {
            PendingCleanup::Nothing => Ok(()),
            PendingCleanup::Policies => self.delete_policies(topic).await,
            PendingCleanup::PoliciesAndSchemas => self.delete_policies_and_schemas(topic).await,
        };
        match result {
            Ok(()) => self.clear_intent(topic).await,
            Err(failure) => tracing::warn!("{failure}"),
        }
    }

    async fn delete_policies(&self, topic: &TopicName) -> Result<(), String> {
        let request = ResourceRequest::DeleteTopicPolicies {
            topic: topic.clone(),
        };
        let result = self.broker.update_metadata(request).await;
        let describe =
            |error| format!("{topic} was deleted, but deleting its policies failed: {error}");
        result.map(drop).map_err(describe)
    }

    /// Deletes a deleted topic's policies and schema history. Skips partitions, which share both,
    /// and topics that have been recreated.
    pub async fn delete_policies_and_schemas(&self, topic: &TopicName) -> Result<(), String> {
        if topic.partition().is_some() {
            return Ok(());
        }
        if topic.domain() == Domain::Persistent && self.is_stored(topic).await? {
            return Ok(());
        }
        self.delete_policies(topic).await?;
        self.delete_unused_schemas(topic).await
    }

    /// Keeps the schemas if a persistent topic of this name exists: it shares them with the
    /// non-persistent one, or was recreated.
    async fn delete_unused_schemas(&self, topic: &TopicName) -> Result<(), String> {
        let schema_topic =
            schema_owner(topic).map_err(|error| schema_cleanup_error(topic, error))?;
        match self.is_stored(&schema_topic).await? {
            true => Ok(()),
            false => self.delete_schemas(topic).await,
        }
    }

    async fn is_stored(&self, topic: &TopicName) -> Result<bool, String> {
        let request = ResourceRequest::TopicExists {
            topic: topic.clone(),
        };
        let stored = self.broker.metadata(request).await;
        stored.map_err(|error| schema_cleanup_error(topic, error))
    }

    async fn delete_schemas(&self, topic: &TopicName) -> Result<(), String> {
        let request = SchemaRequest::Delete { force: true };
        let result = self.broker.schema(topic, request).await;
        result.map_err(|error| schema_cleanup_error(topic, error))?;
        Ok(())
    }
}

fn schema_cleanup_error(topic: &TopicName, failure: impl Display) -> String {
    format!("{topic} was deleted, but deleting its schemas failed: {failure}")
}

/// What remains to be deleted after the topic itself.
enum PendingCleanup {
    Nothing,
    Policies,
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

fn to_delete_error(error: ApiError) -> DeleteError {
    // With this code, the topic is in use.
    match error.has_code(ErrorCode::NotAllowedError) {
        true => DeleteError::NotStarted(error),
        false => DeleteError::Incomplete(error),
    }
}
