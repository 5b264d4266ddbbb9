//! The CONSUMER_STATS command.

use super::Subscriptions;
use crate::context::{Caller, Context};
use crate::ledgers::Ledgers;
use hulse_events::{ErrorCode, SessionEvent};

impl Subscriptions {
    pub(crate) fn handle_consumer_stats(
        &self,
        ledgers: &Ledgers,
        caller: Caller,
        ctx: &mut Context<'_>,
    ) {
        let found = self.subscription_of(caller.client_key);
        let report = found.and_then(|found| {
            found
                .dispatcher
                .consumer_report(caller, ledgers.entry_ranges(), ctx.now.wall)
        });
        match report {
            Some(report) => ctx.send_event(
                caller.client_key.0,
                SessionEvent::ConsumerStats(Box::new(report)),
            ),
            None => reject_consumer_stats(caller, ctx),
        }
    }
}

/// Responds to a consumer that is not connected.
pub(crate) fn reject_consumer_stats(caller: Caller, ctx: &mut Context<'_>) {
    let (_, consumer_id) = caller.client_key;
    let text = format!("Consumer {consumer_id} not found");
    caller.reject(ErrorCode::ConsumerNotFound, text, ctx);
}
