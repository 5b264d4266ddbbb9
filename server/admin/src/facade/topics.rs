//! Runs operations on one topic, its partitions or its schemas.

use super::BrokerFacade;
use crate::http::error::{ApiError, ApiResult};
use hulse_broker::handle::LastMessage;
use hulse_events::{
    AdminOp, AdminResult, EntrySelector, ErrorCode, SchemaRequest, StoredEntry, VersionedSchema,
};
use hulse_model::{Position, TopicName};
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::peek;
use hulse_shard::DetailedTopicStats;

/// A topic can be unloaded again before its stats are read, so loading is retried.
const LOAD_ATTEMPTS_MAX: u32 = 3;

/// The partitions of a topic, or the topic itself if it is not partitioned.
pub struct Partitions {
    pub names: Vec<TopicName>,
    pub is_partitioned: bool,
}

impl Partitions {
    /// Turns the error of a partition that was deleted individually into `None`.
    pub fn unless_deleted<T>(&self, result: ApiResult<T>) -> ApiResult<Option<T>> {
        match result {
            Err(error) if self.is_partitioned && error.is_missing_topic() => Ok(None),
            result => result.map(Some),
        }
    }
}

impl BrokerFacade {
    /// The partition count, or 0 if the topic is not partitioned. `may_create` allows
    /// auto-creation.
    pub async fn partition_count(&self, topic: &TopicName, may_create: bool) -> ApiResult<u32> {
        let found = self.0.topic_admin.find(topic.clone(), may_create).await;
        found.map_err(|error| ApiError::of_topic(topic, error))
    }

    /// Fails unless the topic exists or could be auto-created. Does not create it.
    pub async fn lookup(&self, topic: &TopicName) -> ApiResult<()> {
        let found = self.0.topic_admin.lookup(topic.clone()).await.map(drop);
        found.map_err(|error| ApiError::of_topic(topic, error))
    }

    /// The partitions of an existing topic.
    pub async fn partitions(&self, topic: &TopicName) -> ApiResult<Partitions> {
        let count = self.partition_count(topic, false).await?;
        Ok(Partitions {
            names: match count {
                0 => vec![topic.clone()],
                count => topic.partitions(count).collect(),
            },
            is_partitioned: count > 0,
        })
    }

    /// Returns 405 with `reason` if the topic is partitioned.
    pub async fn require_non_partitioned(&self, topic: &TopicName, reason: &str) -> ApiResult<()> {
        match self.partition_count(topic, false).await? {
            0 => Ok(()),
            _ => Err(ApiError::new(405, reason)),
        }
    }

    /// Runs an admin operation on one topic. A missing namespace takes precedence over a missing
    /// topic.
    pub async fn execute(&self, topic: &TopicName, op: AdminOp) -> ApiResult<AdminResult> {
        let error = match self.0.topic_admin.execute(topic, op).await {
            Ok(result) => return Ok(result),
            Err(error) => ApiError::of_topic(topic, error),
        };
        if error.is_missing_topic() {
            let policies = self.namespace_policies(topic.namespace()).await;
            if policies.is_err_and(|error| error.is_not_found()) {
                return Err(ApiError::namespace_not_found());
            }
        }
        Err(error)
    }

    /// Runs an operation on the topic or on each of its partitions. A failure does not stop the
    /// other partitions; the first is returned. Deleted partitions are skipped, but one must exist.
    pub async fn execute_on_partitions(
        &self,
        topic: &TopicName,
        op: AdminOp,
    ) -> ApiResult<Vec<(TopicName, AdminResult)>> {
        let partitions = self.partitions(topic).await?;
        let (mut results, mut first_error) = (Vec::new(), None);
        for partition in &partitions.names {
            match partitions.unless_deleted(self.execute(partition, op.clone()).await) {
                Ok(result) => results.extend(result.map(|result| (partition.clone(), result))),
                Err(error) => {
                    first_error = first_error.or(Some(error.for_parent_of(partition, topic)))
                }
            }
        }
        match first_error {
            Some(error) => Err(error),
            None if results.is_empty() => Err(ApiError::topic_not_found(topic)),
            None => Ok(results),
        }
    }

    /// Reads an entry, if it exists.
    pub async fn read(
        &self,
        topic: &TopicName,
        selector: EntrySelector,
    ) -> ApiResult<Option<StoredEntry>> {
        Ok(match self.execute(topic, AdminOp::Read(selector)).await? {
            AdminResult::Entry(entry) => entry,
            _ => None,
        })
    }

    /// Reads the publish time of an entry, in Unix milliseconds.
    pub async fn publish_time(&self, topic: &TopicName, at: Position) -> ApiResult<Option<u64>> {
        let entry = self.read(topic, EntrySelector::At(at)).await?;
        Ok(entry.and_then(|entry| {
            let headers = EntryHeaders::parse(&entry.body).ok()?;
            Some(peek(headers.metadata).ok()?.publish_time_ms)
        }))
    }

    pub async fn last_message(&self, topic: &TopicName) -> ApiResult<LastMessage> {
        let last = self.0.topic_admin.last_message(topic).await;
        last.map_err(|error| ApiError::of_topic(topic, error))
    }

    /// Loads a topic and returns its detailed stats.
    pub async fn stats(&self, topic: &TopicName) -> ApiResult<Box<DetailedTopicStats>> {
        for _ in 0..LOAD_ATTEMPTS_MAX {
            self.execute(topic, AdminOp::Open).await?;
            if let Some(stats) = self.stats_if_loaded(topic).await? {
                return Ok(stats);
            }
        }
        let text = format!("{topic} was unloaded while its stats were read; try again");
        Err(ApiError::new(503, text))
    }

    /// Clears the backlog of all subscriptions, or of `only` if it exists.
    pub async fn clear_backlog(&self, topic: &TopicName, only: Option<&str>) -> ApiResult<()> {
        let names = match only {
            Some(name) => vec![name.to_owned()],
            None => {
                let subscriptions = self.stats(topic).await?.stats.subscriptions;
                subscriptions.into_iter().map(|found| found.name).collect()
            }
        };
        for subscription in names {
            let op = AdminOp::Skip {
                subscription,
                entries: None,
            };
            self.execute_if_exists(topic, op).await?;
        }
        Ok(())
    }

    /// Runs an operation, unless its topic or subscription does not exist.
    pub async fn execute_if_exists(&self, topic: &TopicName, op: AdminOp) -> ApiResult<()> {
        match self.0.topic_admin.execute(topic, op).await {
            Err(error) => match error.code {
                ErrorCode::TopicNotFound | ErrorCode::SubscriptionNotFound => Ok(()),
                _ => Err(error.into()),
            },
            Ok(_) => Ok(()),
        }
    }

    /// Deletes one topic or partition with its data. Needs `force` if it has clients.
    pub async fn delete_topic(&self, topic: &TopicName, force: bool) -> ApiResult<()> {
        Ok(self.0.topic_admin.delete(topic.clone(), force).await?)
    }

    /// Sends a request to the schema registry.
    pub async fn schema(
        &self,
        topic: &TopicName,
        request: SchemaRequest,
    ) -> ApiResult<Option<VersionedSchema>> {
        let found = self.0.topic_admin.schema(topic, request).await;
        found.map_err(|error| ApiError::of_topic(topic, error))
    }

    /// All live versions of a topic's schema, oldest first.
    pub async fn schemas(&self, topic: &TopicName) -> ApiResult<Vec<VersionedSchema>> {
        let all = self.0.topic_admin.schemas(topic).await;
        all.map_err(|error| ApiError::of_topic(topic, error))
    }
}
