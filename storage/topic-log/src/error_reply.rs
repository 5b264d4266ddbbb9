//! Error replies for requests that cannot be executed.

use hulse_events::compaction::CompactionRequest;
use hulse_events::offload::OffloadEvent;
use hulse_events::{LogError, LogReply, LogRequest};

/// The reply to a failed request, or `None` if the request has no reply.
#[must_use]
pub fn for_request(request: LogRequest, error: &LogError) -> Option<LogReply> {
    let error = error.clone();
    Some(match request {
        LogRequest::Find { op_id } | LogRequest::FindAndCount { op_id } => LogReply::Found {
            op_id,
            result: Err(error),
        },
        LogRequest::Open { .. } | LogRequest::OpenToDelete => LogReply::OpenFailed { error },
        LogRequest::Append { op_id, .. } => LogReply::NotStored { op_id, error },
        LogRequest::Read { op_id, .. } | LogRequest::ReadAt { op_id, .. } => LogReply::Read {
            op_id,
            result: Err(error),
            damaged: Vec::new(),
        },
        LogRequest::CreateCursor { op_id, name, .. }
        | LogRequest::SaveCursor { op_id, name, .. } => LogReply::CursorSaved {
            op_id,
            name,
            result: Err(error),
        },
        LogRequest::DeleteCursor { op_id, name } => LogReply::CursorDeleted {
            op_id,
            name,
            result: Err(error),
        },
        LogRequest::SetProperties { op_id, .. } => LogReply::PropertiesSet {
            op_id,
            result: Err(error),
        },
        LogRequest::WriteBucket { op_id, .. } => LogReply::BucketWritten {
            op_id,
            result: Err(error),
        },
        LogRequest::ReadBlock { op_id, .. } => LogReply::BlockRead {
            op_id,
            result: Err(error),
        },
        LogRequest::Compaction(
            CompactionRequest::Create { op_id }
            | CompactionRequest::Append { op_id, .. }
            | CompactionRequest::Commit { op_id, .. },
        ) => LogReply::Compaction {
            op_id,
            result: Err(error),
        },
        LogRequest::Compaction(CompactionRequest::Abort | CompactionRequest::Delete) => {
            return None;
        }
        LogRequest::TrimNow { op_id, .. } => LogReply::TrimDone {
            op_id,
            result: Err(error),
        },
        LogRequest::CheckWrites { op_id } => LogReply::WritesChecked {
            op_id,
            result: Err(error),
        },
        LogRequest::Terminate => LogReply::Terminated { result: Err(error) },
        LogRequest::Offload { .. } => LogReply::Offload(OffloadEvent::Finished {
            result: Err(error.to_string()),
        }),
        LogRequest::Delete | LogRequest::DeleteUnopened => LogReply::Deleted { result: Err(error) },
        LogRequest::Close => LogReply::Closed { due: None },
        LogRequest::Trim { .. } | LogRequest::DeleteBuckets { .. } => return None,
    })
}
