//! The version that a message names is the schema that it was written with.

use crate::changes::Change;
use crate::known::{DEAD_LETTER_LOSES_SCHEMA, REDRIVE_LOSES_SCHEMA};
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
        let known = match (fault, path) {
            (SchemaFault::NoVersion | SchemaFault::NotFound, _) if was_deleted => return,
            (SchemaFault::NoVersion, Path::DeadLetter) if self.has_rejected_other_schema(id) => {
                Some(DEAD_LETTER_LOSES_SCHEMA)
            }
            (SchemaFault::NoVersion, Path::Redriven) if self.has_rejected_other_schema(id) => {
                Some(REDRIVE_LOSES_SCHEMA)
            }
            _ => self.schema_after_restore(id, log),
        };
        let text = format!("message {id} in site {site} ({path:?}): {fault:?}");
        self.find_stored("wrong schema", id, text, known);
    }

    /// Whether the dead-letter topic may have a schema that is incompatible with this message's.
    fn has_rejected_other_schema(&self, id: MessageId) -> bool {
        let schema_of = |id: MessageId| self.messages[id].content.schema;
        let with_policy = self
            .subscriptions
            .iter()
            .filter(|state| state.settings.has_dead_letters);
        let mut all = with_policy.flat_map(|state| &state.messages);
        self.settings.has_incompatible_schemas
            && all
                .any(|(other, progress)| progress.is_rejected && schema_of(*other) != schema_of(id))
    }
}
