//! Recovers a cursor's state from its node. If the node refers to a cursor ledger, that ledger's
//! last entry gives the start of the newest snapshot, and all entries from there on are read.

use crate::formats::cursor_node::CursorNode;
use crate::procedure::Stores;
use crate::record::{self, Part, State};
use crate::store::StoreReply::Ledger;
use crate::store::{StoreError, bodies};
use bytes::Bytes;
use hulse_events::LogError;
use hulse_model::ledger::{LedgerError, LedgerReply, LedgerRequest};
use hulse_model::metadata::{MetadataError, Stat};

/// How much of a cursor ledger is read at a time.
const READ_BYTES_MAX: usize = 4 * 1024 * 1024;

#[derive(Debug, PartialEq)]
pub(crate) struct RecoveredCursor {
    pub(crate) state: State,
    /// The node's version.
    pub(crate) version: i64,
    /// The cursor ledger, if there is one.
    pub(crate) ledger: Option<i64>,
    /// Obsolete cursor ledgers that may still exist.
    pub(crate) previous: Vec<i64>,
    /// Why the ledger is unreadable. If set, the state is an older one or empty.
    pub(crate) lost: Option<String>,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Recovery {
    Found(RecoveredCursor),
    /// The cursor does not exist.
    Absent,
    /// The node is a tombstone at this version; these ledgers may still exist.
    Removed {
        version: i64,
        ledgers: Vec<i64>,
    },
}

/// Why a cursor ledger cannot be read.
enum ReadError {
    /// The ledger's contents are gone, so the node's fallback is used. An older state is safe: it
    /// only causes redelivery.
    Lost(String),
    /// The data is not understood, perhaps because a newer version wrote it. Nothing is modified.
    Unrecognized(String),
    /// A former owner may have moved the cursor to another ledger since the node was read.
    Missing(LedgerError),
    /// A retry may help.
    Transient(LedgerError),
}

impl From<LedgerError> for ReadError {
    fn from(error: LedgerError) -> ReadError {
        match error {
            LedgerError::NoSuchLedger(_) | LedgerError::NoSuchEntry(..) => Self::Missing(error),
            LedgerError::Corrupt(..) => Self::Lost(error.to_string()),
            LedgerError::NotAllowed(..) => Self::Unrecognized(error.to_string()),
            LedgerError::Fenced(_)
            | LedgerError::NoIntactCopy(..)
            | LedgerError::Full(_)
            | LedgerError::Timeout(_)
            | LedgerError::Io(_) => Self::Transient(error),
        }
    }
}

impl ReadError {
    fn is_transient(&self) -> bool {
        matches!(self, ReadError::Transient(_))
    }
}

fn is_transient(error: &MetadataError) -> bool {
    match error {
        MetadataError::NotEmpty(_) | MetadataError::BadPath(..) => false,
        MetadataError::BadVersion(..) | MetadataError::Timeout(_) | MetadataError::Io(..) => true,
    }
}

/// Recovers the cursor whose node is at `path`.
pub(crate) async fn recover(stores: Stores, path: String) -> Result<Recovery, LogError> {
    let damaged = |text: String| LogError::Damaged(format!("{path}: {text}"));
    // The result if the cursor ledger was found missing, and the node turns out to be unchanged.
    let mut if_unchanged: Option<RecoveredCursor> = None;
    loop {
        let (value, Stat { version, .. }) =
            match stores.retry_if(is_transient, || stores.get(&path)).await {
                Ok(Some(node)) => node,
                Ok(None) => return Ok(Recovery::Absent),
                Err(error) if is_transient(&error) => return Err(error.to_log_error(&path)),
                Err(error) => return Err(damaged(error.to_string())),
            };
        if let Some(cursor) = if_unchanged.take_if(|cursor| cursor.version == version) {
            return Ok(Recovery::Found(cursor));
        }
        let node = CursorNode::decode(&value).map_err(|error| damaged(error.to_string()))?;
        let (snapshot, ledger, previous) = match node {
            CursorNode::Removed { ledgers } => return Ok(Recovery::Removed { version, ledgers }),
            CursorNode::Inline { snapshot, previous } => (snapshot, None, previous),
            CursorNode::InLedger {
                ledger,
                fallback,
                previous,
            } => (fallback.unwrap_or_default(), Some(ledger), previous),
        };
        let deltas = Vec::new();
        let mut cursor = RecoveredCursor {
            state: State { snapshot, deltas },
            version,
            ledger,
            previous,
            lost: None,
        };
        let Some(ledger) = ledger else {
            return Ok(Recovery::Found(cursor));
        };
        let with_id = |text: String| format!("cursor ledger {ledger}: {text}");
        match read_state(&stores, ledger).await {
            Ok(state) => cursor.state = state,
            Err(ReadError::Lost(text)) => cursor.lost = Some(with_id(text)),
            Err(ReadError::Unrecognized(text)) => return Err(damaged(with_id(text))),
            Err(ReadError::Missing(_)) if stores.may_retry() => {
                cursor.lost = Some(format!("its cursor ledger {ledger} does not exist"));
                if_unchanged = Some(cursor);
                continue;
            }
            Err(ReadError::Missing(error) | ReadError::Transient(error)) => {
                return Err(error.to_log_error(&path));
            }
        }
        return Ok(Recovery::Found(cursor));
    }
}

/// Fences a cursor ledger, and reads its newest complete snapshot and the records after it.
async fn read_state(stores: &Stores, ledger: i64) -> Result<State, ReadError> {
    let read = |first, last| {
        let attempt = move || read(stores, ledger, first, last);
        stores.retry_if(ReadError::is_transient, attempt)
    };
    let fenced = stores.retry_if(ReadError::is_transient, || fence(stores, ledger));
    let mut last = fenced.await?;
    if last < 0 {
        return Err(ReadError::Lost("it is empty".to_owned()));
    }
    let base = loop {
        let body = read(last, last).await?.swap_remove(0);
        let part = Part::decode(last, body).map_err(ReadError::Unrecognized)?;
        match part.complete_base() {
            Ok(base) => break base,
            Err(..0) => {
                return Err(ReadError::Lost(
                    "its only snapshot is incomplete".to_owned(),
                ));
            }
            Err(earlier) => last = earlier,
        }
    };
    let (mut entries, count) = (read(base, last).await?, last - base + 1);
    while (entries.len() as i64) < count {
        entries.extend(read(base + entries.len() as i64, last).await?);
    }
    entries.truncate(count as usize);
    record::assemble(base, entries).map_err(ReadError::Unrecognized)
}

/// Returns the ledger's last entry.
async fn fence(stores: &Stores, ledger: i64) -> Result<i64, ReadError> {
    let request = |op_id| LedgerRequest::Recover { op_id, ledger };
    let call = stores.call(request, |reply| match reply {
        Ledger(LedgerReply::Recovered { result, .. }) => Some(result),
        _ => None,
    });
    Ok(call.await?.0)
}

/// Returns the bodies of one or more entries from `first` on.
async fn read(
    stores: &Stores,
    ledger: i64,
    first: i64,
    last: i64,
) -> Result<Vec<Bytes>, ReadError> {
    let request = |op_id| LedgerRequest::Read {
        op_id,
        ledger,
        first,
        last,
        bytes_max: READ_BYTES_MAX,
    };
    let call = stores.call(request, |reply| match reply {
        Ledger(LedgerReply::Read { result, .. }) => Some(result),
        _ => None,
    });
    let bodies = bodies(first, call.await?);
    if bodies.is_empty() {
        let text = "storage returned no entry".to_owned();
        return Err(ReadError::Unrecognized(text));
    }
    Ok(bodies)
}
