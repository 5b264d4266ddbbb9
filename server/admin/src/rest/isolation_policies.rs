//! Namespace isolation policies, which reserve brokers for namespaces.

use super::prelude::*;
use futures_util::{StreamExt, stream};
use hulse_load_manager::IsolationPolicy;
use hulse_model::NamespaceName;
use hulse_resources::placement;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under("/admin/v2/clusters/{cluster}/namespaceIsolationPolicies")
        .route(GET, "", Superuser, AnyBroker, list)
        .route(GET, "/brokers", Superuser, AnyBroker, list_brokers)
        .route(GET, "/brokers/{broker}", Superuser, AnyBroker, get_broker)
        .route(GET, "/{policyName}", Superuser, AnyBroker, get)
        .route(POST, "/{policyName}", Superuser, AnyBroker, set)
        .route(DELETE, "/{policyName}", Superuser, AnyBroker, delete);
}

const CONCURRENT_UNLOADS_MAX: usize = 8;

/// Pulsar's `NamespaceIsolationData`.
#[derive(Clone, Deserialize, Serialize)]
struct PolicyData {
    namespaces: Vec<String>,
    primary: Vec<String>,
    secondary: Vec<String>,
    auto_failover_policy: AutoFailover,
    /// `none`, `all_matching` or, by default, `changed`.
    #[serde(skip_serializing_if = "Option::is_none")]
    unload_scope: Option<String>,
}

#[derive(Clone, Deserialize, Serialize)]
struct AutoFailover {
    policy_type: String,
    parameters: Properties,
}

/// Pulsar's `BrokerNamespaceIsolationData`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct BrokerData {
    broker_name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    policy_name: Option<String>,
    namespace_regex: Vec<String>,
    primary: bool,
}

type Policies = BTreeMap<String, PolicyData>;

impl PolicyData {
    fn compile(&self) -> Result<IsolationPolicy, String> {
        if self.namespaces.is_empty() || self.primary.is_empty() {
            return Err("namespaces and primary must not be empty".to_owned());
        }
        if self.auto_failover_policy.policy_type != "min_available" {
            return Err("policy_type must be min_available".to_owned());
        }
        IsolationPolicy::parse(&json!(self)).map_err(|error| error.to_string())
    }

    /// The namespace patterns whose bundles are unloaded when this policy replaces `previous`.
    fn patterns_to_unload(&self, previous: Option<&PolicyData>) -> Vec<String> {
        let set = |list: &Vec<String>| BTreeSet::from_iter(list.iter().cloned());
        let (new, old) = (
            set(&self.namespaces),
            previous.map(|it| set(&it.namespaces)),
        );
        let old = old.unwrap_or_default();
        let has_new_primaries = previous.is_some_and(|it| set(&it.primary) != set(&self.primary));
        match self.unload_scope.as_deref() {
            Some("none") => Vec::new(),
            scope if scope == Some("all_matching") || has_new_primaries => {
                new.union(&old).cloned().collect()
            }
            _ => new.symmetric_difference(&old).cloned().collect(),
        }
    }
}

async fn policies(broker: &BrokerFacade, target: &Target) -> ApiResult<Policies> {
    let cluster = target.parameter("cluster");
    let stored = broker.read_metadata(|view| placement::isolation_policies(view, cluster));
    decode_stored(stored.await?)
}

async fn list(broker: BrokerFacade, target: Target) -> ApiResult<Json<Policies>> {
    // Only this route reports a missing cluster as 404.
    let policies = policies(&broker, &target).await;
    policies.map(Json).map_err(|error| match error.status() {
        412 => error.with_status(404),
        _ => error,
    })
}

async fn get(broker: BrokerFacade, target: Target) -> ApiResult<Json<PolicyData>> {
    let (cluster, name) = (target.parameter("cluster"), target.parameter("policyName"));
    let policy = policies(&broker, &target).await?.remove(name);
    let missing = || format!("Cannot find NamespaceIsolationPolicy {name} for cluster {cluster}");
    policy
        .map(Json)
        .ok_or_else(|| ApiError::new(404, missing()))
}

