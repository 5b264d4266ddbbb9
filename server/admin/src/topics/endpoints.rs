//! Endpoints for a topic's messages, stats and partitions.

use super::subscriptions::parse_position;
use crate::HttpApi;
use crate::admin::{AdminCall, parse_json, query_value};
use crate::response::HttpResponse;
use crate::stats::{internal, topic_stats};
use hulse_events::{AdminOp, AdminResult, BrokerError, EntrySelector};
use hulse_model::{Domain, Position, TopicName};
use hulse_resources::{ResourceErrorKind, ResourceRequest};
use hulse_shard::{DetailedTopicStats, ShardRequest, ShardResponse};
use serde_json::{Map, Value, json};

/// A topic can be unloaded again before its stats are read, so loading is retried.
const LOAD_ATTEMPTS_MAX: u32 = 3;

impl HttpApi {
    /// Routes a path under a topic. Returns `None` if nothing matches.
    pub(crate) async fn route_topic_operation(
        &self,
        method: &str,
        topic: &TopicName,
        rest: &[&str],
        call: &AdminCall<'_>,
    ) -> Option<HttpResponse> {
        if topic.domain() == Domain::NonPersistent
            && let Some(response) = reject_for_non_persistent(method, rest)
        {
            return Some(response);
        }
        if let Some(response) = self.route_subscriptions(method, topic, rest, call).await {
            return Some(response);
        }
        if let Some(response) = self.route_maintenance(method, topic, rest).await {
            return Some(response);
        }
        let result = match (method, rest) {
            ("GET", ["stats"]) => self.stats(topic, call.query).await,
            ("GET", ["partitioned-stats"]) => self.partitioned_stats(topic, call.query).await,
            ("GET", ["internalStats"]) => self.internal_stats(topic).await,
            ("GET", ["partitioned-internalStats"]) => self.partitioned_internal_stats(topic).await,
            ("GET", ["lastMessageId"]) => self.last_message_id(topic).await,
            ("GET", ["examinemessage"]) => self.examine(topic, call.query).await,
            ("GET", ["ledger", ledger, "entry", entry]) => match (ledger.parse(), entry.parse()) {
                (Ok(ledger), Ok(entry)) => self.entry_at(topic, Position::new(ledger, entry)).await,
                _ => return None,
            },
            ("GET", ["messageid", time]) => match time.parse() {
                Ok(time_ms) => self.message_id_by_time(topic, time_ms).await,
                Err(_) => return None,
            },
            ("PUT", ["backlogSize"]) => self.backlog_size(topic, call).await,
            ("PUT", ["unload"]) => self.unload(topic).await,
            (_, ["properties"]) => self.route_topic_properties(method, topic, call).await?,
            ("GET", ["compaction"]) => self.compaction(topic).await,
            ("PUT", ["compaction"]) => self.compact(topic).await,
            _ => self.route_topic_policy(method, topic, rest, call).await?,
        };
        Some(result.unwrap_or_else(|response| response))
    }

    /// A topic's partitions, or `None` if it is not partitioned. `may_create` allows auto-creation.
    pub(crate) async fn partition_names(
        &self,
        topic: &TopicName,
        may_create: bool,
    ) -> Result<Option<Vec<TopicName>>, HttpResponse> {
        match self.topic_admin.find(topic.clone(), may_create).await {
            Ok(0) => Ok(None),
            Ok(count) => Ok(Some(topic.partitions(count).collect())),
            Err(error) => Err(HttpResponse::from_topic_error(topic, &error)),
        }
    }

    /// Returns 405 with `message` if the topic is partitioned.
    pub(super) async fn ensure_non_partitioned(
        &self,
        topic: &TopicName,
        message: &str,
    ) -> Result<(), HttpResponse> {
        match self.partition_names(topic, false).await? {
            None => Ok(()),
            Some(_) => Err(HttpResponse::error(405, message)),
        }
    }

