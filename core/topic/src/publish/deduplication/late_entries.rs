//! Corrects the duplicate check by the [skipped ids](super::skipped) of a producer.

use super::claims::IdUse;
use super::skipped::IdOrder;
use super::{Deduplication, DuplicateStatus, EntryIdentity, EntryKind, Sequenced};
use hulse_events::Publish;

impl Deduplication {
    /// Judges again a publish of a library that sends ids out of order. `pending` are the entries that are
    /// being appended.
    pub(in crate::publish) fn check_late<'a>(
        &self,
        status: DuplicateStatus,
        name: &str,
        publish: &Publish,
        mut pending: impl Iterator<Item = &'a EntryIdentity>,
    ) -> DuplicateStatus {
        let Some(entry) = Sequenced::parse(&publish.entry, publish.sequence_id) else {
            return status;
        };
        match status {
            DuplicateStatus::New(Some(EntryIdentity::Sequence { name, .. })) => {
                let send = IdUse::of(name, publish, entry.order);
                DuplicateStatus::New(Some(EntryIdentity::Use(Box::new(send))))
            }
            DuplicateStatus::Duplicate if self.has_accepted(name, publish) => {
                let send = IdUse::of(name.into(), publish, entry.order);
                if !self.sequences.is_unused(&send) || pending.any(|other| covers(other, &send)) {
                    DuplicateStatus::Duplicate
                } else if entry.kind == EntryKind::NonFinalChunk {
                    DuplicateStatus::New(None)
                } else {
                    DuplicateStatus::New(Some(EntryIdentity::Use(Box::new(send))))
                }
            }
            other => other,
        }
    }
}

/// Whether an entry that is being appended makes a duplicate of a send.
fn covers(pending: &EntryIdentity, send: &IdUse) -> bool {
    let EntryIdentity::Use(other) = pending else {
        return false;
    };
    let are_batches = other.order == IdOrder::Batch && send.order == IdOrder::Batch;
    let has_its_id = other.first == send.first || are_batches && other.first > send.first;
    has_its_id && other.name == send.name
}
