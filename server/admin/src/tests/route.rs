//! Tests that run over all declared routes.

use crate::Target;
use crate::authorization::{AllowAll, Authorizer, Permission};
use crate::http::error::{ApiError, ApiResult};
use crate::http::route::Route;
use crate::ownership::{Owner, OwnerLookup, Ownership, RunsOn, ServiceUnit};
use crate::rest::routes;
use hulse_broker::{Broker, BrokerSettings};
use hulse_session::Principal;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Replaces each `{parameter}` of a path.
fn fill(path: &str, value: impl Fn(&str) -> &str) -> String {
    let segments = path.split('/');
    let segments = segments.map(|one| {
        if one.starts_with('{') {
            value(one)
        } else {
            one
        }
    });
    segments.collect::<Vec<&str>>().join("/")
}

/// The status and note of each documented route, by method and path without parameter names.
fn documented() -> BTreeMap<(String, String), (String, String)> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/status/routes.tsv");
    let table = std::fs::read_to_string(path).unwrap();
    let rows = table.lines().skip(1).map(|line| {
        let cells: Vec<String> = line.split('\t').map(str::to_owned).collect();
        let [method, path, status, note] = cells.try_into().unwrap();
        ((method, fill(&path, |_| "{}")), (status, note))
    });
    rows.collect()
}

/// A route that is "not yet" supported may be declared only to refuse it with a specific reason.
#[test]
fn status_table_lists_exactly_the_declared_routes() {
    let mut documented = documented();
    let mut wrong = Vec::new();
    for Route { method, path, .. } in routes() {
        match documented.remove(&(method.to_string(), fill(&path, |_| "{}"))) {
            Some((status, note)) if status != "not yet" || note.starts_with("refused") => {}
            row => wrong.push(format!(
                "{method} {path} is declared, but its row is {row:?}"
            )),
        }
    }
    documented.retain(|_, (status, _)| status != "not yet");
    wrong.extend(
        documented
            .keys()
            .map(|key| format!("{key:?} is not declared")),
    );
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

async fn start(
    folder: &Path,
    authorizer: Arc<dyn Authorizer>,
    ownership: Option<Arc<dyn Ownership>>,
) -> Broker {
    let settings = BrokerSettings {
        data_directory: folder.to_owned(),
        bind_address: "127.0.0.1".to_owned(),
        binary_port: 0,
        web_port: 0,
        ..BrokerSettings::default()
    };
    let broker = Broker::start(settings, async |broker, listener| {
        crate::start_api(broker, listener, authorizer, ownership, None).await;
    });
    broker.await.unwrap()
}

/// Calls a route on a namespace that does not exist. Returns the path and the raw response.
async fn call(broker: &Broker, route: &Route) -> (String, String) {
    let path = fill(&route.path, |parameter| match parameter {
        "{topic-domain}" => "persistent",
        _ => "1",
    });
    let response = send(broker, route.method.as_str(), &path).await;
    (path, response)
}

async fn send(broker: &Broker, method: &str, path: &str) -> String {
    let mut socket = TcpStream::connect(broker.web_address()).await.unwrap();
    let request = format!("{method} {path}?a=b HTTP/1.0\r\n\r\n");
    socket.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    socket.read_to_string(&mut response).await.unwrap();
    response
}

struct DenyAll;

impl Authorizer for DenyAll {
    fn authorize(&self, _: &Principal, permission: Permission, target: &Target) -> ApiResult<()> {
        let has_target = match permission {
            Permission::Public
            | Permission::ReadMetrics
            | Permission::Authenticated
            | Permission::AdminOfNamedTenant
            | Permission::Superuser => true,
            Permission::TenantAdmin => target.tenant().is_some(),
            Permission::OnTopic(_) => target.topic().is_some(),
            _ => target.namespace().is_some(),
        };
        Err(ApiError::new(
            403,
            format!("{permission:?} {has_target}").replace('"', ""),
        ))
    }
}

#[tokio::test]
async fn every_route_is_authorized_with_its_permission_and_target() {
    let folder = tempfile::tempdir().unwrap();
    let broker = start(folder.path(), Arc::new(DenyAll), None).await;
    for route in routes() {
        let (path, response) = call(&broker, &route).await;
        let reason = format!("{:?} true", route.permission).replace('"', "");
        assert!(
            response.starts_with("HTTP/1.0 403") && response.contains(&reason),
            "{path}: {response}"
        );
    }
    broker.stop().await;
}

struct OwnedElsewhere;

impl Ownership for OwnedElsewhere {
    fn owner_of<'a>(&'a self, _: ServiceUnit<'a>, authoritative: bool) -> OwnerLookup<'a> {
        let urls = hulse_broker::handle::Urls {
            plain: Some("http://owner.invalid".to_owned()),
            tls: None,
        };
        Box::pin(async move {
            Ok(Owner::Remote {
                urls,
                authoritative,
            })
        })
    }
}

#[tokio::test]
async fn routes_that_need_the_owner_are_redirected_to_it() {
    let folder = tempfile::tempdir().unwrap();
    let broker = start(
        folder.path(),
        Arc::new(AllowAll),
        Some(Arc::new(OwnedElsewhere)),
    )
    .await;
    for route in routes() {
        let (path, response) = call(&broker, &route).await;
        let location = format!("location: http://owner.invalid{path}?a=b&authoritative=false\r\n");
        let is_redirected = response.starts_with("HTTP/1.0 307") && response.contains(&location);
        let needs_owner = route.runs_on != RunsOn::AnyBroker;
        assert_eq!(is_redirected, needs_owner, "{path}: {response}");
        assert!(!response.starts_with("HTTP/1.0 500"), "{path}: {response}");
    }
    broker.stop().await;
}

#[tokio::test]
async fn missing_routes_are_not_reported_as_a_wrong_method() {
    let folder = tempfile::tempdir().unwrap();
    let broker = start(folder.path(), Arc::new(AllowAll), None).await;
    for ((method, path), (status, _)) in documented() {
        if status == "not yet" {
            let response = send(&broker, &method, &fill(&path, |_| "1")).await;
            assert!(!response.contains("Method Not Allowed: "), "{response}");
        }
    }
    broker.stop().await;
}
