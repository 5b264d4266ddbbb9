//! Message deduplication (PIP-6): a message that a producer resends is stored once.
//!
//! The topic tracks the highest sequence id per producer name and snapshots these in the
//! `pulsar.dedup` cursor. Entries after the snapshot's position are replayed when the log is
//! opened. No producer is admitted until the replay completes.
//!
//! An entry from another cluster's replicator is identified by its position in that cluster or, if
//! the replicator sends none, by its original producer and sequence id.
//!
//! A duplicate gets its receipt only after all earlier publishes have completed. By then either the
//! original is on disk or all producers have been disconnected. Pulsar's "unknown" status, which it
//! reports as an error, therefore cannot occur.

mod claims;
mod recovery;
pub(crate) mod sequences;
mod snapshots;
pub(super) mod sources;
mod transactions;

use super::inbound::{ReplicatedEntry, is_puller};
use crate::admission_queue::WaitsFor;
use crate::config::TopicConfig;
use crate::context::Context;
use crate::ledgers::Ledgers;
use crate::stats::why::producers::CodeAndText;
use hulse_checkpoint::{Checkpoint, OnDamage, Policy};
use hulse_events::{ErrorCode, LogRequest, Publish, SavedCursor};
use hulse_model::Instant;
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::peek;
use hulse_pulsar_wire::replication::has_own_sequence_id;
use sequences::Sequences;
use sources::SourceMark;
use std::sync::Arc;
use std::time::Duration;

/// The cursor that keeps the sequence ids.
const CURSOR_NAME: &str = hulse_events::cursor_role::DEDUPLICATION_CURSOR;

const POLICY: Policy = Policy {
    cursor: CURSOR_NAME,
    subject: "deduplication: sequence ids",
    // A connecting producer triggers an earlier retry.
    retry_after: Duration::from_secs(60),
    // Pulsar's settings count entries instead.
    unsaved_bytes_max: u64::MAX,
    // Without the entries, duplicates would go undetected.
    on_damage: OnDamage::AwaitRepair,
};

/// The deduplication state of a topic. The fields are boxed because most topics have it disabled.
#[derive(Debug, Default)]
pub(crate) struct Deduplication {
    sequences: Box<Sequences>,
    /// `None` while deduplication is disabled.
    checkpoint: Option<Box<Checkpoint>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Disabled,
    /// The first snapshot is being written, or entries are being replayed.
    Recovering,
    Enabled,
    /// That write or read has failed, and waits for its retry.
    Failed,
}

/// A change that affects waiting producers or the trim position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub(crate) enum DeduplicationChange {
    None,
    /// The sequence ids are known, so producers can be admitted.
    Enabled,
    /// Producers need not wait, and entries retained for replay can be trimmed.
    Disabled,
    /// Entries before the snapshot can be trimmed. The first snapshot also enables deduplication.
    SnapshotStored {
        is_first: bool,
    },
}

/// The result of the duplicate check.
pub(crate) enum DuplicateStatus {
    /// Store the entry, then record its identity, if it has one.
    New(Option<EntryIdentity>),
    /// The sequence id has already been accepted.
    Duplicate,
}

/// What tells a resent entry from a new one.
#[derive(Debug)]
pub(crate) enum EntryIdentity {
    /// A producer name and the entry's highest sequence id.
    Sequence(Arc<str>, i64),
    /// The sequence ids of an entry that is in a transaction, or takes the ids of an aborted one.
    Claim(Box<claims::IdUse>),
    /// A source cluster and the entry's place there.
    Source(Box<(Arc<str>, SourceMark)>),
}

impl Deduplication {
    fn is_disabled(&self) -> bool {
        self.checkpoint.is_none()
    }

    fn state(&self) -> State {
        match &self.checkpoint {
            None => State::Disabled,
            Some(checkpoint) if checkpoint.is_ready() => State::Enabled,
            Some(checkpoint) if checkpoint.retry_at().is_some() => State::Failed,
            Some(_) => State::Recovering,
        }
    }

