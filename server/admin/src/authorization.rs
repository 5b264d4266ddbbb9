//! The permissions that routes require, and the check that grants or denies them.

use crate::Target;

/// What a caller must be allowed to do, as checked by Pulsar's `PulsarWebResource`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    /// Needs no credentials.
    Public,
    /// Any authenticated role.
    Authenticated,
    /// A superuser role.
    Superuser,
    /// An admin role of the target's tenant.
    TenantAdmin,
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
    /// Checks a route's permission on the request's target. An error is the reason of a 403.
    fn authorize(&self, permission: Permission, target: &Target) -> Result<(), String>;
}

/// Allows everything, like Pulsar with authorization disabled (its default).
pub struct AllowAll;

impl Authorizer for AllowAll {
    fn authorize(&self, _: Permission, _: &Target) -> Result<(), String> {
        Ok(())
    }
}
