//! Builds axum's router from the declared routes. Every request is authorized and checked for
//! ownership here, before its handler runs.

use super::bodies::{Standing, sender};
use super::caller::{connection_of, principal_of};
use super::connections::AdmittedRequest;
use super::error::{ApiError, ApiResult};
use super::fair_share::Account;
use super::redirect;
use super::response_memory::ResponseMemory;
use super::route::Route;
use super::target::Target;
use crate::Api;
use crate::authorization::Permission;
use crate::ownership::{Owner, RunsOn, ServiceUnit};
use crate::rest::websocket;
use axum::body::Body;
use axum::extract::Request;
use axum::http::header::ALLOW;
use axum::http::{Extensions, Method, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, any};
use axum::{Extension, Router};
use hulse_broker::authorization::Access;
use hulse_session::Principal;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// How long a request waits for permissions that another broker has just changed.
const PERMISSIONS_TIMEOUT: Duration = Duration::from_secs(1);

/// Uses one router per method, so that a fixed segment in another method's path does not hide a
/// name: `PUT …/partitioned` creates the topic `partitioned`.
pub fn build(routes: Vec<Route>, api: &Api) -> MethodRouter {
    let routes: Arc<[Arc<Route>]> = routes.into_iter().map(Arc::new).collect();
    let (all, shared) = (Arc::clone(&routes), api.clone());
    let unmatched = move |request: Request| async move {
        let principal = principal_of(request.extensions());
        let standing = standing(&shared, &principal, None);
        let account = account(&principal, standing, None, false);
        let _admitted = admit(&shared, request.extensions(), &account).await?;
        // A client that is still sending would miss the response.
        let (request, _held) = shared.bodies.read(request, standing).await?;
        let head = request.into_parts().0;
        websocket::check_path(&shared, head.uri.path())?;
        ApiResult::Ok(unmatched(&all, head.method, head.uri))
    };
    let router_of = |method: Method| -> Router {
        let mut router = Router::new().fallback(unmatched.clone());
        for route in routes.iter().filter(|route| route.method == method) {
            let (shared, api) = (Arc::clone(route), api.clone());
            let handler = move |request: Request| dispatch(shared, api, request);
            router = router.route(&route.path, any(handler));
        }
        router.with_state(())
    };
    MethodRouter::new()
        .get_service(router_of(Method::GET))
        .put_service(router_of(Method::PUT))
        .post_service(router_of(Method::POST))
        .delete_service(router_of(Method::DELETE))
        .fallback(unmatched)
}

async fn dispatch(route: Arc<Route>, api: Api, request: Request) -> Response {
    let principal = principal_of(request.extensions());
    let response = check_and_handle(&route, api, &principal, request).await;
    // The extension is for the request log.
    (Extension(principal), response).into_response()
}

async fn check_and_handle(
    route: &Route,
    api: Api,
    principal: &Principal,
    request: Request,
) -> ApiResult<Response> {
    let target = Target::parse(&route.path, request.uri().path());
    let required = Some(route.permission).zip(target.as_ref().ok());
    let standing = standing(&api, principal, required);
    let tenant = target.as_ref().ok().and_then(Target::tenant);
    let account = account(principal, standing, tenant, route.is_urgent);
    let _admitted = admit(&api, request.extensions(), &account).await?;
    let (mut request, _held) = api.bodies.read(request, standing).await?;
    websocket::check_path(&api, request.uri().path())?;
    let target = target?;
    let changes = api.broker.authorization().changes();
    if !changes.is_settled() {
        _ = timeout(PERMISSIONS_TIMEOUT, changes.settled()).await;
    }
    api.authorizer
        .authorize(principal, route.permission, &target)?;
    let authoritative = redirect::is_authoritative(request.uri());
    let runs_on = match route.runs_on {
        RunsOn::TopicOwner if redirect::is_declined(request.headers()) => RunsOn::ServingCluster,
        declared => declared,
    };
    let owner = owner(&api, runs_on, &target, authoritative).await?;
    if let Owner::Remote {
        urls,
        authoritative,
    } = owner
    {
        let over_tls = redirect::OverTls::of(request.extensions());
        return redirect::to(&urls, over_tls, request.uri(), authoritative);
    }
    request.extensions_mut().insert(target);
    let memory = ResponseMemory::new(&api.shares.response_memory, account);
    request.extensions_mut().insert(memory.clone());
    if route.method != Method::GET {
        // A change must be neither repeated, nor denied after it has been made.
        return Ok((route.handler)(request, api).await);
    }
    let head = request.into_parts().0;
    let build = || {
        (route.handler)(
            Request::from_parts(head.clone(), Body::empty()),
            api.clone(),
        )
    };
    memory.build_within_share(build).await
}

