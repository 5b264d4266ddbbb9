//! Creation of durable subscriptions.

use crate::Topic;
use crate::context::Context;
use crate::cursor_persistence::CursorPersistence;
use crate::subscription::Subscription;
use hulse_cursor::Cursor;
use hulse_events::{AddConsumer, InitialPosition, LogRequest};
use std::sync::Arc;

impl Topic {
    pub(crate) fn has_too_many_subscriptions(&self) -> bool {
        let max = self.settings.subscriptions_max;
        max > 0 && self.subscriptions.len() >= max
    }

    /// Like [`Topic::create_subscription`], with the first consumer's initial position and
    /// properties.
    pub(crate) fn create_subscription_for(
        &mut self,
        add: &AddConsumer,
        ctx: &mut Context<'_>,
    ) -> bool {
        let cursor = self.cursor_at(add.initial_position);
        let cursor = cursor.with_string_properties(&add.properties);
        self.create_subscription_at(&add.subscription, cursor, ctx)
    }

    /// Starts creating a subscription. Returns false if the subscription limit is reached.
    pub(crate) fn create_subscription(
        &mut self,
        name: &str,
        position: InitialPosition,
        ctx: &mut Context<'_>,
    ) -> bool {
        self.create_subscription_at(name, self.cursor_at(position), ctx)
    }

    pub(crate) fn cursor_at(&self, position: InitialPosition) -> Cursor {
        Cursor::at(match position {
            // A dead-letter topic retains messages for its first subscription. Few clients set an
            // initial position, and the default, Latest, would discard them all unseen.
            InitialPosition::Latest => self
                .dead_letters_retained_after()
                .unwrap_or_else(|| self.entry_ranges.end()),
            InitialPosition::Earliest => self.entry_ranges.start(),
        })
    }

    /// Starts creating a subscription from `cursor`. Returns false if the subscription limit is
    /// reached.
    pub(crate) fn create_subscription_at(
        &mut self,
        name: &str,
        cursor: Cursor,
        ctx: &mut Context<'_>,
    ) -> bool {
        if self.has_too_many_subscriptions() {
            return false;
        }
        let mark_delete = cursor.mark_delete();
        let op_id = ctx.next_op_id();
        ctx.send_log_request(LogRequest::CreateCursor {
            op_id,
            name: name.to_owned(),
            snapshot: cursor.snapshot_bytes(),
        });
        let rate = self.settings.dispatch_rate_of(name);
        let name: Arc<str> = name.into();
        let persistence = CursorPersistence::creating(op_id, mark_delete);
        let mut subscription = Subscription::new(name.clone(), cursor, persistence, rate);
        self.load_subscription_filter(&mut subscription, ctx);
        self.subscriptions.insert(name, Box::new(subscription));
        true
    }
}
