//! Admin operations that create or move a cursor.

use super::{REPLICATED_PROPERTY, persistence_error};
use crate::Topic;
use crate::admission_queue::{AdmissionRequest, WaitsFor};
use crate::consumers::is_reserved;
use crate::context::{Caller, Context, PendingOp, broker_error};
use crate::cursor_persistence::AckWaiter;
use crate::dispatch::retries::check_properties;
use crate::subscription::{Subscription, TopicView};
use crate::time_search::{Step, TimeSearch};
use hulse_cursor::{AckError, Cursor};
use hulse_events::{
    AdminOp, AdminResult, ErrorCode, Expiry, InitialPosition, LogError, LogRequest, SeekTarget,
    StoredEntry,
};
use hulse_model::Position;

/// A search by publish time for an admin operation.
#[derive(Debug)]
pub(crate) struct AdminTimeSearch {
    pub(super) caller: Caller,
    search: TimeSearch,
    /// The subscription to acknowledge up to the result. If `None`, the position is returned
    /// instead.
    expire_subscription: Option<String>,
}

impl Topic {
    /// Validates the request and builds the cursor for a new subscription.
    pub(crate) fn checked_cursor(
        &self,
        subscription: &str,
        start: &SeekTarget,
        properties: Vec<(String, String)>,
        is_replicated: bool,
    ) -> Result<Cursor, String> {
        check_properties(&self.name, subscription, &properties)?;
        self.cursor_from(start, properties, is_replicated)
            .map_err(|error| error.to_string())
    }

    fn cursor_from(
        &self,
        start: &SeekTarget,
        properties: Vec<(String, String)>,
        is_replicated: bool,
    ) -> Result<Cursor, AckError> {
        let mut cursor = self.cursor_at(InitialPosition::Latest);
        match start {
            SeekTarget::Id(Position::LATEST, None) => {}
            SeekTarget::Id(position, remaining) => {
                cursor.seek(&self.entry_ranges, *position, remaining.as_ref())?;
            }
            // No caller creates a subscription by time, which would require a search.
            SeekTarget::Time(_) => {}
        }
        for (key, value) in properties {
            cursor.set_string_property(&key, Some(value));
        }
        cursor.set_property(REPLICATED_PROPERTY, is_replicated.then_some(1));
        // Round-trip through the stored format, so that the first record leaves no unsaved changes.
        Ok(Cursor::restore(&cursor.snapshot_bytes(), &[]).unwrap_or(cursor))
    }

    pub(super) fn admin_create_subscription(
        &mut self,
        caller: Caller,
        subscription: &str,
        cursor: Cursor,
        ctx: &mut Context<'_>,
    ) {
        if self.subscriptions.contains_key(subscription) {
            return caller.respond(Ok(AdminResult::NotDone), ctx);
        }
        if is_reserved(subscription) {
            let text = format!("Subscription name {subscription} is reserved for the broker");
            return caller.respond(Err(broker_error(ErrorCode::NotAllowedError, text)), ctx);
        }
        if !self.create_subscription_at(subscription, cursor, ctx) {
            let text = format!(
                "Exceed the maximum number of subscriptions of the topic: {}",
                self.name
            );
            return caller.respond(Err(broker_error(ErrorCode::NotAllowedError, text)), ctx);
        }
        // Respond when the subscription becomes ready, which means that it is persisted.
        let request = AdmissionRequest::Admin {
            request_id: caller.request_id,
            op: Box::new(AdminOp::Open),
            since: ctx.now.instant,
        };
        let waits_for = WaitsFor::Subscription(subscription.to_owned());
        self.enqueue_admission(caller.client_key.0, request, waits_for, ctx);
    }

    pub(super) fn admin_expire(
        &mut self,
        caller: Caller,
        name: &str,
        until: Expiry,
        ctx: &mut Context<'_>,
    ) {
        let Some(found) = self.subscriptions.get(name) else {
            return;
        };
        match until {
            Expiry::OlderThanSeconds(_) if found.cursor.backlog(&self.entry_ranges) == 0 => {
                caller.respond(Ok(AdminResult::NotDone), ctx);
            }
            // Pulsar treats 0 as no expiry.
            Expiry::OlderThanSeconds(0) => caller.respond(Ok(AdminResult::Done), ctx),
            Expiry::OlderThanSeconds(seconds) => {
                let age_ms = seconds.saturating_mul(1000);
                let time_ms = ctx.now.wall.0.saturating_sub(age_ms);
                let until = self.age_search_bound(time_ms);
                let search = TimeSearch::between(time_ms, found.cursor.mark_delete(), until);
                self.start_time_search(caller, search, Some(name.to_owned()), ctx);
            }
            Expiry::To(position) if position > self.entry_ranges.end() => {
                caller.respond(Ok(AdminResult::NotDone), ctx);
            }
            Expiry::To(position) => {
                self.update_subscription(caller, name, ctx, |subscription, view| {
                    match view.entry_ranges.at_or_before(position) {
                        Some(last) => subscription.ack_to(last, view),
                        None => Ok(()),
                    }
                })
            }
        }
    }

