//! Schemas. They are independent of the topic domain, so the paths omit it.

mod key_value;

use super::prelude::*;
use crate::policies::applied::applied_schema_strategy;
use axum::http::StatusCode;
use hulse_events::{
    AdminOp, ErrorCode, SchemaData, SchemaPurpose, SchemaRequest, VersionedSchema, schema_owner,
};
use hulse_model::{TopicName, paths};
use hulse_schema_registry::formats::Locator;
use hulse_schema_registry::registry::schema_id;
use hulse_schema_registry::{kind_name, kind_of};
use serde_json::{Value, json};
use std::collections::BTreeMap;

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    let may_read = OnTopic(TopicOp::GetMetadata);
    routes.under("/admin/v2/schemas/{tenant}/{namespace}/{topic}")
        .route(GET, "/schema", may_read, TopicOwner, latest)
        .route(GET, "/schema/{version}", may_read, TopicOwner, by_version)
        .route(GET, "/schemas", may_read, TopicOwner, all)
        .route(GET, "/metadata", may_read, TopicOwner, metadata)
        .route(POST, "/schema", OnTopic(TopicOp::Produce), TopicOwner, upload)
        .route(DELETE, "/schema", TenantAdmin, TopicOwner, delete)
        .route(POST, "/compatibility", TenantAdmin, TopicOwner, test_compatibility)
        .route(POST, "/version", may_read, TopicOwner, find_version);
}

#[derive(Default, Deserialize)]
struct PostSchemaPayload {
    r#type: Option<String>,
    schema: Option<String>,
    properties: Option<BTreeMap<String, Option<String>>>,
}

