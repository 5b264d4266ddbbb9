//! The permissions that routes require, and the check that grants or denies them.

use crate::Target;
use crate::http::error::{ApiError, ApiResult};
use hulse_broker::authorization::{Access, AuthorizationService, Denial, Subscriptions};
use hulse_session::Principal;

/// What a caller must be allowed to do, as checked by Pulsar's `PulsarWebResource`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    /// Needs no credentials.
    Public,
    /// Any authenticated role.
    Authenticated,
    /// A role in `hulse.metricsRoles`, if that lists any.
    ReadMetrics,
    /// A superuser role.
    Superuser,
    /// An admin role of the target's tenant.
    TenantAdmin,
    /// An admin role of the tenant that the query or body names. The handler must pass that tenant
    /// to `Caller::require_admin_of` first.
    AdminOfNamedTenant,
    /// An operation on the target's namespace.
    OnNamespace(NamespaceOperation),
    /// An operation on the target's topic, and on its subscription if it has one.
    OnTopic(TopicOperation),
    /// Reads a policy (Pulsar's `PolicyName`) of the target's topic or namespace.
    ReadPolicy(&'static str),
    /// Changes a policy (Pulsar's `PolicyName`) of the target's topic or namespace.
    WritePolicy(&'static str),
}

/// Pulsar's `NamespaceOperation`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants have Pulsar's names")]
pub enum NamespaceOperation {
    ClearBacklog,
    CreateTopic,
    DeleteTopic,
    GetBundle,
    GetPermission,
    GetTopics,
    GrantPermission,
    RevokePermission,
    Unsubscribe,
}

/// Pulsar's `TopicOperation`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants have Pulsar's names")]
pub enum TopicOperation {
    Compact,
    Consume,
    DeleteMetadata,
    ExpireMessages,
    GetBacklogSize,
    GetMetadata,
    GetReplicatedSubscriptionStatus,
    GetStats,
    GetSubscriptions,
    Lookup,
    Offload,
    PeekMessages,
    Produce,
    ResetCursor,
    SetReplicatedSubscriptionStatus,
    Skip,
    Subscribe,
    Terminate,
    TrimTopic,
    Unload,
    Unsubscribe,
    UpdateMetadata,
}

/// Authorizes every HTTP request before its handler runs. Must not block.
pub trait Authorizer: Send + Sync {
    /// Checks a route's permission on the request's target.
    fn authorize(
        &self,
        principal: &Principal,
        permission: Permission,
        target: &Target,
    ) -> ApiResult<()>;
}

/// Allows everything.
#[cfg(test)]
pub struct AllowAll;

#[cfg(test)]
impl Authorizer for AllowAll {
    fn authorize(&self, _: &Principal, _: Permission, _: &Target) -> ApiResult<()> {
        Ok(())
    }
}

impl Authorizer for AuthorizationService {
    fn authorize(
        &self,
        principal: &Principal,
        permission: Permission,
        target: &Target,
    ) -> ApiResult<()> {
        use Permission::*;
        let access = match permission {
            Public => return Ok(()),
            ReadMetrics if !self.restricts_metrics() => return Ok(()),
            ReadMetrics => Some(Access::Metrics),
            Authenticated | AdminOfNamedTenant if principal.role().is_some() => return Ok(()),
            Authenticated | AdminOfNamedTenant | Superuser => None,
            TenantAdmin | ReadPolicy(_) | WritePolicy(_) => {
                target.tenant().map(Access::TenantAdmin)
            }
            OnNamespace(operation) => operation.access(target),
            OnTopic(operation) => operation.access(target),
        };
        // Pulsar's status depends on the kind of check.
        let status = match permission {
            OnNamespace(_) | ReadPolicy(_) | WritePolicy(_) => 403,
            _ => 401,
        };
        let checked = self.check(principal, access.unwrap_or(Access::Superuser));
        checked.map_err(|denial| to_error(denial, status))
    }
}

/// The response for a denial. `status` is for a missing permission.
pub(crate) fn to_error(denial: Denial, status: u16) -> ApiError {
    match denial {
        Denial::Forbidden(reason) => ApiError::new(status, reason),
        Denial::Unavailable(reason) => ApiError::new(503, reason),
    }
}

impl NamespaceOperation {
    fn access(self, target: &Target) -> Option<Access<'_>> {
        use NamespaceOperation::*;
        let namespace = target.namespace()?;
        Some(match self {
            GetBundle | GetTopics => Access::ListTopics(namespace),
            ClearBacklog | Unsubscribe => {
                let used = target
                    .subscription()
                    .map_or(Subscriptions::All, Subscriptions::One);
                Access::ConsumeNamespace(namespace, used)
            }
            CreateTopic | DeleteTopic | GetPermission | GrantPermission | RevokePermission => {
                Access::TenantAdmin(namespace.tenant())
            }
        })
    }
}

impl TopicOperation {
    fn access(self, target: &Target) -> Option<Access<'_>> {
        use TopicOperation::*;
        let topic = target.topic()?;
        let consume = |unnamed| {
            Access::Consume(
                topic,
                target.subscription().map_or(unnamed, Subscriptions::One),
            )
        };
        Some(match self {
            GetMetadata | GetStats | Lookup => Access::Lookup(topic),
            Produce => Access::Produce(topic),
            Consume
            | GetBacklogSize
            | GetReplicatedSubscriptionStatus
            | GetSubscriptions
            | PeekMessages => consume(Subscriptions::None),
            ExpireMessages
            | ResetCursor
            | SetReplicatedSubscriptionStatus
            | Skip
            | Subscribe
            | Unsubscribe => consume(Subscriptions::All),
            // Compaction, offloading, termination, trimming, unloading and changes of metadata.
            _ => Access::TenantAdmin(topic.namespace().tenant()),
        })
    }
}
