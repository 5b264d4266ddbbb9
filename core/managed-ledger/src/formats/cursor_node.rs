//! Where a cursor is kept: the value of `/managed-ledgers/<persistence name>/<url-encoded cursor>`,
//! Pulsar's `ManagedCursorInfo`.
//!
//! While there is no cursor ledger (`cursorsLedgerId` is -1), the state lies in the node itself: ours
//! in a field of our own, which holds a snapshot as the cursor room writes it.

use super::proto::ManagedCursorInfo;
use super::{FormatError, compressed};
use bytes::Bytes;
use hulse_model::WallTime;
use prost::Message;

/// What a cursor's node says.
#[derive(Clone, Debug, PartialEq)]
pub enum CursorNode {
    /// The state is this snapshot.
    Inline(Bytes),
    /// The state is in a cursor ledger.
    InLedger {
        /// Which.
        ledger: i64,
        /// The snapshot with which that ledger begins, if it is small: for the day on which the ledger cannot be read.
        /// (Pulsar's node keeps the mark of that moment for the same purpose.)
        fallback: Option<Bytes>,
        /// Those whose place it took: they may be there yet.
        previous: Vec<i64>,
    },
    /// The cursor was removed. The node goes when these ledgers of it are gone.
    Removed {
        /// They may be there yet; at least one.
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
            (Some(-1), Some(snapshot)) => Ok(CursorNode::Inline(snapshot)),
            (Some(-1), None) if !info.hulse_before.is_empty() => Ok(CursorNode::Removed {
                ledgers: info.hulse_before,
            }),
            (Some(-1), None) => Err(FormatError::Invalid(
                "the cursor's state is there in a form that only Apache Pulsar reads".to_owned(),
            )),
            (Some(ledger), _) => Err(FormatError::Invalid(format!(
                "{ledger} is no id of a cursor ledger"
            ))),
            (None, _) => Err(FormatError::Invalid(
                "no cursor ledger id is given".to_owned(),
            )),
        }
    }

    /// Writes it, with the time at which the cursor was last in use.
    #[must_use]
    pub fn encode(&self, last_active: WallTime) -> Bytes {
        let (ledger, snapshot, previous) = match self {
            CursorNode::Inline(snapshot) => (-1, Some(snapshot.clone()), Vec::new()),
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
