//! Lists, creates and deletes namespaces.

use crate::bundles::{self, BUNDLES_MAX};
use crate::paths::{self, partitioned_of};
use crate::policies;
use crate::tenants;
use crate::topic_policies;
use crate::view::{Halt, Outcome, ResourceErrorKind, View, Write, change, reject};
use hulse_metadata_store::{Condition, Expect};
use hulse_model::{Bundles, Domain, NamespaceName};
use serde_json::{Value, json};

/// The namespaces of a tenant, as `tenant/namespace`.
pub fn list(view: &mut View, tenant: &str) -> Result<Vec<String>, Halt> {
    if tenants::find(view, tenant)?.is_none() {
        return reject(ResourceErrorKind::NotFound, "Tenant not found");
    }
    let names = view.children(&paths::tenant(tenant))?;
    let names = names.iter().map(|name| format!("{tenant}/{name}"));
    Ok(names.collect())
}

/// Creates a namespace with the given policies, or else the defaults.
pub fn create(
    view: &mut View,
    namespace: &NamespaceName,
    given: Option<&Value>,
    default_cluster: &str,
    bundles: u32,
) -> Result<Outcome, Halt> {
    let Some((tenant, _)) = tenants::find(view, namespace.tenant())? else {
        return reject(ResourceErrorKind::NotFound, "Tenant does not exist");
    };
    let path = paths::policies(namespace);
    if view.node(&path)?.is_some() {
        return reject(ResourceErrorKind::Conflict, "Namespace already exists");
    }
    let mut stored = match given {
        None | Some(Value::Null) => json!({}),
        Some(Value::Object(fields)) => Value::Object(fields.clone()),
        Some(_) => {
            return reject(
                ResourceErrorKind::Precondition,
                "Policies are not an object",
            );
        }
    };
    check_clusters(&stored, namespace.tenant(), &tenant)?;
    if is_empty(stored.get("replication_clusters")) {
        policies::put_field(
            &mut stored,
            "replication_clusters",
            json!([default_cluster]),
        );
    }
    let count = match stored
        .get("bundles")
        .and_then(|bundles| bundles.get("numBundles"))
    {
        None | Some(Value::Null) => bundles,
        Some(count) => match count.as_u64().and_then(|count| u32::try_from(count).ok()) {
            Some(0) => bundles,
            Some(count) if count <= BUNDLES_MAX => count,
            _ => {
                let text = format!(
                    "Invalid number of bundles. Number of bundles has to be in the range of (0, {BUNDLES_MAX}]."
                );
                return reject(ResourceErrorKind::Precondition, text);
            }
        },
    };
    let has_boundaries = !is_empty(stored.get("bundles").and_then(|all| all.get("boundaries")));
    if !has_boundaries {
        policies::put_field(&mut stored, "bundles", json!(Bundles::equal(count)));
    }
    bundles::parse(&stored, ResourceErrorKind::Precondition)?;
    let stored = policies::encode(namespace, &stored)?;
    change(vec![Write {
        // The tenant may be deleted concurrently.
        only_if: vec![view.unchanged(paths::tenant(namespace.tenant()))?],
        ..Write::new(path, stored)
    }])
}

/// Rejects clusters that the tenant may not use.
fn check_clusters(policies: &Value, name: &str, tenant: &Value) -> Result<(), Halt> {
    let names = |of: &Value, field: &str| {
        let names = of.get(field).and_then(Value::as_array);
        names.cloned().unwrap_or_default()
    };
    let allowed = names(tenant, "allowedClusters");
    let mut wanted = names(policies, "replication_clusters");
    wanted.extend(names(policies, "allowed_clusters"));
    match wanted.iter().find(|cluster| !allowed.contains(cluster)) {
        None => Ok(()),
        Some(cluster) => {
            let cluster = cluster.as_str().unwrap_or_default();
            let text = format!(
                "Cluster [{cluster}] is not in the list of allowed clusters list for tenant [{name}]"
            );
            reject(ResourceErrorKind::Forbidden, text)
        }
    }
}

fn is_empty(list: Option<&Value>) -> bool {
    list.and_then(Value::as_array).is_none_or(Vec::is_empty)
}

/// Removes a namespace without topics.
pub fn delete(view: &mut View, namespace: &NamespaceName) -> Result<Outcome, Halt> {
    let path = paths::policies(namespace);
    let Some((_, version)) = view.node(&path)? else {
        return reject(
            ResourceErrorKind::NotFound,
            format!("Namespace {namespace} does not exist."),
        );
    };
    // Non-persistent topics may have left topic policies.
    let mut cleanup = topic_policies::delete_all(view, namespace)?;
    let local = paths::local_policies(namespace);
    if view.node(&local)?.is_some() {
        // A bundle may be split meanwhile.
        cleanup.push(Write {
            expect: Expect::Anything,
            ..Write::delete(local, 0)
        });
    }
    for write in &mut cleanup {
        write.only_if = vec![Condition::Key(path.clone(), Expect::Absent)];
    }
    let write = Write {
        // A client may create a topic concurrently.
        only_if: check_empty(view, namespace)?,
        ..Write::delete(path, version)
    };
    Ok(Outcome {
        cleanup,
        ..change(vec![write])?
    })
}

/// Fails if the namespace has topics. Returns the conditions under which it still has none.
pub fn check_empty(view: &mut View, namespace: &NamespaceName) -> Result<Vec<Condition>, Halt> {
    let parents = [
        partitioned_of(namespace, Domain::Persistent),
        partitioned_of(namespace, Domain::NonPersistent),
        paths::logs_of(namespace),
        paths::non_persistent_of(namespace),
    ];
    for parent in &parents {
        if !view.children(parent)?.is_empty() {
            let text = "Cannot delete non empty namespace";
            return reject(ResourceErrorKind::Conflict, text);
        }
    }
    Ok(parents.map(Condition::NoChildren).into())
}

/// Fails with `text` if the namespace does not exist.
pub(crate) fn check_exists(
    view: &mut View,
    namespace: &NamespaceName,
    text: &str,
) -> Result<(), Halt> {
    match view.node(&paths::policies(namespace))? {
        Some(_) => Ok(()),
        None => reject(ResourceErrorKind::NotFound, text),
    }
}

/// Fails if the namespace does not exist, or its forced deletion has begun.
pub(crate) fn check_accepts_topics(view: &mut View, namespace: &NamespaceName) -> Result<(), Halt> {
    check_exists(view, namespace, "Namespace not found")?;
    match policies::stored(view, namespace)?.0.get("deleted") {
        Some(Value::Bool(true)) => reject(
            ResourceErrorKind::NotFound,
            format!("Namespace {namespace} is deleted"),
        ),
        _ => Ok(()),
    }
}
