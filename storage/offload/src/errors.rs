//! Describes the errors of object stores. Tenants see these texts, and a store's response can repeat
//! the request's access key and session token, so only its status and error code are kept.

use hulse_managed_ledger::offload::OffloadError;
use std::error::Error;

const CAUSE_CHARS_MAX: usize = 200;

/// Converts the error of a request for the object `key`.
pub(crate) fn convert(key: &str, error: &object_store::Error) -> OffloadError {
    let cause = cause(error);
    match error {
        object_store::Error::NotFound { .. } => {
            OffloadError::Damaged(format!("the object store does not have {key} ({cause})"))
        }
        object_store::Error::PermissionDenied { .. }
        | object_store::Error::Unauthenticated { .. } => {
            OffloadError::Refused(format!("the object store denies access to {key} ({cause})"))
        }
        // A range that starts after the end. The second is `object_store`'s text for a file.
        _ if cause.starts_with("416") || cause.starts_with("Wanted range starting") => {
            OffloadError::Damaged(format!("{key} is truncated ({cause})"))
        }
        _ => unavailable(key, error),
    }
}

/// Whether the store answered that the bucket, region or key is wrong, and so did not act.
pub(crate) fn is_rejection(error: &object_store::Error) -> bool {
    let cause = cause(error);
    // The last is `object_store`'s text for S3's answer from another region than the bucket's.
    let starts = ["30", "400", "401", "403", "404", "Received redirect"];
    starts.iter().any(|start| cause.starts_with(start))
}

pub(crate) fn unavailable(key: &str, error: &(dyn Error + 'static)) -> OffloadError {
    let cause = cause(error);
    OffloadError::Unavailable(format!("the object store failed on {key} ({cause})"))
}

/// The status and error code of a response, or else the innermost error, which has no URL.
pub(crate) fn cause(mut error: &(dyn Error + 'static)) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    let text = error.to_string();
    let code = between(&text, "<Code>", "</Code>").next();
    let code = code.filter(|code| code.len() < 64 && code.chars().all(char::is_alphanumeric));
    let status = between(&text, "status code: ", ":").next();
    let cause = match (status, code) {
        (Some(status), Some(code)) => format!("{status}, {code}"),
        (Some(text), None) | (None, Some(text)) => text.to_owned(),
        (None, None) if text.starts_with("Server returned") => "an error response".to_owned(),
        (None, None) => text.clone(),
    };
    cause.chars().take(CAUSE_CHARS_MAX).collect()
}

/// The parts of `text` between each `open` and the next `close`.
pub(crate) fn between<'a>(
    text: &'a str,
    open: &'a str,
    close: &'a str,
) -> impl Iterator<Item = &'a str> {
    let parts = text.split(open).skip(1);
    parts.filter_map(move |part| Some(part.split_once(close)?.0))
}