    /// Searches for the first entry published at or after a time.
    pub(super) fn start_time_search(
        &mut self,
        caller: Caller,
        search: TimeSearch,
        expire_subscription: Option<String>,
        ctx: &mut Context<'_>,
    ) {
        let op = AdminTimeSearch {
            caller,
            search,
            expire_subscription,
        };
        self.continue_time_search(op, ctx);
    }

    fn continue_time_search(&mut self, mut op: AdminTimeSearch, ctx: &mut Context<'_>) {
        match op.search.step(&self.entry_ranges) {
            Step::Read(positions) => {
                let op_id = ctx.next_op_id();
                let op = Box::new(op);
                ctx.shared
                    .pending_ops
                    .insert(op_id, PendingOp::AdminTimeSearch(op));
                ctx.send_log_request(LogRequest::ReadAt { op_id, positions });
            }
            Step::Found(older_to) => match op.expire_subscription {
                None => {
                    let next = self.entry_ranges.next_valid(older_to);
                    let first = next.unwrap_or_else(|| older_to.after());
                    let result = AdminResult::Position(first);
                    op.caller.respond(Ok(result), ctx);
                }
                Some(name) => {
                    let caller = op.caller;
                    if self.require_subscription(caller, &name, ctx).is_some() {
                        self.update_subscription(caller, &name, ctx, |subscription, view| {
                            subscription.ack_to(older_to, view)
                        });
                    }
                }
            },
        }
    }

    pub(crate) fn on_time_search_read(
        &mut self,
        mut op: AdminTimeSearch,
        result: Result<Vec<StoredEntry>, LogError>,
        ctx: &mut Context<'_>,
    ) {
        match result {
            Ok(entries) => {
                let (time_ms, now) = (op.search.time_ms(), ctx.now.wall);
                match op.expire_subscription {
                    None => op.search.advance_by_publish_time(&entries),
                    Some(_) => {
                        (op.search).advance(&entries, |entry| self.age_of(entry, time_ms, now))
                    }
                }
                self.continue_time_search(op, ctx);
            }
            Err(error) => op.caller.respond(Err(persistence_error(&error)), ctx),
        }
    }

    /// Applies `change` to a subscription and responds once it is persisted.
    pub(super) fn update_subscription(
        &mut self,
        caller: Caller,
        name: &str,
        ctx: &mut Context<'_>,
        change: impl FnOnce(&mut Subscription, &TopicView<'_>) -> Result<(), AckError>,
    ) {
        let max = self.settings.ack_waiters_max;
        self.with_subscription(name, ctx, |subscription, view, ctx| {
            if subscription.is_halted() {
                let text = "The subscription is being reset or deleted; try again";
                return caller.reject(ErrorCode::ServiceNotReady, text, ctx);
            }
            match change(subscription, view) {
                Ok(()) => {
                    let waiter = AckWaiter {
                        client_key: caller.client_key,
                        request_id: caller.request_id,
                    };
                    subscription.persistence.add_waiter(waiter, max, ctx);
                }
                Err(error) => caller.reject(ErrorCode::NotAllowedError, error.to_string(), ctx),
            }
        });
    }
}

impl Subscription {
    /// Acknowledges all entries up to and including `up_to`, including those pending at consumers.
    pub(crate) fn ack_to(&mut self, up_to: Position, view: &TopicView<'_>) -> Result<(), AckError> {
        if up_to <= self.cursor.mark_delete() {
            return Ok(());
        }
        self.cursor
            .ack_cumulative(view.entry_ranges, up_to, None, None)?;
        self.release_to_mark_delete(view.settings);
        Ok(())
    }
}

pub(super) fn replace_properties(cursor: &mut Cursor, properties: Vec<(String, String)>) {
    let before: Vec<String> = cursor.string_properties().keys().cloned().collect();
    for key in before {
        if !properties.iter().any(|(kept, _)| *kept == key) {
            cursor.set_string_property(&key, None);
        }
    }
    for (key, value) in properties {
        cursor.set_string_property(&key, Some(value));
    }
}
