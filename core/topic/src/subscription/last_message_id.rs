//! GET_LAST_MESSAGE_ID: finds the last entry that a consumer can receive. Trailing server markers
//! and unreadable entries are skipped, because a client would wait for them forever.

use super::Subscriptions;

use crate::compaction::baseline::Baseline;
use crate::context::{Caller, Context, NO_CONSUMER, PendingOp};
use crate::dispatch::resume_point::ResumePoint;
use crate::ledgers::Ledgers;
use hulse_events::{ErrorCode, LogError, LogRequest, SessionEvent, StoredEntry};
use hulse_model::Position;
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::peek::peek;

/// Entries per read, after the first read.
const READ_ENTRIES_MAX: usize = 100;

/// Pending requests and the cached result.
#[derive(Debug, Default)]
pub(crate) struct LastMessageLookup {
    cached: Option<Box<CachedResult>>,
    search: Option<Box<Search>>,
    /// Each caller with the last entry at the time of its request.
    waiting: Vec<(Caller, Position)>,
}

/// The last message among the entries up to `up_to`.
#[derive(Clone, Copy, Debug)]
struct CachedResult {
    up_to: Position,
    message: Option<LastMessage>,
}

#[derive(Clone, Copy, Debug)]
struct LastMessage {
    position: Position,
    batch_index: Option<u32>,
}

#[derive(Debug)]
struct Search {
    op_id: u64,
    up_to: Position,
    /// The first position of the read in flight.
    from: Position,
}

impl LastMessageLookup {
    /// Fails all pending requests when the log is closed or lost.
    pub fn fail_all(&mut self, reason: &str, ctx: &mut Context<'_>) {
        for (caller, _) in std::mem::take(self).waiting {
            caller.reject(ErrorCode::ServiceNotReady, reason, ctx);
        }
    }
}

impl LastMessageLookup {
    /// Handles GET_LAST_MESSAGE_ID.
    pub(crate) fn get_last_message_id(
        &mut self,
        ledgers: &Ledgers,
        subscriptions: &Subscriptions,
        caller: Caller,
        ctx: &mut Context<'_>,
    ) {
        let last = ledgers.last_readable();
        let reads_compacted = subscriptions.reads_compacted(caller.client_key);
        match last.filter(|last| !reads_compacted || *last > ledgers.horizon()) {
            Some(last) => {
                self.waiting.push((caller, last));
                self.continue_last_message_lookup(ledgers, subscriptions, ctx);
            }
            None => self.send_last_message_id(ledgers, subscriptions, caller, None, ctx),
        }
    }

    /// Responds to the requests that the cache covers and starts a search for the rest.
    fn continue_last_message_lookup(
        &mut self,
        ledgers: &Ledgers,
        subscriptions: &Subscriptions,
        ctx: &mut Context<'_>,
    ) {
        if self.search.is_some() {
            return;
        }
        if let Some(cached) = self.cached.as_deref().copied() {
            let waiting = std::mem::take(&mut self.waiting);
            for (caller, last) in waiting {
                match last <= cached.up_to {
                    true => self.send_last_message_id(
                        ledgers,
                        subscriptions,
                        caller,
                        cached.message,
                        ctx,
                    ),
                    false => self.waiting.push((caller, last)),
                }
            }
        }
        if !self.waiting.is_empty() {
            match ledgers.last_readable() {
                Some(last) => self.read_last_entries(last, vec![last], ctx),
                None => {
                    for (caller, _) in std::mem::take(&mut self.waiting) {
                        self.send_last_message_id(ledgers, subscriptions, caller, None, ctx);
                    }
                }
            }
        }
    }

    fn read_last_entries(
        &mut self,
        up_to: Position,
        positions: Vec<Position>,
        ctx: &mut Context<'_>,
    ) {
        let Some(from) = positions.first().copied() else {
            return;
        };
        let op_id = ctx.next_op_id();
        ctx.in_flight
            .pending_ops
            .insert(op_id, PendingOp::LastMessageId);
        self.search = Some(Box::new(Search { op_id, up_to, from }));
        ctx.send_log_request(LogRequest::ReadAt { op_id, positions });
    }

