//! `GET /hulse/history[/TENANT/NAMESPACE | /TOPIC]`: the last hour of rates and lag, from all brokers.
//! This is a Hulse extension.

use super::prelude::*;
use crate::overview::history::{INTERVAL_MILLIS, Scope, Series};

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under("/hulse/history")
        .route(GET, "", Superuser, AnyBroker, history)
        .route(GET, "/{tenant}/{namespace}", OnNamespace(NamespaceOp::GetTopics), AnyBroker, history)
        .route(GET, "/{topic-domain}/{tenant}/{namespace}/{topic}", OnTopic(TopicOp::GetStats), AnyBroker, history);
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct HistoryResponse {
    interval_seconds: u64,
    now: u64,
    /// The brokers that have not answered, and whose topics the sums lack.
    missing_brokers: usize,
    #[serde(flatten)]
    series: Series,
}

async fn history(api: Api, caller: Caller, target: Target) -> ApiResult<Json<HistoryResponse>> {
    if let Some(namespace) = target.namespace() {
        api.broker.bundles(namespace).await?;
    }
    let scope = match (target.topic(), target.namespace()) {
        (Some(topic), _) => Scope::Topic(topic.to_string()),
        (None, Some(namespace)) => Scope::Namespace(namespace.to_string()),
        (None, None) => Scope::Total,
    };
    let limiter = (api.overview_limiter).of(caller.principal().role().unwrap_or_default());
    let _permit = limiter.acquire().await?;
    let (series, missing_brokers) = api.broker.history_of_all(&scope).await?;
    Ok(Json(HistoryResponse {
        interval_seconds: INTERVAL_MILLIS / 1000,
        now: api.broker.now().wall.0,
        missing_brokers,
        series,
    }))
}
