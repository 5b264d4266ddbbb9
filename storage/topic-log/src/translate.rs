//! Conversions between the types of `managed-ledger` and those of the ledger and metadata stores.

use hulse_events::LogRequest;
use hulse_ledger_store::{LedgerError, LedgerReply, LedgerRequest};
use hulse_managed_ledger::{CallId, Input, StorageCall, StorageError, StorageReply};
use hulse_metadata_store::{
    Condition, Expect, KeyKind, MetadataError, MetadataReply, MetadataRequest,
};

use crate::logs::Effect;

/// Converts a topic's request to a managed ledger input. `None` for requests that `TopicLogs`
/// handles itself.
pub fn input(request: LogRequest) -> Option<Input> {
    Some(match request {
        LogRequest::CreateCursor {
            op_id,
            name,
            snapshot,
        } => Input::CreateCursor {
            op_id,
            name,
            snapshot,
        },
        LogRequest::SaveCursor {
            op_id,
            name,
            record,
        } => Input::SaveCursor {
            op_id,
            name,
            record,
        },
        LogRequest::DeleteCursor { op_id, name } => Input::DeleteCursor { op_id, name },
        LogRequest::SetProperties { op_id, changes } => Input::SetProperties { op_id, changes },
        LogRequest::WriteBucket { op_id, blocks } => Input::WriteBucket { op_id, blocks },
        LogRequest::ReadBlock {
            op_id,
            bucket,
            block,
        } => Input::ReadBlock {
            op_id,
            bucket,
            block,
        },
        LogRequest::DeleteBuckets { buckets } => Input::DeleteBuckets { buckets },
        LogRequest::Trim {
            up_to,
            no_subscription,
        } => Input::Trim {
            up_to,
            no_subscription,
        },
        LogRequest::TrimNow {
            op_id,
            up_to,
            ignore_retention,
            include_open_ledger,
        } => Input::TrimNow {
            op_id,
            up_to,
            ignore_retention,
            include_open_ledger,
        },
        LogRequest::Terminate => Input::Terminate,
        LogRequest::Delete => Input::Delete,
        LogRequest::Close => Input::Close,
        LogRequest::Append { .. }
        | LogRequest::Read { .. }
        | LogRequest::ReadAt { .. }
        | LogRequest::Find { .. }
        | LogRequest::Open { .. }
        | LogRequest::DeleteUnopened => return None,
    })
}

/// Converts a call to a store request. `op_id` maps the call id to a shard-wide id.
pub fn request(call: StorageCall, op_id: impl Fn(CallId) -> u64) -> Effect {
    match call {
        StorageCall::CreateLedger { call_id, custom } => Effect::Ledger(LedgerRequest::Create {
            op_id: op_id(call_id),
            custom,
        }),
        StorageCall::RecoverLedger { call_id, ledger } => Effect::Ledger(LedgerRequest::Recover {
            op_id: op_id(call_id),
            ledger,
        }),
        StorageCall::Append {
            ledger,
            entry,
            last_confirmed,
            length,
            body,
        } => Effect::Ledger(LedgerRequest::Append {
            ledger,
            entry,
            last_confirmed,
            length,
            body,
        }),
        StorageCall::ReadLedger {
            call_id,
            ledger,
            first,
            last,
            bytes_max,
        } => Effect::Ledger(LedgerRequest::Read {
            op_id: op_id(call_id),
            ledger,
            first,
            last,
            bytes_max,
        }),
        StorageCall::SealLedger {
            call_id,
            ledger,
            last_entry,
            length,
        } => Effect::Ledger(LedgerRequest::Seal {
            op_id: op_id(call_id),
            ledger,
            last_entry,
            length,
        }),
        StorageCall::DeleteLedger { call_id, ledger } => Effect::Ledger(LedgerRequest::Delete {
            op_id: op_id(call_id),
            ledger,
        }),
        StorageCall::GetNode { call_id, path } => Effect::Metadata(MetadataRequest::Get {
            op_id: op_id(call_id),
            path,
        }),
        StorageCall::PutNode {
            call_id,
            path,
            value,
            expect,
            only_if,
        } => {
            let version = |expect: Option<i64>| expect.map_or(Expect::Absent, Expect::Version);
            let put = MetadataRequest::Put {
                op_id: op_id(call_id),
                path,
                value,
                expect: version(expect),
                kind: KeyKind::Persistent,
            };
            if only_if.is_empty() {
                return Effect::Metadata(put);
            }
            let conditions = only_if.into_iter();
            let conditions = conditions.map(|(path, expect)| Condition::Key(path, version(expect)));
            Effect::Metadata(MetadataRequest::OnlyIf {
                conditions: conditions.collect(),
                change: Box::new(put),
            })
        }
        StorageCall::DeleteNode {
            call_id,
            path,
            expect,
        } => {
            let expect = Expect::Version(expect);
            Effect::Metadata(MetadataRequest::Delete {
                op_id: op_id(call_id),
                path,
                expect,
            })
        }
        StorageCall::ListNodes { call_id, path } => Effect::Metadata(MetadataRequest::Children {
            op_id: op_id(call_id),
            path,
        }),
    }
}

