//! Schema endpoints. Schemas are independent of the topic domain, so the paths omit it.

use super::TopicPath;
use super::key_value;
use crate::HttpApi;
use crate::admin::{AdminCall, is_forced, parse_json, resource_error};
use crate::response::HttpResponse;
use bytes::Bytes;
use hulse_events::{BrokerError, ErrorCode, SchemaData, SchemaRequest, VersionedSchema};
use hulse_model::TopicName;
use hulse_resources::ResourceRequest;
use hulse_schema_registry::{kind_name, kind_of};
use serde_json::{Map, Value, json};

/// The strategy that is reported regardless of the configured one.
const COMPATIBILITY_STRATEGY: &str = "FULL";

impl HttpApi {
    /// Routes a path under a topic's schemas. Returns `None` if nothing matches.
    pub(crate) async fn route_schemas(
        &self,
        method: &str,
        path: &TopicPath<'_>,
        rest: &[&str],
        call: &AdminCall<'_>,
    ) -> Option<HttpResponse> {
        let topic = match path.name() {
            Ok(topic) => topic,
            Err(response) => return Some(response),
        };
        let result = match (method, rest) {
            ("GET", ["schema"]) => self.schema(&topic, None).await,
            ("GET", ["schema", version]) => match version.parse() {
                Ok(version) => self.schema(&topic, Some(version)).await,
                Err(error) => {
                    let text = format!("invalid schema version: {error}");
                    Err(HttpResponse::error(400, &text))
                }
            },
            ("GET", ["schemas"]) => self.all_schemas(&topic).await,
            ("POST", ["schema"]) => self.post_schema(&topic, call).await,
            ("DELETE", ["schema"]) => self.delete_schema(&topic, call).await,
            ("POST", ["compatibility"]) => self.test_compatibility(&topic, call).await,
            ("POST", ["version"]) => self.version_of_schema(&topic, call).await,
            _ => return None,
        };
        Some(result.unwrap_or_else(|response| response))
    }

    /// Returns the given schema version, or the latest.
    async fn schema(
        &self,
        topic: &TopicName,
        version: Option<i64>,
    ) -> Result<HttpResponse, HttpResponse> {
        let schema_request = SchemaRequest::Get { version };
        match self.request_schema(topic, schema_request).await? {
            Some(found) => Ok(HttpResponse::json(&schema_json(&found))),
            None => Err(HttpResponse::error(404, "Schema not found")),
        }
    }

    async fn all_schemas(&self, topic: &TopicName) -> Result<HttpResponse, HttpResponse> {
        let all = self.topic_admin.schemas(topic).await;
        let all = all.map_err(|error| HttpResponse::from_topic_error(topic, &error))?;
        let all: Vec<Value> = all.iter().map(schema_json).collect();
        Ok(HttpResponse::json(&json!({"getSchemaResponses": all})))
    }

    async fn post_schema(
        &self,
        topic: &TopicName,
        call: &AdminCall<'_>,
    ) -> Result<HttpResponse, HttpResponse> {
        let schema = parse_schema(call)?;
        let request = ResourceRequest::Policies {
            namespace: topic.namespace().clone(),
        };
        let policies = self.broker.resources.request(request).await;
        policies.map_err(|error| resource_error(&error))?;
        let schema_request = SchemaRequest::Put {
            schema,
            may_register: true,
        };
        match self.topic_admin.schema(topic, schema_request).await {
            Ok(Some(found)) => Ok(HttpResponse::json(
                &json!({"version": {"version": found.version}}),
            )),
            Ok(None) => Err(HttpResponse::error(500, "the schema was not stored")),
            Err(error) => Err(invalid_or_incompatible(topic, &error)),
        }
    }

    async fn delete_schema(
        &self,
        topic: &TopicName,
        call: &AdminCall<'_>,
    ) -> Result<HttpResponse, HttpResponse> {
        let force = is_forced(call);
        let found = self
            .request_schema(topic, SchemaRequest::Delete { force })
            .await?;
        let version = found.map_or(-1, |found| found.version);
        Ok(HttpResponse::json(&json!({"version": version})))
    }