    /// Runs an admin operation on one topic.
    pub(crate) async fn execute(
        &self,
        topic: &TopicName,
        op: AdminOp,
    ) -> Result<AdminResult, HttpResponse> {
        match self.topic_admin.execute(topic, op).await {
            Ok(result) => Ok(result),
            Err(error) => Err(self.topic_error_response(topic, &error).await),
        }
    }

    /// Converts a topic error to Pulsar's response. A missing namespace takes precedence over a
    /// missing topic.
    pub(super) async fn topic_error_response(
        &self,
        topic: &TopicName,
        error: &BrokerError,
    ) -> HttpResponse {
        if error.is_missing_topic() {
            let namespace = topic.namespace().clone();
            let policies = self
                .broker
                .resources
                .request(ResourceRequest::Policies { namespace })
                .await;
            if policies.is_err_and(|error| error.kind == ResourceErrorKind::NotFound) {
                return HttpResponse::error(404, "Namespace not found");
            }
        }
        HttpResponse::from_topic_error(topic, error)
    }

    /// Loads a topic and returns its detailed stats.
    pub(crate) async fn detailed_stats(
        &self,
        topic: &TopicName,
    ) -> Result<Box<DetailedTopicStats>, HttpResponse> {
        for _ in 0..LOAD_ATTEMPTS_MAX {
            self.execute(topic, AdminOp::Open).await?;
            match self.stats_if_loaded(topic).await {
                Some(Some(snapshot)) => return Ok(snapshot),
                Some(None) => {}
                None => break,
            }
        }
        let text = format!("the shard of {topic} did not respond in time");
        Err(HttpResponse::error(503, &text))
    }

    /// A topic's stats. Returns `Some(None)` if it is not loaded and `None` if its shard times out.
    pub(super) async fn stats_if_loaded(
        &self,
        topic: &TopicName,
    ) -> Option<Option<Box<DetailedTopicStats>>> {
        let inbox = self.broker.inboxes.get(self.broker.shard_of(topic))?;
        let request = |id| ShardRequest::Topic {
            id,
            topic: topic.clone(),
        };
        match self.shard_client.request(inbox, request).await? {
            ShardResponse::Topic {
                stats: snapshot, ..
            } => Some(snapshot),
            _ => None,
        }
    }

    /// A topic's partitions, or 404 if it is not partitioned.
    pub(crate) async fn require_partitions(
        &self,
        topic: &TopicName,
    ) -> Result<Vec<TopicName>, HttpResponse> {
        let not_found =
            || HttpResponse::error(404, &format!("Partitioned Topic {topic} not found"));
        match self.topic_admin.find(topic.clone(), false).await {
            Ok(0) => Err(not_found()),
            Ok(count) => Ok(topic.partitions(count).collect()),
            Err(error) if error.is_missing_topic() => Err(not_found()),
            Err(error) => Err(HttpResponse::from_topic_error(topic, &error)),
        }
    }

    async fn internal_stats(&self, topic: &TopicName) -> Result<HttpResponse, HttpResponse> {
        let snapshot = self.detailed_stats(topic).await?;
        Ok(HttpResponse::json(&internal::topic_json(&snapshot)))
    }

    async fn partitioned_internal_stats(
        &self,
        topic: &TopicName,
    ) -> Result<HttpResponse, HttpResponse> {
        let parts = self.require_partitions(topic).await?;
        let mut per_partition = Map::new();
        let count = parts.len();
        for part in parts {
            match self.detailed_stats(&part).await {
                Ok(snapshot) => {
                    per_partition.insert(part.to_string(), internal::topic_json(&snapshot))
                }
                Err(response) if response.is_not_found() => continue,
                Err(response) => return Err(response),
            };
        }
        Ok(HttpResponse::json(&json!({
            "metadata": self.partitioned_metadata(topic, count).await,
            "partitions": per_partition,
        })))
    }

