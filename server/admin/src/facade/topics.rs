//! Runs operations on one topic, its partitions or its schemas.

use super::BrokerFacade;
use super::forwarding::CONCURRENCY;
use super::topic_requests::{PostedMessage, TopicCall, TopicReply, TopicRequest};
use crate::http::error::{ApiError, ApiResult};
use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;
use hulse_broker::handle::LastMessage;
use hulse_events::{
    AdminOp, AdminResult, CursorRole, EntrySelector, ErrorCode, SchemaRequest, StoredEntry,
    VersionedSchema,
};
use hulse_model::{Domain, Position, TopicName};
use hulse_shard::DetailedTopicStats;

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

    /// Reads a few partitions at a time, and hands each result to `visit` in order, so that none has to be kept.
    /// Skips deleted partitions, and stops at the first error.
    pub async fn visit<'a, T, F: Future<Output = ApiResult<T>>>(
        &'a self,
        read: impl Fn(&'a TopicName) -> F,
        mut visit: impl FnMut(&TopicName, T) -> ApiResult<()>,
    ) -> ApiResult<()> {
        let (mut unread, mut reads) = (self.names.iter(), FuturesOrdered::new());
        for name in &self.names {
            let free = CONCURRENCY - reads.len();
            reads.extend(unread.by_ref().take(free).map(&read));
            if let Some(result) = reads.next().await
                && let Some(found) = self.unless_deleted(result)?
            {
                visit(name, found)?;
                // This thread also serves sockets.
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }
}

impl BrokerFacade {
    /// The partition count, or 0 if the topic is not partitioned. `may_create` allows
    /// auto-creation.
    pub async fn partition_count(&self, topic: &TopicName, may_create: bool) -> ApiResult<u32> {
        self.find(topic, TopicRequest::Find { may_create }).await
    }

    /// Fails unless the topic exists or could be auto-created. Does not create it.
    pub async fn lookup(&self, topic: &TopicName) -> ApiResult<()> {
        self.find(topic, TopicRequest::Lookup).await.map(drop)
    }

    async fn find(&self, topic: &TopicName, request: TopicRequest) -> ApiResult<u32> {
        let call = TopicCall::new(topic, request);
        let reply = match topic.domain() {
            Domain::Persistent => self.call_locally(&call).await,
            // Only its owner knows whether clients have created it.
            Domain::NonPersistent => self.call_owner(call).await,
        };
        match reply.map_err(|error| ApiError::of_topic(topic, error))? {
            TopicReply::Partitions(count) => Ok(count),
            other => Err(unexpected(&other)),
        }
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

    /// Runs an admin operation on one topic.
    pub async fn execute(&self, topic: &TopicName, op: AdminOp) -> ApiResult<AdminResult> {
        match self.call(topic, TopicRequest::Execute(op)).await? {
            TopicReply::Result(result) => Ok(result),
            other => Err(unexpected(&other)),
        }
    }

    /// Runs an admin operation unless a workflow's lease has ended.
    pub async fn execute_leased(
        &self,
        topic: &TopicName,
        op: AdminOp,
        lease: &str,
    ) -> ApiResult<()> {
        self.call_leased(topic, TopicRequest::Execute(op), lease)
            .await
    }

    async fn call_leased(
        &self,
        topic: &TopicName,
        request: TopicRequest,
        lease: &str,
    ) -> ApiResult<()> {
        let call = TopicCall {
            lease: Some(lease.to_owned()),
            ..TopicCall::new(topic, request)
        };
        self.call_owner(call).await?;
        Ok(())
    }

    /// A missing namespace takes precedence over a missing topic.
    async fn call(&self, topic: &TopicName, request: TopicRequest) -> ApiResult<TopicReply> {
        let error = match self.call_owner(TopicCall::new(topic, request)).await {
            Ok(reply) => return Ok(reply),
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
        let execute = |partition| self.execute(partition, op.clone());
        let executed = self.each(&partitions.names, execute).await;
        for (partition, result) in partitions.names.iter().zip(executed) {
            match partitions.unless_deleted(result) {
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

    /// Publishes one message to a topic or partition, and returns its position once it is durable.
    pub async fn publish(&self, topic: &TopicName, message: PostedMessage) -> ApiResult<Position> {
        match self.call(topic, TopicRequest::Publish(message)).await? {
            TopicReply::Result(AdminResult::Position(position)) => Ok(position),
            other => Err(unexpected(&other)),
        }
    }

    /// Reads the publish time of an entry, in Unix milliseconds.
    pub async fn publish_time(&self, topic: &TopicName, at: Position) -> ApiResult<Option<u64>> {
        match self.call(topic, TopicRequest::PublishTime(at)).await? {
            TopicReply::PublishTime(time) => Ok(time),
            other => Err(unexpected(&other)),
        }
    }

    pub async fn last_message(&self, topic: &TopicName) -> ApiResult<LastMessage> {
        match self.call(topic, TopicRequest::LastMessage).await? {
            TopicReply::LastMessage(last) => Ok(last),
            other => Err(unexpected(&other)),
        }
    }

    /// Loads a topic and returns its detailed stats.
    pub async fn stats(&self, topic: &TopicName) -> ApiResult<Box<DetailedTopicStats>> {
        Ok(self.stats_and_owner(topic).await?.0)
    }

    /// Like `stats`, with the id of the topic's broker.
    pub async fn stats_and_owner(
        &self,
        topic: &TopicName,
    ) -> ApiResult<(Box<DetailedTopicStats>, String)> {
        match self.call(topic, TopicRequest::Stats).await? {
            TopicReply::Stats { stats, owner } => Ok((stats, owner)),
            other => Err(unexpected(&other)),
        }
    }

    /// Converts the stats of each partition that exists.
    pub async fn map_stats<'a, T>(
        &self,
        partitions: &'a Partitions,
        convert: impl Fn(Box<DetailedTopicStats>) -> T,
    ) -> ApiResult<Vec<(&'a TopicName, T)>> {
        let convert = &convert;
        let read = |name| async move {
            let stats = partitions.unless_deleted(self.stats(name).await)?;
            Ok(stats.map(|stats| (name, convert(stats))))
        };
        let all = self.try_each(&partitions.names, read).await?;
        Ok(all.into_iter().flatten().collect())
    }

    /// [Visits](Partitions::visit) the statistics of each partition.
    pub async fn visit_stats(
        &self,
        partitions: &Partitions,
        visit: impl FnMut(&TopicName, Box<DetailedTopicStats>) -> ApiResult<()>,
    ) -> ApiResult<()> {
        partitions.visit(|name| self.stats(name), visit).await
    }

    /// Whether a topic has producers or consumers. Does not load it.
    pub async fn is_in_use(&self, topic: &TopicName) -> ApiResult<bool> {
        match self.call(topic, TopicRequest::IsInUse).await? {
            TopicReply::IsInUse(is_in_use) => Ok(is_in_use),
            other => Err(unexpected(&other)),
        }
    }

    /// Clears the backlog of all subscriptions, or of `only` if it exists.
    pub async fn clear_backlog(&self, topic: &TopicName, only: Option<&str>) -> ApiResult<()> {
        let names = match only {
            Some(name) => vec![name.to_owned()],
            None => {
                let subscriptions = self.stats(topic).await?.stats.subscriptions;
                let all = subscriptions.into_iter().map(|found| found.name);
                all.filter(|name| CursorRole::of(name).is_cleared_with_topic())
                    .collect()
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

    /// The operation that deletes a subscription on each of these topics. Without `force` it must
    /// have no consumer on any. One that connects after this check is disconnected, because a refusal
    /// must not follow a deletion.
    pub async fn unsubscription(
        &self,
        topics: &[TopicName],
        subscription: String,
        mut force: bool,
    ) -> ApiResult<AdminOp> {
        if !force && topics.len() > 1 {
            let name = &subscription;
            let check = |topic| async move {
                let subscriptions = match self.stats(topic).await {
                    Err(error) if error.is_missing_topic() => return Ok(()),
                    stats => stats?.stats.subscriptions,
                };
                match subscriptions.iter().find(|it| it.name == *name) {
                    Some(found) if !found.consumers.is_empty() => Err(ApiError::new(
                        412,
                        "Subscription has active connected consumers",
                    )),
                    _ => Ok(()),
                }
            };
            self.try_each(topics, check).await?;
            force = true;
        }
        Ok(AdminOp::Unsubscribe {
            subscription,
            force,
        })
    }

    /// Runs an operation, unless its topic or subscription does not exist.
    pub async fn execute_if_exists(&self, topic: &TopicName, op: AdminOp) -> ApiResult<()> {
        match self
            .call_owner(TopicCall::new(topic, TopicRequest::Execute(op)))
            .await
        {
            Err(error) => match error.code {
                ErrorCode::TopicNotFound | ErrorCode::SubscriptionNotFound => Ok(()),
                _ => Err(error.into()),
            },
            Ok(_) => Ok(()),
        }
    }

    /// Deletes one topic or partition with its data, unless the workflow's lease has ended. Needs
    /// `force` if it has clients.
    pub async fn delete_topic(&self, topic: &TopicName, force: bool, lease: &str) -> ApiResult<()> {
        self.call_leased(topic, TopicRequest::Delete { force }, lease)
            .await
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

fn unexpected(reply: &TopicReply) -> ApiError {
    ApiError::new(
        500,
        format!("unexpected reply from the topic's broker: {reply:?}"),
    )
}