    async fn test_compatibility(
        &self,
        topic: &TopicName,
        call: &AdminCall<'_>,
    ) -> Result<HttpResponse, HttpResponse> {
        let schema = parse_schema(call)?;
        let latest = SchemaRequest::Get { version: None };
        let compatible = match self.request_schema(topic, latest).await? {
            None => true,
            Some(_) => self.find_schema(topic, schema).await?.is_some(),
        };
        let result = json!({"schemaCompatibilityStrategy": COMPATIBILITY_STRATEGY, "compatibility": compatible});
        Ok(HttpResponse::json(&result).with_status(202))
    }

    async fn version_of_schema(
        &self,
        topic: &TopicName,
        call: &AdminCall<'_>,
    ) -> Result<HttpResponse, HttpResponse> {
        let found = self.find_schema(topic, parse_schema(call)?).await?;
        Ok(HttpResponse::json(&json!({"version": found.unwrap_or(-1)})))
    }

    /// The version of an equal schema.
    async fn find_schema(
        &self,
        topic: &TopicName,
        schema: SchemaData,
    ) -> Result<Option<i64>, HttpResponse> {
        let schema_request = SchemaRequest::Put {
            schema,
            may_register: false,
        };
        match self.topic_admin.schema(topic, schema_request).await {
            Ok(found) => Ok(found.map(|found| found.version)),
            Err(error) if error.code == ErrorCode::IncompatibleSchema => Ok(None),
            Err(error) => Err(HttpResponse::from_topic_error(topic, &error)),
        }
    }

    async fn request_schema(
        &self,
        topic: &TopicName,
        schema_request: SchemaRequest,
    ) -> Result<Option<VersionedSchema>, HttpResponse> {
        let found = self.topic_admin.schema(topic, schema_request).await;
        found.map_err(|error| HttpResponse::from_topic_error(topic, &error))
    }
}

/// 422 for an invalid schema, 409 for an incompatible one.
fn invalid_or_incompatible(topic: &TopicName, error: &BrokerError) -> HttpResponse {
    match error.code {
        ErrorCode::IncompatibleSchema if error.message.starts_with("Invalid") => {
            HttpResponse::error(422, &error.message)
        }
        ErrorCode::IncompatibleSchema => HttpResponse::error(409, &error.message),
        _ => HttpResponse::from_topic_error(topic, error),
    }
}

/// `{"type": "AVRO", "schema": "…", "properties": {}}`.
fn parse_schema(call: &AdminCall<'_>) -> Result<SchemaData, HttpResponse> {
    let body = parse_json(call.body)?;
    let text = |name: &str| body.get(name).and_then(Value::as_str);
    let Some(kind) = text("type").and_then(kind_of) else {
        let text = format!(
            "missing or unknown schema type: {}",
            body.get("type").unwrap_or(&Value::Null)
        );
        return Err(HttpResponse::error(422, &text));
    };
    let pairs = body.get("properties").and_then(Value::as_object);
    let pairs = pairs.into_iter().flatten();
    let mut properties: Vec<(String, String)> = pairs
        .filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned())))
        .collect();
    properties.sort();
    let data = text("schema").unwrap_or_default();
    let data = match kind_name(kind) {
        "KEY_VALUE" => {
            key_value::encode(data).map_err(|reason| HttpResponse::error(422, &reason))?
        }
        _ => data.into(),
    };
    Ok(SchemaData {
        kind,
        data: Bytes::from(data),
        properties,
    })
}

fn schema_json(found: &VersionedSchema) -> Value {
    let pairs = found.schema.properties.iter();
    let properties: Map<String, Value> = pairs
        .map(|(key, value)| (key.clone(), json!(value)))
        .collect();
    let data = &found.schema.data;
    let data = match kind_name(found.schema.kind) {
        "KEY_VALUE" => key_value::decode(data).unwrap_or_else(|| as_text(data)),
        _ => as_text(data),
    };
    json!({
        "version": found.version,
        "type": kind_name(found.schema.kind),
        "timestamp": found.stored_ms,
        "data": data,
        "properties": properties,
    })
}

fn as_text(data: &[u8]) -> String {
    String::from_utf8_lossy(data).into_owned()
}
