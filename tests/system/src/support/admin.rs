//! Admin calls to Hulse or Apache Pulsar brokers.

use super::eventually;
use super::pulsar::Endpoints;
use anyhow::{Context, Result, bail, ensure};
use hulse_test_servers::{Broker, CLUSTER_NAME};
use serde_json::{Value, json};
use std::collections::BTreeSet;

const REDIRECTS_MAX: usize = 10;

/// Sends a request and follows redirects. A status other than 2xx is an error.
pub fn call(broker: &Broker, method: &str, path: &str, body: &str) -> Result<Value> {
    call_url(format!("{}{path}", broker.http), method, body)
}

/// Like [`call`], with a whole URL.
pub fn call_url(mut url: String, method: &str, body: &str) -> Result<Value> {
    for _ in 0..REDIRECTS_MAX {
        let context = || format!("{method} {url}");
        let rest = url.trim_start_matches("http://");
        let (address, path) = rest.split_at(rest.find('/').with_context(context)?);
        let response =
            hulse_admin_compare::http::call(address, method, path, body).with_context(context)?;
        let location = response.headers.iter().find(|(name, _)| name == "location");
        match (response.status, location) {
            (307, Some((_, location))) => url.clone_from(location),
            (200..300, _) => return Ok(serde_json::from_str(&response.body).unwrap_or_default()),
            (status, _) => bail!("{}: {status} {}", context(), response.body),
        }
    }
    bail!("{method} {url}: more than {REDIRECTS_MAX} redirects")
}

/// The warnings of `TENANT/NAMESPACE/TOPIC`.
pub fn warnings(broker: &Endpoints, topic: &str) -> Result<Vec<Value>> {
    let url = format!("http://{}/hulse/warnings/persistent/{topic}", broker.web);
    Ok(serde_json::from_value(call_url(url, "GET", "")?)?)
}

/// Their codes in alphabetical order, or `none`.
pub fn warning_codes(broker: &Endpoints, topic: &str) -> Result<String> {
    let all = warnings(broker, topic)?;
    let codes = BTreeSet::from_iter(all.iter().filter_map(|warning| warning["code"].as_str()));
    if codes.is_empty() {
        return Ok("none".to_owned());
    }
    Ok(Vec::from_iter(codes).join(" "))
}

/// Waits until each broker is ready and lists exactly these brokers as active.
pub fn wait_until_joined(brokers: &[Broker]) -> Result<()> {
    let mut expected: Vec<&str> = brokers.iter().map(broker_id).collect();
    expected.sort_unstable();
    for broker in brokers {
        eventually(|| {
            call(broker, "GET", "/admin/v2/brokers/ready", "")?;
            let path = format!("/admin/v2/brokers/{CLUSTER_NAME}");
            let mut active: Vec<String> = serde_json::from_value(call(broker, "GET", &path, "")?)?;
            active.sort_unstable();
            ensure!(active == expected, "{} lists {active:?}", broker.http);
            Ok(())
        })?;
    }
    Ok(())
}

fn broker_id(broker: &Broker) -> &str {
    broker.http.trim_start_matches("http://")
}

/// Creates `TENANT/NAMESPACE` with a number of bundles and further policies.
pub fn create_namespace(
    broker: &Broker,
    namespace: &str,
    bundles: u32,
    mut policies: Value,
) -> Result<()> {
    policies["bundles"] = json!({ "numBundles": bundles });
    policies["replication_clusters"] = json!([CLUSTER_NAME]);
    let path = format!("/admin/v2/namespaces/{namespace}");
    call(broker, "PUT", &path, &policies.to_string()).map(drop)
}

/// The index of the broker that owns `TENANT/NAMESPACE/TOPIC`, by a lookup on the first broker.
pub fn owner(brokers: &[Broker], topic: &str) -> Result<usize> {
    let path = format!("/lookup/v2/topic/persistent/{topic}");
    let found = call(&brokers[0], "GET", &path, "")?;
    let owner = brokers.iter().position(|b| found["brokerUrl"] == b.url);
    owner.with_context(|| format!("the lookup of {topic} returned {found}"))
}

/// The admin path of a topic's bundle.
fn bundle_path(broker: &Broker, topic: &str) -> Result<String> {
    let path = format!("/lookup/v2/topic/persistent/{topic}/bundle");
    let response = hulse_admin_compare::http::call(broker_id(broker), "GET", &path, "")?;
    ensure!(response.status == 200, "GET {path}: {}", response.body);
    let (namespace, _) = topic.rsplit_once('/').context("not a full topic name")?;
    let range = response.body.trim_matches('"');
    Ok(format!("/admin/v2/namespaces/{namespace}/{range}"))
}

/// Unloads a topic's bundle and hands it to the broker with index `to`.
pub fn transfer(brokers: &[Broker], topic: &str, to: usize) -> Result<()> {
    let (bundle, id) = (bundle_path(&brokers[0], topic)?, broker_id(&brokers[to]));
    let path = format!("{bundle}/unload?destinationBroker={id}");
    call(&brokers[0], "PUT", &path, "")?;
    let owner = owner(brokers, topic)?;
    ensure!(owner == to, "{topic} went to broker {owner}, not {to}");
    Ok(())
}

/// Unloads a topic's bundle.
pub fn unload(broker: &Broker, topic: &str) -> Result<()> {
    let path = format!("{}/unload", bundle_path(broker, topic)?);
    call(broker, "PUT", &path, "").map(drop)
}

/// Splits a topic's bundle in the middle.
pub fn split(broker: &Broker, topic: &str, unload: bool) -> Result<()> {
    let bundle = bundle_path(broker, topic)?;
    let path = format!("{bundle}/split?unload={unload}&splitAlgorithmName=range_equally_divide");
    call(broker, "PUT", &path, "")?;
    eventually(|| {
        ensure!(bundle_path(broker, topic)? != bundle, "{bundle} is whole");
        Ok(())
    })
}

/// Sends a GET request and returns the status and body.
pub fn get(http: &str, path: &str) -> Result<(u16, String)> {
    let response =
        hulse_admin_compare::http::call(http.trim_start_matches("http://"), "GET", path, "");
    let response = response.with_context(|| format!("GET {http}{path} failed"))?;
    Ok((response.status, response.body))
}

/// Calls `/admin/v2/PATH`. A status other than 2xx is an error.
pub fn call_v2(broker: &Endpoints, method: &str, path: &str, body: &str) -> Result<Value> {
    let path = format!("/admin/v2/{path}");
    let response = hulse_admin_compare::http::call(&broker.web, method, &path, body)
        .with_context(|| format!("{method} {path}"))?;
    let (status, body) = (response.status, response.body);
    ensure!(status / 100 == 2, "{method} {path}: {status} {body}");
    Ok(serde_json::from_str(&body).unwrap_or_default())
}

/// Creates `persistent://public/default/NAME` with subscriptions and returns its full name.
pub fn create_topic(
    broker: &Endpoints,
    name: &str,
    partitions: u64,
    subscriptions: &[&str],
) -> Result<String> {
    let path = format!("persistent/public/default/{name}");
    let count = partitions.to_string();
    call_v2(broker, "PUT", &format!("{path}/partitions"), &count)?;
    for subscription in subscriptions {
        let path = format!("{path}/subscription/{subscription}");
        call_v2(broker, "PUT", &path, "")?;
    }
    Ok(format!("persistent://public/default/{name}"))
}
