//! GET_LAST_MESSAGE_ID: finds the last message that a consumer can receive.
//!
//! Expectation: a reader waits for more until it has received the message with that id. So the id is
//! never that of a marker, or of a message that is aborted, incomplete, unreadable or outside the
//! subscription's [`Selection`].

mod search;

use super::Subscriptions;
use super::state::Subscription;
use crate::compaction::baseline::Baseline;
use crate::context::{Caller, Context, NO_CONSUMER, PendingOp};
use crate::dispatch::filtering::selection::Selection;
use crate::dispatch::resume_point::ResumePoint;
use crate::ledgers::Ledgers;
use bytes::Bytes;
use hulse_compaction::decode_block;
use hulse_events::{ErrorCode, LogError, LogRequest, SessionEvent, StoredEntry};
use hulse_model::Position;
use search::{LastMessage, Query, Search, Step};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// How many entries before its mark-delete position are searched for a consumer that selects messages.
/// It waits for none of those, and a filter that nothing passes must not have the whole topic read.
const ACKED_ENTRIES_MAX: u64 = 10_000;

/// The pending requests of a topic, and the results of earlier ones.
#[derive(Debug, Default)]
pub(crate) struct LastMessageLookup {
    groups: BTreeMap<GroupKey, Box<Group>>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct GroupKey {
    /// `None` for plain readers and admin clients.
    subscription: Option<Arc<str>>,
    reads_compacted: bool,
}

/// The callers that share a search.
#[derive(Debug)]
struct Group {
    search: Search,
    /// The id of the read in flight.
    read: Option<u64>,
    waiting: VecDeque<Request>,
}

#[derive(Clone, Copy, Debug)]
struct Request {
    caller: Caller,
    /// The last readable entry at the time of the request.
    end: Position,
}

/// What a read of a search returns.
pub(crate) enum SearchRead {
    Entries(Vec<StoredEntry>),
    Block(Bytes),
}

impl LastMessageLookup {
    /// Fails all pending requests when the log is closed or lost.
    pub fn fail_all(&mut self, reason: &str, ctx: &mut Context<'_>) {
        for mut group in std::mem::take(&mut self.groups).into_values() {
            group.fail(ErrorCode::ServiceNotReady, reason, ctx);
        }
    }

    /// Handles GET_LAST_MESSAGE_ID.
    pub(crate) fn get_last_message_id(
        &mut self,
        ledgers: &Ledgers,
        subscriptions: &Subscriptions,
        caller: Caller,
        ctx: &mut Context<'_>,
    ) {
        let query = query_of(caller, ledgers, subscriptions, ctx);
        let key = GroupKey {
            subscription: match subscriptions.subscription_of(caller.client_key) {
                Some(found) if query.is_narrow() || query.selection != Selection::default() => {
                    Some(Arc::clone(found.name()))
                }
                _ => None,
            },
            reads_compacted: query.compacted.is_some(),
        };
        if !self.groups.contains_key(&key) {
            self.groups.retain(|key, group| {
                let name = key.subscription.as_ref();
                group.read.is_some() || name.is_none_or(|name| subscriptions.get(name).is_some())
            });
        }
        let group = self.groups.entry(key).or_insert_with(|| {
            Box::new(Group {
                search: Search::new(query),
                read: None,
                waiting: VecDeque::new(),
            })
        });
        let end = ledgers.last_readable().unwrap_or(Position::EARLIEST);
        group.waiting.push_back(Request { caller, end });
        group.serve(ledgers, subscriptions, ctx);
    }