    /// The `deduplicationStatus` value in Pulsar's topic stats.
    pub fn status(&self) -> &'static str {
        match self.state() {
            State::Disabled => "Disabled",
            State::Recovering => "Recovering",
            State::Enabled => "Enabled",
            State::Failed => "Failed",
        }
    }

    /// Why producers are rejected, if the sequence ids could not be recovered.
    pub fn why_failed(&self) -> Option<CodeAndText> {
        if self.state() != State::Failed {
            return None;
        }
        let checkpoint = self.checkpoint.as_ref()?;
        let cause = if checkpoint.is_replaying() {
            let at = checkpoint.covered();
            format!(
                "read the entries after {at}; if they are lost, set autoSkipNonRecoverableData=true"
            )
        } else {
            "store its state".to_owned()
        };
        Some((
            "deduplication",
            format!("producers are rejected until deduplication can {cause}"),
        ))
    }

    /// Whether producers must wait before they are admitted.
    pub fn is_recovering(&self) -> bool {
        self.state() == State::Recovering
    }

    /// The highest persisted sequence id for a producer name, as reported to the producer; -1 if
    /// there is none.
    pub fn last_sequence_id(&self, name: &str) -> i64 {
        self.sequences.highest_persisted(name).unwrap_or(-1)
    }

    /// Whether this name has sequence ids that were accepted but are not persisted yet.
    pub fn has_unpersisted(&self, name: &str) -> bool {
        self.sequences.has_unpersisted(name)
    }

    /// Whether the sequence id of a publish has been accepted.
    pub fn has_accepted(&self, name: &str, publish: &Publish) -> bool {
        !self.is_disabled() && self.sequences.has_pushed(name, publish.sequence_id as i64)
    }

    /// Checks a publish that is about to be stored.
    pub fn check_duplicate(&mut self, name: &str, publish: &Publish) -> DuplicateStatus {
        if self.is_disabled() {
            return DuplicateStatus::New(None);
        }
        let pulled = is_puller(name)
            .then(|| ReplicatedEntry::parse(&publish.entry))
            .flatten();
        if let Some((source, mark)) = pulled
            .filter(ReplicatedEntry::is_pulled)
            .and_then(|it| it.source())
        {
            // Older versions tracked it like any producer.
            let is_known =
                !self.sequences.sources_mut().contains(source) && self.has_accepted(name, publish);
            return if is_known {
                DuplicateStatus::Duplicate
            } else {
                self.check_source(source, mark)
            };
        }
        let ids = (publish.sequence_id, publish.highest_sequence_id);
        self.check_sequence(name, ids, &publish.entry)
    }

    /// Checks an entry from a replicator. `is_connected`: its original producer's name is in use on
    /// this topic.
    pub fn check_replicated(
        &mut self,
        replicated: &ReplicatedEntry<'_>,
        entry: &[u8],
        is_connected: bool,
        now: Instant,
    ) -> DuplicateStatus {
        let metadata = &replicated.metadata;
        if self.is_disabled() || metadata.marker_type.is_some() {
            return DuplicateStatus::New(None);
        }
        if let Some((cluster, mark)) = replicated.source() {
            return self.check_source(cluster, mark);
        }
        let ids = (metadata.sequence_id, metadata.highest_sequence_id);
        let status = self.check_sequence(metadata.producer_name, ids, entry);
        if !is_connected {
            self.on_producer_removed(metadata.producer_name, now);
        }
        status
    }

    fn check_source(&mut self, source: &str, mark: SourceMark) -> DuplicateStatus {
        match self.sequences.sources_mut().try_push(source, mark) {
            Some(name) => DuplicateStatus::New(Some(EntryIdentity::Source(Box::new((name, mark))))),
            None => DuplicateStatus::Duplicate,
        }
    }

    fn check_sequence(
        &mut self,
        name: &str,
        (sequence_id, highest_sequence_id): (u64, Option<u64>),
        entry: &[u8],
    ) -> DuplicateStatus {
        let first = sequence_id as i64;
        match kind_of(entry) {
            EntryKind::Complete => {}
            // The last chunk was accepted, and so were all others. Storing some of them again would
            // leave an incomplete message.
            EntryKind::NonFinalChunk if self.sequences.has_pushed(name, first) => {
                return DuplicateStatus::Duplicate;
            }
            EntryKind::NonFinalChunk | EntryKind::Marker => return DuplicateStatus::New(None),
        }
        let highest = highest(sequence_id, highest_sequence_id);
        match self.sequences.try_push(name, first, highest) {
            Some(name) => DuplicateStatus::New(Some(EntryIdentity::Sequence(name, highest))),
            None => DuplicateStatus::Duplicate,
        }
    }

    pub fn on_producer_added(&mut self, name: &str) {
        self.sequences.set_disconnected_at(name, None);
    }

    pub fn on_producer_removed(&mut self, name: &str, now: Instant) {
        self.sequences.set_disconnected_at(name, Some(now));
    }

    /// Call once no appends are in flight after a failure, so that unpersisted messages can be
    /// resent.
    pub fn reset_to_persisted(&mut self) {
        self.sequences.reset_to_persisted();
    }
}

