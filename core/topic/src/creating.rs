//! How a subscription begins.

use crate::Topic;
use crate::saving::Saving;
use crate::subscription::Subscription;
use crate::turn::Turn;
use hulse_cursor::Cursor;
use hulse_events::{AddConsumer, InitialPosition, LogRequest};
use std::sync::Arc;

impl Topic {
    pub(crate) fn has_too_many_subscriptions(&self) -> bool {
        let most = self.settings.subscriptions_max;
        most > 0 && self.subscriptions.len() >= most
    }

    /// As [`Topic::create_subscription`], with what its first consumer says of it.
    pub(crate) fn create_subscription_for(
        &mut self,
        add: &AddConsumer,
        turn: &mut Turn<'_>,
    ) -> bool {
        let cursor = self.cursor_at(add.initial_position);
        let cursor = cursor.with_string_properties(&add.properties);
        self.create_subscription_at(&add.subscription, cursor, turn)
    }

    /// Begins to make a subscription; false if there are too many.
    pub(crate) fn create_subscription(
        &mut self,
        name: &str,
        position: InitialPosition,
        turn: &mut Turn<'_>,
    ) -> bool {
        self.create_subscription_at(name, self.cursor_at(position), turn)
    }

    pub(crate) fn cursor_at(&self, position: InitialPosition) -> Cursor {
        Cursor::at(match position {
            // What a dead-letter topic has kept until now was kept for whoever comes first. Few say where to begin, and with "latest"
            // all of it would be gone before anybody had seen it.
            InitialPosition::Latest => self.unclaimed_after().unwrap_or_else(|| self.extent.end()),
            InitialPosition::Earliest => self.extent.start(),
        })
    }

    /// Begins to make a subscription that has acknowledged what this cursor says; false if there are too many.
    pub(crate) fn create_subscription_at(
        &mut self,
        name: &str,
        cursor: Cursor,
        turn: &mut Turn<'_>,
    ) -> bool {
        if self.has_too_many_subscriptions() {
            return false;
        }
        let mark = cursor.mark();
        let ticket = turn.ticket();
        turn.ask(LogRequest::CreateCursor {
            ticket,
            name: name.to_owned(),
            snapshot: cursor.snapshot_bytes(),
        });
        let rate = self.settings.dispatch_rate_of(name);
        let name: Arc<str> = name.into();
        let saving = Saving::creating(ticket, mark);
        let mut subscription = Subscription::new(name.clone(), cursor, saving, rate);
        self.read_filter_of(&mut subscription, turn);
        self.subscriptions.insert(name, Box::new(subscription));
        true
    }
}
