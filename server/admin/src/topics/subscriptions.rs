//! Subscription endpoints. An operation on a partitioned topic applies to all its partitions.

use super::messages;
use crate::HttpApi;
use crate::admin::{AdminCall, is_forced, is_true, parse_json};
use crate::response::HttpResponse;
use hulse_entry_filter::{Filter, PROPERTY};
use hulse_events::{AdminOp, AdminResult, EntrySelector, ErrorCode, Expiry, SeekTarget};
use hulse_model::name::url_decode;
use hulse_model::{AckSet, Position, TopicName};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;

impl HttpApi {
    /// Routes a subscription path under a topic. Returns `None` if nothing matches.
    pub(super) async fn route_subscriptions(
        &self,
        method: &str,
        topic: &TopicName,
        rest: &[&str],
        call: &AdminCall<'_>,
    ) -> Option<HttpResponse> {
        let response = match *rest {
            ["subscriptions"] if method == "GET" => self.subscriptions(topic).await,
            ["all_subscription", "expireMessages", seconds] if method == "POST" => {
                match seconds.parse() {
                    Ok(seconds) => self.expire_all_subscriptions(topic, seconds).await,
                    Err(_) => return None,
                }
            }
            ["subscription", name, ref action @ ..] => {
                let Some(name) = url_decode(name) else {
                    let text = format!("'{name}' is not a URL-encoded subscription name");
                    return Some(HttpResponse::error(412, &text));
                };
                return self
                    .route_subscription(method, topic, &name, action, call)
                    .await;
            }
            _ => return None,
        };
        Some(response)
    }

    async fn route_subscription(
        &self,
        method: &str,
        topic: &TopicName,
        name: &str,
        action: &[&str],
        call: &AdminCall<'_>,
    ) -> Option<HttpResponse> {
        let subscription = name.to_owned();
        let result = match (method, action) {
            ("PUT", []) => self.subscribe(topic, name, call).await,
            ("DELETE", []) => self.unsubscribe(topic, name, is_forced(call)).await,
            ("POST", ["skip_all"]) => {
                let entries = None;
                let op = AdminOp::Skip {
                    subscription,
                    entries,
                };
                self.execute_on_partitions(topic, name, &op).await
            }
            ("POST", ["skip", count]) => match count.parse() {
                Ok(count) => self.skip(topic, name, count).await,
                Err(_) => Err(invalid_number(count)),
            },
            ("POST", ["expireMessages", seconds]) => match seconds.parse() {
                Ok(seconds) => self.expire(topic, name, seconds).await,
                Err(_) => Err(invalid_number(seconds)),
            },
            ("POST", ["expireMessages"]) => self.expire_to_position(topic, name, call).await,
            ("POST", ["resetcursor", time]) => match time.parse::<i64>() {
                Ok(time) => {
                    // Clamp negative timestamps to the epoch.
                    let target = SeekTarget::Time(u64::try_from(time).unwrap_or(0));
                    let op = AdminOp::Seek {
                        subscription,
                        target,
                    };
                    self.execute_on_partitions(topic, name, &op).await
                }
                Err(_) => Err(invalid_number(time)),
            },
            ("POST", ["resetcursor"]) => self.reset_cursor(topic, name, call).await,
            ("GET", ["position", n]) => match n.parse() {
                Ok(n) => self.peek(topic, subscription, n).await,
                Err(_) => Err(invalid_number(n)),
            },
            ("GET", ["properties"]) => self.properties(topic, name).await,
            ("PUT", ["properties"]) => match parse_properties(call.body) {
                Ok(properties) => {
                    let op = AdminOp::SetProperties {
                        subscription,
                        properties,
                    };
                    self.execute_on_partitions(topic, name, &op).await
                }
                Err(response) => Err(response),
            },
            ("GET", ["replicatedSubscriptionStatus"]) => self.replicated(topic, name).await,
            ("POST", ["replicatedSubscriptionStatus"]) => match parse_json(call.body) {
                Ok(value) => {
                    let op = AdminOp::SetReplicated {
                        subscription,
                        is_replicated: value == Value::Bool(true),
                    };
                    let response = self.execute_on_partitions(topic, name, &op).await;
                    response.map(|response| response.with_warning(Some(NOT_REPLICATED.to_owned())))
                }
                Err(response) => Err(response),
            },
            _ => return None,
        };
        Some(result.unwrap_or_else(|response| response))
    }

