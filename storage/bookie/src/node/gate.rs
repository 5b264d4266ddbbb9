//! Decides which requests must wait until their ledger's metadata has been read, and judges them by
//! it. The store's reads are linearizable: a new ledger is found, and an open one has no fence.
//!
//! - A writer needs an open ledger. A bookie lacks the fence of a ledger that it deleted before its
//!   start, or that moved away before the bookie got an empty disk, and parts of a deleted ledger can
//!   reappear without the fence. So records on the disk prove nothing.
//! - A client that has not checked this bookie's identity may mean another bookie. It can write to
//!   and fence only ledgers that name this one.
//! - Nobody may write to a ledger whose id an older one has here. An add that does not continue the
//!   previous one may be the first of such a ledger, so it is checked again.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use hulse_bookkeeper_wire::Status;
use hulse_bookkeeper_wire::metadata::{self, Fingerprint, State};
use hulse_bookkeeper_wire::server::{Call, Operation, Write};

use super::Lookup;

/// At this number of checked ledgers all are forgotten, and checked again on their next write.
const CHECKED_MAX: usize = 1 << 20;

/// What is remembered of a ledger's check.
pub(super) struct Checked {
    fingerprint: Fingerprint,
    label: Bytes,
    names_bookie: bool,
    /// The writer's last add, if the ledger was open then.
    last_add: Option<i64>,
}

impl Checked {
    /// What is stored with a new ledger.
    pub(super) fn take_origin(&mut self) -> (Fingerprint, Bytes) {
        (self.fingerprint, std::mem::take(&mut self.label))
    }
}

/// What a ledger's metadata says.
#[derive(Clone, Debug)]
pub struct Finding {
    fingerprint: Fingerprint,
    /// Empty if the disk has the ledger already.
    label: Bytes,
    /// `None` if the metadata cannot be decoded.
    is_open: Option<bool>,
    names_bookie: bool,
    is_reused: bool,
}

impl Finding {
    /// Whether the disk has another ledger with this id.
    #[must_use]
    pub fn is_reused(&self) -> bool {
        self.is_reused
    }

    /// Whether a writer may be about to add this bookie to the ensemble.
    #[must_use]
    pub fn may_soon_name_bookie(&self) -> bool {
        self.is_open == Some(true) && !self.names_bookie
    }
}

/// Who makes a request.
enum Role {
    /// The ledger's writer, with the entry if it adds one.
    Writer(Option<i64>),
    Fencer,
    Copier,
}

fn role(call: &Call) -> Option<Role> {
    Some(match &call.operation {
        Operation::Write(Write::Add { is_recovery, .. }) => match is_recovery {
            true => Role::Copier,
            false => Role::Writer(Some(call.tag.entry)),
        },
        Operation::Write(Write::Lac { .. }) => Role::Writer(None),
        Operation::FencingRead(..) => Role::Fencer,
        _ => return None,
    })
}

/// The checks of one bookie. Clones share them.
#[derive(Clone)]
pub struct Gate {
    lookup: Lookup,
    id: Arc<str>,
    newest: Arc<Mutex<Option<(i64, Fingerprint)>>>,
}

impl Gate {
    /// The gate of the bookie `id`.
    #[must_use]
    pub fn new(lookup: Lookup, id: &str) -> Gate {
        Gate {
            lookup,
            id: id.into(),
            newest: Arc::default(),
        }
    }

    /// Whether a request is of a kind that is checked. A plain read is not.
    #[must_use]
    pub fn applies_to(call: &Call) -> bool {
        role(call).is_some()
    }

    /// Whether a request can be served without a check. `is_identified`: its client has asked for
    /// this bookie's identity.
    pub fn passes(&self, call: &Call, is_identified: bool) -> bool {
        let Some(role) = role(call) else {
            return true;
        };
        let mut all = self.lookup.checked();
        let Some(checked) = all.get_mut(&call.tag.ledger) else {
            return false;
        };
        let is_meant = is_identified || checked.names_bookie;
        let passes = match (role, &mut checked.last_add) {
            (Role::Copier, _) => true,
            (Role::Fencer, _) | (Role::Writer(None), Some(_)) => is_meant,
            (Role::Writer(Some(entry)), Some(last)) => {
                is_meant && entry > std::mem::replace(last, entry)
            }
            (Role::Writer(_), None) => false,
        };
        if !passes {
            all.remove(&call.tag.ledger);
        }
        passes
    }

    /// Compares a ledger's metadata, or `None` if it has none, with the disk. May read the disk.
    #[must_use]
    pub fn examine(&self, ledger: i64, value: Option<&[u8]>) -> Finding {
        let decoded = value.map(metadata::decode).transpose();
        let found = decoded.as_ref().ok().and_then(Option::as_ref);
        let fingerprint = found.map(Fingerprint::of).unwrap_or_default();
        let is_open = found.is_some_and(|it| it.state == State::Open as i32);
        let new = found.filter(|_| !self.lookup.has(ledger));
        Finding {
            fingerprint,
            label: new.map(metadata::label).unwrap_or_default().into(),
            is_open: decoded.is_ok().then_some(is_open),
            names_bookie: value.is_some_and(|value| metadata::names(value, &self.id)),
            is_reused: fingerprint.conflicts_with(self.lookup.fingerprint(ledger)),
        }
    }

    /// Judges a request that has waited for `finding`.
    ///
    /// # Errors
    /// The request must be answered with this status.
    pub fn admit(&self, call: &Call, is_identified: bool, finding: &Finding) -> Result<(), Status> {
        let Some(role) = role(call) else {
            return Ok(());
        };
        let is_meant = is_identified || finding.names_bookie;
        let last_add = match role {
            _ if finding.is_reused => return Err(Status::UNKNOWN_LEDGER_STATE),
            Role::Fencer if !is_meant => return Err(Status::UNKNOWN_LEDGER_STATE),
            Role::Fencer | Role::Copier => None,
            Role::Writer(entry) => match finding.is_open {
                Some(false) => return Err(Status::FENCED),
                Some(true) if is_meant => Some(entry.unwrap_or(i64::MAX)),
                _ => return Err(Status::IO),
            },
        };
        let mut all = self.lookup.checked();
        if all.len() >= CHECKED_MAX {
            all.clear();
        }
        let checked = Checked {
            fingerprint: finding.fingerprint,
            label: finding.label.clone(),
            names_bookie: finding.names_bookie,
            last_add,
        };
        all.insert(call.tag.ledger, checked);
        self.note(call.tag.ledger, finding.fingerprint);
        Ok(())
    }

    /// Call before a ledger is deleted from the disk.
    pub fn forget(&self, ledger: i64) {
        self.lookup.checked().remove(&ledger);
    }

    /// Records that the metadata store has had this ledger.
    pub fn note(&self, ledger: i64, fingerprint: Fingerprint) {
        let mut newest = self.lock_newest();
        if fingerprint != Fingerprint::default() && newest.is_none_or(|(id, _)| id < ledger) {
            *newest = Some((ledger, fingerprint));
        }
    }

    /// The highest of those ledgers.
    #[must_use]
    pub fn newest(&self) -> Option<(i64, Fingerprint)> {
        *self.lock_newest()
    }

    fn lock_newest(&self) -> MutexGuard<'_, Option<(i64, Fingerprint)>> {
        self.newest.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests;
