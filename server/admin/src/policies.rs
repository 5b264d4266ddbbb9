//! Pulsar's rules for namespace and topic policies: the table of policies, their validation and
//! their effective values.

pub(crate) mod applied;
mod auto_topic_creation;
pub(crate) mod backlog_quota;
pub mod catalog;
mod new_namespace;
mod offload;
mod table;
pub(crate) mod validation;

pub use hulse_resources::policy_table::Policy;
pub(crate) use new_namespace::normalize_initial_policies;
pub(crate) use table::permissions;

use hulse_broker::BrokerSettings;
use hulse_broker::handle::topic_settings;
use hulse_resources::enforced::{self, is_relative};
use serde_json::Value;
use std::fmt::Display;

/// A policy field and its legacy name, which older brokers read.
pub const LEGACY_ALIAS: (&str, &str) = ("topicDispatchRate", "clusterDispatchRate");

/// The fields that take effect only with `authorizationEnabled`.
const AUTHORIZATION_FIELDS: [&str; 2] = ["auth_policies", "subscription_auth_mode"];

/// Whether a field of the stored policies has an effect on this broker. A standalone broker keeps
/// one copy of each entry, whatever the quorum.
pub fn is_enforced(settings: &BrokerSettings, field: &str) -> bool {
    if AUTHORIZATION_FIELDS.contains(&field) {
        return settings.authorization.is_enabled;
    }
    enforced::is_enforced(field)
        || (field.starts_with("offload_") && offload::is_configured(settings))
        || (field == "persistence" && settings.ledgers.is_clustered)
}

/// Whether a stored value of a policy has an effect on a broker with these settings.
#[must_use]
pub fn has_effect(settings: &BrokerSettings, field: &str, value: &Value) -> bool {
    is_enforced(settings, field) && !has_no_effect(settings, field, value)
}

/// Logs and returns a warning if storing `value` in `fields` will have no effect.
pub fn warn_if_unenforced(
    settings: &BrokerSettings,
    owner: impl Display,
    fields: &[&str],
    value: &Value,
) -> Option<String> {
    if fields == ["offload_policies"]
        && offload::is_configured(settings)
        && let Some(reason) = offload::refusal(settings, value)
    {
        tracing::warn!("the offload policy of {owner} has no effect: {reason}");
        return Some(format!("stored, but nothing will be offloaded: {reason}"));
    }
    let mut fields = fields.to_vec();
    fields.retain(|field| !value.is_null() && !has_effect(settings, field, value));
    warn_unenforced(owner, &fields)
}

/// Logs and returns a warning if stored permissions will have no effect.
pub fn warn_if_authorization_disabled(
    settings: &BrokerSettings,
    owner: impl Display,
) -> Option<String> {
    warn_if_unenforced(settings, owner, &["auth_policies"], &Value::Bool(true))
}

/// Logs and returns a warning that names the fields, if there are any.
pub fn warn_unenforced(owner: impl Display, unenforced: &[&str]) -> Option<String> {
    if unenforced.is_empty() {
        return None;
    }
    let fields = unenforced.join(", ");
    let when = match unenforced
        .iter()
        .all(|field| AUTHORIZATION_FIELDS.contains(field))
    {
        true => "while authorizationEnabled is false",
        false => "in this version",
    };
    tracing::warn!("stored policies for {owner} that are not enforced {when}: {fields}");
    Some(format!("stored, but not enforced {when}: {fields}"))
}

/// Whether an otherwise enforced policy ignores this value. That applies to entry filters without
/// `allowOverrideEntryFilters`, and dispatch rates relative to the publish rate.
fn has_no_effect(settings: &BrokerSettings, field: &str, value: &Value) -> bool {
    is_relative(value) || field == "entryFilters" && topic_settings(settings).entry_filter_locked
}
