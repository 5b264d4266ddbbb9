//! The version that a message names is the schema that it was written with.

use crate::changes::Change;
use crate::{Effect, Log, MessageId, Model, Scope};
use std::time::Duration;

/// What is wrong with a message's schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SchemaFault {
    /// The message has no version.
    NoVersion,
    /// The registry lacks its version.
    NotFound,
    /// Its version names another schema.
    Other,
}

/// How a message has reached a consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Path {
    /// From its producer, also through other sites.
    Direct,
    /// As a dead letter.
    DeadLetter,
    /// As a dead letter that a redrive has returned.
    Redriven,
}

impl Model {
    /// A consumer in `site` cannot decode a message with the schema that it asked for at `fetched_at`.
    pub fn see_schema_fault(
        &mut self,
        id: MessageId,
        site: usize,
        path: Path,
        fault: SchemaFault,
        fetched_at: Duration,
    ) {
        let message = &self.messages[id];
        let log = Log {
            site,
            ..message.log
        };
        let since = message.content.schema_asked_at.min(fetched_at);
        // A topic's deletion takes its schemas along, as intended.
        if self.was_deleted(log.topic) && self.may_have_forgotten_since(since, id, log) {
            return;
        }
        let deletes = |change: &Change| {
            // A restore brings deleted versions back until it is accepted.
            let is_undone = || {
                self.changes_of(change.scope)
                    .any(|restore| restore.undoes(change.ended) && restore.ended > since)
            };
            change.effect == Effect::SchemaDeletion && (change.ended > since || is_undone())
        };
        let was_deleted = self
            .settings
            .topology
            .route(message.log.site, site)
            .any(|site| self.changes_of(Scope::topic(site, log.topic)).any(deletes));
        if was_deleted && fault != SchemaFault::Other {
            return;
        }
        let known = self.schema_after_restore(id, log, path);
        let text = format!("message {id} in site {site} ({path:?}): {fault:?}");
        self.find_stored("wrong schema", id, text, known);
    }
}