    async fn subscriptions(&self, topic: &TopicName) -> HttpResponse {
        let parts = match self.partition_names(topic, false).await {
            Ok(parts) => parts,
            Err(response) => return response,
        };
        let mut names = BTreeSet::new();
        let is_partitioned = parts.is_some();
        for part in parts.unwrap_or_else(|| vec![topic.clone()]) {
            match self.detailed_stats(&part).await {
                Ok(snapshot) => {
                    let all = snapshot.stats.subscriptions;
                    names.extend(all.into_iter().map(|subscription| subscription.name));
                }
                // This partition was deleted individually.
                Err(response) if is_partitioned && response.is_not_found() => {}
                Err(response) => return response,
            }
        }
        HttpResponse::json(&names)
    }

    async fn subscribe(
        &self,
        topic: &TopicName,
        name: &str,
        call: &AdminCall<'_>,
    ) -> Result<HttpResponse, HttpResponse> {
        let body = parse_json(call.body)?;
        let position = match parse_position(&body) {
            Some(position) => position,
            None if omits_position(&body) => Position::LATEST,
            None => return Err(invalid_position()),
        };
        let properties = match body.get("properties") {
            Some(properties) => validate_properties(properties)?,
            None => Vec::new(),
        };
        let is_replicated = is_true(call.query, "replicated");
        let op = AdminOp::Subscribe {
            subscription: name.to_owned(),
            start: SeekTarget::Id(position, None),
            properties,
            is_replicated,
        };
        let parts = self.partition_names(topic, true).await?;
        let mut created = false;
        for part in parts.unwrap_or_else(|| vec![topic.clone()]) {
            created |= self.execute(&part, op.clone()).await? == AdminResult::Done;
        }
        match created {
            true => {
                let notice = is_replicated.then(|| NOT_REPLICATED.to_owned());
                Ok(HttpResponse::empty(204).with_warning(notice))
            }
            false => Err(HttpResponse::error(
                409,
                "Subscription already exists for topic",
            )),
        }
    }

    async fn unsubscribe(
        &self,
        topic: &TopicName,
        name: &str,
        force: bool,
    ) -> Result<HttpResponse, HttpResponse> {
        let parts = self.partition_names(topic, false).await?;
        let is_partitioned = parts.is_some();
        let (mut is_deleted, mut is_missing, mut first_error) = (false, false, None);
        // Continue after a partition fails or lacks the subscription, or the remaining ones could
        // never be deleted.
        for part in parts.unwrap_or_else(|| vec![topic.clone()]) {
            let op = AdminOp::Unsubscribe {
                subscription: name.to_owned(),
                force,
            };
            match self.topic_admin.execute(&part, op).await {
                Ok(_) => is_deleted = true,
                Err(error) if is_partitioned && error.is_missing_topic() => {}
                Err(error) if is_partitioned && error.code == ErrorCode::SubscriptionNotFound => {
                    is_missing = true;
                }
                Err(error) => {
                    first_error =
                        first_error.or(Some(HttpResponse::from_topic_error(topic, &error)))
                }
            }
        }
        match first_error {
            Some(response) => Err(response),
            None if is_missing || !is_deleted => {
                Err(HttpResponse::error(404, "Subscription not found"))
            }
            None => Ok(HttpResponse::empty(204)),
        }
    }

