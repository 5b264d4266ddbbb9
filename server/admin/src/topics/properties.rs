//! Topic property endpoints. A partitioned topic stores its properties in its partitioned topic
//! metadata.

use crate::HttpApi;
use crate::admin::{AdminCall, parse_json, query_value, resource_error};
use crate::response::HttpResponse;
use hulse_events::{AdminOp, AdminResult};
use hulse_model::TopicName;
use hulse_resources::ResourceRequest;
use serde_json::{Map, Value};

/// Properties to set, or to remove (`None`).
type Changes = Vec<(String, Option<String>)>;

impl HttpApi {
    /// Handles `…/{topic}/properties`. Returns `None` for an unsupported method.
    pub(crate) async fn route_topic_properties(
        &self,
        method: &str,
        topic: &TopicName,
        call: &AdminCall<'_>,
    ) -> Option<Result<HttpResponse, HttpResponse>> {
        let changes = match method {
            "GET" => return Some(self.get_topic_properties(topic).await),
            "PUT" => parse_json(call.body).and_then(|body| pairs(&body)),
            "DELETE" => match query_value(call.query, "key") {
                Some(key) => Ok(vec![(key, None)]),
                None => Err(HttpResponse::error(412, "specify the property with ?key=")),
            },
            _ => return None,
        };
        let changes = match changes {
            Ok(changes) if changes.is_empty() => return Some(Ok(HttpResponse::empty(204))),
            Ok(changes) => changes,
            Err(response) => return Some(Err(response)),
        };
        Some(self.update_topic_properties(topic, changes).await)
    }

    async fn get_topic_properties(&self, topic: &TopicName) -> Result<HttpResponse, HttpResponse> {
        if self.partition_names(topic, false).await?.is_some() {
            let topic = topic.clone();
            return Ok(self
                .query_resource(ResourceRequest::PartitionedProperties { topic })
                .await);
        }
        match self.execute(topic, AdminOp::TopicProperties).await? {
            AdminResult::Properties { properties, .. } => {
                let pairs = properties.into_iter();
                let all: Map<String, Value> =
                    pairs.map(|(key, value)| (key, value.into())).collect();
                Ok(HttpResponse::json(&all))
            }
            _ => Err(HttpResponse::error(
                500,
                "the topic did not return its properties",
            )),
        }
    }

    pub(crate) async fn update_topic_properties(
        &self,
        topic: &TopicName,
        changes: Changes,
    ) -> Result<HttpResponse, HttpResponse> {
        if self.partition_names(topic, false).await?.is_some() {
            let topic = topic.clone();
            let request = ResourceRequest::ChangePartitionedProperties { topic, changes };
            let changed = self.broker.resources.request(request).await;
            changed.map_err(|error| resource_error(&error))?;
        } else {
            let op = AdminOp::ChangeTopicProperties { changes };
            self.execute(topic, op).await?;
        }
        Ok(HttpResponse::empty(204))
    }
}

/// Parses `{"name": "value"}`. Numbers and booleans are converted to strings.
pub(crate) fn pairs(body: &Value) -> Result<Changes, HttpResponse> {
    let invalid = |found: &Value| {
        let text = format!("properties must be an object with string values, found {found}");
        HttpResponse::error(400, &text)
    };
    let pairs = match body {
        Value::Null => return Ok(Vec::new()),
        Value::Object(pairs) => pairs.iter(),
        other => return Err(invalid(other)),
    };
    pairs
        .map(|(key, value)| match value {
            Value::String(text) => Ok((key.clone(), Some(text.clone()))),
            Value::Number(_) | Value::Bool(_) => Ok((key.clone(), Some(value.to_string()))),
            other => Err(invalid(other)),
        })
        .collect()
}
