//! Creates a replicated topic on another cluster through its REST API.

use super::endpoint::{Endpoint, Endpoints};
use hulse_model::name::url_encode;
use hulse_model::{TopicName, paths};
use hulse_util::http::reqwest::header::CONTENT_TYPE;
use hulse_util::http::reqwest::{Method, StatusCode, Url};
use serde_json::Value;
use std::error::Error;
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

/// After this time the next host is tried.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// The pauses before a request that was answered with 503 is repeated. The remote changes a topic for one
/// caller at a time, and an admin call and the replicators of all partitions can ask for the same change.
const BUSY_PAUSES_MS: [u64; 8] = [20, 40, 80, 160, 320, 640, 1280, 2560];

/// Creates the topic, or gives its partitioned topic the local number of partitions. Returns false
/// if that is left to the producer.
pub(crate) async fn create(
    endpoints: &Endpoints,
    remote: &str,
    topic: &TopicName,
    exists: bool,
) -> Result<bool, String> {
    let base = TopicName::parse(topic.base()).map_err(|error| error.to_string())?;
    let (domain, namespace) = (base.domain().as_str(), base.namespace());
    let path = format!(
        "/admin/v2/{domain}/{namespace}/{}",
        url_encode(base.local())
    );
    let (method, path, body) = match topic.partition() {
        None => (Method::PUT, path, String::new()),
        Some(_) => {
            let record = endpoints.metadata.get(&paths::partitioned(&base)).await;
            let Some((record, _)) = record.map_err(|error| error.to_string())? else {
                // The REST API creates no partition without its topic.
                return Ok(false);
            };
            let record: Value = serde_json::from_slice(&record).unwrap_or_default();
            let (method, flag) = match exists {
                true => (Method::POST, "updateLocalTopicOnly"),
                false => (Method::PUT, "createLocalTopicOnly"),
            };
            let path = format!("{path}/partitions?{flag}=true");
            (method, path, record["partitions"].to_string())
        }
    };
    let endpoint = endpoints.get(remote).await?;
    let urls = endpoint.web_url.as_deref();
    let urls = urls.ok_or("its record has no serviceUrl (with TLS, serviceUrlTls)")?;
    let mut failures = Vec::new();
    for url in hulse_connection::split_hosts(urls) {
        let Err(error) = send(&endpoint, &method, &format!("{url}{path}"), &body).await else {
            return Ok(true);
        };
        failures.push(hulse_util::http::root_cause(&*error));
    }
    Err(failures.join("; "))
}

async fn send(
    endpoint: &Endpoint,
    method: &Method,
    url: &str,
    body: &str,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    let mut url = Url::parse(url)?;
    let client = hulse_util::http::builder(&endpoint.connector.config())
        .timeout(REQUEST_TIMEOUT)
        .connect_timeout(CONNECT_TIMEOUT)
        .build()?;
    let headers = endpoint.credentials.http_headers().await?;
    let mut busy_pauses = BUSY_PAUSES_MS.into_iter().map(Duration::from_millis);
    let mut redirects = 0;
    while redirects <= hulse_util::http::REDIRECTS_MAX {
        let mut request = client.request(method.clone(), url.clone());
        for (name, value) in &headers {
            request = request.header(*name, value);
        }
        let request = request.header(CONTENT_TYPE, "application/json");
        let mut response = request.body(body.to_owned()).send().await?;
        let status = response.status();
        // Another partition's replicator may have been faster.
        if status.is_success() || status == StatusCode::CONFLICT {
            return Ok(());
        }
        if status == StatusCode::SERVICE_UNAVAILABLE
            && let Some(pause) = busy_pauses.next()
        {
            tokio::time::sleep(pause).await;
            continue;
        }
        let Some(next) = hulse_util::http::redirect_of(&response)? else {
            let body = response.chunk().await?.unwrap_or_default();
            let body: Value = serde_json::from_slice(&body).unwrap_or_default();
            let reason = body["reason"].as_str().unwrap_or_default();
            return Err(format!("HTTP {status} {reason}").trim_end().into());
        };
        url = next;
        redirects += 1;
    }
    Err("it redirects too often".into())
}