    pub(crate) fn on_read(
        &mut self,
        ledgers: &Ledgers,
        subscriptions: &Subscriptions,
        op_id: u64,
        result: Result<SearchRead, LogError>,
        ctx: &mut Context<'_>,
    ) {
        let Some(group) = self
            .groups
            .values_mut()
            .find(|group| group.read == Some(op_id))
        else {
            return;
        };
        group.read = None;
        // A compaction deletes the ledger that it replaces. The search then starts again.
        let compacted = group.search.query().compacted;
        let is_replaced = compacted.is_some() && compacted.as_ref() != ledgers.compacted();
        if !is_replaced && let Err(error) = result.and_then(|read| group.examine(read)) {
            let text = format!("Failed to get batch size for entry {error}");
            group.fail(ErrorCode::MetadataError, &text, ctx);
        }
        group.serve(ledgers, subscriptions, ctx);
    }
}

impl Group {
    /// Answers requests in order, until one needs a read.
    fn serve(&mut self, ledgers: &Ledgers, subscriptions: &Subscriptions, ctx: &mut Context<'_>) {
        while self.read.is_none()
            && let Some(&Request { caller, end }) = self.waiting.front()
        {
            let (_, consumer_id) = caller.client_key;
            let subscription = subscriptions.subscription_of(caller.client_key);
            if subscription.is_none() && consumer_id != NO_CONSUMER {
                self.waiting.pop_front();
                caller.reject_unknown_consumer(ctx);
                continue;
            }
            let query = query_of(caller, ledgers, subscriptions, ctx);
            let floor = match subscription {
                Some(found) if query.is_narrow() => ledgers
                    .entry_ranges()
                    .back_from(found.cursor().mark_delete(), ACKED_ENTRIES_MAX),
                _ => Position::EARLIEST,
            };
            if query != *self.search.query() {
                self.search = Search::new(query);
            }
            match self.search.step(end, floor, ledgers) {
                Step::ReadEntries(positions) => {
                    self.start_read(|op_id| LogRequest::ReadAt { op_id, positions }, ctx);
                }
                Step::ReadBlock {
                    ledger: bucket,
                    block,
                } => {
                    self.start_read(
                        |op_id| LogRequest::ReadBlock {
                            op_id,
                            bucket,
                            block,
                        },
                        ctx,
                    );
                }
                Step::Done(message) => {
                    self.waiting.pop_front();
                    respond(
                        caller,
                        subscription,
                        self.search.query(),
                        message,
                        ledgers,
                        ctx,
                    );
                }
            }
        }
    }

    fn start_read(&mut self, request: impl FnOnce(u64) -> LogRequest, ctx: &mut Context<'_>) {
        let op_id = ctx.next_op_id();
        self.read = Some(op_id);
        ctx.in_flight
            .pending_ops
            .insert(op_id, PendingOp::LastMessageId);
        ctx.send_log_request(request(op_id));
    }

    fn examine(&mut self, read: SearchRead) -> Result<(), LogError> {
        match read {
            SearchRead::Entries(entries) => self.search.on_entries(&entries),
            SearchRead::Block(block) => {
                let records =
                    decode_block(block).map_err(|error| LogError::Damaged(error.to_string()))?;
                self.search.on_block(records);
            }
        }
        Ok(())
    }

    fn fail(&mut self, code: ErrorCode, text: &str, ctx: &mut Context<'_>) {
        for request in self.waiting.drain(..) {
            request.caller.reject(code, text, ctx);
        }
    }
}

fn query_of(
    caller: Caller,
    ledgers: &Ledgers,
    subscriptions: &Subscriptions,
    ctx: &Context<'_>,
) -> Query {
    let mut query = Query::default();
    let Some(subscription) = subscriptions.subscription_of(caller.client_key) else {
        return query;
    };
    query.selection = subscription.dispatcher().selection(&ctx.config.settings);
    query.skipped.clone_from(&subscription.skipped_at_start);
    if subscriptions.reads_compacted(caller.client_key) {
        query.compacted = ledgers.compacted().copied();
    }
    if query.compacted.is_some() && query.is_narrow() {
        query.baseline = Some(Baseline::of(subscription.cursor(), ledgers.entry_ranges()));
    }
    query
}

fn respond(
    caller: Caller,
    subscription: Option<&Subscription>,
    query: &Query,
    mut message: Option<LastMessage>,
    ledgers: &Ledgers,
    ctx: &mut Context<'_>,
) {
    let (cursor, ranges) = (
        subscription.map(Subscription::cursor),
        ledgers.entry_ranges(),
    );
    // Report at least the start of the log: a mark-delete position of (-1, -1) would not be sent.
    let mut mark_delete = cursor.map_or(ranges.start(), |cursor| {
        cursor.mark_delete().max(ranges.start())
    });
    // Expectation: a reader at the end waits if its cursor is before the last message. The chunks of an
    // incomplete message can hold the cursor there.
    if let (Some(found), Some(cursor)) = (message, cursor)
        && ledgers
            .first_unacked_message(cursor)
            .is_none_or(|first| first > found.position)
    {
        mark_delete = mark_delete.max(found.position);
    }
    // Expectation: Java's inclusive reader at the end sees no message if its cursor is beyond the
    // last one, as it is after open, aborted or rejected entries, and another subscription's returned dead letters.
    if let Some(found) = message {
        mark_delete = mark_delete.min(found.position);
    }
    if let (Some(compacted), Some(cursor)) = (&query.compacted, cursor) {
        if message.is_none() && !query.is_narrow() {
            let last = Baseline::of(cursor, ranges).last_message(&compacted.summary);
            message = last.map(|last| LastMessage {
                position: last.position,
                batch_index: last.batch_index,
                earlier_chunks: 0,
            });
        }
        if let Some(point) = ResumePoint::of(cursor) {
            mark_delete = point.after.max(Position::new(0, -1));
        }
    }
    let (session, consumer_id) = caller.client_key;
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