    /// The partition count and properties of a partitioned topic.
    pub(crate) async fn partitioned_metadata(&self, topic: &TopicName, partitions: usize) -> Value {
        let mut metadata = json!({"partitions": partitions, "deleted": false});
        if partitions > 0 {
            let topic = topic.clone();
            let request = ResourceRequest::PartitionedProperties { topic };
            let properties = self
                .broker
                .resources
                .request(request)
                .await
                .unwrap_or_default();
            if properties.as_object().is_some_and(|all| !all.is_empty()) {
                metadata["properties"] = properties;
            }
        }
        metadata
    }

    async fn last_message_id(&self, topic: &TopicName) -> Result<HttpResponse, HttpResponse> {
        let last = self.topic_admin.last_message(topic).await;
        let last = last.map_err(|error| HttpResponse::from_topic_error(topic, &error))?;
        Ok(HttpResponse::json(&message_id(
            topic,
            last.position,
            last.batch_index,
        )))
    }

    async fn examine(&self, topic: &TopicName, query: &str) -> Result<HttpResponse, HttpResponse> {
        let message = "Examine messages on a partitioned topic is not allowed, please try examine message on specific \
                  topic partition";
        self.ensure_non_partitioned(topic, message).await?;
        let n = query_value(query, "messagePosition");
        let n = match n.as_deref().map(str::parse::<i64>) {
            None => 1,
            Some(Ok(n)) => n.max(1).unsigned_abs(),
            Some(Err(error)) => {
                let text = format!("invalid messagePosition: {error}");
                return Err(HttpResponse::error(400, &text));
            }
        };
        let selector = match query_value(query, "initialPosition").as_deref() {
            Some("earliest") => EntrySelector::FromFirst(n),
            _ => EntrySelector::FromLast(n),
        };
        if self.detailed_stats(topic).await?.details.entries == 0 {
            let text = "Could not examine messages due to the total message is zero";
            return Err(HttpResponse::error(412, text));
        }
        let permit = self.message_limiter.acquire().await?;
        match self.execute(topic, AdminOp::Read(selector)).await? {
            AdminResult::Entry(Some(entry)) => Ok(self.entry_response(entry, permit).await),
            _ => {
                let text =
                    format!("messagePosition is out of range: {topic} has fewer than {n} messages");
                Err(HttpResponse::error(412, &text))
            }
        }
    }

    async fn entry_at(
        &self,
        topic: &TopicName,
        position: Position,
    ) -> Result<HttpResponse, HttpResponse> {
        let message = "GetMessageById is not allowed on partitioned-topic";
        self.ensure_non_partitioned(topic, message).await?;
        let permit = self.message_limiter.acquire().await?;
        let op = AdminOp::Read(EntrySelector::At(position));
        match self.execute(topic, op).await? {
            AdminResult::Entry(Some(entry)) => Ok(self.entry_response(entry, permit).await),
            _ => Err(HttpResponse::error(404, "Message id not found")),
        }
    }

    async fn message_id_by_time(
        &self,
        topic: &TopicName,
        time_ms: u64,
    ) -> Result<HttpResponse, HttpResponse> {
        let message = "Get message ID by timestamp on a partitioned topic is not allowed, please try do it on specific \
                  topic partition";
        self.ensure_non_partitioned(topic, message).await?;
        let found = self.execute(topic, AdminOp::FindTime { time_ms }).await?;
        let AdminResult::Position(position) = found else {
            return Err(HttpResponse::error(404, "Message not found"));
        };
        Ok(HttpResponse::json(&message_id(topic, position, None)))
    }

    async fn backlog_size(
        &self,
        topic: &TopicName,
        call: &AdminCall<'_>,
    ) -> Result<HttpResponse, HttpResponse> {
        let message = "backlogSize is not allowed on a partitioned topic; specify a partition";
        self.ensure_non_partitioned(topic, message).await?;
        let body = parse_json(call.body)?;
        let Some(position) = parse_position(&body) else {
            return Err(HttpResponse::error(
                400,
                "the request body must contain a message id",
            ));
        };
        let snapshot = self.detailed_stats(topic).await?;
        let bytes = topic_stats::bytes_after(&snapshot.log, position);
        Ok(HttpResponse::json(&bytes))
    }

