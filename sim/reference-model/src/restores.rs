//! What a restore keeps, and the known ways in which it breaks a promise.

use crate::changes::Change;
use crate::{Known, Log, MessageId, Model, Scope, SubscriptionKind};
use std::time::Duration;

const SCHEMA_AFTER_RESTORE: Known = Known::exception(
    "SchemaAfterRestore",
    "A restore loses the schemas of newer topics, and on Apache's bookies all newer versions, although messages or clients still have them.",
);

const DURING_RESTORE: Known = Known::exception(
    "DuringRestore",
    "A broker that keeps running through a rollback lacks the newer schema versions and ledgers until `accept-restore`.",
);

const CHUNKS_AFTER_RESTORE: Known = Known::exception(
    "ChunksAfterRestore",
    "A restore can lose some chunks of a message, or the index that knows them.",
);

const NEWER_LOST_ON_APACHE: Known = Known::exception(
    "NewerLostOnApache",
    "Apache's bookies do not say whose ledgers they have. A restore loses the newer ones, with parts of transactions and compacted views.",
);

const COMMIT_WITHOUT_BOOKIES: Known = Known::exception(
    "CommitWithoutBookies",
    "While no ledger can be written, only the metadata store has a commit, so its restore takes it back.",
);

/// What the model knows of restores beyond their changes.
#[derive(Default)]
pub(crate) struct Restores {
    has_seen_bookie_outage: bool,
}

impl Model {
    /// A fault begins under which no ledger may be writable.
    pub fn see_bookie_outage(&mut self) {
        self.restores.has_seen_bookie_outage = true;
    }

    /// Whether a restore of a site has begun.
    pub fn was_restored(&self, site: usize) -> bool {
        self.changes_of(Scope::site(site)).any(Change::is_restore)
    }

    /// Whether one has been under way since `time`.
    pub fn was_restored_since(&self, site: usize, time: Duration) -> bool {
        (self.changes_of(Scope::site(site))).any(|it| it.is_restore() && it.ended > time)
    }

    /// Whether a restore has taken back what happened at `time`.
    pub fn was_rolled_back(&self, site: usize, time: Duration) -> bool {
        (self.changes_of(Scope::site(site))).any(|it| it.undoes(time) && time < it.started)
    }

    /// Whether one is under way.
    pub fn is_restore_pending(&self, site: usize) -> bool {
        self.was_restored_since(site, self.now)
    }

    /// Whether a backup may lack the topic, because no receipt of it is older.
    pub(crate) fn is_newer_than_backup(&self, log: Log) -> bool {
        let own = self
            .messages
            .iter()
            .filter(|it| (it.log.site, it.log.topic) == (log.site, log.topic));
        let first = own
            .filter_map(|it| it.confirmed_at)
            .min()
            .unwrap_or(Duration::MAX);
        self.changes_of(Scope::site(log.site))
            .any(|it| it.undoes(first))
    }

    /// Whether a restore keeps a message that is newer than its backup: that must know the log.
    fn is_kept_by(&self, change: &Change, log: Log, stored_at: Duration) -> bool {
        let is_in_backup = |at: Duration| !change.undoes(at);
        let mut messages = self.messages.iter().filter(|it| it.log == log);
        change.is_restore()
            && stored_at < change.started
            && !self.settings.has_apache_bookies
            && !self.was_deleted(log.topic)
            && messages.any(|it| it.confirmed_at.is_some_and(is_in_backup))
    }

    /// Whether a restore may remove a confirmed message from the restored site, as intended.
    pub(crate) fn restore_removes(&self, restore: &Change, id: MessageId) -> bool {
        let message = &self.messages[id];
        match message.confirmed_at {
            Some(stored_at) if message.log.site == restore.scope.site => {
                restore.undoes(stored_at) && !self.is_kept_by(restore, message.log, stored_at)
            }
            // Clients do not see when it reaches another site.
            _ => true,
        }
    }

    /// The known way in which a restore may have kept a message from a subscription.
    pub(crate) fn threat_of_restore(&self, subscription: usize, id: MessageId) -> Option<Known> {
        let message = &self.messages[id];
        let settings = &self.subscriptions[subscription].settings;
        let is_restored = self.was_restored_since(message.log.site, message.sent_at)
            || self.was_restored_since(settings.site, message.sent_at);
        if is_restored
            && settings.kind == SubscriptionKind::Table
            && self.settings.has_apache_bookies
        {
            return Some(NEWER_LOST_ON_APACHE);
        }
        self.restore_fault(message.content.transaction?)
    }

    /// Explains a log's wrong order, or its early end.
    pub(crate) fn during_restore(&self, log: Log) -> Option<Known> {
        self.is_restore_pending(log.site).then_some(DURING_RESTORE)
    }

    /// Explains a chunk that a site has delivered out of turn.
    pub(crate) fn chunks_after_restore(&self, id: MessageId, site: usize) -> Option<Known> {
        self.was_restored_since(site, self.messages[id].sent_at)
            .then_some(CHUNKS_AFTER_RESTORE)
    }

    /// Explains a message whose schema version is missing, or names another schema.
    pub(crate) fn schema_after_restore(&self, id: MessageId, log: Log) -> Option<Known> {
        let asked_at = self.messages[id].content.schema_asked_at;
        let may_be_lost = self.settings.has_apache_bookies || self.is_newer_than_backup(log);
        if may_be_lost && self.may_have_forgotten_since(asked_at, id, log) {
            return Some(SCHEMA_AFTER_RESTORE);
        }
        self.during_restore(log)
    }

    /// The exception by which a restore breaks a transaction.
    pub(crate) fn restore_fault(&self, number: usize) -> Option<Known> {
        let transaction = &self.transactions[number];
        let mut changes = self.changes_of(Scope::site(transaction.site));
        let restore = changes.find(|it| it.is_restore() && it.ended > transaction.begun_at)?;
        match transaction.outcome {
            Some((_, at)) if !restore.undoes(at) && at < restore.started => None,
            _ if self.settings.has_apache_bookies => Some(NEWER_LOST_ON_APACHE),
            Some((false, _)) => None,
            _ => self
                .restores
                .has_seen_bookie_outage
                .then_some(COMMIT_WITHOUT_BOOKIES),
        }
    }
}
