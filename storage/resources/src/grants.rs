//! Parses the stored permissions of tenants and namespaces, and looks roles up in them.

use hulse_model::TopicName;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};

/// Actions by role, or roles by subscription.
type Sets = BTreeMap<String, Option<BTreeSet<String>>>;

/// The permissions in Pulsar's `TenantInfo`.
#[derive(Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct TenantGrants {
    admin_roles: Option<BTreeSet<String>>,
}

/// The permissions in a namespace's policies.
#[derive(Debug, Default, Deserialize, PartialEq, Eq)]
pub struct NamespaceGrants {
    auth_policies: Option<AuthPolicies>,
    subscription_auth_mode: Option<SubscriptionAuthMode>,
}

#[derive(Debug, Deserialize, PartialEq, Eq)]
struct AuthPolicies {
    namespace_auth: Option<Sets>,
    destination_auth: Option<BTreeMap<String, Option<Sets>>>,
    subscription_auth_roles: Option<Sets>,
}

#[derive(Debug, Deserialize, PartialEq, Eq)]
enum SubscriptionAuthMode {
    /// `Expectation:` the Go client sends "" for unset values.
    #[serde(alias = "")]
    None,
    Prefix,
}

/// Parses a stored node. One without a value grants nothing.
pub fn parse<T: DeserializeOwned + Default>(stored: &[u8]) -> Result<T, serde_json::Error> {
    match stored.is_empty() {
        true => Ok(T::default()),
        false => serde_json::from_slice(stored),
    }
}

impl TenantGrants {
    /// Whether the role is one of the tenant's `adminRoles`.
    #[must_use]
    pub fn is_admin(&self, role: &str) -> bool {
        self.admin_roles.iter().any(|roles| roles.contains(role))
    }
}

impl NamespaceGrants {
    /// Whether the action is granted on the namespace, on `topic`, or on the partitioned topic that
    /// `topic` belongs to. With `wildcards`, a granted role may begin or end with `*`.
    #[must_use]
    pub fn allows(
        &self,
        role: &str,
        action: &str,
        topic: Option<&TopicName>,
        wildcards: bool,
    ) -> bool {
        let Some(all) = &self.auth_policies else {
            return false;
        };
        let has_action = |actions: &Option<BTreeSet<String>>| {
            actions.iter().any(|actions| actions.contains(action))
        };
        let grants = |roles: &Sets| match wildcards {
            false => roles.get(role).is_some_and(has_action),
            true => (roles.iter())
                .any(|(pattern, actions)| matches(pattern, role) && has_action(actions)),
        };
        let names = topic.into_iter().flat_map(|one| [one.as_str(), one.base()]);
        let on_topic = names.filter_map(|name| all.destination_auth.as_ref()?.get(name)?.as_ref());
        all.namespace_auth.iter().chain(on_topic).any(grants)
    }

    /// Whether the name of a subscription must begin with the role that uses it.
    #[must_use]
    pub fn requires_prefix(&self) -> bool {
        self.subscription_auth_mode == Some(SubscriptionAuthMode::Prefix)
    }

    /// Whether a subscription, or for `None` any subscription, is reserved for other roles.
    #[must_use]
    pub fn excludes(&self, role: &str, subscription: Option<&str>) -> bool {
        let all = self.auth_policies.as_ref();
        let Some(all) = all.and_then(|all| all.subscription_auth_roles.as_ref()) else {
            return false;
        };
        let excludes = |roles: &Option<BTreeSet<String>>| {
            (roles.iter()).any(|roles| !roles.is_empty() && !roles.contains(role))
        };
        match subscription {
            Some(name) => all.get(name).is_some_and(excludes),
            None => all.values().any(excludes),
        }
    }
}

fn matches(pattern: &str, role: &str) -> bool {
    let is_prefix = |start: &str| role.starts_with(start);
    let is_suffix = |end: &str| role.ends_with(end);
    pattern == role
        || pattern.strip_suffix('*').is_some_and(is_prefix)
        || pattern.strip_prefix('*').is_some_and(is_suffix)
}
