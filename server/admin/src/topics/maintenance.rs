//! The terminate, trim and truncate endpoints.

use crate::HttpApi;
use crate::response::HttpResponse;
use hulse_events::{AdminOp, AdminResult, BrokerError, ErrorCode};
use hulse_model::{Domain, Position, TopicName};
use serde_json::{Map, Value, json};

const NOT_PARTITIONED: &str = "Termination of a non-partitioned topic is not allowed using partitioned-terminate, please \
                               use terminate commands";

impl HttpApi {
    /// Routes a path under a topic. Returns `None` if nothing matches.
    pub(super) async fn route_maintenance(
        &self,
        method: &str,
        topic: &TopicName,
        rest: &[&str],
    ) -> Option<HttpResponse> {
        let is_persistent = topic.domain() == Domain::Persistent;
        let result = match (method, rest) {
            ("POST", ["terminate"]) if !is_persistent => Err(HttpResponse::error(
                406,
                "Need to provide a persistent topic name",
            )),
            ("POST", ["trim"]) if !is_persistent => {
                let error = "Trim on a non-persistent topic is not allowed";
                Err(HttpResponse::error(405, error))
            }
            ("DELETE", ["truncate"]) if !is_persistent => {
                Err(HttpResponse::error(412, "unsupport truncate"))
            }
            ("POST", ["terminate"]) => self.terminate(topic).await,
            ("POST", ["terminate", "partitions"]) => self.terminate_partitions(topic).await,
            ("POST", ["trim"]) => self.trim(topic).await,
            ("DELETE", ["truncate"]) => self.truncate(topic).await,
            _ => return None,
        };
        Some(result.unwrap_or_else(|response| response))
    }

    async fn terminate(&self, topic: &TopicName) -> Result<HttpResponse, HttpResponse> {
        if hulse_resources::is_system_topic(topic.local()) {
            let error = "Termination of a system topic is not allowed";
            return Err(HttpResponse::error(405, error));
        }
        let error = "Termination of a partitioned topic is not allowed";
        self.ensure_non_partitioned(topic, error).await?;
        match self.execute(topic, AdminOp::Terminate).await? {
            AdminResult::Position(last) => Ok(HttpResponse::json(&last_id_json(last))),
            _ => Err(HttpResponse::error(
                500,
                "the topic did not return its last position",
            )),
        }
    }

    async fn terminate_partitions(&self, topic: &TopicName) -> Result<HttpResponse, HttpResponse> {
        let not_partitioned = || HttpResponse::error(405, NOT_PARTITIONED);
        let parts = match self.topic_admin.find(topic.clone(), false).await {
            Ok(count) if topic.partition().is_none() => topic.partitions(count),
            // A missing topic is reported as not partitioned.
            Ok(_) => return Err(not_partitioned()),
            Err(error) if error.is_missing_topic() => return Err(not_partitioned()),
            Err(error) => return Err(HttpResponse::from_topic_error(topic, &error)),
        };
        let parts: Vec<TopicName> = parts.collect();
        if parts.is_empty() {
            return Err(not_partitioned());
        }
        let mut last_ids = Map::new();
        for (index, part) in parts.into_iter().enumerate() {
            match self.execute(&part, AdminOp::Terminate).await {
                Ok(AdminResult::Position(last)) => {
                    last_ids.insert(index.to_string(), last_id_json(last));
                }
                // This partition was deleted individually.
                Err(error) if error.is_not_found() => {}
                Err(error) => return Err(error),
                Ok(_) => {}
            }
        }
        Ok(HttpResponse::json(&last_ids))
    }

    /// Immediately deletes consumed ledgers that retention does not keep.
    async fn trim(&self, topic: &TopicName) -> Result<HttpResponse, HttpResponse> {
        let op = AdminOp::Trim {
            ignore_retention: false,
        };
        let all = self.partitions_or_self(topic).await;
        let all = all.map_err(|error| trim_error(topic, &error))?;
        let is_partitioned = all.len() > 1;
        for part in all {
            match self.topic_admin.execute(&part, op.clone()).await {
                Err(error) if !(is_partitioned && error.is_missing_topic()) => {
                    return Err(trim_error(&part, &error));
                }
                Ok(_) | Err(_) => {}
            }
        }
        Ok(HttpResponse::empty(200))
    }

    /// Clears every subscription's backlog and deletes all ledgers before the current one.
    async fn truncate(&self, topic: &TopicName) -> Result<HttpResponse, HttpResponse> {
        let all = self.partitions_or_self(topic).await;
        let all = all.map_err(|error| HttpResponse::from_topic_error(topic, &error))?;
        let is_partitioned = all.len() > 1;
        let mut first_error = None;
        for part in all {
            match self.truncate_one(&part).await {
                // This partition was deleted individually.
                Err(error) if is_partitioned && error.is_not_found() => {}
                Err(error) => first_error = first_error.or(Some(error)),
                Ok(_) => {}
            }
        }
        first_error.map_or(Ok(HttpResponse::empty(204)), Err)
    }

    async fn truncate_one(&self, topic: &TopicName) -> Result<AdminResult, HttpResponse> {
        self.skip_all(topic, None).await?;
        let op = AdminOp::Trim {
            ignore_retention: true,
        };
        self.execute(topic, op).await
    }

    async fn partitions_or_self(&self, topic: &TopicName) -> Result<Vec<TopicName>, BrokerError> {
        Ok(match self.topic_admin.find(topic.clone(), false).await? {
            0 => vec![topic.clone()],
            count => topic.partitions(count).collect(),
        })
    }
}

/// `partitionIndex` is -1 even for partitions, as in Pulsar.
fn last_id_json(last: Position) -> Value {
    json!({
        "ledgerId": last.ledger,
        "entryId": last.entry,
        "partitionIndex": -1,
        "batchIndex": -1,
        "batchSize": 0,
    })
}

/// For trim, Pulsar reports a missing namespace as a missing topic.
fn trim_error(topic: &TopicName, error: &BrokerError) -> HttpResponse {
    match error.code {
        ErrorCode::TopicNotFound => HttpResponse::error(404, &format!("Topic {topic} not found")),
        _ => HttpResponse::from_topic_error(topic, error),
    }
}
