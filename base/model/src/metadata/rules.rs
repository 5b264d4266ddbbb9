//! Version checks and helpers shared by all implementations.

use super::{Expect, KeyKind, MetadataError, MetadataReply, MetadataRequest, OpId, Stat};
use crate::WallTime;
use std::fmt;

impl fmt::Display for Expect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Expect::Anything => f.write_str("anything"),
            Expect::Absent => f.write_str("no such key"),
            Expect::Version(version) => write!(f, "version {version}"),
        }
    }
}

impl KeyKind {
    /// Whether the key is bound to a session.
    #[must_use]
    pub fn is_ephemeral(self) -> bool {
        !matches!(self, KeyKind::Persistent | KeyKind::Sequential)
    }

    /// Whether a sequence number is appended to the path.
    #[must_use]
    pub fn is_sequential(self) -> bool {
        !matches!(self, KeyKind::Persistent | KeyKind::Ephemeral)
    }
}

impl Stat {
    /// The stat of a new key.
    #[must_use]
    pub fn created(now: WallTime, ephemeral: bool) -> Stat {
        Stat {
            version: 0,
            incarnation: now.0,
            created_ms: now.0,
            modified_ms: now.0,
            ephemeral,
        }
    }

    /// The stat after another write.
    #[must_use]
    pub fn updated(self, now: WallTime) -> Stat {
        Stat {
            version: self.version.saturating_add(1),
            modified_ms: now.0,
            ..self
        }
    }
}

/// Checks a key's version `found` against `expect`.
pub fn check_expect(path: &str, expect: Expect, found: Option<i64>) -> Result<(), MetadataError> {
    let met = match expect {
        Expect::Anything => true,
        Expect::Absent => found.is_none(),
        Expect::Version(version) => found == Some(version),
    };
    if met {
        return Ok(());
    }
    let found = found.map_or_else(
        || "no such key".to_owned(),
        |version| format!("version {version}"),
    );
    Err(MetadataError::BadVersion(
        path.to_owned(),
        format!("{expect}, found {found}"),
    ))
}

impl MetadataRequest {
    /// The caller's operation id.
    #[must_use]
    pub fn op_id(&self) -> OpId {
        match self {
            MetadataRequest::Get { op_id, .. }
            | MetadataRequest::Put { op_id, .. }
            | MetadataRequest::Delete { op_id, .. }
            | MetadataRequest::Children { op_id, .. } => *op_id,
            MetadataRequest::OnlyIf { change, .. } => change.op_id(),
        }
    }

    /// The target path.
    #[must_use]
    pub fn path(&self) -> &str {
        match self {
            MetadataRequest::Get { path, .. }
            | MetadataRequest::Put { path, .. }
            | MetadataRequest::Delete { path, .. }
            | MetadataRequest::Children { path, .. } => path,
            MetadataRequest::OnlyIf { change, .. } => change.path(),
        }
    }

    /// Whether the request can modify the store.
    #[must_use]
    pub fn is_change(&self) -> bool {
        !matches!(
            self,
            MetadataRequest::Get { .. } | MetadataRequest::Children { .. }
        )
    }

    /// Builds the error reply for this request.
    #[must_use]
    pub fn failed(&self, error: MetadataError) -> MetadataReply {
        let (op_id, path) = (self.op_id(), self.path().to_owned());
        match self {
            MetadataRequest::Get { .. } => MetadataReply::Got {
                op_id,
                path,
                result: Err(error),
            },
            MetadataRequest::Put { .. } => MetadataReply::Put {
                op_id,
                result: Err(error),
            },
            MetadataRequest::Delete { .. } => MetadataReply::Deleted {
                op_id,
                path,
                result: Err(error),
            },
            MetadataRequest::Children { .. } => MetadataReply::Children {
                op_id,
                path,
                result: Err(error),
            },
            MetadataRequest::OnlyIf { change, .. } => change.failed(error),
        }
    }
}

impl MetadataReply {
    /// The operation id of the request, or `None` for a notification.
    #[must_use]
    pub fn op_id(&self) -> Option<OpId> {
        match self {
            MetadataReply::Got { op_id, .. }
            | MetadataReply::Put { op_id, .. }
            | MetadataReply::Deleted { op_id, .. }
            | MetadataReply::Children { op_id, .. } => Some(*op_id),
            MetadataReply::Changed { .. }
            | MetadataReply::SessionLost
            | MetadataReply::SessionEstablished => None,
        }
    }
}
