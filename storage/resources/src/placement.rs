//! The metadata that decides where bundles and ledgers are placed: namespace isolation policies,
//! failure domains, anti-affinity groups, resource quotas and the racks of bookies.
//!
//! Callers validate the values. Setting `None` deletes one.

use crate::policies::{self, put_field};
use crate::view::{Halt, Outcome, ResourceErrorKind, View, Write, change, reject, respond};
use crate::{bundles, clusters, paths};
use hulse_model::NamespaceName;
use serde_json::{Map, Value, json};

/// Maximum size of a node that these requests write.
const NODE_BYTES_MAX: usize = 512 * 1024;

/// The anti-affinity group in a namespace's local policies, where Pulsar and the load manager read
/// it.
const LOCAL_GROUP: &str = "namespaceAntiAffinityGroup";
/// Its copy in the namespace's policies, which the admin API returns with the others.
const GROUP: &str = "antiAffinityGroup";

/// The bookie groups in the local policies.
const BOOKIE_AFFINITY: &str = "bookieAffinityGroup";

/// A cluster's isolation policies by name.
pub fn isolation_policies(view: &mut View, cluster: &str) -> Result<Value, Halt> {
    check_cluster(view, cluster)?;
    match view.json(&paths::isolation_policies(cluster))? {
        Some((policies, _)) => Ok(policies),
        None => reject(
            ResourceErrorKind::NotFound,
            format!("NamespaceIsolationPolicies for cluster {cluster} does not exist"),
        ),
    }
}

/// Sets an isolation policy, and responds with the previous one.
pub fn set_isolation_policy(
    view: &mut View,
    cluster: &str,
    name: &str,
    policy: Option<&Value>,
) -> Result<Outcome<Option<Value>>, Halt> {
    check_cluster(view, cluster)?;
    let path = paths::isolation_policies(cluster);
    let mut policies = object(view, &path)?;
    let previous = policies.remove(name);
    policies.extend(policy.map(|policy| (name.to_owned(), policy.clone())));
    let mut write = store(view, path, &policies.into())?;
    write.only_if.push(view.unchanged(paths::cluster(cluster))?);
    Ok(change(vec![write])?.with_response(previous))
}

/// A cluster's failure domains by name.
pub fn failure_domains(view: &mut View, cluster: &str) -> Result<Map<String, Value>, Halt> {
    let mut domains = Map::new();
    if paths::is_valid_name(cluster) {
        for name in view.children(&paths::failure_domains(cluster))? {
            let domain = view.json(&paths::failure_domain(cluster, &name))?;
            domains.extend(domain.map(|(domain, _)| (name, domain)));
        }
    }
    Ok(domains)
}

/// One failure domain.
pub fn failure_domain(view: &mut View, cluster: &str, name: &str) -> Result<Value, Halt> {
    check_cluster(view, cluster)?;
    match failure_domains(view, cluster)?.remove(name) {
        Some(domain) => Ok(domain),
        None => reject(
            ResourceErrorKind::NotFound,
            format!("Domain {name} for cluster {cluster} does not exist"),
        ),
    }
}

/// Sets a failure domain. A broker can be in only one.
pub fn set_failure_domain(
    view: &mut View,
    cluster: &str,
    name: &str,
    domain: Option<&Value>,
) -> Result<Outcome, Halt> {
    check_cluster(view, cluster)?;
    if name.contains('/') {
        let text = "The name of a failure domain cannot contain '/'";
        return reject(ResourceErrorKind::Precondition, text);
    }
    let path = paths::failure_domain(cluster, name);
    let Some(domain) = domain else {
        let missing = format!("Domain-name {name} or cluster {cluster} does not exist");
        return delete(view, path, missing);
    };
    let brokers = brokers_of(domain);
    for (other, theirs) in failure_domains(view, cluster)? {
        let mut shared = brokers_of(&theirs);
        shared.retain(|broker| brokers.contains(broker));
        if other != name && !shared.is_empty() {
            let text = format!("[{}] already exists in {other}", shared.join(", "));
            return reject(ResourceErrorKind::Conflict, text);
        }
    }
    let mut write = store(view, path, domain)?;
    write.only_if.push(view.unchanged(paths::cluster(cluster))?);
    change(vec![write])
}

