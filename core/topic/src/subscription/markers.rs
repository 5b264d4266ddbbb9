//! Moves a subscription without consumers past the markers at the start of its backlog.
//!
//! Dispatch acknowledges the markers that it reaches. Without a consumer they would keep their ledgers
//! and fill the backlog quota, although nothing is left to consume.
//!
//! A snapshot that is passed here is not reported to other clusters. Otherwise a TTL in a region without
//! consumers would discard the backlog of the region that has them. The next consumer gets a new snapshot.

use super::Subscriptions;
use super::state::Subscription;
use crate::context::{Context, PendingOp};
use crate::dispatch::TopicView;
use crate::ledgers::Ledgers;
use hulse_events::{LogError, LogRequest, StoredEntry};
use hulse_model::{Instant, Position};
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::peek;
use std::sync::Arc;
use std::time::Duration;

const READ_ENTRIES_MAX: u32 = 100;
const READ_BYTES_MAX: usize = 16 * 1024;
const RETRY_AFTER: Duration = Duration::from_secs(10);

/// The latest look at a subscription's first unacknowledged entry.
#[derive(Clone, Copy, Debug)]
pub(super) enum MarkerCheck {
    Reading,
    /// The read had only markers, so more may follow.
    PassedAll,
    /// This entry is no marker, or is damaged.
    StoppedAt(Position),
    RetryAt(Instant),
}

impl Subscription {
    fn is_unattended(&self) -> bool {
        self.consumers().is_empty() && self.is_durable_user() && self.is_dispatching()
    }

    pub(super) fn marker_retry_deadline(&self) -> Option<Instant> {
        match self.marker_check.as_deref()? {
            MarkerCheck::RetryAt(at) => Some(*at),
            MarkerCheck::Reading | MarkerCheck::PassedAll | MarkerCheck::StoppedAt(_) => None,
        }
    }

    /// Reads the start of the backlog, unless that is known to be no marker.
    pub(super) fn look_for_markers(&mut self, view: &TopicView<'_>, ctx: &mut Context<'_>) {
        if self
            .marker_retry_deadline()
            .is_some_and(|at| at <= ctx.now.instant)
        {
            self.marker_check = None;
        }
        // Only transactions and replicated subscriptions write markers.
        if view.buffer.is_none() && ctx.shared.snapshots.is_none() {
            return;
        }
        if !self.is_unattended() || self.persistence.is_flushing() {
            return;
        }
        let cursor = self.cursor();
        let Some(from) = cursor.next_unacked(view.entry_ranges, cursor.mark_delete()) else {
            return;
        };
        let entries_max = match self.marker_check.as_deref() {
            Some(MarkerCheck::Reading | MarkerCheck::RetryAt(_)) => return,
            Some(MarkerCheck::StoppedAt(position)) if *position == from => return,
            Some(MarkerCheck::StoppedAt(_)) | None => 1,
            Some(MarkerCheck::PassedAll) => READ_ENTRIES_MAX,
        };
        self.marker_check = Some(Box::new(MarkerCheck::Reading));
        let op_id = ctx.next_op_id();
        let op = PendingOp::Markers(Arc::clone(self.name()), from);
        ctx.in_flight.pending_ops.insert(op_id, op);
        ctx.send_log_request(LogRequest::Read {
            op_id,
            from,
            until: view.entry_ranges.end(),
            entries_max,
            bytes_max: READ_BYTES_MAX,
        });
    }

    /// Acknowledges the leading markers of a read that began at `from`.
    fn pass_markers(
        &mut self,
        from: Position,
        entries: &[StoredEntry],
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) -> MarkerCheck {
        let mut check = MarkerCheck::PassedAll;
        for entry in entries {
            if self.cursor().is_acked(entry.position) {
                continue;
            }
            if !is_marker(&entry.body) {
                check = MarkerCheck::StoppedAt(entry.position);
                break;
            }
            self.dispatcher.discard(entry.position, view, ctx);
        }
        // A read leaves out the entries that storage has given up.
        if self.cursor().is_acked(from) {
            check
        } else {
            MarkerCheck::StoppedAt(from)
        }
    }
}

impl Subscriptions {
    pub(crate) fn on_markers_read(
        &mut self,
        ledgers: &Ledgers,
        name: &str,
        from: Position,
        result: Result<Vec<StoredEntry>, LogError>,
        ctx: &mut Context<'_>,
    ) {
        self.with_subscription(ledgers, name, ctx, |subscription, view, ctx| {
            let check = match result {
                _ if !subscription.is_unattended() => None,
                Ok(entries) => Some(subscription.pass_markers(from, &entries, view, ctx)),
                Err(LogError::Damaged(_)) => Some(MarkerCheck::StoppedAt(from)),
                Err(_) => Some(MarkerCheck::RetryAt(ctx.now.instant.after(RETRY_AFTER))),
            };
            subscription.marker_check = check.map(Box::new);
        });
    }
}

fn is_marker(entry: &[u8]) -> bool {
    let headers = EntryHeaders::parse(entry).ok();
    let metadata = headers.and_then(|headers| peek(headers.metadata).ok());
    metadata.is_some_and(|metadata| metadata.marker_type.is_some())
}
