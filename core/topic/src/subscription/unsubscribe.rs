//! UNSUBSCRIBE deletes a subscription. Once the deletion is persisted, the consumer gets its
//! response and is removed.

use super::Subscriptions;
use super::state::Subscription;
use crate::context::{Caller, Context};
use crate::ledgers::Ledgers;
use hulse_events::{ErrorCode, LogError, LogRequest, SessionEvent};

/// The reply to a cursor deletion.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CursorDeletion {
    /// The subscription must now be removed, and this caller be told.
    Done(Option<Caller>),
    /// The subscription stays and accepts consumers again.
    Failed,
}

/// A pending deletion.
#[derive(Debug)]
pub(crate) struct SubscriptionDeletion {
    /// `None` if the subscription has expired, or a policy has removed its replicator.
    pub caller: Option<Caller>,
    /// The log request; `None` while waiting for a cursor write or a seek.
    op_id: Option<u64>,
}

impl SubscriptionDeletion {
    pub(super) fn new(caller: Option<Caller>) -> SubscriptionDeletion {
        SubscriptionDeletion {
            caller,
            op_id: None,
        }
    }
}

impl Subscriptions {
    /// Starts deleting a subscription. Other consumers than the caller require `force`, which
    /// disconnects them. Returns true if there is no cursor to delete, so that the subscription
    /// must be removed now.
    pub(crate) fn start_unsubscribe(
        &mut self,
        ledgers: &Ledgers,
        caller: Caller,
        name: &str,
        force: bool,
        consumers_max: usize,
        ctx: &mut Context<'_>,
    ) -> bool {
        let Some(found) = self.by_name.get_mut(name) else {
            return false;
        };
        if found.deletion.is_some() || (found.consumers().len() > consumers_max && !force) {
            let text = "Unconnected or shared consumer attempting to unsubscribe";
            caller.reject(ErrorCode::MetadataError, text, ctx);
            return false;
        }
        if !found.cursor().is_durable() {
            return true;
        }
        self.with_subscription(ledgers, name, ctx, |subscription, _, _| {
            subscription.deletion = Some(SubscriptionDeletion::new(Some(caller)));
        });
        false
    }

    /// Handles the result of a cursor deletion. Returns `None` for an unexpected reply.
    pub(crate) fn on_cursor_deleted(
        &mut self,
        ledgers: &Ledgers,
        op_id: u64,
        name: &str,
        result: Result<(), LogError>,
        ctx: &mut Context<'_>,
    ) -> Option<CursorDeletion> {
        let deletion = self.get(name)?.deletion.as_ref();
        let deletion = deletion.filter(|deletion| deletion.op_id == Some(op_id))?;
        let caller = deletion.caller;
        let Err(error) = result else {
            return Some(CursorDeletion::Done(caller));
        };
        let text = format!("Subscription '{name}' cannot be deleted: {error}");
        ctx.report(format!("{}: {text}", ctx.config.name));
        if let Some(caller) = caller {
            caller.reject(ErrorCode::UnknownError, text, ctx);
        }
        self.with_subscription(ledgers, name, ctx, |subscription, _, _| {
            subscription.deletion = None;
            // The stored cursor may be partly deleted.
            subscription.dispatcher.on_save_failed();
        });
        Some(CursorDeletion::Failed)
    }

    /// Removes a subscription. Pending ack receipts succeed, since nothing can be redelivered.
    pub(crate) fn remove_subscription(
        &mut self,
        name: &str,
        ctx: &mut Context<'_>,
    ) -> Option<Subscription> {
        let mut removed = self.by_name.remove(name)?;
        removed.stop_replicator(ctx);
        removed.dispatcher.cancel_copy(ctx);
        self.timers.remove(&removed);
        ctx.shared.totals.messages_out_before += removed.dispatcher.totals().messages_out;
        ctx.shared.totals.bytes_out_before += removed.dispatcher.totals().bytes_out;
        removed.persistence.confirm_all(ctx);
        if let Some(seek) = removed.seek.take() {
            seek.reject("the subscription was deleted", ctx);
        }

        Some(*removed)
    }

    /// Closes the consumers of a removed subscription and responds to the caller.
    pub(crate) fn confirm_unsubscribe(
        &mut self,
        removed: &Subscription,
        caller: Caller,
        ctx: &mut Context<'_>,
    ) {
        for consumer in removed.consumers().iter() {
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
            name: self.dispatcher.name().to_string(),
        });
    }
}