/// Converts a ledger store reply, replacing its operation id with the log's `call_id`.
pub fn from_ledger_reply(reply: LedgerReply, call_id: CallId) -> StorageReply {
    match reply {
        LedgerReply::Created { result, .. } => StorageReply::Created {
            call_id,
            result: result.map_err(from_ledger_error),
        },
        LedgerReply::Recovered { result, .. } => StorageReply::Recovered {
            call_id,
            result: result.map_err(from_ledger_error),
        },
        LedgerReply::Appended {
            ledger,
            entry,
            result,
        } => StorageReply::Appended {
            ledger,
            entry,
            result: result.map_err(from_ledger_error),
        },
        LedgerReply::Read { first, result, .. } => {
            let bodies = result.map(|entries| {
                let contiguous = (first..)
                    .zip(entries)
                    .take_while(|(number, entry)| entry.entry == *number);
                contiguous.map(|(_, entry)| entry.body).collect()
            });
            StorageReply::Read {
                call_id,
                result: bodies.map_err(from_ledger_error),
            }
        }
        LedgerReply::Sealed { result, .. } => StorageReply::Sealed {
            call_id,
            result: result.map_err(from_ledger_error),
        },
        LedgerReply::Deleted { result, .. } => StorageReply::Deleted {
            call_id,
            result: result.map_err(from_ledger_error),
        },
    }
}

/// Converts a metadata store reply; `None` for a notification.
pub fn from_metadata_reply(reply: MetadataReply, call_id: CallId) -> Option<StorageReply> {
    Some(match reply {
        MetadataReply::Got { result, .. } => {
            let result = result.map(|found| found.map(|(value, stat)| (value, stat.version)));
            StorageReply::Got {
                call_id,
                result: result.map_err(from_metadata_error),
            }
        }
        MetadataReply::Put { result, .. } => StorageReply::Put {
            call_id,
            result: result
                .map(|(_, stat)| stat.version)
                .map_err(from_metadata_error),
        },
        MetadataReply::Deleted { result, .. } => StorageReply::NodeDeleted {
            call_id,
            result: result.map_err(from_metadata_error),
        },
        MetadataReply::Children { result, .. } => StorageReply::Listed {
            call_id,
            result: result.map_err(from_metadata_error),
        },
        MetadataReply::Changed { .. }
        | MetadataReply::SessionLost
        | MetadataReply::SessionEstablished => {
            return None;
        }
    })
}

/// The operation id of a ledger store reply; `None` for an append.
pub fn ledger_op_id(reply: &LedgerReply) -> Option<u64> {
    match reply {
        LedgerReply::Created { op_id, .. }
        | LedgerReply::Recovered { op_id, .. }
        | LedgerReply::Read { op_id, .. }
        | LedgerReply::Sealed { op_id, .. }
        | LedgerReply::Deleted { op_id, .. } => Some(*op_id),
        LedgerReply::Appended { .. } => None,
    }
}

/// The operation id of a metadata store reply; `None` for a notification.
pub fn metadata_op_id(reply: &MetadataReply) -> Option<u64> {
    match reply {
        MetadataReply::Got { op_id, .. }
        | MetadataReply::Put { op_id, .. }
        | MetadataReply::Deleted { op_id, .. }
        | MetadataReply::Children { op_id, .. } => Some(*op_id),
        MetadataReply::Changed { .. }
        | MetadataReply::SessionLost
        | MetadataReply::SessionEstablished => None,
    }
}

pub(crate) fn from_ledger_error(error: LedgerError) -> StorageError {
    let text = error.to_string();
    match error {
        LedgerError::NoSuchLedger(_) | LedgerError::NoSuchEntry(..) => StorageError::NotFound(text),
        LedgerError::Fenced(_) => StorageError::Fenced(text),
        LedgerError::Corrupt(..) => StorageError::Corrupt(text),
        LedgerError::Full(_) => StorageError::Full(text),
        LedgerError::NotAllowed(..) => StorageError::Rejected(text),
        LedgerError::Timeout(_) => StorageError::Timeout(text),
        LedgerError::Io(_) => StorageError::Io(text),
    }
}

pub(crate) fn from_metadata_error(error: MetadataError) -> StorageError {
    let text = error.to_string();
    match error {
        MetadataError::BadVersion(..) => StorageError::Fenced(text),
        MetadataError::NotEmpty(_) | MetadataError::BadPath(..) => StorageError::Rejected(text),
        MetadataError::Timeout(_) => StorageError::Timeout(text),
        MetadataError::Io(..) => StorageError::Io(text),
    }
}
