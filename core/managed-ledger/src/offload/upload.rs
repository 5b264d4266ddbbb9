//! Chooses the ledgers to offload, by request, size or age, and uploads them one at a time, oldest
//! first.

use super::{OffloadError, OffloadRequest, OffloadedCopy, Offloading, Retry};
use super::{instant_after, notify, wall_ms};
use crate::context::{Caller, Effect};
use crate::state_machine::{ManagedLedger, Phase};
use crate::store::CallId;
use hulse_events::offload::OffloadEvent;
use hulse_model::{Instant, Now, Position};

/// A ledger is not uploaded to a location again while this many of its earlier attempts there are
/// not cleaned up, which bounds the list during an outage.
const LEFTOVERS_MAX: usize = 3;

#[derive(Debug, Default)]
pub(super) struct Uploads {
    /// The ledger in progress.
    current: Option<(i64, Stage)>,
    /// The position of the running `LogRequest::Offload`.
    request: Option<Position>,
    backoff: Retry,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The incomplete copy is being written to the list.
    Preparing,
    Uploading(CallId),
    /// The complete copy is being written to the list.
    Recording,
}

impl Uploads {
    pub(super) fn is_busy(&self) -> bool {
        self.current.is_some() || self.request.is_some()
    }

    pub(super) fn has_failed(&self) -> bool {
        self.backoff.failures > 0
    }

    fn finish_request(&mut self, result: Result<Position, String>, effects: &mut Vec<Effect>) {
        if self.request.take().is_some() {
            notify(OffloadEvent::Finished { result }, effects);
        }
    }

    fn fail(&mut self, now: Now, reason: String, effects: &mut Vec<Effect>) {
        self.backoff.on_failure(now);
        self.finish_request(Err(reason.clone()), effects);
        notify(OffloadEvent::UploadFailed { reason }, effects);
    }
}

impl ManagedLedger {
    pub(crate) fn request_offload(
        &mut self,
        now: Now,
        before: Position,
        effects: &mut Vec<Effect>,
    ) {
        let refusal = match self.phase {
            Phase::Open => self.settings.offload.target().err(),
            _ => Some(self.not_open_error().to_string()),
        };
        if let Some(reason) = refusal {
            let result = Err(reason);
            return notify(OffloadEvent::Finished { result }, effects);
        }
        let state = self.offloading.get_or_insert_default();
        // The request does not grow with the ledgers that are sealed later.
        let end = self.list.highest_ledger().map_or(0, |last| last + 1);
        let open = self.list.ledgers.last().filter(|last| last.entries == 0);
        let end = open.map_or(end, |open| open.ledger);
        state.uploads.request = Some(Position::new(before.ledger.min(end), 0));
        state.uploads.backoff = Retry::default();
        self.retry_cleanup_now();
        self.advance_offload(now, effects);
        self.advance(now, effects);
    }

    /// Call only while the list is stored. Returns when to call it again.
    pub(super) fn advance_uploads(
        &mut self,
        now: Now,
        state: &mut Offloading,
        effects: &mut Vec<Effect>,
    ) -> Option<Instant> {
        let uploads = &mut state.uploads;
        if let Some((ledger, stage)) = uploads.current.take() {
            let stage = self.continue_upload(now, ledger, stage, effects);
            uploads.current = stage.map(|stage| (ledger, stage));
        }
        if uploads.current.is_some() {
            return None;
        }
        self.abandon_incomplete_copies(now);
        if let Some(before) = uploads.request {
            let mut ledgers = self.list.ledgers.iter();
            let next = ledgers.find(|one| one.ledger >= before.ledger || !one.is_offloaded());
            if next.is_none_or(|one| one.ledger >= before.ledger) {
                let first = next.map_or(before.ledger, |one| one.ledger);
                uploads.finish_request(Ok(Position::new(first, 0)), effects);
            }
        }
        let (due, ledger) = self.next_upload(now, uploads.request)?;
        if !self.settings.offload.has_driver() && uploads.request.is_none() {
            return None;
        }
        let due = due.max(uploads.backoff.until);
        if due > now.instant {
            return Some(due);
        }
        match self.prepare_upload(now, ledger, state.cleanup.has_failed()) {
            Ok(is_prepared) => {
                uploads.current = is_prepared.then_some((ledger, Stage::Preparing));
                None
            }
            Err(reason) => {
                let reason = format!("cannot offload ledger {ledger}: {reason}");
                uploads.fail(now, reason, effects);
                Some(uploads.backoff.until)
            }
        }
    }

    /// Returns the next stage, or `None` if the upload is over.
    fn continue_upload(
        &mut self,
        now: Now,
        ledger: i64,
        stage: Stage,
        effects: &mut Vec<Effect>,
    ) -> Option<Stage> {
        // If the ledger was trimmed, the deletion of its copy cancels the upload.
        let listed = self.listed(ledger)?;
        match stage {
            Stage::Preparing => {
                let objects = Box::new(self.objects_of(ledger, listed.copy.as_ref()?));
                let (entries, bytes) = (listed.entries, listed.size.unsigned_abs());
                let log_name = self.topic.persistence_name();
                let request = |op_id| OffloadRequest::Upload {
                    op_id,
                    objects,
                    entries,
                    bytes,
                    log_name,
                };
                let call_id = self.call(now, &Caller::Offload, effects, request);
                Some(Stage::Uploading(call_id))
            }
            Stage::Uploading(_) => Some(stage),
            Stage::Recording => {
                notify(OffloadEvent::Offloaded { ledger }, effects);
                None
            }
        }
    }

