//! A cursor's metadata node: Pulsar's `ManagedCursorInfo` at `/managed-ledgers/<persistence
//! name>/<url-encoded cursor>`.
//!
//! While there is no cursor ledger (`cursorsLedgerId` is -1), the node itself holds the state, in a
//! Hulse-specific field with a snapshot in the cursor crate's format.

use super::proto::ManagedCursorInfo;
use super::{FormatError, compressed};
use bytes::Bytes;
use hulse_cursor::Cursor;
use hulse_model::WallTime;
use prost::Message;

/// A quarter of what a metadata store takes.
const OUTLINE_BYTES_MAX: usize = 256 * 1024;

/// What a node keeps of the first snapshot of its ledger: all of it, or else its outline, without which
/// the loss of the ledger would take the subscription's properties along.
#[must_use]
pub fn fallback_of(snapshot: &Bytes, snapshot_bytes_max: usize) -> Option<Bytes> {
    if snapshot.len() <= snapshot_bytes_max {
        return Some(snapshot.clone());
    }
    let cursor = Cursor::restore(snapshot, &[]).ok()?;
    let outline = cursor.outline().snapshot_bytes();
    (outline.len() <= OUTLINE_BYTES_MAX).then_some(outline)
}

/// The contents of a cursor's node.
#[derive(Clone, Debug, PartialEq)]
pub enum CursorNode {
    /// The state is this snapshot.
    Inline {
        /// The whole state.
        snapshot: Bytes,
        /// Replaced cursor ledgers that may still exist.
        previous: Vec<i64>,
    },
    /// The state is in a cursor ledger.
    InLedger {
        /// The cursor ledger's id.
        ledger: i64,
        /// The ledger's first snapshot, if small; used if the ledger becomes unreadable. Pulsar
        /// keeps the mark-delete position in the node for the same purpose.
        fallback: Option<Bytes>,
        /// Replaced cursor ledgers that may still exist.
        previous: Vec<i64>,
    },
    /// The tombstone of a deleted cursor. The node is deleted after its ledgers.
    Removed {
        /// Ledgers that may still exist; never empty.
        ledgers: Vec<i64>,
    },
}

impl CursorNode {
    /// Reads a stored node.
    pub fn decode(value: &Bytes) -> Result<CursorNode, FormatError> {
        let info = ManagedCursorInfo::decode(compressed::body(value)?)
            .map_err(|error| FormatError::Unreadable("ManagedCursorInfo", error.to_string()))?;
        match (info.cursors_ledger_id, info.hulse_snapshot) {
            (Some(ledger), fallback) if ledger >= 0 => {
                let previous = info.hulse_before;
                Ok(CursorNode::InLedger {
                    ledger,
                    fallback,
                    previous,
                })
            }
            (Some(-1), Some(snapshot)) => Ok(CursorNode::Inline {
                snapshot,
                previous: info.hulse_before,
            }),
            (Some(-1), None) if !info.hulse_before.is_empty() => Ok(CursorNode::Removed {
                ledgers: info.hulse_before,
            }),
            (Some(-1), None) => Err(FormatError::Invalid(
                "the cursor state is in a format that only Apache Pulsar reads (see docs/operate/takeover.md)".to_owned(),
            )),
            (Some(ledger), _) => Err(FormatError::Invalid(format!(
                "invalid cursor ledger id {ledger}"
            ))),
            (None, _) => Err(FormatError::Invalid("missing cursor ledger id".to_owned())),
        }
    }

    /// Encodes the node with the time at which the cursor was last active.
    #[must_use]
    pub fn encode(&self, last_active: WallTime) -> Bytes {
        let (ledger, snapshot, previous) = match self {
            CursorNode::Inline { snapshot, previous } => {
                (-1, Some(snapshot.clone()), previous.clone())
            }
            CursorNode::InLedger {
                ledger,
                fallback,
                previous,
            } => (*ledger, fallback.clone(), previous.clone()),
            CursorNode::Removed { ledgers } => (-1, None, ledgers.clone()),
        };
        let info = ManagedCursorInfo {
            cursors_ledger_id: Some(ledger),
            last_active: Some(i64::try_from(last_active.0).unwrap_or(i64::MAX)),
            hulse_snapshot: snapshot,
            hulse_before: previous,
            ..ManagedCursorInfo::default()
        };
        info.encode_to_vec().into()
    }
}
