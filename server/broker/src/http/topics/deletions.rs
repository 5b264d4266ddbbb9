//! Deleting topics. What a crash interrupts is finished at the next start (`unfinished.rs`).

use super::recovery::topic_busy_error;
use crate::http::HttpApi;
use crate::http::admin::{AdminCall, is_forced, resource_error};
use crate::http::response::HttpResponse;
use hulse_events::{BrokerError, ErrorCode, SchemaRequest, schema_owner};
use hulse_model::{Domain, TopicName};
use hulse_resources::ResourceRequest;
use serde_json::Value;
use std::fmt::Display;

impl HttpApi {
    /// Deletes a topic, or one with all its partitions; one that has producers or consumers only if that is forced.
    pub(crate) async fn delete_topic(
        &self,
        topic: TopicName,
        with_partitions: bool,
        call: &AdminCall<'_>,
    ) -> HttpResponse {
        let force = is_forced(call);
        let Some(_guard) = self.topic_locks.try_acquire(&topic) else {
            return topic_busy_error(&topic);
        };
        // Of a topic that is not stored nothing is left by a crash.
        let is_stored = with_partitions || topic.domain() == Domain::Persistent;
        let recorded = match is_stored {
            true => self.record_intent(&topic).await,
            false => Ok(false),
        };
        let is_first = match recorded {
            Ok(is_first) => is_first,
            Err(error) => return resource_error(&error),
        };
        let result = match with_partitions {
            true => {
                let deleted = self.delete_partitioned(&topic, force).await;
                // What belonged to it went before its record.
                deleted.map(|()| PendingCleanup::Nothing)
            }
            false => self.delete_non_partitioned(&topic, force).await,
        };
        match result {
            Ok(cleanup) => {
                self.complete_deletion(&topic, cleanup).await;
                HttpResponse::empty(204)
            }
            Err(DeleteError::NotStarted(response)) => {
                self.clear_own_intent(&topic, is_first).await;
                response
            }
            // Its schemas may be there all the same; they go, as in Pulsar.
            Err(DeleteError::NotFound(response)) => {
                self.complete_deletion(&topic, PendingCleanup::PoliciesAndSchemas)
                    .await;
                response
            }
            Err(DeleteError::Incomplete(response)) => response,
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
        let expected = self.broker.resources.request(expected).await;
        expected.map_err(|error| DeleteError::NotStarted(resource_error(&error)))?;
        // Its shard forgets the schemas as soon as the log is gone: before anybody can bring new ones.
        let deleted = self.topic_admin.delete(topic.clone(), force).await;
        match deleted {
            Ok(()) if topic.domain() == Domain::Persistent => Ok(PendingCleanup::Policies),
            Ok(()) => Ok(PendingCleanup::PoliciesAndSchemas),
            Err(error) if error.code == ErrorCode::TopicNotFound => Err(DeleteError::NotFound(
                HttpResponse::from_broker_error(&error),
            )),
            Err(error) => Err(to_delete_error(&error)),
        }
    }

    /// In two phases: the mark keeps clients that come back from making partitions again while the others are deleted. It is
    /// only taken away where all of them are there still; otherwise the next try, or the next start, goes on.
    pub(super) async fn delete_partitioned(
        &self,
        topic: &TopicName,
        force: bool,
    ) -> Result<(), DeleteError> {
        if !force {
            // Also before the mark: the next start goes on where it finds one, and then nobody is here who would be asked.
            let partitions = match self.topic_admin.find(topic.clone(), false).await {
                Ok(count) => count,
                // Or one that is marked already, whose deletion goes on.
                Err(error) if error.is_missing_topic() => 0,
                Err(error) => {
                    return Err(DeleteError::NotStarted(HttpResponse::from_topic_error(
                        topic, &error,
                    )));
                }
            };
            let partitions: Vec<TopicName> = topic.partitions(partitions).collect();
            self.ensure_all_unused(&partitions).await?;
        }
        let mark = |deleted| ResourceRequest::MarkPartitionedDeleted {
            topic: topic.clone(),
            deleted,
        };
        let known = self.broker.resources.request(mark(true)).await;
        let known = known.map_err(|error| DeleteError::NotStarted(resource_error(&error)))?;
        // Partitions that are not stored end with their last user.
        let stored = match topic.domain() {
            Domain::Persistent => known.get("partitions").and_then(Value::as_u64),
            Domain::NonPersistent => None,
        };
        let stored = stored.and_then(|count| u32::try_from(count).ok());
        let stored = topic.partitions(stored.unwrap_or_default());
        let was_marked = known.get("wasMarked") == Some(&Value::Bool(true));
        match self.delete_partitions(stored.collect(), force).await {
            Ok(()) => {}
            Err(DeleteError::NotStarted(response)) if !was_marked => {
                if let Err(error) = self.broker.resources.request(mark(false)).await {
                    tracing::warn!(
                        "{topic} stays marked as being deleted, though it is in use: {error}. Nobody new finds it until it is \
                         deleted and made again"
                    );
                }
                return Err(DeleteError::NotStarted(response));
            }
            Err(
                DeleteError::NotStarted(response)
                | DeleteError::NotFound(response)
                | DeleteError::Incomplete(response),
            ) => {
                return Err(DeleteError::Incomplete(response));
            }
        }
        // As long as the record refuses newcomers: what they bring must not be forgotten.
        let result = match (topic.domain(), self.delete_policies(topic).await) {
            (Domain::Persistent, Ok(())) => self.delete_schemas(topic).await,
            (Domain::NonPersistent, Ok(())) => self.delete_unused_schemas(topic).await,
            (_, failure) => failure,
        };
        if let Err(failure) = result {
            return Err(DeleteError::Incomplete(HttpResponse::error(503, &failure)));
        }
        let request = ResourceRequest::DeletePartitioned {
            topic: topic.clone(),
        };
        let result = self.broker.resources.request(request).await;
        result.map_err(|error| DeleteError::Incomplete(resource_error(&error)))?;
        Ok(())
    }

    /// All of these partitions, or none if one is in use.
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
            match self.topic_admin.delete(partition, force).await {
                Ok(()) => any_deleted = true,
                Err(error) if error.code == ErrorCode::TopicNotFound => {}
                Err(error) if any_deleted => {
                    return Err(DeleteError::Incomplete(HttpResponse::from_broker_error(
                        &error,
                    )));
                }
                Err(error) => return Err(to_delete_error(&error)),
            }
        }
        Ok(())
    }

    async fn ensure_all_unused(&self, partitions: &[TopicName]) -> Result<(), DeleteError> {
        for partition in partitions {
            let unused = self.ensure_unused(partition).await;
            unused.map_err(|error| {
                DeleteError::NotStarted(HttpResponse::from_broker_error(&error))
            })?;
        }
        Ok(())
    }

    /// Refuses a topic that has clients, in the words of the topic itself. One that sleeps has none, and sleeps on.
    async fn ensure_unused(&self, topic: &TopicName) -> Result<(), BrokerError> {
        let snapshot = self.stats_if_loaded(topic).await;
        let snapshot = snapshot.ok_or_else(|| {
            let text = format!("the desk of {topic} does not answer in time; try again");
            BrokerError::new(ErrorCode::ServiceNotReady, text)
        })?;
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
                Err(BrokerError::new(ErrorCode::NotAllowedError, text))
            }
            false => Ok(()),
        }
    }

    /// The topic is gone, and with it what belongs to it. Where that fails, the note stays, and the next start does it.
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
        let result = self.broker.resources.request(request).await;
        let describe = |error| format!("{topic} is deleted, its policies are not yet: {error}");
        result.map(drop).map_err(describe)
    }

    /// The policies of a topic that is gone and the history of its schemas. A partition shares both with the others, and one that
    /// somebody made anew has its own.
    pub(crate) async fn delete_policies_and_schemas(
        &self,
        topic: &TopicName,
    ) -> Result<(), String> {
        if topic.partition().is_some() {
            return Ok(());
        }
        if topic.domain() == Domain::Persistent && self.is_stored(topic).await? {
            return Ok(());
        }
        self.delete_policies(topic).await?;
        self.delete_unused_schemas(topic).await
    }

    /// A non-persistent topic shares them with a persistent one of its name; and somebody may have made the topic anew.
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
        let stored = self.broker.resources.request(request).await;
        let stored = stored.map_err(|error| schema_cleanup_error(topic, error))?;
        Ok(stored == Value::Bool(true))
    }

    async fn delete_schemas(&self, topic: &TopicName) -> Result<(), String> {
        let request = SchemaRequest::Delete { force: true };
        let result = self.topic_admin.schema(topic, request).await;
        result.map_err(|error| schema_cleanup_error(topic, error.message))?;
        Ok(())
    }
}

fn schema_cleanup_error(topic: &TopicName, failure: impl Display) -> String {
    format!("{topic} is deleted, its schemas are not yet: {failure}")
}

/// What is still to be forgotten of a topic that is deleted.
enum PendingCleanup {
    Nothing,
    Policies,
    /// Its schemas too.
    PoliciesAndSchemas,
}

/// Why a deletion ended early.
pub(super) enum DeleteError {
    /// Nothing of the topic was touched.
    NotStarted(HttpResponse),
    /// There is no such topic.
    NotFound(HttpResponse),
    /// Perhaps something is gone already.
    Incomplete(HttpResponse),
}

fn to_delete_error(error: &BrokerError) -> DeleteError {
    let response = HttpResponse::from_broker_error(error);
    match error.code {
        // In use.
        ErrorCode::NotAllowedError => DeleteError::NotStarted(response),
        _ => DeleteError::Incomplete(response),
    }
}
