//! `GET /hulse/overview[/TENANT/NAMESPACE]`: the data of `hulse top` and the console's overview,
//! from all brokers. This is a Hulse extension. A request takes a second to measure rates.

use super::prelude::*;
use crate::overview::{Overview, STALLED_AFTER, Selection, Sort};
use hulse_broker::authorization::Access;
use hulse_model::TopicName;

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under("/hulse/overview")
        .route(GET, "", Superuser, AnyBroker, overview)
        // Whoever may list a namespace's topics may read the stats of each.
        .route(GET, "/{tenant}/{namespace}", OnNamespace(NamespaceOp::GetTopics), AnyBroker, overview);
}

/// The overviews that one role gets at a time.
pub const REQUESTS_PER_ROLE_MAX: usize = 8;

const ROWS_DEFAULT: u64 = 20;
const ROWS_MAX: u64 = 500;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct OverviewQuery {
    topics: Option<String>,
    subscriptions: Option<String>,
    connections: Option<String>,
    producers: Option<String>,
    filter: String,
    limit: Option<String>,
    stalled_after: Option<String>,
}

/// Parses the parameter `stalledAfter`.
pub(super) fn stalled_after(text: Option<&str>) -> ApiResult<u64> {
    let invalid = |_| ApiError::new(400, "stalledAfter must be a number of seconds");
    text.map_or(Ok(STALLED_AFTER), str::parse).map_err(invalid)
}

fn order(name: Option<String>) -> ApiResult<Option<Sort>> {
    let invalid = |error| ApiError::new(400, format!("invalid order: {error}"));
    serde_json::from_value(name.into()).map_err(invalid)
}

async fn overview(
    api: Api,
    caller: Caller,
    target: Target,
    Query(query): Query<OverviewQuery>,
) -> ApiResult<Json<Overview>> {
    let limit = query.limit.as_deref().map_or(Ok(ROWS_DEFAULT), str::parse);
    let Ok(limit @ 1..=ROWS_MAX) = limit else {
        let text = format!("limit must be from 1 to {ROWS_MAX}");
        return Err(ApiError::new(400, text));
    };
    let (broker, namespace) = (&api.broker, target.namespace());
    if let Some(namespace) = namespace {
        broker.bundles(namespace).await?;
    }
    let selection = Selection {
        namespace: namespace.map(ToString::to_string),
        topics: order(query.topics)?,
        subscriptions: order(query.subscriptions)?,
        connections: order(query.connections)?,
        producers: order(query.producers)?,
        filter: query.filter.to_lowercase(),
        stalled_after_seconds: stalled_after(query.stalled_after.as_deref())?,
    };
    let limiter = (api.overview_limiter).of(caller.principal().role().unwrap_or_default());
    let _permit = limiter.acquire().await?;
    let storage_problems = async {
        match namespace {
            Some(_) => Vec::new(),
            None => broker.storage_problems(true).await,
        }
    };
    let (overview, problems) = tokio::join!(broker.overview(&selection), storage_problems);
    let mut overview = overview?;
    let problems = problems.into_iter().flat_map(serde_json::from_value);
    overview.problems.extend(problems);
    if namespace.is_none() {
        overview.problems.extend(broker.self_check().problems());
    }
    // The route's permission does not cover a dead-letter topic in another namespace.
    let is_visible = |topic: &TopicName| {
        if namespace.is_none_or(|it| it == topic.namespace()) {
            return true;
        }
        let access = Access::Lookup(topic);
        broker
            .authorization()
            .check(caller.principal(), access)
            .is_ok()
    };
    overview.attribute_dead_letters(&selection, is_visible);
    overview.keep_first(&selection, limit as usize);
    Ok(Json(overview))
}
