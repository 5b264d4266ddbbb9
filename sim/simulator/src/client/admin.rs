//! Requests to the admin API.

use crate::deployment::{Role, WEB_PORT};
use crate::dice;
use crate::world::World;
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{Request, Uri};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use std::error::Error;
use std::net::Ipv4Addr;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(35);

/// The status of a request that has not reached a broker.
pub const NOT_SENT: u16 = 0;
/// The status of a request that got no answer.
pub const NO_ANSWER: u16 = 599;

#[derive(Debug)]
pub struct Response {
    pub status: u16,
    /// A body that is not JSON is a string.
    pub body: Value,
}

impl Response {
    /// The body of a success, or of one of these other statuses.
    pub fn accept(self, statuses: &[u16]) -> Result<Value, String> {
        match self.status / 100 == 2 || statuses.contains(&self.status) {
            true => Ok(self.body),
            false => Err(format!("{} {}", self.status, self.body)),
        }
    }
}

/// Sends a request such as `GET /metrics` to any broker of a site. A path without a leading slash is
/// below `/admin/v2/`.
pub async fn call(world: &World, site: usize, request: &str, body: Value) -> Response {
    let broker = dice::pick(&world.sites[site].all(Role::Broker)).host();
    call_broker(broker, request, body).await
}

/// Like [`call`], without a body.
pub async fn get(world: &World, site: usize, path: &str) -> Result<Value, String> {
    let response = call(world, site, &format!("GET {path}"), Value::Null).await;
    response
        .accept(&[])
        .map_err(|error| format!("{path}: {error}"))
}

pub async fn call_broker(broker: Ipv4Addr, request: &str, body: Value) -> Response {
    let (method, path) = request.split_once(' ').expect("a method and a path");
    let prefix = if path.starts_with('/') {
        ""
    } else {
        "/admin/v2/"
    };
    let url = format!("http://{broker}:{WEB_PORT}{prefix}{path}");
    let exchange = timeout(REQUEST_TIMEOUT, follow_redirects(method, url, &body)).await;
    let response = exchange
        .unwrap_or_else(|error| Err(error.into()))
        .unwrap_or_else(|error| Response {
            status: NO_ANSWER,
            body: error.to_string().into(),
        });
    trace!(
        "{request} at {broker}: {} {:.300}",
        response.status,
        response.body.to_string()
    );
    if response.status == 400 && response.body.to_string().contains("invalid query") {
        crate::outcome::fail(
            "valid request refused",
            format!("{request}: {}", response.body),
        );
    }
    response
}

async fn follow_redirects(
    method: &str,
    mut url: String,
    body: &Value,
) -> Result<Response, Box<dyn Error>> {
    for _ in 0..10 {
        let uri: Uri = url.parse()?;
        let authority = uri.authority().ok_or("no host")?.as_str();
        let Ok(Ok(socket)) = timeout(Duration::from_secs(2), TcpStream::connect(authority)).await
        else {
            break;
        };
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(socket)).await?;
        tokio::task::spawn_local(connection);
        let request = Request::builder()
            .method(method)
            .uri(uri.path_and_query().ok_or("no path")?.as_str())
            .header("Host", authority)
            .header("Content-Type", "application/json")
            .body(Full::new(if body.is_null() {
                Bytes::new()
            } else {
                body.to_string().into()
            }))?;
        let (head, body) = sender.send_request(request).await?.into_parts();
        if let Some(location) = head.headers.get("location") {
            url = location.to_str()?.to_owned();
            continue;
        }
        let body = body.collect().await?.to_bytes();
        let body =
            serde_json::from_slice(&body).unwrap_or_else(|_| String::from_utf8_lossy(&body).into());
        return Ok(Response {
            status: head.status.as_u16(),
            body,
        });
    }
    Ok(Response {
        status: NOT_SENT,
        body: Value::Null,
    })
}
