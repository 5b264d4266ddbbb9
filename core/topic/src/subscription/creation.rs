//! Creates durable subscriptions, and restores them when the log is opened.

use super::Subscriptions;
use super::admission::is_reserved;
use super::compaction::rewind_to_horizon;
use super::cursor_persistence::{CursorPersistence, CursorSave};
use super::state::Subscription;
use crate::admission_queue::WaitsFor;
use crate::config::TopicConfig;
use crate::context::Context;
use crate::ledgers::Ledgers;
use hulse_collections::SmallMap;
use hulse_cursor::{Cursor, CursorError};
use hulse_entry_filter::PROPERTY;
use hulse_events::{CursorRole, ErrorCode, LogError, LogRequest, SavedCursor};
use std::sync::Arc;

impl Subscriptions {
    pub(super) fn has_too_many_subscriptions(&self, config: &TopicConfig) -> bool {
        let max = config.settings.subscriptions_max;
        let users = self.iter().filter(|found| found.role() == CursorRole::User);
        max > 0 && users.count() >= max
    }

    /// Starts creating a subscription from `cursor`. Returns false if the subscription limit is
    /// reached.
    pub(crate) fn create_subscription_at(
        &mut self,
        name: &str,
        cursor: Cursor,
        ctx: &mut Context<'_>,
    ) -> bool {
        if !is_reserved(name) && self.has_too_many_subscriptions(ctx.config) {
            return false;
        }
        let mark_delete = cursor.mark_delete();
        let op_id = ctx.next_op_id();
        ctx.send_log_request(LogRequest::CreateCursor {
            op_id,
            name: name.to_owned(),
            snapshot: cursor.snapshot_bytes(),
        });
        let rate = ctx.config.settings.dispatch_rate_of(name);
        let name: Arc<str> = name.into();
        let persistence = CursorPersistence::creating(op_id, mark_delete);
        let mut subscription = Subscription::new(name.clone(), cursor, persistence, rate);
        self.load_subscription_filter(&mut subscription, ctx);
        self.by_name.insert(name, Box::new(subscription));
        true
    }

    /// Restores the subscriptions from their saved cursors: all of them, or none.
    pub(crate) fn restore_subscriptions(
        &mut self,
        ledgers: &Ledgers,
        cursors: &[SavedCursor],
        ctx: &mut Context<'_>,
    ) -> Result<(), String> {
        let mut restored = SmallMap::default();
        for saved in cursors {
            let subscription = self
                .restore_subscription(ledgers, saved, ctx)
                .map_err(|error| format!("subscription '{}': {error}", saved.name))?;
            restored.insert(subscription.name().clone(), Box::new(subscription));
        }
        self.by_name = restored;
        Ok(())
    }

    /// Restores a subscription from its saved cursor. A damaged cursor resumes from its intact part
    /// or from the first entry, preferring duplicates to loss.
    fn restore_subscription(
        &self,
        ledgers: &Ledgers,
        saved: &SavedCursor,
        ctx: &mut Context<'_>,
    ) -> Result<Subscription, CursorError> {
        let lost = saved.lost.as_deref();
        let restored = Cursor::restore(&saved.snapshot, &saved.deltas);
        let follows_restore = ledgers.history().follows_restore || ctx.config.settings.is_restored;
        let may_have_fallen_back = follows_restore || lost.is_some() || restored.is_err();
        let mut cursor = match restored {
            Ok(mut cursor) => {
                if let Some(reason) = lost {
                    ctx.report(format!(
                        "{}: subscription '{}': the latest acknowledgements are lost ({reason}); \
                         resuming after {}, so messages acknowledged since then will be \
                         redelivered",
                        ctx.config.name,
                        saved.name,
                        cursor.mark_delete()
                    ));
                    cursor.save_failed();
                }
                cursor
            }
            Err(_) if lost.is_some() && saved.snapshot.is_empty() => {
                ctx.report(format!(
                    "{}: subscription '{}': all acknowledgements are lost ({}); restarting at the first entry",
                    ctx.config.name,
                    saved.name,
                    lost.unwrap_or_default()
                ));
                let mut cursor = Cursor::at(ledgers.entry_ranges().start());
                cursor.save_failed();
                cursor
            }
            Err(error @ CursorError::Version { .. }) => return Err(error),
            Err(error) => {
                ctx.report(format!(
                    "{}: subscription '{}': {error}; restarting at the first entry",
                    ctx.config.name, saved.name
                ));
                let mut cursor = Cursor::at(ledgers.entry_ranges().start());
                cursor.save_failed();
                cursor
            }
        };
        cursor.clamp(ledgers.entry_ranges());
        if CursorRole::of(&saved.name) == CursorRole::Compaction {
            rewind_to_horizon(&mut cursor, ledgers);
        }
        let mark_delete = cursor.mark_delete();
        let mut subscription = Subscription::new(
            saved.name.as_str().into(),
            cursor,
            CursorPersistence::restored(mark_delete),
            ctx.config.settings.dispatch_rate_of(&saved.name),
        );
        if may_have_fallen_back {
            let log_end = ledgers.entry_ranges().end();
            subscription.dispatcher.on_cursor_lost(log_end);
        }
        self.load_subscription_filter(&mut subscription, ctx);
        Ok(subscription)
    }

    /// Loads the subscription's entry filter and reports errors to the operator.
    pub(super) fn load_subscription_filter(
        &self,
        subscription: &mut Subscription,
        ctx: &mut Context<'_>,
    ) {
        if let Err(error) = subscription.dispatcher.load_filter() {
            ctx.report(format!(
                "{}: subscription '{}' receives all messages because its property {PROPERTY} is \
                 not a valid filter: {error}",
                ctx.config.name,
                subscription.name()
            ));
        }
    }

    /// Handles the result of a cursor write.
    pub(crate) fn on_cursor_saved(
        &mut self,
        ledgers: &Ledgers,
        op_id: u64,
        name: &str,
        result: Result<(), LogError>,
        ctx: &mut Context<'_>,
    ) -> CursorSave {
        // Older replies belong to a log that was lost.
        let Some(subscription) = self
            .get(name)
            .filter(|_| op_id > ctx.shared.last_stale_op_id)
        else {
            return CursorSave::Stale;
        };
        if let (false, Err(error)) = (subscription.is_ready(), &result) {
            self.by_name.remove(name);
            let text = format!(
                "Subscription '{name}' cannot be created on {}: {error}",
                ctx.config.name
            );
            let waits = WaitsFor::Subscription(name.to_owned());
            for pending in ctx.admissions.take(|pending| pending.waits_for == waits) {
                pending.reject(ErrorCode::PersistenceError, &text, ctx);
            }
            ctx.report(text);
            return CursorSave::CreationFailed;
        }
        self.with_subscription(ledgers, name, ctx, |subscription, view, ctx| {
            subscription.on_cursor_saved(op_id, result, view, ctx)
        });
        CursorSave::Handled
    }
}