/// Each role has its own share. Without authentication, the tenant in the path stands in for it.
fn account(
    principal: &Principal,
    standing: Standing,
    tenant: Option<&str>,
    is_urgent: bool,
) -> Account {
    let role = match principal {
        // Any role can claim to be a proxy, and would get a share for each name that it invents.
        Principal::Proxied { proxy, .. } if standing == Standing::Unproven => Some(proxy.clone()),
        _ => sender(principal.clone()),
    };
    let is_superuser = role.is_some() && standing == Standing::Superuser;
    let name = role.as_deref().or(tenant).unwrap_or_default();
    // A caller's probes and lookups do not wait behind its own other requests.
    let kind = if is_urgent { "urgent" } else { "ordinary" };
    Account {
        name: format!("{kind} {name}"),
        may_use_reserve: is_urgent || is_superuser,
    }
}

async fn admit(api: &Api, request: &Extensions, account: &Account) -> ApiResult<AdmittedRequest> {
    let connection = connection_of(request)?;
    connection.admit(&api.shares.requests, account).await
}

/// Only chooses the request's shares. It is authorized once its body has arrived.
fn standing(api: &Api, principal: &Principal, required: Option<(Permission, &Target)>) -> Standing {
    use Permission::{AdminOfNamedTenant, Authenticated, Public, ReadMetrics};
    let as_superuser = api
        .broker
        .authorization()
        .check(principal, Access::Superuser);
    match required {
        _ if as_superuser.is_ok() => Standing::Superuser,
        None | Some((Public | Authenticated | ReadMetrics | AdminOfNamedTenant, _)) => {
            Standing::Unproven
        }
        Some((permission, target)) => {
            let checked = api.authorizer.authorize(principal, permission, target);
            checked.map_or(Standing::Unproven, |()| Standing::Permitted)
        }
    }
}

async fn owner(
    api: &Api,
    runs_on: RunsOn,
    target: &Target,
    authoritative: bool,
) -> ApiResult<Owner> {
    let unit = match runs_on {
        RunsOn::AnyBroker => return Ok(Owner::Local),
        RunsOn::ServingCluster => target.topic().map(ServiceUnit::ClusterOf),
        RunsOn::TopicOwner => target.topic().map(ServiceUnit::Topic),
        RunsOn::BundleOwner => {
            let bundle = target.namespace().zip(target.bundle());
            bundle.map(|(namespace, range)| ServiceUnit::Bundle(namespace, range))
        }
    };
    let unit = unit.ok_or_else(|| ApiError::new(500, "the path names no topic or bundle"))?;
    api.ownership.owner_of(unit, authoritative).await
}

/// Answers 405 if the path is served with other methods.
fn unmatched(routes: &[Arc<Route>], method: Method, uri: Uri) -> Response {
    let path = uri.path();
    let same_path = routes.iter().filter(|route| matches(&route.path, path));
    let allowed: BTreeSet<&str> = same_path.map(|route| route.method.as_str()).collect();
    if allowed.is_empty() {
        let error = missing_last_part(routes, &method, path);
        return error
            .unwrap_or_else(|| not_served(method, uri))
            .into_response();
    }
    let allowed = Vec::from_iter(allowed).join(", ");
    let reason = format!("Method Not Allowed: {path} takes {allowed}, not {method}");
    ([(ALLOW, allowed)], ApiError::new(405, reason)).into_response()
}

/// A path that ends in an empty name must not be taken for a route that is not implemented.
fn missing_last_part(routes: &[Arc<Route>], method: &Method, path: &str) -> Option<ApiError> {
    let name = routes.iter().find_map(|route| {
        let (before, last) = route.path.rsplit_once('/')?;
        (route.method == method && last.starts_with('{') && matches(before, path)).then_some(last)
    })?;
    let text = format!("{path} lacks its last part, {name}");
    Some(ApiError::new(404, text))
}

fn matches(template: &str, path: &str) -> bool {
    let (patterns, segments) = (template.split('/'), path.split('/'));
    let fits = |(pattern, segment): (&str, &str)| {
        pattern == segment || pattern.starts_with('{') && !segment.is_empty()
    };
    patterns.clone().count() == segments.clone().count() && patterns.zip(segments).all(fits)
}

/// The answer for a route that is not implemented.
fn not_served(method: Method, uri: Uri) -> ApiError {
    let path = uri.path();
    match method {
        _ if path.starts_with("/admin/v2/scalable/") => ApiError::new(
            501,
            "Scalable topics (topic://) cannot be created, migrated, split or merged on this broker; the v5 client API works on regular topics",
        ),
        Method::GET | Method::HEAD => {
            ApiError::new(404, format!("{path} is not served by this broker"))
        }
        _ => ApiError::new(
            501,
            format!("{method} {path} is not served by this broker yet"),
        ),
    }
}