    /// Runs an operation on the topic or on all its partitions.
    async fn execute_on_partitions(
        &self,
        topic: &TopicName,
        name: &str,
        op: &AdminOp,
    ) -> Result<HttpResponse, HttpResponse> {
        let Some(parts) = self.partition_names(topic, false).await? else {
            self.execute(topic, op.clone()).await?;
            return Ok(HttpResponse::empty(204));
        };
        // Check that every partition has the subscription first, to avoid a predictable partial
        // failure.
        for (part, _) in self.properties_by_partition(parts, name).await? {
            self.execute(&part, op.clone()).await?;
        }
        Ok(HttpResponse::empty(204))
    }

    /// Reads a subscription's properties from each partition. Deleted partitions are skipped, but
    /// at least one must exist.
    async fn properties_by_partition(
        &self,
        parts: Vec<TopicName>,
        name: &str,
    ) -> Result<Vec<(TopicName, AdminResult)>, HttpResponse> {
        let (mut existing, mut missing) = (Vec::new(), None);
        for part in parts {
            let subscription = name.to_owned();
            let op = AdminOp::Properties { subscription };
            match self.topic_admin.execute(&part, op).await {
                Ok(result) => existing.push((part, result)),
                Err(error) if error.is_missing_topic() => {
                    missing = Some(self.topic_error_response(&part, &error).await)
                }
                Err(error) => return Err(self.topic_error_response(&part, &error).await),
            }
        }
        missing
            .filter(|_| existing.is_empty())
            .map_or(Ok(existing), Err)
    }

    async fn skip(
        &self,
        topic: &TopicName,
        name: &str,
        count: u64,
    ) -> Result<HttpResponse, HttpResponse> {
        let error = "Skip messages on a partitioned topic is not allowed";
        self.ensure_non_partitioned(topic, error).await?;
        let op = AdminOp::Skip {
            subscription: name.to_owned(),
            entries: Some(count),
        };
        self.execute(topic, op).await?;
        Ok(HttpResponse::empty(204))
    }

    async fn expire(
        &self,
        topic: &TopicName,
        name: &str,
        seconds: u64,
    ) -> Result<HttpResponse, HttpResponse> {
        let parts = self.partition_names(topic, false).await?;
        let is_partitioned = parts.is_some();
        let mut first_error = None;
        // A missing subscription or partition does not stop the other partitions.
        for part in parts.unwrap_or_else(|| vec![topic.clone()]) {
            let op = AdminOp::Expire {
                subscription: name.to_owned(),
                until: Expiry::OlderThanSeconds(seconds),
            };
            let error = match self.topic_admin.execute(&part, op).await {
                Ok(AdminResult::NotDone) => expiry_not_issued(&part, name),
                Err(error) if !(is_partitioned && error.is_missing_topic()) => {
                    HttpResponse::from_topic_error(&part, &error)
                }
                Ok(_) | Err(_) => continue,
            };
            first_error = first_error.or(Some(error));
        }
        first_error.map_or(Ok(HttpResponse::empty(204)), Err)
    }

    async fn expire_to_position(
        &self,
        topic: &TopicName,
        name: &str,
        call: &AdminCall<'_>,
    ) -> Result<HttpResponse, HttpResponse> {
        let error = "Expire message at position is not supported for partitioned-topic";
        self.ensure_non_partitioned(topic, error).await?;
        let body = parse_json(call.body)?;
        let Some(position) = parse_position(&body) else {
            return Err(invalid_position());
        };
        let is_excluded = body.get("excluded") == Some(&Value::Bool(true));
        let is_whole = match batch_index_of(&body) {
            // The entry expires only if no later message of its batch remains.
            Some(index) => {
                let next = self
                    .batch_seek_target(topic, position, index, !is_excluded)
                    .await?;
                !matches!(next, SeekTarget::Id(at, _) if at == position)
            }
            None => !is_excluded,
        };
        let op = AdminOp::Expire {
            subscription: name.to_owned(),
            until: Expiry::To(match is_whole {
                true => position,
                false => position.before(),
            }),
        };
        match self.execute(topic, op).await? {
            AdminResult::NotDone => {
                let text = format!(
                    "Expire message by position not issued on topic {topic} for subscription {name} due to ongoing message \
                     expiration not finished or invalid message position provided."
                );
                Err(HttpResponse::error(409, &text))
            }
            _ => Ok(HttpResponse::empty(204)),
        }
    }

