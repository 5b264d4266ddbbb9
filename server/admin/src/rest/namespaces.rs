//! Lists, creates, migrates and deletes namespaces, and lists their topics.

use super::prelude::*;
use crate::http::redirect;
use crate::policies::{is_enforced, normalize_initial_policies, warn_unenforced};
use crate::workflows::Sharing;
use axum::http::Uri;
use axum::response::{IntoResponse, Response};
use hulse_broker::handle::Urls;
use hulse_resources::{clusters, is_default, namespaces, policies};
use serde_json::Value;

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under("/admin/v2/namespaces/{tenant}")
        .route(GET, "", TenantAdmin, AnyBroker, list);
    routes.under(NAMESPACE)
        .route(GET, "", ReadPolicy("ALL"), AnyBroker, policies)
        .route(PUT, "", TenantAdmin, AnyBroker, create)
        .route(DELETE, "", TenantAdmin, AnyBroker, delete)
        .route(GET, "/topics", OnNamespace(NamespaceOp::GetTopics), AnyBroker, topics)
        .route(POST, "/migration", Superuser, AnyBroker, set_migrated);
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct TopicsQuery {
    mode: String,
    include_system_topic: Flag,
}

async fn list(broker: BrokerFacade, target: Target) -> ApiResult<Json<Vec<String>>> {
    let names = broker.read_metadata(|view| namespaces::list(view, target.parameter("tenant")));
    names.await.map(Json)
}

async fn policies(broker: BrokerFacade, Namespace(namespace): Namespace) -> ApiResult<Json<Value>> {
    broker.namespace_policies(&namespace).await.map(Json)
}

async fn create(
    broker: BrokerFacade,
    Namespace(namespace): Namespace,
    JsonBody(policies): JsonBody<Value>,
) -> ApiResult<Warned<Empty>> {
    let settings = &broker.current_settings();
    let max = settings.partitions_per_topic_max;
    let policies = normalize_initial_policies(&namespace, policies, max)?;
    // Expectation: pulsar-admin sends every policy, including those with default values.
    let given = policies.as_object().into_iter().flatten();
    let unenforced =
        given.filter(|(field, value)| !is_enforced(settings, field) && !is_default(field, value));
    let unenforced: Vec<&str> = unenforced.map(|(field, _)| field.as_str()).collect();
    let warning = warn_unenforced(&namespace, &unenforced);
    let (cluster, bundles) = (&settings.cluster, settings.namespace_bundles);
    let update = broker.update_metadata(|view| {
        namespaces::create(view, &namespace, Some(&policies), cluster, bundles)
    });
    Ok(Warned(update.await?, warning))
}

async fn delete(
    api: Api,
    Namespace(namespace): Namespace,
    Query(query): Query<ForceQuery>,
    over_tls: redirect::OverTls,
    uri: Uri,
) -> ApiResult<Response> {
    // Only the cluster that has its topics can tell whether it is empty.
    if let Ok(Sharing::Foreign(mut clusters)) = api.broker.sharing(&namespace).await
        && let Some(cluster) = clusters.pop_first()
        && clusters.is_empty()
    {
        let record = api
            .broker
            .read_metadata(|view| clusters::get(view, &cluster))
            .await?;
        let url = |field| record[field].as_str().map(str::to_owned);
        let urls = Urls {
            plain: url("serviceUrl"),
            tls: url("serviceUrlTls"),
        };
        return redirect::to(&urls, over_tls, &uri, false);
    }
    let force = query.force.is_true();
    api.workflows.delete_namespace(&namespace, force).await?;
    Ok(Empty::NoContent.into_response())
}

async fn topics(
    broker: BrokerFacade,
    Namespace(namespace): Namespace,
    memory: ResponseMemory,
    Query(query): Query<TopicsQuery>,
) -> ApiResult<Json<Vec<String>>> {
    memory.reserve_for_topic_list().await?;
    let mode = query.mode.to_ascii_uppercase();
    let mut names = Vec::new();
    if mode == "NON_PERSISTENT" || mode == "ALL" {
        names = broker.non_persistent_topics(&namespace).await?;
    }
    if mode != "NON_PERSISTENT" {
        let with_system = query.include_system_topic.is_true();
        names.extend(broker.persistent_topics(&namespace, with_system).await?);
    }
    Ok(Json(names))
}

/// Pulsar stores `migrated` in the namespace's local policies but returns it with the others.
async fn set_migrated(
    broker: BrokerFacade,
    Namespace(namespace): Namespace,
    JsonBody(migrated): JsonBody<bool>,
) -> ApiResult<Empty> {
    broker
        .update_metadata(|view| policies::set(view, &namespace, "migrated", &migrated.into()))
        .await
}
