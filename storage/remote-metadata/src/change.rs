//! A validated write or deletion with its conditions.

use bytes::Bytes;
use hulse_metadata_store::api::check_expect;
use hulse_metadata_store::{
    Condition, Expect, KeyKind, MetadataError, MetadataRequest, Stat, path,
};

/// The largest value. With its path and conditions it fits ZooKeeper's default `jute.maxbuffer`.
/// The limit also applies to etcd, so that metadata can be moved between the two.
pub const MAX_VALUE_BYTES: usize = 1_000_000;

/// The path and stat of the written key; `None` after a deletion.
pub(crate) type Written = Option<(String, Stat)>;

#[derive(Clone, Debug)]
pub(crate) struct Change {
    pub path: String,
    pub expect: Expect,
    /// `None` deletes the key.
    pub put: Option<(Bytes, KeyKind)>,
    pub conditions: Vec<Condition>,
}

impl Change {
    pub fn from_request(request: &MetadataRequest) -> Result<Change, MetadataError> {
        let path = request.path().to_owned();
        path::check_key(&path)?;
        let (expect, put) = match request {
            MetadataRequest::OnlyIf { conditions, change } => {
                for condition in conditions {
                    match condition {
                        Condition::Key(path, _) => path::check_key(path)?,
                        Condition::NoChildren(path) => path::check_parent(path)?,
                    }
                }
                let mut change = Change::from_request(change)?;
                change.conditions.splice(..0, conditions.iter().cloned());
                return Ok(change);
            }
            MetadataRequest::Put { value, .. } if value.len() > MAX_VALUE_BYTES => {
                let size = value.len();
                let reason =
                    format!("the value has {size} bytes, at most {MAX_VALUE_BYTES} are allowed");
                return Err(MetadataError::Io(path, reason));
            }
            MetadataRequest::Put {
                value,
                expect,
                kind,
                ..
            } => {
                if kind.is_sequential() {
                    // A sequential key is always new.
                    check_expect(&path, *expect, None)?;
                }
                (*expect, Some((value.clone(), *kind)))
            }
            MetadataRequest::Delete { expect, .. } => (*expect, None),
            MetadataRequest::Get { .. } | MetadataRequest::Children { .. } => {
                let reason = "only a write or a deletion can have conditions".to_owned();
                return Err(MetadataError::Io(path, reason));
            }
        };
        Ok(Change {
            path,
            expect,
            put,
            conditions: Vec::new(),
        })
    }
}

pub(crate) fn condition_path(condition: &Condition) -> &str {
    let (Condition::Key(path, _) | Condition::NoChildren(path)) = condition;
    path
}
