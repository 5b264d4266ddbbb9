//! The console's files, and what it needs beyond Pulsar's API. These are Hulse
//! extensions.

use super::prelude::*;
use crate::catalog::Entry;
use axum::response::Redirect;
use hulse_broker::authorization::Access;
use hulse_model::TopicName;
use hulse_model::paths::cluster::BROKERS;
use hulse_model::paths::ledgers::{
    COOKIES, READ_ONLY_NAME, ROOT, read_only_bookies, writable_bookies,
};
use hulse_session::Principal;
use serde_json::{Map, Value, json};

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under("/")
        .route(GET, "", Public, AnyBroker, root);
    routes.under("/ui")
        .route(GET, "", Public, AnyBroker, file)
        .route(GET, "/{file}", Public, AnyBroker, file);
    routes.under("/hulse")
        .route(GET, "/identity", Authenticated, AnyBroker, identity)
        .route(GET, "/policies", Authenticated, AnyBroker, policies)
        .route(GET, "/cluster", Superuser, AnyBroker, cluster);
}

/// The location is relative, for a reverse proxy's prefix.
async fn root() -> Redirect {
    Redirect::temporary("ui/")
}

/// The policy table. As with the broker's settings, only a superuser gets the defaults.
async fn policies(broker: BrokerFacade, caller: Caller) -> Json<Value> {
    let is_superuser = (broker.authorization()).check(caller.principal(), Access::Superuser);
    let current = broker.current_settings();
    let settings = is_superuser.map(|()| Value::from_iter(current.configuration.iter().cloned()));
    let settings = settings.ok();
    Json(
        Entry::all()
            .map(|it| it.to_json(settings.as_ref()))
            .collect(),
    )
}

async fn file(target: Target) -> ApiResult<Response> {
    let found = hulse_console::file(target.parameter("file"));
    let file = found.ok_or_else(|| ApiError::new(404, "the console has no such file"))?;
    Ok((file.headers(), file.bytes).into_response())
}

#[derive(Deserialize)]
struct IdentityQuery {
    topic: Option<String>,
}

/// Pulsar lists tenants only for superusers, so other roles have no way to find theirs.
async fn identity(
    broker: BrokerFacade,
    caller: Caller,
    Query(query): Query<IdentityQuery>,
) -> ApiResult<Json<Value>> {
    let topic = query.topic.as_deref().map(TopicName::parse).transpose();
    let topic = topic.map_err(|error| ApiError::new(400, error.to_string()))?;
    let (authorization, principal) = (broker.authorization(), caller.principal());
    let is_superuser = authorization.check(principal, Access::Superuser).is_ok();
    let (tenants, namespaces) = match is_superuser {
        true => Default::default(),
        false => authorization.accessible(principal),
    };
    let role = match principal {
        Principal::Anonymous => None,
        Principal::Role(role) | Principal::Proxied { original: role, .. } => Some(role),
    };
    Ok(Json(json!({
        "role": role,
        "superuser": is_superuser,
        "tenants": tenants,
        "namespaces": namespaces,
        "cluster": broker.settings().cluster,
        "standalone": broker.cluster().is_none(),
        "version": broker.settings().version,
        "mayProduce": topic.map(|it| authorization.check(principal, Access::Produce(&it)).is_ok()),
    })))
}

async fn cluster(broker: BrokerFacade) -> ApiResult<Json<Value>> {
    let Some(cluster) = broker.cluster() else {
        return Err(ApiError::new(404, "this broker is not part of a cluster"));
    };
    let snapshot = cluster.snapshot().await?;
    let mut brokers = Map::new();
    for (id, report) in broker.metadata_children(BROKERS).await? {
        brokers.insert(id, serde_json::from_slice(&report).unwrap_or_default());
    }
    // Its own report is newer than the stored one.
    brokers.insert(broker.id().to_owned(), snapshot.load_report);
    let owners = snapshot.owners.into_iter();
    let bundles = Map::from_iter(owners.map(|(bundle, id)| (bundle.to_string(), id.into())));
    let mut bookies = Map::new();
    // A later state replaces an earlier one.
    for (parent, state) in [
        (COOKIES.to_owned(), "down"),
        (writable_bookies(ROOT), "writable"),
        (read_only_bookies(ROOT), "read-only"),
    ] {
        for (id, _) in broker.metadata_children(&parent).await? {
            bookies.insert(id, state.into());
        }
    }
    bookies.remove(READ_ONLY_NAME);
    Ok(Json(json!({
        "leader": snapshot.leader.map(|leader| leader.id.clone()),
        "brokers": brokers,
        "bundles": bundles,
        "bookies": bookies,
    })))
}
