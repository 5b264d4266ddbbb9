//! Corrects the duplicate check by the [claims](super::claims) of transactions.

use super::claims::{IdUse, Reuse};
use super::skipped::IdOrder;
use super::{Deduplication, DuplicateStatus, EntryIdentity, EntryKind, Sequenced};
use hulse_chunks::Verdict;
use hulse_events::{BrokerError, ErrorCode, Publish};
use hulse_transactions::Buffer;

impl EntryIdentity {
    /// The identity of a new entry, which claims its ids if it is in a transaction.
    pub(in crate::publish) fn with_claim(self, publish: &Publish) -> EntryIdentity {
        match self {
            EntryIdentity::Sequence { name, .. } if publish.transaction.is_some() => {
                EntryIdentity::Use(Box::new(IdUse::of(name, publish, IdOrder::Rising)))
            }
            other => other,
        }
    }
}

impl Deduplication {
    /// Judges again a publish that was found to be a duplicate. `pending` are the entries that are
    /// being appended.
    pub(in crate::publish) fn check_reuse<'a>(
        &mut self,
        name: &str,
        publish: &Publish,
        verdict: Verdict,
        pending: impl Iterator<Item = &'a EntryIdentity>,
        buffer: &Buffer,
    ) -> Result<DuplicateStatus, BrokerError> {
        if !self.has_accepted(name, publish) {
            return Ok(DuplicateStatus::Duplicate);
        }
        let send = IdUse::of(name.into(), publish, IdOrder::Rising);
        let reuse = match verdict {
            Verdict::Duplicate | Verdict::Orphan | Verdict::Gap => Reuse::Duplicate,
            // The first chunk of its message has been accepted.
            Verdict::Next => Reuse::Free,
            Verdict::New | Verdict::Unknown => {
                let stored = self.sequences.check_claims(&send, buffer);
                reuse_of_pending(&send, pending).unwrap_or(stored)
            }
        };
        let IdUse { first, last, .. } = send;
        let text = match reuse {
            Reuse::Duplicate => return Ok(DuplicateStatus::Duplicate),
            Reuse::Free if verdict == Verdict::Unknown => {
                "The chunk's message lacks an earlier chunk; send it again".to_owned()
            }
            Reuse::Free
                if Sequenced::parse(&publish.entry, publish.sequence_id)
                    .is_none_or(|entry| entry.kind != EntryKind::Complete) =>
            {
                return Ok(DuplicateStatus::New(None));
            }
            Reuse::Free => {
                // A batch may end with new ids.
                self.sequences.try_push(name, last, last);
                return Ok(DuplicateStatus::New(Some(EntryIdentity::Use(Box::new(
                    send,
                )))));
            }
            Reuse::Held(id) => format!(
                "Transaction {id} has used the sequence id and is still open; end it, and send the message again"
            ),
            Reuse::Uncertain => format!(
                "Only some sequence ids around {first} were aborted, so this may be a duplicate; send it with new ids"
            ),
        };
        Err(BrokerError::new(ErrorCode::NotAllowedError, text))
    }

    /// Call for each stored marker, before [`Self::record_sequence_id`].
    pub(in crate::publish) fn on_marker_stored(&mut self, marker: &[u8]) {
        self.sequences.record_commits(marker);
    }
}

/// What an entry that is being appended makes of a send, if it has any of its ids.
fn reuse_of_pending<'a>(
    send: &IdUse,
    pending: impl Iterator<Item = &'a EntryIdentity>,
) -> Option<Reuse> {
    for identity in pending {
        let EntryIdentity::Use(other) = identity else {
            continue;
        };
        if other.last < send.first || send.last < other.first || other.name != send.name {
            continue;
        }
        return Some(match other.transaction {
            Some(id) if send.transaction != Some(id) => Reuse::Held(id),
            _ if other.first <= send.first && send.last <= other.last => Reuse::Duplicate,
            _ => Reuse::Uncertain,
        });
    }
    None
}