async fn list_brokers(broker: BrokerFacade, target: Target) -> ApiResult<Json<Vec<BrokerData>>> {
    let policies = policies(&broker, &target).await?;
    let ids = match broker.cluster() {
        Some(cluster) => {
            let brokers = cluster.snapshot().await?.brokers;
            brokers.iter().map(|it| it.id.clone()).collect()
        }
        None => vec![broker.id().to_owned()],
    };
    Ok(Json(describe(ids, &policies)))
}

async fn get_broker(broker: BrokerFacade, target: Target) -> ApiResult<JsonOrEmpty<BrokerData>> {
    let policies = policies(&broker, &target).await?;
    let ids = vec![target.parameter("broker").to_owned()];
    Ok(JsonOrEmpty(describe(ids, &policies).pop()))
}

/// As in Pulsar, a broker that several policies name shows the last of them.
fn describe(ids: Vec<String>, policies: &Policies) -> Vec<BrokerData> {
    let unnamed = |broker_name: String| BrokerData {
        broker_name,
        policy_name: None,
        namespace_regex: Vec::new(),
        primary: false,
    };
    let mut brokers: Vec<BrokerData> = ids.into_iter().map(unnamed).collect();
    for (name, data) in policies {
        // The load manager also ignores a policy that it cannot compile.
        let Ok(policy) = data.compile() else { continue };
        for broker in &mut brokers {
            let is_primary = policy.is_primary(&broker.broker_name);
            if is_primary || policy.is_secondary(&broker.broker_name) {
                broker.policy_name = Some(name.clone());
                broker.namespace_regex.extend(data.namespaces.clone());
                broker.primary = is_primary;
            }
        }
    }
    brokers
}

async fn set(
    broker: BrokerFacade,
    target: Target,
    JsonBody(body): JsonBody<Value>,
) -> ApiResult<Empty> {
    let name = target.parameter("policyName");
    let invalid = |why: &str| {
        let text = format!("Invalid format of input policy data. policy: {name}; {why}");
        ApiError::new(400, text)
    };
    let policy = crate::http::json::convert::<PolicyData>(body, "policy");
    let mut policy = policy.map_err(|error| invalid(error.reason()))?;
    policy.compile().map_err(|why| invalid(&why))?;
    // Pulsar reads an unknown scope as none given.
    let is_known = |scope: &String| ["none", "all_matching", "changed"].contains(&scope.as_str());
    policy.unload_scope = policy.unload_scope.filter(is_known);
    let previous = store(&broker, &target, Some(json!(policy))).await?;
    if target.parameter("cluster") == broker.settings().cluster {
        let namespaces = policy.patterns_to_unload(previous.as_ref());
        // Without patterns there is nothing to compile or unload.
        let affected = PolicyData {
            namespaces,
            ..policy
        };
        if let Ok(affected) = affected.compile() {
            unload(&broker, |namespace| affected.covers(namespace)).await?;
        }
    }
    Ok(Empty::NoContent)
}

async fn delete(broker: BrokerFacade, target: Target) -> ApiResult<Empty> {
    let previous = store(&broker, &target, None).await;
    previous.and(Ok(Empty::NoContent))
}

/// Returns the policy that was replaced, unless it is malformed.
async fn store(
    broker: &BrokerFacade,
    target: &Target,
    policy: Option<Value>,
) -> ApiResult<Option<PolicyData>> {
    let (cluster, name) = (target.parameter("cluster"), target.parameter("policyName"));
    let previous = broker.change_metadata(|view| {
        placement::set_isolation_policy(view, cluster, name, policy.as_ref())
    });
    Ok(previous
        .await?
        .and_then(|previous| serde_json::from_value(previous).ok()))
}

/// Has the owned bundles of some namespaces placed again. A standalone broker keeps them.
async fn unload(
    broker: &BrokerFacade,
    is_affected: impl Fn(&NamespaceName) -> bool,
) -> ApiResult<()> {
    let Some(cluster) = broker.cluster() else {
        return Ok(());
    };
    let mut owners = cluster.snapshot().await?.owners;
    owners.retain(|bundle, _| is_affected(&bundle.namespace));
    let unloads = stream::iter(owners.into_keys()).map(|bundle| cluster.unload(bundle, None));
    // One failure must not leave the other bundles where they were.
    let results: Vec<_> = unloads
        .buffer_unordered(CONCURRENT_UNLOADS_MAX)
        .collect()
        .await;
    Ok(results.into_iter().collect::<Result<(), _>>()?)
}

#[cfg(test)]
mod tests;
