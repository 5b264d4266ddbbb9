//! Leases on deletions and partition increases. A lease is an ephemeral key whose name is
//! never reused, so a write that is conditioned on it fails once its holder's session has ended.

use crate::view::{Halt, Outcome, ResourceErrorKind, View, Write, change, reject, respond};
use bytes::Bytes;
use hulse_metadata_store::{Condition, Expect, KeyKind};
use serde_json::Value;

pub(crate) fn acquire(view: &mut View, lease: &str) -> Result<Outcome, Halt> {
    let (parent, name) = lease.rsplit_once('/').unwrap_or_default();
    if let Some(holder) = view.children(parent)?.first() {
        return respond(holder == name);
    }
    let write = Write {
        kind: KeyKind::Ephemeral,
        only_if: vec![Condition::NoChildren(parent.to_owned())],
        ..Write::new(lease.to_owned(), Bytes::new())
    };
    Ok(Outcome {
        response: true.into(),
        ..change(vec![write])?
    })
}

/// Does not read first, so that it is ordered after a creation that timed out.
pub(crate) fn release(lease: &str) -> Result<Outcome, Halt> {
    change(vec![Write {
        expect: Expect::Anything,
        ..Write::delete(lease.to_owned(), 0)
    }])
}

pub(crate) fn check(view: &mut View, lease: &str) -> Result<Outcome, Halt> {
    if view.node(lease)?.is_none() {
        let text = "the operation lost its lease with the metadata session; try again";
        return reject(ResourceErrorKind::Unavailable, text);
    }
    respond(Value::Null)
}

/// Conditions all writes on the lease.
pub(crate) fn guard(lease: &str, mut outcome: Outcome) -> Outcome {
    for write in outcome.writes.iter_mut().chain(&mut outcome.cleanup) {
        let condition = Condition::Key(lease.to_owned(), Expect::Version(0));
        write.only_if.push(condition);
    }
    outcome
}
