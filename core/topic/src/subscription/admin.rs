//! Admin operations that create, move or configure a cursor, and acknowledgement by the TTL and the
//! backlog quota.

use super::Subscriptions;
use super::admission::is_reserved;
use super::cursor_persistence::AckWaiter;
use super::state::Subscription;
use crate::admission_queue::{AdmissionRequest, WaitsFor, enqueue_admission};
use crate::context::{Caller, Context, PendingOp, broker_error, persistence_error};
use crate::dispatch::policy::check_properties;
use crate::dispatch::resume_point::ResumePoint;
use crate::dispatch::{Cut, TopicView};
use crate::ledgers::Ledgers;
use crate::ledgers::time_search::{Step, TimeSearch};
use hulse_cursor::{AckError, Cursor};
use hulse_events::dead_letter::DeadLetterReport;
use hulse_events::{
    AdminOp, AdminResult, Control, CursorProperty, CursorRole, ErrorCode, Expiry, LogError,
    SeekTarget, StoredEntry,
};
use hulse_model::Position;

/// The cursor property with which Pulsar marks a replicated subscription.
const REPLICATED_PROPERTY: &str = CursorProperty::Replicated.key();

/// A search by publish time for an admin operation.
#[derive(Debug)]
pub(crate) struct AdminTimeSearch {
    pub caller: Caller,
    search: TimeSearch,
    /// The subscription to acknowledge up to the result. If `None`, the position is returned
    /// instead.
    expire_subscription: Option<String>,
}

impl Subscriptions {
    /// Returns whether the subscription exists. If not, responds with an error.
    pub(crate) fn require_subscription(
        &self,
        caller: Caller,
        name: &str,
        ctx: &mut Context<'_>,
    ) -> bool {
        let exists = self.get(name).is_some_and(Subscription::is_ready);
        if !exists {
            let text = format!(
                "Subscription {name} not found for topic {}",
                ctx.config.name
            );
            caller.respond(
                Err(broker_error(ErrorCode::SubscriptionNotFound, text)),
                ctx,
            );
        }
        exists
    }

