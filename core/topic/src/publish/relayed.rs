//! Decides whether an entry from another site is stored, confirmed as a duplicate, or refused.
//!
//! Its source has confirmed the message, so a chunk whose earlier ones are gone is refused if that makes
//! its sender start again. Otherwise it is dropped, because the sender would repeat it for ever.

use super::deduplication::{Deduplication, DuplicateStatus};
use super::inbound::{RelayKind, ReplicatedEntry};
use hulse_chunks::{Chunk, Sender, Verdict};
use hulse_events::{BrokerError, ErrorCode, Publish};
use std::collections::BTreeSet;

/// The most messages that a [`MessageNames`] remembers.
const MESSAGES_MAX: usize = 4_000;

/// A bounded set of chunked messages.
#[derive(Debug, Default)]
pub(super) struct MessageNames(BTreeSet<u64>);

impl MessageNames {
    fn insert(&mut self, chunk: &Chunk) {
        if self.0.len() >= MESSAGES_MAX {
            self.0.pop_first();
        }
        self.0.insert(chunk.message_name());
    }

    fn contains(&self, chunk: &Chunk) -> bool {
        self.0.contains(&chunk.message_name())
    }

    fn remove(&mut self, chunk: &Chunk) -> bool {
        self.0.remove(&chunk.message_name())
    }
}

/// What a topic keeps for a producer that brings the entries of another site.
#[derive(Debug)]
pub(super) struct Relay {
    kind: RelayKind,
    /// The messages of which it has sent the first chunk and not the last.
    begun: MessageNames,
    has_rejected_entry: bool,
}

impl Relay {
    pub fn new(kind: RelayKind) -> Box<Relay> {
        Box::new(Relay {
            kind,
            begun: MessageNames::default(),
            has_rejected_entry: false,
        })
    }

    pub fn kind(&self) -> RelayKind {
        self.kind
    }

    /// A Hulse link retries a rejected entry with a new producer. If later entries of this one were
    /// stored, the retry would pass for a duplicate.
    pub fn check_order(&self) -> Result<(), BrokerError> {
        if self.has_rejected_entry && self.kind.restarts() {
            let text = "An earlier entry of the link was rejected";
            return Err(BrokerError::new(ErrorCode::NotAllowedError, text));
        }
        Ok(())
    }

    pub fn on_rejected(&mut self) {
        self.has_rejected_entry = true;
    }

    /// `refused` are the messages that the topic has asked its relays to start again.
    pub fn check_chunk(
        &mut self,
        (chunk, verdict): (Chunk, Verdict),
        entry: &ReplicatedEntry<'_>,
        publish: &Publish,
        refused: &mut MessageNames,
        deduplication: &mut Deduplication,
    ) -> Result<DuplicateStatus, BrokerError> {
        let can_restart = self.begun.contains(&chunk);
        if chunk.is_first() && self.kind.restarts() {
            self.begun.insert(&chunk);
        } else if chunk.is_last() {
            self.begun.remove(&chunk);
        }
        let lacks_start = match verdict {
            Verdict::New => can_restart && !chunk.is_first(),
            Verdict::Next => false,
            Verdict::Duplicate => return Ok(DuplicateStatus::Duplicate),
            // An application that only has a replicator's name.
            _ if chunk.sender() == Sender::Client => return Err(incomplete_error()),
            // Its source lacks a chunk too.
            Verdict::Gap => return Ok(DuplicateStatus::Duplicate),
            Verdict::Orphan | Verdict::Unknown => true,
        };
        if lacks_start {
            if !can_restart || deduplication.has_received(entry) {
                return Ok(DuplicateStatus::Duplicate);
            }
            refused.insert(&chunk);
            return Err(incomplete_error());
        }
        let is_wanted = chunk.is_first() && refused.remove(&chunk);
        match deduplication.check_relayed(entry, &publish.entry) {
            DuplicateStatus::Duplicate if is_wanted => Ok(DuplicateStatus::New(None)),
            status => Ok(status),
        }
    }
}

/// The error for a chunk that no consumer could ever get.
pub(super) fn incomplete_error() -> BrokerError {
    let text = "The chunk's message lacks an earlier chunk, or was abandoned because its chunks \
                came too far apart (hulse.chunkedMessageTimeoutSeconds); send it again";
    BrokerError::new(ErrorCode::NotAllowedError, text)
}
