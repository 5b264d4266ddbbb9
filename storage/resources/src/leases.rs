//! Leases on deletions and partition increases. A lease is an ephemeral key whose name is
//! never reused, so a write that is conditioned on it fails once its holder's session has ended.

use crate::view::{
    Halt, Handler, Outcome, ResourceErrorKind, View, Write, change, reject, respond,
};
use bytes::Bytes;
use hulse_metadata_store::{Condition, Expect, KeyKind};

/// Takes the only lease below its parent. `lease` is a path that is never reused. Responds with false if the
/// parent has another lease.
pub fn acquire(view: &mut View, lease: &str) -> Result<Outcome<bool>, Halt> {
    let (parent, name) = lease.rsplit_once('/').unwrap_or_default();
    if let Some(holder) = view.children(parent)?.first() {
        return respond(holder == name);
    }
    let write = Write {
        kind: KeyKind::Ephemeral,
        only_if: vec![Condition::NoChildren(parent.to_owned())],
        ..Write::new(lease.to_owned(), Bytes::new())
    };
    Ok(change(vec![write])?.with_response(true))
}

/// Removes a lease, if it exists.
/// Does not read first, so that it is ordered after a creation that timed out.
pub fn release(lease: &str) -> Result<Outcome, Halt> {
    change(vec![Write {
        expect: Expect::Anything,
        ..Write::delete(lease.to_owned(), 0)
    }])
}

/// Fails unless the lease exists.
pub fn check(view: &mut View, lease: &str) -> Result<(), Halt> {
    if view.node(lease)?.is_none() {
        let text = "the operation lost its lease with the metadata session; try again";
        return reject(ResourceErrorKind::Unavailable, text);
    }
    Ok(())
}

/// Runs a handler whose writes take effect only while the lease exists.
pub fn guard<T>(
    view: &mut View,
    lease: &str,
    handler: impl Handler<Outcome<T>>,
) -> Result<Outcome<T>, Halt> {
    check(view, lease)?;
    let mut outcome = handler(view)?;
    for write in outcome.writes.iter_mut().chain(&mut outcome.cleanup) {
        let condition = Condition::Key(lease.to_owned(), Expect::Version(0));
        write.only_if.push(condition);
    }
    Ok(outcome)
}