    /// Builds the cursor for a new subscription from the one for the initial position Latest.
    pub(crate) fn admin_cursor(
        ledgers: &Ledgers,
        mut cursor: Cursor,
        start: &SeekTarget,
        properties: Vec<(String, String)>,
        is_replicated: bool,
    ) -> Result<Cursor, AckError> {
        match start {
            SeekTarget::Id(Position::LATEST, None) => {}
            SeekTarget::Id(position, remaining) => {
                cursor.seek(ledgers.entry_ranges(), *position, remaining.as_ref())?;
                ledgers.leave_whole(&mut cursor);
                let point = ResumePoint::after(position.before());
                point.place(&mut cursor, ledgers.entry_ranges(), ledgers.compacted());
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

    pub(crate) fn admin_create_subscription(
        &mut self,
        caller: Caller,
        subscription: &str,
        cursor: Cursor,
        ctx: &mut Context<'_>,
    ) {
        if self.by_name.contains_key(subscription) {
            return caller.respond(Ok(AdminResult::NotDone), ctx);
        }
        if is_reserved(subscription) {
            let text = format!("Subscription name {subscription} is reserved for the broker");
            return caller.respond(Err(broker_error(ErrorCode::NotAllowedError, text)), ctx);
        }
        if !self.create_subscription_at(subscription, cursor, ctx) {
            let text = format!(
                "Exceed the maximum number of subscriptions of the topic: {}",
                ctx.config.name
            );
            return caller.respond(Err(broker_error(ErrorCode::NotAllowedError, text)), ctx);
        }
        Self::respond_when_stored(caller, subscription, ctx);
    }

    /// Responds when a subscription that is being created is ready, or with the error that prevents that.
    pub(crate) fn respond_when_stored(caller: Caller, subscription: &str, ctx: &mut Context<'_>) {
        let request = AdmissionRequest::Admin {
            request_id: caller.request_id,
            op: Box::new(AdminOp::Open),
            since: ctx.now.instant,
        };
        let waits_for = WaitsFor::Subscription(subscription.to_owned());
        enqueue_admission(caller.client_key.0, request, waits_for, ctx);
    }

    pub(crate) fn admin_expire(
        &mut self,
        ledgers: &Ledgers,
        caller: Caller,
        name: &str,
        until: Expiry,
        ctx: &mut Context<'_>,
    ) {
        let Some(found) = self.by_name.get(name) else {
            return;
        };
        let now = ctx.now.wall;
        match until {
            // Only an explicit skip discards entries that are not compacted yet.
            _ if found.role() == CursorRole::Compaction => {
                caller.respond(Ok(AdminResult::Done), ctx)
            }
            Expiry::OlderThanSeconds(_) if found.cursor().backlog(ledgers.entry_ranges()) == 0 => {
                caller.respond(Ok(AdminResult::NotDone), ctx);
            }
            // Pulsar treats 0 as no expiry.
            Expiry::OlderThanSeconds(0) => caller.respond(Ok(AdminResult::Done), ctx),
            Expiry::OlderThanSeconds(seconds) => {
                let age_ms = seconds.saturating_mul(1000);
                let time_ms = now.0.saturating_sub(age_ms);
                let search = TimeSearch::to_discard(time_ms, found.cursor().mark_delete(), ledgers);
                self.start_time_search(ledgers, caller, search, Some(name.to_owned()), ctx);
            }
            Expiry::To(position) if position > ledgers.entry_ranges().end() => {
                caller.respond(Ok(AdminResult::NotDone), ctx);
            }
            Expiry::To(position) => self.update_subscription(
                ledgers,
                caller,
                name,
                ctx,
                |subscription, view| match view.entry_ranges.at_or_before(position) {
                    Some(last) => subscription.dispatcher.expire_to(last, view, now),
                    None => Ok(()),
                },
            ),
        }
    }

    /// Searches for the first entry published at or after a time.
    pub(crate) fn start_time_search(
        &mut self,
        ledgers: &Ledgers,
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
        self.continue_time_search(ledgers, op, ctx);
    }

    fn continue_time_search(
        &mut self,
        ledgers: &Ledgers,
        mut op: AdminTimeSearch,
        ctx: &mut Context<'_>,
    ) {
        match op.search.step(ledgers.entry_ranges()) {
            Step::Read => {
                let op_id = ctx.next_op_id();
                let (request, op) = (op.search.request(op_id), Box::new(op));
                ctx.in_flight
                    .pending_ops
                    .insert(op_id, PendingOp::AdminTimeSearch(op));
                ctx.send_log_request(request);
            }
            Step::Found(older_to) => match op.expire_subscription {
                None => {
                    let next = ledgers.entry_ranges().next_valid(older_to);
                    let first = next.unwrap_or_else(|| older_to.after());
                    let result = AdminResult::Position(first);
                    op.caller.respond(Ok(result), ctx);
                }
                Some(name) => {
                    let (caller, now) = (op.caller, ctx.now.wall);
                    if self.require_subscription(caller, &name, ctx) {
                        self.update_subscription(
                            ledgers,
                            caller,
                            &name,
                            ctx,
                            |subscription, view| {
                                subscription.dispatcher.expire_to(older_to, view, now)
                            },
                        );
                    }
                }
            },
        }
    }

    pub(crate) fn on_time_search_read(
        &mut self,
        ledgers: &Ledgers,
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
                        (op.search).advance(&entries, |entry| ledgers.age_of(entry, time_ms, now))
                    }
                }
                self.continue_time_search(ledgers, op, ctx);
            }
            Err(error) => op.caller.respond(Err(persistence_error(&error)), ctx),
        }
    }

    /// Applies `change` to a subscription and responds once it is persisted.
    pub(super) fn update_subscription<E: ToString>(
        &mut self,
        ledgers: &Ledgers,
        caller: Caller,
        name: &str,
        ctx: &mut Context<'_>,
        change: impl FnOnce(&mut Subscription, &TopicView<'_>) -> Result<(), E>,
    ) {
        self.update_and_report(ledgers, caller, None, name, ctx, change);
    }

    /// Like [`Self::update_subscription`], with this response instead of `Done`.
    pub(super) fn update_and_report<E: ToString>(
        &mut self,
        ledgers: &Ledgers,
        caller: Caller,
        report: Option<Box<DeadLetterReport>>,
        name: &str,
        ctx: &mut Context<'_>,
        change: impl FnOnce(&mut Subscription, &TopicView<'_>) -> Result<(), E>,
    ) {
        let max = ctx.config.settings.ack_waiters_max;
        self.with_subscription(ledgers, name, ctx, |subscription, view, ctx| {
            if subscription.is_halted() {
                let text = "The subscription is being reset or deleted; try again";
                return caller.reject(ErrorCode::ServiceNotReady, text, ctx);
            }
            match change(subscription, view) {
                Ok(()) => {
                    let waiter = AckWaiter {
                        client_key: caller.client_key,
                        request_id: caller.request_id,
                        refusal: None,
                    };
                    if let Some(report) = report {
                        let key = (caller.client_key.0, caller.request_id);
                        ctx.in_flight.reports.insert(key, report);
                    }
                    subscription.persistence.add_waiter(waiter, max, ctx);
                }
                Err(error) => caller.reject(ErrorCode::NotAllowedError, error.to_string(), ctx),
            }
        });
    }

    /// Acknowledges the next `entries` unacknowledged entries, or all of them.
    pub(crate) fn admin_skip(
        &mut self,
        ledgers: &Ledgers,
        caller: Caller,
        name: &str,
        entries: Option<u64>,
        ctx: &mut Context<'_>,
    ) {
        let mut warning = None;
        self.update_subscription(ledgers, caller, name, ctx, |subscription, view| {
            if let Some(first) = ledgers.first_unacked_message(subscription.cursor()) {
                warning = subscription.dispatcher.warning_of_skip(first, view);
            }
            let cut = if entries.is_some() {
                Cut::Take
            } else {
                subscription.dispatcher.discard_trimmed();
                Cut::TakePublished
            };
            match subscription.nth_unacked(entries, view) {
                Some(last) => subscription.dispatcher.ack_to(last, cut, view),
                None => Ok(()),
            }
        });
        let skips_nothing = entries == Some(0);
        if !skips_nothing && let Some(warning) = warning {
            ctx.raise(warning);
        }
    }

    /// Pauses or resumes a subscription, or skips or releases its messages.
    pub(crate) fn control(
        &mut self,
        ledgers: &Ledgers,
        caller: Caller,
        name: &str,
        control: Control,
        ctx: &mut Context<'_>,
    ) {
        let ranges = ledgers.entry_ranges();
        let mut warning = None;
        self.update_subscription(ledgers, caller, name, ctx, |subscription, view| {
            let dispatcher = &mut subscription.dispatcher;
            let position = match &control {
                Control::Skip(position, _) | Control::Release(Some(position)) => Some(*position),
                _ => None,
            };
            if let Some(position) = position.filter(|it| !ranges.contains(*it)) {
                return Err(format!("{} has no message {position}", view.topic));
            }
            match control {
                _ if !CursorRole::of(name).is_controllable() => {
                    Err(format!("Subscription {name} belongs to the broker"))
                }
                Control::Pause(is_paused) => {
                    if is_paused != dispatcher.is_paused() {
                        dispatcher.set_paused(is_paused);
                        subscription.cancel_expiry();
                    }
                    Ok(())
                }
                Control::Skip(position, _)
                    if view
                        .buffer
                        .is_some_and(|buffer| buffer.state_of(position).is_open) =>
                {
                    Err(format!(
                        "Message {position} was sent in a transaction, which is still open"
                    ))
                }
                Control::Skip(position, index) => {
                    let before = dispatcher.warning_of_skip(position, view);
                    dispatcher.skip(position, index, view)?;
                    warning = before;
                    Ok(())
                }
                Control::Release(position) => dispatcher.release(position, view),
            }
        });
        if let Some(warning) = warning {
            ctx.raise(warning);
        }
    }

    pub(crate) fn get_subscription_properties(
        &self,
        caller: Caller,
        name: &str,
        ctx: &mut Context<'_>,
    ) {
        let result = self.get(name).map(|found| AdminResult::Properties {
            properties: found
                .cursor()
                .string_properties()
                .clone()
                .into_iter()
                .collect(),
            is_replicated: is_replicated(found.cursor()),
        });
        caller.respond(Ok(result.unwrap_or(AdminResult::NotDone)), ctx);
    }

    pub(crate) fn set_subscription_properties(
        &mut self,
        ledgers: &Ledgers,
        caller: Caller,
        name: &str,
        properties: Vec<(String, String)>,
        ctx: &mut Context<'_>,
    ) {
        if let Err(text) = check_properties(&ctx.config.name, name, &properties) {
            return caller.reject(ErrorCode::NotAllowedError, text, ctx);
        }
        let now = ctx.now;
        self.update_subscription(ledgers, caller, name, ctx, |subscription, view| {
            if subscription.role() == CursorRole::Redrive {
                return Err(format!("Subscription {name} belongs to the broker"));
            }
            subscription.dispatcher.replace_properties(properties);
            subscription
                .dispatcher
                .reload_retry_policy(view.settings, now);
            // The caller has already validated the filter.
            let _ = subscription.dispatcher.load_filter();
            Ok(())
        });
        self.with_subscription(ledgers, name, ctx, |subscription, _, ctx| {
            subscription.dispatcher.report_policy_warnings(ctx);
        });
    }

    pub(crate) fn set_replicated(
        &mut self,
        ledgers: &Ledgers,
        caller: Caller,
        name: &str,
        is_replicated: bool,
        ctx: &mut Context<'_>,
    ) {
        self.update_subscription(ledgers, caller, name, ctx, |subscription, _| {
            let value = is_replicated.then_some(1);
            subscription
                .dispatcher
                .set_cursor_property(REPLICATED_PROPERTY, value);
            Ok::<(), AckError>(())
        });
    }

    /// Marks a durable subscription as replicated, for a consumer that asks for it.
    pub(crate) fn replicate_for_consumer(&mut self, name: &str) {
        if let Some(found) = self.by_name.get_mut(name)
            && found.cursor().is_durable()
            && !is_replicated(found.cursor())
        {
            found
                .dispatcher
                .set_cursor_property(REPLICATED_PROPERTY, Some(1));
        }
    }

    /// Acknowledges the entries up to `up_to`, which a consumer in another cluster has processed.
    pub(crate) fn ack_for_remote(
        &mut self,
        ledgers: &Ledgers,
        name: &str,
        up_to: Position,
        ctx: &mut Context<'_>,
    ) {
        let (found, ranges) = (self.get(name), ledgers.entry_ranges());
        let up_to = ledgers
            .chunks()
            .map_or(up_to, |index| index.known_or_earlier(up_to, ranges));
        if found.is_some_and(|found| found.cursor().is_durable() && !found.is_halted())
            && let Some(last) = ranges.at_or_before(up_to)
            && let Some(Err(error)) = self.ack_up_to(ledgers, name, last, Cut::Leave, ctx)
        {
            let topic = &ctx.config.name;
            ctx.report(format!(
                "{topic}: subscription '{name}': failed to follow another cluster: {error}"
            ));
        }
    }

    /// Acknowledges all entries up to `up_to`. Returns `None` if the subscription does not exist.
    pub(crate) fn ack_up_to(
        &mut self,
        ledgers: &Ledgers,
        name: &str,
        up_to: Position,
        cut: Cut,
        ctx: &mut Context<'_>,
    ) -> Option<Result<(), AckError>> {
        self.with_subscription(ledgers, name, ctx, |subscription, view, _| {
            subscription.dispatcher.ack_to(up_to, cut, view)
        })
    }

    /// Acknowledges all entries up to `up_to` and counts them as expired.
    pub(crate) fn expire_up_to(
        &mut self,
        ledgers: &Ledgers,
        name: &str,
        up_to: Position,
        ctx: &mut Context<'_>,
    ) {
        self.with_subscription(ledgers, name, ctx, |subscription, view, ctx| {
            if let Err(error) = subscription.dispatcher.expire_to(up_to, view, ctx.now.wall) {
                let (topic, name) = (view.topic, subscription.name());
                ctx.report(format!(
                    "{topic}: subscription '{name}': failed to expire messages: {error}"
                ));
            }
        });
    }
}

/// Whether the subscription is marked as replicated.
pub(crate) fn is_replicated(cursor: &Cursor) -> bool {
    cursor.properties().contains_key(REPLICATED_PROPERTY)
}

/// Marks the cursor of a new subscription as replicated.
pub(crate) fn mark_replicated(mut cursor: Cursor) -> Cursor {
    cursor.set_property(REPLICATED_PROPERTY, Some(1));
    // Round-trip through the stored format, so that the first record leaves no unsaved changes.
    Cursor::restore(&cursor.snapshot_bytes(), &[]).unwrap_or(cursor)
}