fn brokers_of(domain: &Value) -> Vec<&str> {
    let brokers = domain.get("brokers").and_then(Value::as_array);
    let brokers = brokers.into_iter().flatten();
    brokers.filter_map(Value::as_str).collect()
}

/// A namespace's anti-affinity group.
pub fn group_of(view: &mut View, namespace: &NamespaceName) -> Result<Option<String>, Halt> {
    let (policies, _) = policies::stored(view, namespace)?;
    let local = object(view, &paths::local_policies(namespace))?;
    let groups = [local.get(LOCAL_GROUP), policies.get(GROUP)];
    let group = groups.into_iter().flatten().find_map(Value::as_str);
    Ok(group.map(str::to_owned))
}

/// Sets a namespace's anti-affinity group.
pub fn set_group(
    view: &mut View,
    namespace: &NamespaceName,
    group: Option<&str>,
) -> Result<Outcome, Halt> {
    let (mut policies, version) = policies::stored(view, namespace)?;
    put_field(&mut policies, GROUP, group.into());
    let mut outcome = policies::write(namespace, &policies, version)?;
    let local = set_local(view, namespace, LOCAL_GROUP, group.into())?;
    outcome.writes.insert(0, local);
    Ok(outcome)
}

/// A namespace's `BookieAffinityGroupData`.
pub fn bookie_affinity(view: &mut View, namespace: &NamespaceName) -> Result<Option<Value>, Halt> {
    policies::stored(view, namespace)?;
    let Some((local, _)) = view.json(&paths::local_policies(namespace))? else {
        let text = "Namespace local-policies does not exist";
        return reject(ResourceErrorKind::NotFound, text);
    };
    let groups = local.get(BOOKIE_AFFINITY);
    Ok(groups.filter(|groups| !groups.is_null()).cloned())
}

/// Sets a namespace's `BookieAffinityGroupData`; null removes it.
pub fn set_bookie_affinity(
    view: &mut View,
    namespace: &NamespaceName,
    groups: &Value,
) -> Result<Outcome, Halt> {
    let write = set_local(view, namespace, BOOKIE_AFFINITY, groups.clone())?;
    change(vec![write])
}

/// The write that sets a field of a namespace's local policies.
fn set_local(
    view: &mut View,
    namespace: &NamespaceName,
    field: &str,
    value: Value,
) -> Result<Write, Halt> {
    let (policies, _) = policies::stored(view, namespace)?;
    let path = paths::local_policies(namespace);
    let mut local = object(view, &path)?;
    // Local policies always hold the bundles.
    let initial = bundles::parse(&policies, ResourceErrorKind::Storage)?;
    local.entry(bundles::FIELD).or_insert(json!(initial));
    let mut local = Value::from(local);
    put_field(&mut local, field, value);
    let mut write = store(view, path, &local)?;
    write.only_if = vec![view.unchanged(paths::policies(namespace))?];
    Ok(write)
}

/// A tenant's namespaces in an anti-affinity group.
pub fn group_members(
    view: &mut View,
    cluster: &str,
    tenant: &str,
    group: &str,
) -> Result<Vec<String>, Halt> {
    check_cluster(view, cluster)?;
    let mut members = Vec::new();
    if paths::is_valid_name(tenant) {
        let names = view.children(&paths::tenant(tenant))?;
        let namespaces = names.iter().map(|name| NamespaceName::new(tenant, name));
        // Every namespace is tried before the first miss is returned, so all are read at once.
        let groups: Vec<_> = namespaces
            .flatten()
            .map(|namespace| (group_of(view, &namespace), namespace))
            .collect();
        for (found, namespace) in groups {
            if found?.is_some_and(|found| found.to_lowercase() == group.to_lowercase()) {
                members.push(namespace.to_string());
            }
        }
    }
    Ok(members)
}

