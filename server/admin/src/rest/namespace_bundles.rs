//! Lists, unloads and splits a namespace's bundles, and lists their topics.

use super::prelude::*;
use crate::http::redirect;
use crate::ownership::{Owner, ServiceUnit};
use axum::http::Uri;
use hulse_load_manager::SplitAlgorithm;
use hulse_model::bundle::topic_hash;
use hulse_model::name::url_decode;
use hulse_model::{Bundle, NamespaceName, TopicName};
use serde_json::Value;
use std::collections::BTreeMap;

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    let may_get = OnNamespace(NamespaceOp::GetBundle);
    routes.under(NAMESPACE)
        .route(GET, "/bundles", may_get, AnyBroker, list)
        .route(PUT, "/unload", Superuser, AnyBroker, unload_all)
        .route(PUT, "/{bundle}/unload", Superuser, AnyBroker, unload)
        .route(PUT, "/{bundle}/split", Superuser, BundleOwner, split)
        .route(PUT, "/LARGEST/split", Superuser, AnyBroker, split_largest)
        .route(GET, "/{bundle}/topicHashPositions", ReadPolicy("PERSISTENCE"), AnyBroker, hash_positions);
    routes.under("/admin/v2/non-persistent/{tenant}/{namespace}")
        .route(GET, "/{bundle}", may_get, AnyBroker, non_persistent_topics);
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct UnloadQuery {
    destination_broker: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct SplitQuery {
    unload: Flag,
    split_algorithm_name: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct TopicHashPositions {
    namespace: String,
    bundle: String,
    topic_hash_positions: BTreeMap<String, u32>,
}

async fn list(
    broker: BrokerFacade,
    Namespace(namespace): Namespace,
) -> ApiResult<JsonOrEmpty<Value>> {
    let bundles = broker.namespace_policy(&namespace, "bundles").await;
    bundles.map(JsonOrEmpty)
}

async fn unload_all(broker: BrokerFacade, Namespace(namespace): Namespace) -> ApiResult<Empty> {
    broker.unload_namespace(namespace).await?;
    Ok(Empty::NoContent)
}

async fn unload(
    broker: BrokerFacade,
    Namespace(namespace): Namespace,
    target: Target,
    Query(query): Query<UnloadQuery>,
) -> ApiResult<Empty> {
    let bundle = broker
        .bundle(&namespace, target.parameter("bundle"))
        .await?;
    // Expectation: older tools name a broker by its HTTP URL.
    let id = query.destination_broker.trim();
    let id = id.split_once("://").map_or(id, |(_, id)| id);
    broker
        .unload_bundle(bundle, Some(id).filter(|id| !id.is_empty()))
        .await?;
    Ok(Empty::NoContent)
}

async fn split(
    broker: BrokerFacade,
    Namespace(namespace): Namespace,
    target: Target,
    Query(query): Query<SplitQuery>,
    JsonBody(positions): JsonBody<Option<Vec<i64>>>,
) -> ApiResult<Empty> {
    let bundle = broker
        .bundle(&namespace, target.parameter("bundle"))
        .await?;
    split_locally(&broker, bundle, query, positions).await
}

/// Splits the bundle with the most topics.
async fn split_largest(
    api: Api,
    Namespace(namespace): Namespace,
    over_tls: redirect::OverTls,
    uri: Uri,
    Query(query): Query<SplitQuery>,
    JsonBody(positions): JsonBody<Option<Vec<i64>>>,
) -> ApiResult<Response> {
    let bundle = largest(&api.broker, &namespace).await?;
    let range = bundle.range.to_string();
    let owner = api
        .ownership
        .owner_of(ServiceUnit::Bundle(&namespace, &range), false);
    let Owner::Remote {
        urls,
        authoritative,
    } = owner.await?
    else {
        return Ok(split_locally(&api.broker, bundle, query, positions)
            .await?
            .into_response());
    };
    let (namespace, _) = uri.path().rsplit_once("LARGEST").unwrap_or_default();
    let named = format!(
        "{namespace}{range}/split?{}",
        uri.query().unwrap_or_default()
    );
    redirect::to(
        &urls,
        over_tls,
        &named.parse().unwrap_or(uri),
        authoritative,
    )
}

async fn largest(broker: &BrokerFacade, namespace: &NamespaceName) -> ApiResult<Bundle> {
    let bundles = broker.bundles(namespace).await?;
    let mut counts: BTreeMap<Bundle, usize> = BTreeMap::new();
    let names = broker.persistent_topics(namespace, false).await?;
    for topic in names.iter().filter_map(|name| TopicName::parse(name).ok()) {
        *counts.entry(bundles.bundle_of(&topic)).or_default() += 1;
    }
    let largest = counts.into_iter().max_by_key(|(_, count)| *count);
    let largest = largest.map(|(bundle, _)| bundle);
    largest.ok_or_else(|| ApiError::new(404, "Bundle range LARGEST not found"))
}

async fn split_locally(
    broker: &BrokerFacade,
    bundle: Bundle,
    query: SplitQuery,
    positions: Option<Vec<i64>>,
) -> ApiResult<Empty> {
    let name = query.split_algorithm_name.trim();
    let algorithm = SplitAlgorithm::parse(name);
    if algorithm.is_none() && !name.is_empty() {
        let all = SplitAlgorithm::ALL.map(SplitAlgorithm::name).join(", ");
        let text = format!(
            "Unsupported namespace bundle split algorithm, supported algorithms are [{all}]"
        );
        return Err(ApiError::new(412, text));
    }
    let positions = positions.unwrap_or_default();
    if algorithm == Some(SplitAlgorithm::SpecifiedPositionsDivide) && positions.is_empty() {
        let text =
            "With specified_positions_divide split algorithm, splitBoundaries must not be empty";
        return Err(ApiError::new(412, text));
    }
    // Pulsar ignores positions outside the bundle.
    let positions = positions
        .into_iter()
        .filter_map(|at| u32::try_from(at).ok());
    broker
        .split_bundle(
            bundle,
            algorithm,
            positions.collect(),
            query.unload.is_true(),
        )
        .await?;
    Ok(Empty::NoContent)
}

/// `?topics=` may be repeated. The name of a partitioned topic selects its partitions.
async fn hash_positions(
    broker: BrokerFacade,
    Namespace(namespace): Namespace,
    target: Target,
    QueryPairs(query): QueryPairs,
) -> ApiResult<Json<TopicHashPositions>> {
    let bundle = broker
        .bundle(&namespace, target.parameter("bundle"))
        .await?;
    let mut wanted = Vec::new();
    for (_, name) in query.into_iter().filter(|(key, _)| key == "topics") {
        // Expectation: the Java client encodes these names twice.
        let topic = TopicName::parse(&url_decode(&name).unwrap_or(name));
        wanted.push(topic.map_err(|error| ApiError::new(412, error.to_string()))?);
    }
    let is_wanted = |topic: &TopicName| {
        wanted.is_empty()
            || wanted
                .iter()
                .any(|one| one == topic || one.as_str() == topic.base())
    };
    let mut names = broker.topics_of(&bundle).await?;
    names.retain(|name| TopicName::parse(name).is_ok_and(|topic| is_wanted(&topic)));
    let positions = names.iter().map(|name| (name.clone(), topic_hash(name)));
    Ok(Json(TopicHashPositions {
        namespace: namespace.to_string(),
        bundle: bundle.range.to_string(),
        topic_hash_positions: positions.collect(),
    }))
}

async fn non_persistent_topics(
    broker: BrokerFacade,
    Namespace(namespace): Namespace,
    target: Target,
) -> ApiResult<Json<Vec<String>>> {
    let bundle = broker
        .bundle(&namespace, target.parameter("bundle"))
        .await?;
    let mut names = broker.non_persistent_topics(&namespace).await?;
    names.retain(|name| bundle.range.contains(topic_hash(name)));
    Ok(Json(names))
}