    pub(crate) fn on_last_entries_read(
        &mut self,
        ledgers: &Ledgers,
        subscriptions: &Subscriptions,
        op_id: u64,
        result: Result<Vec<StoredEntry>, LogError>,
        ctx: &mut Context<'_>,
    ) {
        let Some(search) = self.search.take_if(|search| search.op_id == op_id) else {
            return;
        };
        let entries = match result {
            Ok(entries) => entries,
            Err(error) => {
                for (caller, _) in std::mem::take(&mut self.waiting) {
                    let text = format!("Failed to get batch size for entry {error}");
                    caller.reject(ErrorCode::MetadataError, text, ctx);
                }
                return;
            }
        };
        let before = self.cached.as_deref().copied();
        let mut message = entries.iter().rev().find_map(last_message);
        if message.is_none() {
            let cached_to = before.map_or(Position::EARLIEST, |cached| cached.up_to);
            let positions = self.entries_between(ledgers, cached_to, search.from);
            if !positions.is_empty() {
                return self.read_last_entries(search.up_to, positions, ctx);
            }
            message = before.and_then(|cached| cached.message);
        }
        self.cached = Some(Box::new(CachedResult {
            up_to: search.up_to,
            message,
        }));
        self.continue_last_message_lookup(ledgers, subscriptions, ctx);
    }

    /// The last entries strictly between `after` and `before`, in order.
    fn entries_between(
        &self,
        ledgers: &Ledgers,
        after: Position,
        before: Position,
    ) -> Vec<Position> {
        let earlier = |at: &Position| {
            ledgers
                .entry_ranges()
                .last_before(*at)
                .filter(|at| *at > after)
        };
        let mut positions: Vec<Position> = std::iter::successors(earlier(&before), earlier)
            .filter(|at| {
                !ledgers
                    .buffer()
                    .is_some_and(|buffer| buffer.aborted().contains(*at))
            })
            .take(READ_ENTRIES_MAX)
            .collect();
        positions.reverse();
        positions
    }

    fn send_last_message_id(
        &mut self,
        ledgers: &Ledgers,
        subscriptions: &Subscriptions,
        caller: Caller,
        message: Option<LastMessage>,
        ctx: &mut Context<'_>,
    ) {
        let (session, consumer_id) = caller.client_key;
        let subscription = subscriptions.subscription_of(caller.client_key);
        let mark_delete = match subscription {
            Some(subscription) => subscription.cursor().mark_delete(),
            None if consumer_id == NO_CONSUMER => Position::EARLIEST,
            None => return caller.reject_unknown_consumer(ctx),
        };
        // The cached message may have been trimmed, along with everything before it.
        let mut message = message.filter(|found| ledgers.entry_ranges().contains(found.position));
        // Report at least the start of the log: a mark-delete position of (-1, -1) would not be sent.
        let mut mark_delete = mark_delete.max(ledgers.entry_ranges().start());
        // Expectation: Java's inclusive reader at the end sees no message if its cursor is beyond the
        // last one, as it is after open or aborted entries.
        if let (Some(found), Some(_)) = (&message, ledgers.buffer()) {
            mark_delete = mark_delete.min(found.position);
        }
        if let Some(compacted) = ledgers.compacted()
            && subscriptions.reads_compacted(caller.client_key)
        {
            let baseline =
                subscription.map(|found| Baseline::of(found.cursor(), ledgers.entry_ranges()));
            let last = baseline.and_then(|baseline| baseline.last_message(&compacted.summary));
            let last = last.map(|last| LastMessage {
                position: last.position,
                batch_index: last.batch_index,
            });
            message = message
                .filter(|found| found.position > compacted.summary.horizon)
                .or(last);
            if let Some(point) = subscription.and_then(|found| ResumePoint::of(found.cursor())) {
                mark_delete = point.after.max(Position::new(0, -1));
            }
        }
        ctx.send_event(
            session,
            SessionEvent::LastMessageId {
                request_id: caller.request_id,
                consumer_id,
                position: message.map_or(Position::EARLIEST, |found| found.position),
                batch_index: message.and_then(|found| found.batch_index),
                mark_delete,
            },
        );
    }
}

/// The last message of an entry, unless it is a marker, a returned dead letter or an earlier chunk.
fn last_message(entry: &StoredEntry) -> Option<LastMessage> {
    let headers = EntryHeaders::parse(&entry.body).ok();
    let metadata = headers.and_then(|headers| peek(headers.metadata).ok());
    if metadata.is_some_and(|it| {
        it.marker_type.is_some()
            || it.only_for.is_some()
            || it.is_chunk() && it.is_non_final_chunk()
    }) {
        return None;
    }
    let count = metadata.and_then(|metadata| metadata.num_messages_in_batch);
    Some(LastMessage {
        position: entry.position,
        batch_index: count.and_then(|count| u32::try_from(count).ok()?.checked_sub(1)),
    })
}
