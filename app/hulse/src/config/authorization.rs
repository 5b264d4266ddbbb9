//! The keys of authorization.

use super::error::ConfigError;
use super::kind::TypedValue;
use super::setters::{Setter, boolean, set, text};
use hulse_broker::BrokerSettings;
use hulse_broker::authorization::PROVIDER;
use std::collections::BTreeSet;

/// The setter of each key.
pub const SETTERS: &[(&str, Setter)] = &[
    ("authorizationEnabled", |s, v| {
        set(&mut s.authorization.is_enabled, boolean(v))
    }),
    ("authorizationProvider", |s, v| {
        set(&mut s.authorization.provider, text(v).map(str::to_owned))
    }),
    ("superUserRoles", |s, v| {
        set(&mut s.authorization.superuser_roles, roles(v))
    }),
    ("proxyRoles", |s, v| {
        set(&mut s.authorization.proxy_roles, roles(v))
    }),
    ("authorizationAllowWildcardsMatching", |s, v| {
        set(&mut s.authorization.allows_wildcards, boolean(v))
    }),
    ("hulse.metricsRoles", |s, v| {
        set(&mut s.authorization.metrics_roles, roles(v))
    }),
];

/// Refuses authorization that cannot be enforced as configured.
pub fn check(settings: &BrokerSettings) -> Result<(), ConfigError> {
    let provider = &settings.authorization.provider;
    let reason = match settings.authorization.is_enabled {
        true if !settings.authentication.enabled => {
            "authorizationEnabled=true needs authenticationEnabled=true: without it clients have no roles"
                .to_owned()
        }
        true if provider != PROVIDER => {
            format!("authorizationProvider={provider} is not supported: the only provider is {PROVIDER}")
        }
        _ if !settings.authorization.metrics_roles.is_empty() && !can_restrict_metrics(settings) => {
            "hulse.metricsRoles needs authorizationEnabled=true and authenticateMetricsEndpoint=true"
                .to_owned()
        }
        _ => return Ok(()),
    };
    Err(ConfigError::Conflict(reason))
}

/// Warns if `/metrics` asks for credentials, and then accepts those of any role.
pub fn warning(settings: &BrokerSettings) -> Option<String> {
    let text = "every role can read the names of all topics in /metrics: set hulse.metricsRoles";
    let is_open = can_restrict_metrics(settings) && settings.authorization.metrics_roles.is_empty();
    is_open.then(|| text.to_owned())
}

fn can_restrict_metrics(settings: &BrokerSettings) -> bool {
    settings.authorization.is_enabled && settings.authentication.authenticate_metrics
}

fn roles(value: TypedValue<'_>) -> Option<BTreeSet<String>> {
    let roles = text(value)?.split(',').map(str::trim);
    Some(
        roles
            .filter(|role| !role.is_empty())
            .map(str::to_owned)
            .collect(),
    )
}
