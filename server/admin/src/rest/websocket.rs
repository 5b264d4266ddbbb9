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
