//! Tenants, with their admin roles and allowed clusters.

use crate::paths::{POLICIES, cluster, is_valid_name, tenant as path_of};
use crate::view::{Halt, Outcome, ResourceErrorKind, View, Write, change, reject};
use bytes::Bytes;
use serde_json::{Value, json};

/// The names of all tenants.
pub fn list(view: &mut View) -> Result<Vec<String>, Halt> {
    view.children(POLICIES)
}

/// A tenant's `TenantInfo`.
pub fn get(view: &mut View, tenant: &str) -> Result<Value, Halt> {
    match find(view, tenant)? {
        Some((info, _)) => Ok(info),
        None => reject(ResourceErrorKind::NotFound, "Tenant does not exist"),
    }
}

/// Creates or updates a tenant.
pub fn put(
    view: &mut View,
    tenant: &str,
    info: &Value,
    must_be_new: bool,
) -> Result<Outcome, Halt> {
    if !is_valid_name(tenant) {
        return reject(ResourceErrorKind::Precondition, "Tenant name is not valid");
    }
    if info.is_null() {
        return reject(ResourceErrorKind::Precondition, "TenantInfo is null");
    }
    let info = json!({
        "adminRoles": names(info, "adminRoles")?,
        "allowedClusters": clusters(view, info)?,
    });
    let value = Bytes::from(info.to_string());
    let path = path_of(tenant);
    match (view.node(&path)?, must_be_new) {
        (Some(_), true) => reject(ResourceErrorKind::Conflict, "Tenant already exist"),
        (None, false) => reject(
            ResourceErrorKind::NotFound,
            format!("Tenant {tenant} not found"),
        ),
        (Some((_, version)), false) => change(vec![Write::update(path, version, value)]),
        (None, true) => change(vec![Write::new(path, value)]),
    }
}

/// Removes a tenant without namespaces.
pub fn delete(view: &mut View, tenant: &str) -> Result<Outcome, Halt> {
    let Some((_, version)) = find(view, tenant)? else {
        return reject(ResourceErrorKind::NotFound, "Tenant doesn't exist");
    };
    let path = path_of(tenant);
    if !view.children(&path)?.is_empty() {
        return reject(
            ResourceErrorKind::Conflict,
            "The tenant still has active namespaces",
        );
    }
    change(vec![Write::delete(path, version)])
}

/// A tenant's info and its version.
pub(crate) fn find(view: &mut View, tenant: &str) -> Result<Option<(Value, i64)>, Halt> {
    match is_valid_name(tenant) {
        true => view.json(&path_of(tenant)),
        false => Ok(None),
    }
}

fn clusters(view: &mut View, info: &Value) -> Result<Vec<String>, Halt> {
    if info.get("allowedClusters").is_none_or(Value::is_null) {
        return reject(ResourceErrorKind::Precondition, "Clusters cannot be null");
    }
    let allowed = names(info, "allowedClusters")?;
    if allowed.is_empty() || allowed.iter().any(|name| name.trim().is_empty()) {
        return reject(
            ResourceErrorKind::Precondition,
            "Clusters cannot be empty or blank",
        );
    }
    for name in &allowed {
        if !is_valid_name(name) || view.node(&cluster(name))?.is_none() {
            return reject(ResourceErrorKind::Precondition, "Clusters do not exist");
        }
    }
    Ok(allowed)
}

fn names(info: &Value, field: &str) -> Result<Vec<String>, Halt> {
    let Some(list) = info.get(field).filter(|list| !list.is_null()) else {
        return Ok(Vec::new());
    };
    let names = list.as_array().and_then(|list| {
        let names = list.iter().map(|name| name.as_str().map(str::to_owned));
        names.collect::<Option<Vec<String>>>()
    });
    match names {
        Some(names) => Ok(names),
        None => reject(
            ResourceErrorKind::Precondition,
            format!("{field} is not a list of names"),
        ),
    }
}