    /// The ledger whose upload is due first, and when. As in Pulsar, the size threshold is the most
    /// that the newest sealed ledgers may hold without being offloaded.
    pub(super) fn next_upload(
        &self,
        now: Now,
        request: Option<Position>,
    ) -> Option<(Instant, i64)> {
        let settings = &self.settings.offload;
        let mut bytes = 0_i64;
        let sealed = self.list.ledgers.iter().rev().filter(|one| one.entries > 0);
        let due = sealed.filter_map(|listed| {
            bytes = bytes.saturating_add(listed.size);
            let is_due = request.is_some_and(|before| listed.ledger < before.ledger)
                || settings.threshold_bytes().is_some_and(|max| bytes > max);
            let due = match is_due {
                true => now.instant,
                false => instant_after(now, listed.closed_at_ms, settings.threshold_ms()?),
            };
            (!listed.is_offloaded()).then_some((due, listed.ledger))
        });
        due.min()
    }

    /// Gives the ledger an incomplete copy. `Ok(false)`: the cleanup has to catch up first.
    fn prepare_upload(
        &mut self,
        now: Now,
        ledger: i64,
        has_cleanup_failed: bool,
    ) -> Result<bool, String> {
        let location = self.settings.offload.target()?;
        let leftovers = self.list.obsolete_copies.iter().filter(|one| {
            one.ledger == ledger && one.copy.location == location && !one.was_deleted
        });
        if leftovers.count() >= LEFTOVERS_MAX {
            let reason = "the objects of earlier attempts cannot be deleted; see the broker's log";
            return match has_cleanup_failed {
                true => Err(reason.to_owned()),
                false => Ok(false),
            };
        }
        self.check_list_size(0).map_err(|error| error.to_string())?;
        // The version tells owners and their attempts on one ledger apart.
        let attempt = (now.wall.0 << 20) | (self.version.unsigned_abs() & 0xF_FFFF);
        let copy = OffloadedCopy {
            id: (self.copy_prefix(), attempt),
            location,
            is_complete: false,
            is_local_deleted: false,
            timestamp_ms: 0,
        };
        if let Some(listed) = self.listed_mut(ledger) {
            listed.copy = Some(Box::new(copy));
        }
        self.list_dirty = true;
        Ok(true)
    }

    pub(super) fn on_upload_done(
        &mut self,
        now: Now,
        uploads: &mut Uploads,
        call_id: CallId,
        result: Result<(), OffloadError>,
        effects: &mut Vec<Effect>,
    ) {
        let is_awaited = |(_, stage): &mut (i64, Stage)| *stage == Stage::Uploading(call_id);
        let Some((ledger, _)) = uploads.current.take_if(is_awaited) else {
            return;
        };
        match (
            result,
            self.listed_mut(ledger).and_then(|one| one.copy.as_mut()),
        ) {
            (Ok(()), Some(copy)) => {
                (copy.is_complete, copy.timestamp_ms) = (true, wall_ms(now));
                self.list_dirty = true;
                uploads.current = Some((ledger, Stage::Recording));
                uploads.backoff = Retry::default();
            }
            (Err(error), Some(_)) => {
                // Its deletion would be rejected too, and hold up that of the topic.
                if let (OffloadError::NothingWritten(_), Some(listed)) =
                    (&error, self.listed_mut(ledger))
                {
                    listed.copy = None;
                    self.list_dirty = true;
                }
                let reason = format!("cannot offload ledger {ledger}: {error}");
                uploads.fail(now, reason, effects);
            }
            // The ledger was trimmed.
            (_, None) => {}
        }
    }

    /// The upload's reply will be ignored, so its copy can never be completed, and its objects can
    /// be deleted even if another broker owns the log by now.
    pub(super) fn cancel_uploads(
        &mut self,
        now: Now,
        uploads: &mut Uploads,
        effects: &mut Vec<Effect>,
    ) {
        if let Some((ledger, Stage::Uploading(_))) = uploads.current.take() {
            let listed = self.listed(ledger).and_then(|one| one.copy.as_deref());
            let mut obsolete = self.list.obsolete_copies.iter();
            let trimmed = || Some(&obsolete.rfind(|one| one.ledger == ledger)?.copy);
            let copy = listed.or_else(trimmed).into_iter();
            let objects = copy.map(|copy| self.objects_of(ledger, copy)).collect();
            let request = |op_id| OffloadRequest::Delete { op_id, objects };
            self.call(now, &Caller::Offload, effects, request);
        }
        let reason = "the topic was unloaded before the offload finished".to_owned();
        uploads.finish_request(Err(reason), effects);
    }
}
