//! What only an application above a real client library can observe.

use crate::{Log, MessageId, Model, Place};
use std::fmt::Debug;

impl Model {
    /// A message is still in the backlog of a subscription whose dead letters the broker moves.
    pub fn see_unmoved(&mut self, subscription: usize, id: MessageId, log: Log) {
        let is_copied = self.progress(subscription, id).dead_letters > 0;
        if is_copied && self.is_stored_once(id, log) && !self.is_disturbed() {
            self.find_for("dead letter's original stays", subscription, id, "", None);
        }
    }

    /// A library has completed a send. It has no send timeout, so only a transaction can make it fail.
    pub fn see_send_result(&mut self, id: MessageId, error: Option<&str>) {
        let message = &self.messages[id];
        match error {
            Some(error) if message.content.transaction.is_none() => {
                self.find_stored("send failed", id, format!("message {id}: {error}"), None);
            }
            None if message.confirmed_at.is_none() => {
                let text =
                    format!("the library has confirmed message {id}, but the broker has not");
                self.find_stored("confirmed without a receipt", id, text, None);
            }
            _ => {}
        }
    }

    /// A library has got a copy of a message, which its application may never see.
    pub fn see_copy(&mut self, id: MessageId, log: Log, place: Place) {
        self.locate(id, log, place);
    }

    /// A library has got a copy that a redrive has returned.
    pub fn see_returned_copy(&mut self, subscription: usize, id: MessageId, log: Log) {
        if log != self.messages[id].log {
            self.find_for(
                "returned to another partition",
                subscription,
                id,
                &format!(" came from {log}"),
                None,
            );
        }
    }

    /// An application or its library has given a message back, so it may become a dead letter.
    pub fn see_failure(&mut self, subscription: usize, id: MessageId) {
        self.progress(subscription, id).is_rejected = true;
    }

    /// The broker dispatches a message of which it has counted so many failed deliveries in all.
    pub fn see_counted_failures(
        &mut self,
        subscription: usize,
        id: MessageId,
        failures: u32,
        max_deliveries: u32,
    ) {
        if failures >= max_deliveries {
            let detail =
                format!(" comes after {failures} failures, with a limit of {max_deliveries}");
            self.find_for("delivery limit exceeded", subscription, id, &detail, None);
        }
    }

    /// A message or its dead letter arrives with the content that was sent.
    pub fn compare_content<T: Debug + PartialEq>(
        &mut self,
        subscription: usize,
        id: MessageId,
        sent: &T,
        received: &T,
    ) {
        if sent != received {
            let detail = format!(" was {sent:?}, and came as {received:?}");
            self.find_for("message changed", subscription, id, &detail, None);
        }
    }

    /// Every copy in a message's own topic names the schema version that it was sent with.
    pub fn compare_schema_versions(
        &mut self,
        subscription: usize,
        id: MessageId,
        sent: Option<u64>,
        received: Option<u64>,
    ) {
        if sent != received {
            let detail = format!(" had version {sent:?}, and came with {received:?}");
            self.find_for("wrong schema", subscription, id, &detail, None);
        }
    }

    /// A library has crashed, or a call hangs or keeps failing.
    pub fn see_stopped_application(&mut self, error: &str) {
        self.find("application stopped", error.to_owned(), None);
    }

    /// The messages that [`Model::tally`] counts as confirmed.
    pub fn promised_messages(&self) -> impl Iterator<Item = MessageId> {
        (0..self.messages.len()).filter(|id| self.is_promised(*id))
    }
}