    async fn expire_all_subscriptions(&self, topic: &TopicName, seconds: u64) -> HttpResponse {
        let parts = match self.partition_names(topic, false).await {
            Ok(parts) => parts,
            Err(response) => return response,
        };
        let mut first_error = None;
        let is_partitioned = parts.is_some();
        for part in parts.unwrap_or_else(|| vec![topic.clone()]) {
            let subscriptions = match self.detailed_stats(&part).await {
                Ok(snapshot) => snapshot.stats.subscriptions,
                // This partition was deleted individually.
                Err(response) if is_partitioned && response.is_not_found() => continue,
                Err(response) => return response,
            };
            for subscription in subscriptions.iter().filter(|found| found.is_durable) {
                // A failure on one subscription does not stop the others.
                if let Err(response) = self.expire(&part, &subscription.name, seconds).await {
                    first_error = first_error.or(Some(response));
                }
            }
        }
        first_error.unwrap_or_else(|| HttpResponse::empty(204))
    }

    async fn reset_cursor(
        &self,
        topic: &TopicName,
        name: &str,
        call: &AdminCall<'_>,
    ) -> Result<HttpResponse, HttpResponse> {
        let error = "Reset-cursor at position is not allowed for partitioned-topic";
        self.ensure_non_partitioned(topic, error).await?;
        let body = parse_json(call.body)?;
        let Some(position) = parse_position(&body) else {
            return Err(invalid_position());
        };
        let is_excluded = body.get("excluded") == Some(&Value::Bool(true));
        let target = match batch_index_of(&body) {
            Some(index) => {
                self.batch_seek_target(topic, position, index, is_excluded)
                    .await?
            }
            None if is_excluded && position.entry != i64::MAX => {
                SeekTarget::Id(position.after(), None)
            }
            None => SeekTarget::Id(position, None),
        };
        let op = AdminOp::Seek {
            subscription: name.to_owned(),
            target,
        };
        self.execute(topic, op).await?;
        Ok(HttpResponse::empty(204))
    }

    /// The seek target for a batch index. The index is ignored if the entry is missing or is not a
    /// batch.
    async fn batch_seek_target(
        &self,
        topic: &TopicName,
        position: Position,
        index: i64,
        is_excluded: bool,
    ) -> Result<SeekTarget, HttpResponse> {
        let op = AdminOp::Read(EntrySelector::At(position));
        let size = match self.execute(topic, op).await? {
            AdminResult::Entry(Some(entry)) => messages::batch_size(&entry),
            _ => None,
        };
        let first = u32::try_from(index).unwrap_or(u32::MAX);
        let first = first.saturating_add(u32::from(is_excluded));
        Ok(match size {
            None if is_excluded => SeekTarget::Id(position.after(), None),
            Some(size) if first >= size => SeekTarget::Id(position.after(), None),
            Some(size) if first > 0 => {
                let mut remaining = AckSet::full(size);
                (0..first).for_each(|index| remaining.clear(index));
                SeekTarget::Id(position, Some(remaining))
            }
            _ => SeekTarget::Id(position, None),
        })
    }

    async fn peek(
        &self,
        topic: &TopicName,
        subscription: String,
        n: u64,
    ) -> Result<HttpResponse, HttpResponse> {
        let error = "Peek messages on a partitioned topic is not allowed";
        self.ensure_non_partitioned(topic, error).await?;
        let permit = self.message_limiter.acquire().await?;
        let op = AdminOp::Read(EntrySelector::Unacked { subscription, n });
        Ok(match self.execute(topic, op).await? {
            AdminResult::Entry(Some(entry)) => self.entry_response(entry, permit).await,
            _ => HttpResponse::error(404, "Message not found"),
        })
    }