/// The resource quota at `path`, or else the default quota.
pub fn quota(view: &mut View, path: &str) -> Result<Option<Value>, Halt> {
    for path in [path, paths::DEFAULT_RESOURCE_QUOTA] {
        if let Some((quota, _)) = view.json(path)? {
            return Ok(Some(quota));
        }
    }
    Ok(None)
}

/// Sets the resource quota at `path`.
pub fn set_quota(view: &mut View, path: &str, quota: Option<&Value>) -> Result<Outcome, Halt> {
    match quota {
        Some(quota) => change(vec![store(view, path.to_owned(), quota)?]),
        None => delete(view, path.to_owned(), format!("path {path} not found.")),
    }
}

/// Pulsar's `BookieInfo` by group and bookie.
pub fn racks(view: &mut View) -> Result<Map<String, Value>, Halt> {
    object(view, paths::ledgers::RACKS)
}

/// Sets a bookie's group and `BookieInfo`. Responds whether it had them before.
pub fn set_rack(
    view: &mut View,
    bookie: &str,
    rack: Option<&(String, Value)>,
) -> Result<Outcome<bool>, Halt> {
    let mut groups = object(view, paths::ledgers::RACKS)?;
    let mut existed = false;
    groups.retain(|_, bookies| {
        bookies.as_object_mut().is_some_and(|bookies| {
            existed |= bookies.remove(bookie).is_some();
            !bookies.is_empty()
        })
    });
    if let Some((group, info)) = rack {
        let bookies = groups.entry(group).or_insert(json!({}));
        put_field(bookies, bookie, info.clone());
    } else if !existed {
        return respond(false);
    }
    let write = store(view, paths::ledgers::RACKS.to_owned(), &groups.into())?;
    Ok(change(vec![write])?.with_response(existed))
}

/// The nodes to delete with a cluster. Fails if it has isolation policies.
pub(crate) fn nodes_of_cluster(view: &mut View, cluster: &str) -> Result<Vec<String>, Halt> {
    let isolation = paths::isolation_policies(cluster);
    if !object(view, &isolation)?.is_empty() {
        return reject(ResourceErrorKind::Precondition, "Cluster not empty");
    }
    let domains = view.children(&paths::failure_domains(cluster))?;
    let domains = domains.iter();
    let domains = domains.map(|name| paths::failure_domain(cluster, name));
    Ok(domains.chain([isolation]).collect())
}

fn check_cluster(view: &mut View, cluster: &str) -> Result<(), Halt> {
    match clusters::node_of(view, cluster)? {
        Some(_) => Ok(()),
        None => reject(
            ResourceErrorKind::Precondition,
            format!("Cluster {cluster} does not exist."),
        ),
    }
}

/// The fields of a node; none if it does not exist.
fn object(view: &mut View, path: &str) -> Result<Map<String, Value>, Halt> {
    match view.json(path)? {
        Some((Value::Object(fields), _)) => Ok(fields),
        Some(_) => reject(
            ResourceErrorKind::Storage,
            format!("{path} is not a JSON object"),
        ),
        None => Ok(Map::new()),
    }
}

/// Creates or replaces a node by compare-and-set.
fn store(view: &mut View, path: String, value: &Value) -> Result<Write, Halt> {
    let value = value.to_string();
    if value.len() > NODE_BYTES_MAX {
        let bytes = value.len();
        let text = format!("{path} would have {bytes} bytes; the limit is {NODE_BYTES_MAX}");
        return reject(ResourceErrorKind::Precondition, text);
    }
    Ok(match view.node(&path)? {
        Some((_, version)) => Write::update(path, version, value.into()),
        None => Write::new(path, value.into()),
    })
}

fn delete(view: &mut View, path: String, missing: String) -> Result<Outcome, Halt> {
    match view.node(&path)? {
        Some((_, version)) => change(vec![Write::delete(path, version)]),
        None => reject(ResourceErrorKind::NotFound, missing),
    }
}
