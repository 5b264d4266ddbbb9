//! What has happened in a cluster's metadata store. The checks read it to tell what caused a finding.

use super::stored_keys::{Ledger, ledger_id, listed_in};
use bytes::Bytes;
use hulse_metadata_store::{MetadataError, MetadataReply, Stat};
use hulse_model::paths::ledgers::{ROOT, writable_bookies};
use hulse_sim_os::{Process, elapsed};
use std::ops::Range;
use std::time::Duration;

#[derive(Default)]
pub struct StoreHistory {
    writes: Vec<Write>,
    interruptions: Vec<Interruption>,
    rollbacks: Vec<Rollback>,
}

/// A change of a key.
pub struct Write {
    pub at: Duration,
    pub process: Process,
    pub path: String,
    /// `None` for a deletion.
    pub value: Option<Bytes>,
    pub is_creation: bool,
}

/// Something that can keep a process from finishing its work in the store.
pub struct Interruption {
    pub at: Duration,
    process: Process,
    pub kind: InterruptionKind,
}

#[derive(Debug, PartialEq, Eq)]
pub enum InterruptionKind {
    ProcessEnded,
    SessionLost,
    /// A request for this path got no answer, or the store was full.
    Failed(String),
    /// Another process had changed this path.
    Conflict(String),
}

/// A restore of the store.
#[derive(Clone, Copy)]
pub struct Rollback {
    pub backup: Duration,
    pub at: Duration,
    /// [`Duration::MAX`] until `accept-restore` has ended.
    pub accepted: Duration,
}

impl Rollback {
    /// Whether it has taken back a write of that time.
    pub fn undoes(&self, time: Duration) -> bool {
        self.backup < time && time <= self.at
    }

    pub fn is_pending_at(&self, time: Duration) -> bool {
        (self.at..=self.accepted).contains(&time)
    }
}

impl Write {
    /// The ledger whose metadata was written.
    pub fn ledger(&self) -> Option<Ledger> {
        Ledger::decode(&self.path, self.value.as_ref()?)
    }

    pub fn lists(&self, ledger: i64) -> bool {
        (self.value.as_ref()).is_some_and(|value| listed_in(&self.path, value).contains(&ledger))
    }

    pub fn deleted_ledger(&self) -> Option<i64> {
        match self.value {
            Some(_) => None,
            None => ledger_id(&self.path),
        }
    }
}

impl StoreHistory {
    /// Oldest first, including those that a rollback has taken back.
    pub fn writes(&self) -> &[Write] {
        &self.writes
    }

    pub fn writes_since(&self, time: Duration) -> &[Write] {
        &self.writes[self.writes.partition_point(|write| write.at < time)..]
    }

    pub fn rollbacks(&self) -> &[Rollback] {
        &self.rollbacks
    }

    pub fn is_undone(&self, write: &Write) -> bool {
        self.rollbacks
            .iter()
            .any(|rollback| rollback.undoes(write.at))
    }

    pub fn interruptions(
        &self,
        process: Process,
        period: Range<Duration>,
    ) -> impl Iterator<Item = &Interruption> {
        let all = self.interruptions.iter();
        all.filter(move |event| event.process == process && period.contains(&event.at))
    }

    /// Whether one process of a bookie was running and registered as writable throughout `period`.
    pub fn was_writable(&self, bookie: &str, period: Range<Duration>) -> bool {
        let path = format!("{}/{bookie}", writable_bookies(ROOT));
        let mut registrations = self.writes.iter().filter(|write| write.path == path);
        let Some(last) = registrations.rfind(|write| write.at <= period.end) else {
            return false;
        };
        let has_ended = self
            .interruptions(last.process, Duration::ZERO..period.end)
            .any(|event| event.kind == InterruptionKind::ProcessEnded);
        let is_suspended = (self.rollbacks.iter())
            .any(|rollback| rollback.at <= period.end && period.start <= rollback.accepted);
        last.value.is_some() && last.at <= period.start && !has_ended && !is_suspended
    }

    pub(super) fn see_write(&mut self, path: String, stored: Option<(Bytes, Stat)>) {
        self.writes.push(Write {
            at: elapsed(),
            process: Process::current(),
            path,
            is_creation: stored.as_ref().is_some_and(|(_, stat)| stat.version == 0),
            value: stored.map(|(value, _)| value),
        });
    }

    /// The calling process gets this reply.
    pub(super) fn see_reply(&mut self, reply: &MetadataReply) {
        let error = match reply {
            MetadataReply::Got { result, .. } => result.as_ref().err(),
            MetadataReply::Put { result, .. } => result.as_ref().err(),
            MetadataReply::Deleted { result, .. } => result.as_ref().err(),
            MetadataReply::Children { result, .. } => result.as_ref().err(),
            _ => None,
        };
        let kind = match error {
            Some(MetadataError::Timeout(path) | MetadataError::Io(path, _)) => {
                InterruptionKind::Failed(path.clone())
            }
            Some(MetadataError::BadVersion(path, _)) => InterruptionKind::Conflict(path.clone()),
            None if *reply == MetadataReply::SessionLost => InterruptionKind::SessionLost,
            _ => return,
        };
        self.interrupt(Process::current(), kind);
    }

    pub(super) fn interrupt(&mut self, process: Process, kind: InterruptionKind) {
        let at = elapsed();
        self.interruptions.push(Interruption { at, process, kind });
    }

    pub(super) fn see_rollback(&mut self, backup: Duration) {
        self.rollbacks.push(Rollback {
            backup,
            at: elapsed(),
            accepted: Duration::MAX,
        });
    }

    pub(super) fn see_acceptance(&mut self) {
        let pending = self.rollbacks.last_mut();
        pending.expect("a rollback came first").accepted = elapsed();
    }
}
