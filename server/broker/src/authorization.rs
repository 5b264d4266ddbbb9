//! Decides what a role may do, by the rules of Pulsar's `PulsarAuthorizationProvider`.
//!
//! Commands (`commands`) and HTTP routes (`hulse-admin`) are each mapped to an [`Access`], which
//! `rules` checks against the permissions that `loader` keeps in memory. No check waits for I/O.

mod commands;
mod loader;
mod rules;

#[cfg(test)]
mod tests;

use crate::metadata::change_feed::ChangeFeed;
use hulse_metadata_store::{MetadataClient, MetadataError};
use hulse_model::NamespaceName;
use hulse_session::Principal;
use rules::Permissions;
use std::collections::BTreeSet;
use std::sync::{Arc, PoisonError, RwLock};

pub use rules::{Access, Denial, Subscriptions};

/// The only `authorizationProvider`.
pub const PROVIDER: &str = "org.apache.pulsar.broker.authorization.PulsarAuthorizationProvider";

/// The configuration of authorization.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthorizationSettings {
    /// Whether permissions are enforced (`authorizationEnabled`).
    pub is_enabled: bool,
    /// The provider's class name, which must be [`PROVIDER`] (`authorizationProvider`).
    pub provider: String,
    /// The roles that may do everything (`superUserRoles`).
    pub superuser_roles: BTreeSet<String>,
    /// The roles that act for an original principal (`proxyRoles`).
    pub proxy_roles: BTreeSet<String>,
    /// Whether a granted role may begin or end with `*` (`authorizationAllowWildcardsMatching`).
    pub allows_wildcards: bool,
    /// The roles that may read `/metrics`; empty for all (`hulse.metricsRoles`).
    pub metrics_roles: BTreeSet<String>,
}

impl Default for AuthorizationSettings {
    fn default() -> AuthorizationSettings {
        AuthorizationSettings {
            is_enabled: false,
            provider: PROVIDER.to_owned(),
            superuser_roles: BTreeSet::new(),
            proxy_roles: BTreeSet::new(),
            allows_wildcards: false,
            metrics_roles: BTreeSet::new(),
        }
    }
}

/// Checks access. Allows everything if authorization is disabled.
pub struct AuthorizationService {
    settings: AuthorizationSettings,
    permissions: RwLock<Permissions>,
    changes: Arc<ChangeFeed>,
    recheck_sessions: Box<dyn Fn() + Send + Sync>,
}

impl AuthorizationService {
    /// Reads all permissions and follows their changes. `recheck_sessions` is called after each change that may
    /// have revoked one.
    pub(crate) async fn start(
        settings: &AuthorizationSettings,
        metadata: &MetadataClient,
        recheck_sessions: impl Fn() + Send + Sync + 'static,
    ) -> Result<Arc<AuthorizationService>, MetadataError> {
        let service = Arc::new(AuthorizationService {
            settings: settings.clone(),
            permissions: RwLock::new(Permissions {
                superusers: settings.superuser_roles.clone(),
                ..Permissions::default()
            }),
            changes: Arc::default(),
            recheck_sessions: Box::new(recheck_sessions),
        });
        if settings.is_enabled {
            loader::start(Arc::clone(&service), metadata.clone()).await?;
        }
        Ok(service)
    }

    /// A feed that is settled once the changes reported so far are enforced.
    pub fn changes(&self) -> Arc<ChangeFeed> {
        Arc::clone(&self.changes)
    }

    /// Behind a proxy, both the proxy's role and the original principal need the access.
    pub fn check(&self, principal: &Principal, access: Access<'_>) -> Result<(), Denial> {
        if !self.settings.is_enabled {
            return Ok(());
        }
        let (role, original) = self.roles_of(principal)?;
        let permissions = self.permissions.read();
        // Nothing that can panic runs under this lock.
        let permissions = permissions.unwrap_or_else(PoisonError::into_inner);
        let mut roles = [role].into_iter().chain(original);
        let checked = roles.try_for_each(|role| permissions.check(&self.settings, role, access));
        checked.map_err(|denial| denial.of(principal))
    }

    /// The tenants that a principal administers, and the namespaces whose topics it may list. Both
    /// are empty if authorization is disabled.
    pub fn accessible(&self, principal: &Principal) -> (Vec<String>, Vec<String>) {
        let permissions = self.permissions.read();
        let permissions = permissions.unwrap_or_else(PoisonError::into_inner);
        let mut tenants = Vec::from_iter(permissions.tenants.keys().cloned());
        let mut namespaces = Vec::from_iter(permissions.namespaces.keys().cloned());
        drop(permissions);
        let allows = |access: Access<'_>| self.check(principal, access).is_ok();
        tenants.retain(|tenant| allows(Access::TenantAdmin(tenant)));
        namespaces.retain(|name| {
            NamespaceName::parse(name).is_ok_and(|name| allows(Access::ListTopics(&name)))
        });
        (tenants, namespaces)
    }

    /// Whether `/metrics` needs [`Access::Metrics`].
    pub fn restricts_metrics(&self) -> bool {
        !self.settings.metrics_roles.is_empty()
    }

    /// The authenticated role and the original principal, if they are a valid pair.
    fn roles_of<'a>(&self, principal: &'a Principal) -> Result<(&'a str, Option<&'a str>), Denial> {
        let is_proxy = |role: &str| self.settings.proxy_roles.contains(role);
        let reason = match principal {
            Principal::Anonymous => "authentication is required",
            Principal::Role(role) if is_proxy(role) => "a proxy role needs an original principal",
            Principal::Role(role) => return Ok((role, None)),
            Principal::Proxied { original, .. } if is_proxy(original) => {
                "the original principal must not be a proxy role"
            }
            // Pulsar lets an HTTP client name itself.
            Principal::Proxied { proxy, original } if is_proxy(proxy) || proxy == original => {
                return Ok((proxy, Some(original)));
            }
            Principal::Proxied { .. } => "only a role in proxyRoles may name an original principal",
        };
        Err(Denial::Forbidden(reason.to_owned()).of(principal))
    }
}