    async fn unload(&self, topic: &TopicName) -> Result<HttpResponse, HttpResponse> {
        let parts = self.partition_names(topic, false).await?;
        for part in parts.unwrap_or_else(|| vec![topic.clone()]) {
            match self.topic_admin.execute(&part, AdminOp::Unload).await {
                Ok(_) => {}
                // A partition that was never used has nothing to unload.
                Err(error) if part != *topic && error.is_missing_topic() => {}
                Err(error) => return Err(HttpResponse::from_topic_error(topic, &error)),
            }
        }
        Ok(HttpResponse::empty(204))
    }

    /// The compaction status, which is always `NOT_RUN`.
    async fn compaction(&self, topic: &TopicName) -> Result<HttpResponse, HttpResponse> {
        if self.partition_names(topic, false).await?.is_some() {
            return Err(HttpResponse::error(
                404,
                &format!("Topic {topic} not found"),
            ));
        }
        Ok(HttpResponse::json(
            &json!({"status": "NOT_RUN", "lastError": ""}),
        ))
    }

    async fn compact(&self, topic: &TopicName) -> Result<HttpResponse, HttpResponse> {
        self.partition_names(topic, false).await?;
        let text =
            format!("Compaction is not served by this broker yet: {topic} keeps every message");
        Err(HttpResponse::error(501, &text))
    }

    /// Unloads all loaded persistent topics that match.
    pub(crate) async fn unload_all(&self, matches: impl Fn(&TopicName) -> bool) -> HttpResponse {
        for inbox in &self.broker.inboxes {
            let loaded = self
                .shard_client
                .request(inbox, |id| ShardRequest::LoadedTopics { id })
                .await;
            let Some(ShardResponse::LoadedTopics { topics, .. }) = loaded else {
                return HttpResponse::error(503, "a shard did not respond in time");
            };
            let persistent = topics
                .into_iter()
                .filter(|name| name.domain() == Domain::Persistent);
            for topic in persistent.filter(&matches) {
                match self.topic_admin.execute(&topic, AdminOp::Unload).await {
                    Ok(_) => {}
                    // The topic was only looked up, or has just been deleted.
                    Err(error) if error.is_missing_topic() => {}
                    Err(error) => return HttpResponse::from_topic_error(&topic, &error),
                }
            }
        }
        HttpResponse::empty(204)
    }

    /// The broker id in Pulsar's format: the HTTP host and port.
    pub(crate) fn broker_id(&self) -> String {
        let url = self.web_url.as_str();
        url.strip_prefix("http://").unwrap_or(url).to_owned()
    }
}

/// The error response for operations that non-persistent topics do not support.
fn reject_for_non_persistent(method: &str, rest: &[&str]) -> Option<HttpResponse> {
    match (method, rest) {
        ("PUT", ["subscription", _]) => {
            let text =
                "Create subscription on non-persistent topic can only be done through client";
            Some(HttpResponse::error(400, text))
        }
        ("DELETE", ["subscription", _]) => None,
        (_, ["properties"]) => {
            let text = "Need to provide a persistent topic name";
            Some(HttpResponse::error(406, text))
        }
        (
            _,
            [
                "subscription" | "all_subscription" | "examinemessage" | "ledger" | "messageid"
                | "lastMessageId" | "backlogSize" | "compaction",
                ..,
            ],
        ) => {
            let text = "This operation is not supported on a non-persistent topic";
            Some(HttpResponse::error(405, text))
        }
        _ => None,
    }
}

/// Pulsar's MessageIdImpl as JSON.
pub(super) fn message_id(topic: &TopicName, position: Position, batch_index: Option<u32>) -> Value {
    json!({
        "ledgerId": position.ledger,
        "entryId": position.entry,
        "partitionIndex": topic.partition().map_or(-1, i64::from),
        "batchIndex": batch_index.map_or(-1, i64::from),
        "batchSize": 0,
    })
}