/// The highest sequence id of a publish. Signed as in Java, where clients count from -1.
fn highest(first: u64, highest: Option<u64>) -> i64 {
    let first = first as i64;
    highest.map_or(first, |highest| first.max(highest as i64))
}

/// How an entry affects its producer's sequence id.
enum EntryKind {
    /// A message, a batch, a last chunk or a chunk of the edge link: advances the sequence id.
    Complete,
    /// An earlier chunk. All chunks of a message have one sequence id.
    NonFinalChunk,
    /// Has no sequence id.
    Marker,
}

fn kind_of(entry: &[u8]) -> EntryKind {
    let headers = EntryHeaders::parse(entry).ok();
    let metadata = headers.and_then(|headers| peek(headers.metadata).ok());
    let Some(metadata) = metadata.filter(|metadata| metadata.marker_type.is_none()) else {
        return EntryKind::Marker;
    };
    match metadata.is_non_final_chunk()
        && !headers.is_some_and(|it| has_own_sequence_id(it.metadata))
    {
        true => EntryKind::NonFinalChunk,
        false => EntryKind::Complete,
    }
}

impl Deduplication {
    fn is_deduplication_enabled(&self, config: &TopicConfig) -> bool {
        config.settings.deduplication.is_enabled && !config.is_non_persistent()
    }

    /// Initializes deduplication after the log is opened, from the saved cursor if there is one.
    pub(crate) fn restore_deduplication(
        &mut self,
        ledgers: &Ledgers,
        saved: Option<&SavedCursor>,
        ctx: &mut Context<'_>,
    ) -> DeduplicationChange {
        match (self.is_deduplication_enabled(ctx.config), saved) {
            (false, None) => {}
            (false, Some(_)) => self.disable_deduplication(ctx),
            (true, None) => self.enable_deduplication(ledgers, ctx),
            (true, Some(saved)) => return self.recover_deduplication(ledgers, saved, ctx),
        }
        DeduplicationChange::None
    }

    /// Applies changed settings, or retries after a failure.
    pub(crate) fn apply_deduplication_settings(
        &mut self,
        ledgers: &Ledgers,
        ctx: &mut Context<'_>,
    ) -> DeduplicationChange {
        match (self.is_deduplication_enabled(ctx.config), self.state()) {
            (true, State::Disabled) => {
                // The cursor may exist: the outcome of an earlier deletion is unknown.
                self.delete_deduplication_cursor(ctx);
                self.enable_deduplication(ledgers, ctx);
            }
            (true, State::Failed) => {
                if let Some(checkpoint) = &mut self.checkpoint {
                    checkpoint.retry_now();
                }
                self.drive(ledgers, ctx);
            }
            (false, State::Disabled) | (true, _) => {}
            (false, _) => {
                self.disable_deduplication(ctx);
                return DeduplicationChange::Disabled;
            }
        }
        DeduplicationChange::None
    }

    /// Starts tracking at the end of the log. Existing entries are ignored, as in Pulsar.
    fn enable_deduplication(&mut self, ledgers: &Ledgers, ctx: &mut Context<'_>) {
        let mut checkpoint = Checkpoint::new(&POLICY, ledgers.entry_ranges().end());
        checkpoint.request();
        self.checkpoint = Some(Box::new(checkpoint));
        self.write_if_due(ctx);
    }

    fn disable_deduplication(&mut self, ctx: &mut Context<'_>) {
        *self = Deduplication::default();
        self.delete_deduplication_cursor(ctx);
    }

    fn delete_deduplication_cursor(&mut self, ctx: &mut Context<'_>) {
        let op_id = ctx.next_op_id();
        let name = CURSOR_NAME.to_owned();
        ctx.send_log_request(LogRequest::DeleteCursor { op_id, name });
    }
}

/// Rejects the producers that wait for the sequence ids, because duplicates would go undetected.
fn reject_waiting_producers(code: ErrorCode, reason: &str, ctx: &mut Context<'_>) {
    let text = format!("{}: {reason}", ctx.config.name);
    let waiting = ctx
        .admissions
        .take(|pending| pending.waits_for == WaitsFor::Deduplication);
    for pending in waiting {
        pending.reject(code, &text, ctx);
    }
}
