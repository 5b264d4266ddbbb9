//! The rules that decide whether a role has an access.

use super::AuthorizationSettings;
use hulse_model::{NamespaceName, TopicName};
use hulse_resources::grants::{NamespaceGrants, TenantGrants};
use hulse_session::Principal;
use std::collections::BTreeMap;

const PRODUCE: &str = "produce";
const CONSUME: &str = "consume";

/// What an operation requires. A superuser has every access, and a tenant's admin every access
/// within the tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access<'a> {
    /// A role in `superUserRoles`.
    Superuser,
    /// A role in `hulse.metricsRoles`.
    Metrics,
    /// A role in this tenant's `adminRoles`.
    TenantAdmin(&'a str),
    /// `produce` or `consume` on the namespace.
    ListTopics(&'a NamespaceName),
    /// `consume` on the namespace.
    ConsumeNamespace(&'a NamespaceName, Subscriptions<'a>),
    /// `produce` or `consume` on the topic.
    Lookup(&'a TopicName),
    /// `produce` on the topic.
    Produce(&'a TopicName),
    /// `consume` on the topic.
    Consume(&'a TopicName, Subscriptions<'a>),
}

/// The subscriptions that an operation uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subscriptions<'a> {
    /// It reads the topic without a subscription.
    None,
    /// The subscription of this name.
    One(&'a str),
    /// It changes every subscription.
    All,
}

/// Why an access is denied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Denial {
    /// The role lacks the permission.
    Forbidden(String),
    /// The permissions cannot be read. A retry may succeed.
    Unavailable(String),
}

impl Denial {
    /// Names the principal in the reason.
    pub(super) fn of(mut self, principal: &Principal) -> Denial {
        let (Denial::Forbidden(reason) | Denial::Unavailable(reason)) = &mut self;
        *reason = format!("Not authorized as {principal}: {reason}");
        self
    }
}

/// The stored permissions by tenant and namespace name. `None` if a node could not be read.
#[derive(Default)]
pub(super) struct Permissions {
    /// The current value of `superUserRoles`.
    pub superusers: std::collections::BTreeSet<String>,
    pub tenants: BTreeMap<String, Option<TenantGrants>>,
    pub namespaces: BTreeMap<String, Option<NamespaceGrants>>,
    /// How often changes may have been missed.
    pub gaps: u64,
    /// The value of `gaps` before the last complete reload. Nothing is known while they differ.
    pub gaps_reloaded: u64,
}

impl Permissions {
    pub fn check(
        &self,
        settings: &AuthorizationSettings,
        role: &str,
        access: Access<'_>,
    ) -> Result<(), Denial> {
        if self.superusers.contains(role) {
            return Ok(());
        }
        let forbidden = |reason| Err(Denial::Forbidden(reason));
        let (namespace, topic, actions, subscriptions): (_, _, &[&str], _) = match access {
            Access::Superuser => return forbidden("this needs a superuser role".to_owned()),
            Access::TenantAdmin(tenant) if self.is_admin(role, tenant)? => return Ok(()),
            Access::TenantAdmin(tenant) => {
                return forbidden(format!("this needs an admin role of tenant {tenant}"));
            }
            Access::Metrics if settings.metrics_roles.contains(role) => return Ok(()),
            Access::Metrics => {
                return forbidden("this needs a role in hulse.metricsRoles".to_owned());
            }
            Access::ListTopics(name) => (name, None, &[PRODUCE, CONSUME], Subscriptions::None),
            Access::ConsumeNamespace(name, used) => (name, None, &[CONSUME], used),
            Access::Lookup(topic) => {
                let actions = &[PRODUCE, CONSUME];
                (topic.namespace(), Some(topic), actions, Subscriptions::None)
            }
            Access::Produce(topic) => (
                topic.namespace(),
                Some(topic),
                &[PRODUCE],
                Subscriptions::None,
            ),
            Access::Consume(topic, used) => (topic.namespace(), Some(topic), &[CONSUME], used),
        };
        if self.is_admin(role, namespace.tenant())? {
            return Ok(());
        }
        let allows = |grants: &&NamespaceGrants| {
            let allows =
                |action: &&str| grants.allows(role, action, topic, settings.allows_wildcards);
            actions.iter().any(allows)
        };
        let Some(grants) = self
            .read(&self.namespaces, namespace.as_str())?
            .filter(allows)
        else {
            let (actions, name) = (actions.join(" or "), topic.map(TopicName::as_str));
            let name = name.unwrap_or(namespace.as_str());
            return forbidden(format!("this needs the permission to {actions} on {name}"));
        };
        check_subscriptions(grants, role, subscriptions).map_err(Denial::Forbidden)
    }

    fn is_admin(&self, role: &str, tenant: &str) -> Result<bool, Denial> {
        let grants = self.read(&self.tenants, tenant)?;
        Ok(grants.is_some_and(|grants| grants.is_admin(role)))
    }

    /// `None` if there is no such tenant or namespace.
    fn read<'a, T>(
        &self,
        nodes: &'a BTreeMap<String, Option<T>>,
        name: &str,
    ) -> Result<Option<&'a T>, Denial> {
        let node = nodes.get(name);
        if self.gaps != self.gaps_reloaded || matches!(node, Some(None)) {
            let reason = format!("the permissions of {name} cannot be read");
            return Err(Denial::Unavailable(reason));
        }
        Ok(node.and_then(Option::as_ref))
    }
}

fn check_subscriptions(
    grants: &NamespaceGrants,
    role: &str,
    subscriptions: Subscriptions<'_>,
) -> Result<(), String> {
    match subscriptions {
        Subscriptions::One(name) if grants.excludes(role, Some(name)) => {
            Err(format!("subscription {name} is reserved for other roles"))
        }
        // Pulsar's wording.
        Subscriptions::One(name) if grants.requires_prefix() && !name.starts_with(role) => {
            Err(format!(
                "The subscription name needs to be prefixed by the authentication role, like {role}-xxxx"
            ))
        }
        Subscriptions::All if grants.requires_prefix() || grants.excludes(role, None) => {
            Err("some subscriptions of the namespace are reserved for other roles".to_owned())
        }
        Subscriptions::None | Subscriptions::One(_) | Subscriptions::All => Ok(()),
    }
}
