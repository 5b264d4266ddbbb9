//! The bundles of a namespace. They are created in its policies; a split stores them in its local
//! policies, which then take precedence.

use crate::paths;
use crate::policies::{self, put_field};
use crate::view::{Halt, Outcome, ResourceErrorKind, View, Write, change, reject};
use hulse_model::{Bundle, Bundles, NamespaceName};
use serde_json::{Value, json};

pub(crate) const FIELD: &str = "bundles";

/// More bundles than any cluster has brokers. Pulsar allows a million, whose boundaries alone take
/// 13 MB.
pub(crate) const BUNDLES_MAX: u32 = 10_000;

/// Replaces the bundles in a namespace's policies with those of its local policies, if any.
pub(crate) fn apply_local(
    view: &mut View,
    namespace: &NamespaceName,
    policies: &mut Value,
) -> Result<(), Halt> {
    let local = view.json(&paths::local_policies(namespace))?;
    let bundles = local.and_then(|(mut local, _)| Some(local.get_mut(FIELD)?.take()));
    if let Some(bundles) = bundles.filter(|bundles| !bundles.is_null()) {
        put_field(policies, FIELD, bundles);
    }
    Ok(())
}

/// Parses the bundles in a namespace's policies.
pub(crate) fn parse(policies: &Value, kind: ResourceErrorKind) -> Result<Bundles, Halt> {
    let stored = policies.get(FIELD).cloned().unwrap_or_default();
    match serde_json::from_value::<Option<Bundles>>(stored) {
        Ok(bundles) => Ok(bundles.unwrap_or_default()),
        Err(error) => reject(kind, format!("Invalid bundles: {error}")),
    }
}

/// Adds boundaries inside a bundle. Only for a standalone broker: ownership is not updated.
pub fn split(view: &mut View, bundle: &Bundle, at: &[u32]) -> Result<Outcome, Halt> {
    let (mut policies, _) = policies::stored(view, &bundle.namespace)?;
    apply_local(view, &bundle.namespace, &mut policies)?;
    let before = parse(&policies, ResourceErrorKind::Storage)?;
    if !before.ranges().any(|range| range == bundle.range) {
        let text = format!("Bundle {bundle} has already been split");
        return reject(ResourceErrorKind::Precondition, text);
    }
    let after = Bundles::new(before.boundaries().iter().chain(at).copied());
    if after.ranges().len() > BUNDLES_MAX as usize {
        let text = format!("A namespace can have at most {BUNDLES_MAX} bundles");
        return reject(ResourceErrorKind::Precondition, text);
    }
    let path = paths::local_policies(&bundle.namespace);
    let stored = view.json(&path)?;
    let version = stored.as_ref().map(|(_, version)| *version);
    let mut local = stored.map_or(json!({}), |(local, _)| local);
    put_field(&mut local, FIELD, json!(after));
    let value = local.to_string().into();
    change(vec![match version {
        Some(version) => Write::update(path, version, value),
        None => Write::new(path, value),
    }])
}
