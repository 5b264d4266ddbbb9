//! UNSUBSCRIBE deletes a subscription. Once the deletion is persisted, the consumer gets its
//! response and is removed.

use crate::Topic;
use crate::context::{Caller, Context};
use crate::subscription::Subscription;
use hulse_events::{ErrorCode, LogError, LogRequest, SessionEvent};
use std::sync::Arc;

/// A pending deletion.
#[derive(Debug)]
pub(crate) struct SubscriptionDeletion {
    pub caller: Caller,
    /// The log request; `None` while waiting for a cursor write or a seek.
    op_id: Option<u64>,
}

impl Topic {
    /// Handles UNSUBSCRIBE. If other consumers are connected it requires `force`, which disconnects
    /// them.
    pub(crate) fn handle_unsubscribe(
        &mut self,
        caller: Caller,
        force: bool,
        ctx: &mut Context<'_>,
    ) {
        let Some(name) = self.consumers.get(&caller.client_key).cloned() else {
            return caller.reject_unknown_consumer(ctx);
        };
        self.start_unsubscribe(caller, &name, force, 1, ctx);
    }

    /// Deletes a subscription. If consumers are connected it requires `force`, which disconnects
    /// them.
    pub(crate) fn admin_delete_subscription(
        &mut self,
        caller: Caller,
        name: &str,
        force: bool,
        ctx: &mut Context<'_>,
    ) {
        let found = self.subscriptions.get(name);
        let Some(name) = found.map(|found| found.name.clone()) else {
            return;
        };
        if !force && found.is_some_and(|found| !found.consumers.is_empty()) {
            let text = "Subscription has active connected consumers";
            return caller.reject(ErrorCode::ConsumerBusy, text, ctx);
        }
        self.start_unsubscribe(caller, &name, force, 0, ctx);
    }

    fn start_unsubscribe(
        &mut self,
        caller: Caller,
        name: &Arc<str>,
        force: bool,
        consumers_max: usize,
        ctx: &mut Context<'_>,
    ) {
        let Some(found) = self.subscriptions.get_mut(name) else {
            return;
        };
        if found.deletion.is_some() || (found.consumers.len() > consumers_max && !force) {
            let text = "Unconnected or shared consumer attempting to unsubscribe";
            return caller.reject(ErrorCode::MetadataError, text, ctx);
        }
        if !found.cursor.is_durable() {
            return self.finish_unsubscribe(name, caller, ctx);
        }
        self.with_subscription(name, ctx, |subscription, _, _| {
            subscription.deletion = Some(SubscriptionDeletion {
                caller,
                op_id: None,
            });
        });
    }

    /// Handles the result of a cursor deletion.
    pub(crate) fn on_cursor_deleted(
        &mut self,
        op_id: u64,
        name: &str,
        result: Result<(), LogError>,
        ctx: &mut Context<'_>,
    ) {
        let Some((name, found)) = self.subscriptions.get_key_value(name) else {
            return;
        };
        let name = name.clone();
        let Some(deletion) = found
            .deletion
            .as_ref()
            .filter(|deletion| deletion.op_id == Some(op_id))
        else {
            return;
        };
        let caller = deletion.caller;
        let Err(error) = result else {
            return self.finish_unsubscribe(&name, caller, ctx);
        };
        let text = format!("Subscription '{name}' cannot be deleted: {error}");
        ctx.report(format!("{}: {text}", self.name));
        caller.reject(ErrorCode::UnknownError, text, ctx);
        self.with_subscription(&name, ctx, |subscription, _, _| {
            subscription.deletion = None;
            // The stored cursor may be partly deleted.
            subscription.cursor.save_failed();
        });
        self.retry_admissions_if_unfenced(&name, ctx);
    }

    /// Removes the subscription and its consumers. Queued consumers may then recreate it.
    fn finish_unsubscribe(&mut self, name: &Arc<str>, caller: Caller, ctx: &mut Context<'_>) {
        let Some(removed) = self.remove_subscription(name, ctx) else {
            return;
        };
        for consumer in removed.consumers.iter() {
            let (session, consumer_id) = consumer.client_key;
            self.consumers.remove(&consumer.client_key);
            if consumer.client_key != caller.client_key {
                ctx.send_event(session, SessionEvent::CloseConsumer { consumer_id });
            }
        }
        ctx.send_event(
            caller.client_key.0,
            SessionEvent::Unsubscribed {
                request_id: caller.request_id,
                consumer_id: caller.client_key.1,
            },
        );
        self.update_trim_position(ctx);
        self.retry_admissions_if_unfenced(name, ctx);
    }

    /// Removes a subscription. Pending ack receipts succeed, since nothing can be redelivered.
    pub(crate) fn remove_subscription(
        &mut self,
        name: &str,
        ctx: &mut Context<'_>,
    ) -> Option<Subscription> {
        let mut removed = self.subscriptions.remove(name)?;
        self.timers.remove(&removed);
        self.totals.messages_out_before += removed.totals.messages_out;
        self.totals.bytes_out_before += removed.totals.bytes_out;
        removed.persistence.confirm_all(ctx);
        if let Some(seek) = removed.seek.take() {
            seek.reject("the subscription was deleted", ctx);
        }
        if removed.cursor.is_durable() {
            self.retain_dead_letters_after(removed.cursor.mark_delete(), ctx);
        }
        Some(*removed)
    }
}

impl Subscription {
    /// Requests the deletion once no cursor write or seek is in progress.
    pub(crate) fn maybe_delete_cursor(&mut self, ctx: &mut Context<'_>) {
        if self.persistence.is_in_flight() || self.seek.is_some() {
            return;
        }
        let Some(deletion) = self.deletion.as_mut().filter(|found| found.op_id.is_none()) else {
            return;
        };
        let op_id = ctx.next_op_id();
        deletion.op_id = Some(op_id);
        ctx.send_log_request(LogRequest::DeleteCursor {
            op_id,
            name: self.name.to_string(),
        });
    }
}