    async fn properties(
        &self,
        topic: &TopicName,
        name: &str,
    ) -> Result<HttpResponse, HttpResponse> {
        let parts = self.partition_names(topic, false).await?;
        let mut all = Map::new();
        let parts = parts.unwrap_or_else(|| vec![topic.clone()]);
        for (_, result) in self.properties_by_partition(parts, name).await? {
            if let AdminResult::Properties { properties, .. } = result {
                let pairs = properties.into_iter();
                all.extend(pairs.map(|(key, value)| (key, Value::from(value))));
            }
        }
        Ok(HttpResponse::json(&all))
    }

    async fn replicated(
        &self,
        topic: &TopicName,
        name: &str,
    ) -> Result<HttpResponse, HttpResponse> {
        let parts = self.partition_names(topic, false).await?;
        let mut all = Map::new();
        let parts = parts.unwrap_or_else(|| vec![topic.clone()]);
        for (part, result) in self.properties_by_partition(parts, name).await? {
            if let AdminResult::Properties { is_replicated, .. } = result {
                all.insert(part.to_string(), json!(is_replicated));
            }
        }
        Ok(HttpResponse::json(&all))
    }
}

const NOT_REPLICATED: &str =
    "stored, but not enforced in this version: subscriptions are not replicated";

fn expiry_not_issued(topic: &TopicName, name: &str) -> HttpResponse {
    let text = format!(
        "Expire message by timestamp not issued on topic {topic} for subscription {name} due to ongoing message expiration \
         not finished or subscription almost catch  up. If it's performed on a partitioned topic operation might \
         succeeded on other partitions, please check stats of individual partition."
    );
    HttpResponse::error(409, &text)
}

fn invalid_position() -> HttpResponse {
    HttpResponse::error(
        400,
        "the request body must be a position: {\"ledgerId\": number, \"entryId\": number}, \
         \"earliest\" or \"latest\"",
    )
}

/// The body's `batchIndex`, if present and non-negative.
fn batch_index_of(body: &Value) -> Option<i64> {
    let index = body.get("batchIndex").and_then(Value::as_i64);
    index.filter(|index| *index >= 0)
}

/// Whether the body is empty or is an object without position fields.
fn omits_position(body: &Value) -> bool {
    let has_field = |name: &str| body.get(name).is_some_and(|value| !value.is_null());
    body.is_null() || body.is_object() && !has_field("ledgerId") && !has_field("entryId")
}

/// Parses `{"ledgerId": …, "entryId": …}`, `"earliest"` or `"latest"`.
pub(super) fn parse_position(body: &Value) -> Option<Position> {
    match body.as_str() {
        Some("earliest") => return Some(Position::EARLIEST),
        Some("latest") => return Some(Position::LATEST),
        _ => {}
    }
    let number = |name: &str| body.get(name).and_then(Value::as_i64);
    Some(Position::new(number("ledgerId")?, number("entryId")?))
}

fn parse_properties(body: &[u8]) -> Result<Vec<(String, String)>, HttpResponse> {
    validate_properties(&parse_json(body)?)
}

/// Parses subscription properties and validates the filter expression, if any.
fn validate_properties(value: &Value) -> Result<Vec<(String, String)>, HttpResponse> {
    let pair = |(key, value): (&String, &Value)| Some((key.clone(), value.as_str()?.to_owned()));
    let pairs = match value {
        Value::Null => Some(Vec::new()),
        Value::Object(pairs) => pairs.iter().map(pair).collect(),
        _ => None,
    };
    let pairs = pairs.ok_or_else(|| {
        HttpResponse::error(400, "properties must be an object with string values")
    })?;
    let mut filters = pairs
        .iter()
        .filter(|(key, text)| key == PROPERTY && !text.is_empty());
    match filters.find_map(|(_, text)| Filter::parse(text).err()) {
        Some(error) => Err(HttpResponse::error(412, &format!("{PROPERTY}: {error}"))),
        None => Ok(pairs),
    }
}

/// Pulsar returns 404 for an invalid numeric path segment.
fn invalid_number(text: &str) -> HttpResponse {
    HttpResponse::error(
        404,
        &format!("'{text}' is not a valid number for this path"),
    )
}
