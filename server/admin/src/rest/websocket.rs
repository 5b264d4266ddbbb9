//! Pulsar's WebSocket API. The gateway opens each topic as the caller, which checks the permission
//! and follows its revocation.

use super::prelude::*;
use crate::http::upgrade::WebSocketUpgrade;
use hulse_gateway::{Caller, Parameters, Source};

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under("/ws/v2/producer/{domain}/{tenant}/{namespace}/{topic}")
        .route(GET, "", Authenticated, AnyBroker, produce);
    routes.under("/ws/v2/consumer/{domain}/{tenant}/{namespace}/{topic}")
        .route(GET, "/{subName}", Authenticated, AnyBroker, consume);
    routes.under("/ws/v2/reader/{domain}/{tenant}/{namespace}/{topic}")
        .route(GET, "", Authenticated, AnyBroker, consume);
    routes.under("/ws/v3/consumer")
        .route(GET, "/{subName}", Authenticated, AnyBroker, consume);
}

/// The parts that follow each prefix.
const PATHS: [(&str, &str); 4] = [
    ("/ws/v2/producer", "DOMAIN/TENANT/NAMESPACE/TOPIC"),
    (
        "/ws/v2/consumer",
        "DOMAIN/TENANT/NAMESPACE/TOPIC/SUBSCRIPTION",
    ),
    ("/ws/v2/reader", "DOMAIN/TENANT/NAMESPACE/TOPIC"),
    ("/ws/v3/consumer", "SUBSCRIPTION"),
];

/// Refuses a WebSocket's path that lacks a part. A 404 would say that the topic does not exist.
pub fn check_path(api: &Api, path: &str) -> ApiResult<()> {
    let found = PATHS.iter().find_map(|(prefix, form)| {
        let mut given = path.strip_prefix(prefix)?.split('/');
        (given.next() == Some("")).then_some((prefix, form, given))
    });
    let Some((prefix, form, mut given)) = found else {
        return Ok(());
    };
    if !api.broker.settings().websocket.is_enabled {
        return Ok(());
    }
    let invalid = |cause: &str| {
        let text = format!("{cause}: the path must be {prefix}/{form}");
        Err(ApiError::new(400, text))
    };
    for name in form.split('/') {
        let part = given.next().unwrap_or_default();
        if part.is_empty() {
            return invalid(&format!("{name} is missing"));
        }
        if name == "DOMAIN" && !["persistent", "non-persistent"].contains(&part) {
            return invalid("DOMAIN is neither persistent nor non-persistent");
        }
    }
    match given.next() {
        Some(_) => invalid("there are too many parts"),
        None => Ok(()),
    }
}

async fn produce(
    api: Api,
    upgrade: WebSocketUpgrade,
    caller: Caller,
    Topic(topic): Topic,
    QueryPairs(query): QueryPairs,
) -> ApiResult<Response> {
    let query = Parameters(query);
    Ok(upgrade.accept(api.gateway.open_producer(caller, &topic, &query).await?))
}

async fn consume(
    api: Api,
    upgrade: WebSocketUpgrade,
    caller: Caller,
    target: Target,
    QueryPairs(query): QueryPairs,
) -> ApiResult<Response> {
    let source = match (
        target.topic().cloned(),
        target.subscription().map(str::to_owned),
    ) {
        (Some(topic), Some(name)) => Source::Topic(topic, name),
        (Some(topic), None) => Source::Reader(topic),
        (None, name) => Source::Topics(name.unwrap_or_default()),
    };
    let query = Parameters(query);
    Ok(upgrade.accept(api.gateway.open_consumer(caller, source, &query).await?))
}