#[derive(Serialize)]
struct GetSchemaResponse {
    data: String,
    properties: Properties,
    timestamp: i64,
    r#type: &'static str,
    version: i64,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct GetAllVersionsSchemaResponse {
    get_schema_responses: Vec<GetSchemaResponse>,
}

/// -1 means that there is no such schema.
#[derive(Serialize)]
struct SchemaVersion {
    version: i64,
}

#[derive(Serialize)]
struct PostSchemaResponse {
    version: SchemaVersion,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct IsCompatibilityResponse {
    compatibility: bool,
    schema_compatibility_strategy: &'static str,
    /// Why the schema is incompatible. Pulsar has no such field.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
}

async fn latest(broker: BrokerFacade, Topic(topic): Topic) -> ApiResult<Json<GetSchemaResponse>> {
    get(&broker, &topic, None).await
}

/// Where each version is stored.
async fn metadata(broker: BrokerFacade, Topic(topic): Topic) -> ApiResult<JsonOrEmpty<Value>> {
    let owner = schema_owner(&topic).map_err(|error| ApiError::new(412, error.to_string()))?;
    let Some(stored) = broker
        .metadata_value(&paths::schema(&schema_id(&owner)))
        .await?
    else {
        return Ok(JsonOrEmpty(None));
    };
    let locator =
        Locator::decode(&stored).map_err(|error| ApiError::new(500, error.to_string()))?;
    let index = Vec::from_iter(
        locator
            .locations
            .iter()
            .map(|it| json!({"ledgerId": it.ledger, "entryId": it.entry, "version": it.version})),
    );
    Ok(JsonOrEmpty(Some(
        json!({"info": index.last(), "index": index}),
    )))
}

async fn by_version(
    broker: BrokerFacade,
    Topic(topic): Topic,
    target: Target,
) -> ApiResult<Json<GetSchemaResponse>> {
    let invalid = |error| ApiError::new(400, format!("invalid schema version: {error}"));
    let version = target.parameter("version").parse().map_err(invalid)?;
    get(&broker, &topic, Some(version)).await
}

async fn get(
    broker: &BrokerFacade,
    topic: &TopicName,
    version: Option<i64>,
) -> ApiResult<Json<GetSchemaResponse>> {
    let found = broker.schema(topic, SchemaRequest::Get { version }).await?;
    let found = found.ok_or_else(|| ApiError::new(404, "Schema not found"))?;
    Ok(Json(to_response(found)))
}

async fn all(
    broker: BrokerFacade,
    Topic(topic): Topic,
) -> ApiResult<Json<GetAllVersionsSchemaResponse>> {
    let all = broker.schemas(&topic).await?;
    Ok(Json(GetAllVersionsSchemaResponse {
        get_schema_responses: all.into_iter().map(to_response).collect(),
    }))
}

async fn upload(
    broker: BrokerFacade,
    Topic(topic): Topic,
    JsonBody(payload): JsonBody<Option<PostSchemaPayload>>,
) -> ApiResult<Json<PostSchemaResponse>> {
    let namespace = topic.namespace();
    let is_deleted: Option<bool> = broker.namespace_policy(namespace, "deleted").await?;
    if is_deleted == Some(true) {
        let text = format!("Namespace {namespace} is deleted");
        return Err(ApiError::new(404, text));
    }
    let request = SchemaRequest::Check {
        schema: to_schema(payload)?,
        purpose: SchemaPurpose::Register,
        strategy: Some(applied_schema_strategy(&broker, &topic).await?),
    };
    match broker.schema(&topic, request).await {
        Ok(Some(VersionedSchema { version, .. })) => Ok(Json(PostSchemaResponse {
            version: SchemaVersion { version },
        })),
        Ok(None) => Err(ApiError::new(500, "the schema was not stored")),
        Err(error) if !error.has_code(ErrorCode::IncompatibleSchema) => Err(error),
        Err(error) if error.reason().starts_with("Invalid") => Err(error.with_status(422)),
        Err(error) => Err(error.with_status(409)),
    }
}

async fn delete(
    broker: BrokerFacade,
    Topic(topic): Topic,
    Query(query): Query<ForceQuery>,
) -> ApiResult<Json<SchemaVersion>> {
    let force = query.force.is_true();
    if force {
        broker.check_not_held(&topic).await?;
    }
    let found = broker
        .schema(&topic, SchemaRequest::Delete { force })
        .await?;
    // A link to this topic would go on giving new messages the numbers of the deleted versions. The links
    // from it keep running, because only they still know what those versions stood for.
    let op = AdminOp::DisconnectLinkProducers;
    let owner = schema_owner(&topic).map_err(|error| ApiError::new(412, error.to_string()))?;
    match broker.execute_on_partitions(&owner, op).await {
        // During an upgrade, a partition's broker may not know this operation.
        Err(error) if error.has_code(ErrorCode::UnknownError) => {}
        Err(error) if !error.is_not_found() => return Err(error),
        _ => {}
    }
    let version = found.map_or(-1, |found| found.version);
    Ok(Json(SchemaVersion { version }))
}

async fn test_compatibility(
    broker: BrokerFacade,
    Topic(topic): Topic,
    JsonBody(payload): JsonBody<Option<PostSchemaPayload>>,
) -> ApiResult<(StatusCode, Json<IsCompatibilityResponse>)> {
    let schema = to_schema(payload)?;
    let strategy = applied_schema_strategy(&broker, &topic).await?;
    let request = SchemaRequest::Check {
        schema,
        purpose: SchemaPurpose::Test,
        strategy: Some(strategy),
    };
    let reason = match broker.schema(&topic, request).await {
        Ok(_) => None,
        Err(error) if error.has_code(ErrorCode::IncompatibleSchema) => {
            Some(error.reason().to_owned())
        }
        Err(error) => return Err(error),
    };
    let response = IsCompatibilityResponse {
        compatibility: reason.is_none(),
        schema_compatibility_strategy: strategy.name(),
        reason,
    };
    Ok((StatusCode::ACCEPTED, Json(response)))
}

async fn find_version(
    broker: BrokerFacade,
    Topic(topic): Topic,
    JsonBody(payload): JsonBody<Option<PostSchemaPayload>>,
) -> ApiResult<Json<SchemaVersion>> {
    let request = SchemaRequest::Check {
        schema: to_schema(payload)?,
        purpose: SchemaPurpose::Find,
        strategy: None,
    };
    let found = match broker.schema(&topic, request).await {
        Err(error) if error.has_code(ErrorCode::IncompatibleSchema) => None,
        found => found?,
    };
    let version = found.map_or(-1, |found| found.version);
    Ok(Json(SchemaVersion { version }))
}

fn to_schema(payload: Option<PostSchemaPayload>) -> ApiResult<SchemaData> {
    let payload = payload.unwrap_or_default();
    let name = payload.r#type.unwrap_or_default();
    let Some(kind) = kind_of(&name) else {
        let text = format!("missing or unknown schema type: {name:?}");
        return Err(ApiError::new(422, text));
    };
    let data = payload.schema.unwrap_or_default();
    let data = match kind_name(kind) {
        "KEY_VALUE" => key_value::encode(&data).map_err(|reason| ApiError::new(422, reason))?,
        _ => data.into_bytes(),
    };
    let properties = payload.properties.into_iter().flatten();
    let properties = properties.filter_map(|(key, value)| Some((key, value?)));
    Ok(SchemaData {
        kind,
        data: data.into(),
        properties: properties.collect(),
    })
}

fn to_response(found: VersionedSchema) -> GetSchemaResponse {
    let (name, data) = (kind_name(found.schema.kind), &found.schema.data);
    let key_value = (name == "KEY_VALUE").then(|| key_value::decode(data));
    let text = || String::from_utf8_lossy(data).into_owned();
    GetSchemaResponse {
        data: key_value.flatten().unwrap_or_else(text),
        properties: found.schema.properties.into_iter().collect(),
        timestamp: found.stored_ms,
        r#type: name,
        version: found.version,
    }
}
