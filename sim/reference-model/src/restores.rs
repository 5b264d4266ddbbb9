//! What a restore keeps, and the known ways in which it breaks a promise.

mod losses;

pub use losses::{CursorWrite, LedgerContents, LossCause, LostLedger, RestoreLosses};

use crate::changes::Change;
use crate::schemas::Path;
use crate::{Known, Log, MessageId, Model, Scope, Session, SubscriptionKind};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const SCHEMA_AFTER_RESTORE: Known = Known::exception(
    "SchemaAfterRestore",
    "A restore loses the schemas of newer topics without ledgers, although clients still have their version numbers.",
);

const DURING_RESTORE: Known = Known::exception(
    "DuringRestore",
    "A broker that keeps running through a rollback lacks the newer schema versions and ledgers until `accept-restore`, and can lose what it stores meanwhile.",
);

const CHUNKS_AFTER_RESTORE: Known = Known::exception(
    "ChunksAfterRestore",
    "A restore that removes a message can leave some of its chunks.",
);

const COMMIT_WITHOUT_BOOKIES: Known = Known::exception(
    "CommitWithoutBookies",
    "While no ledger can be written, only the metadata store has a commit, so its restore takes it back.",
);

/// What the model knows of restores beyond their changes, by the number of the change.
#[derive(Default)]
pub(crate) struct Restores(BTreeMap<usize, Restore>);

struct Restore {
    losses: RestoreLosses,
    /// The messages that the site was known to have at the rollback.
    present: BTreeSet<MessageId>,
}

impl Restore {
    fn loss(&self, is_affected: impl Fn(&LostLedger) -> bool) -> Option<Known> {
        let mut lost = self.losses.ledgers.iter();
        Some(lost.find(|ledger| is_affected(ledger))?.cause.known())
    }

    fn loss_of(&self, contents: LedgerContents) -> Option<Known> {
        self.loss(|ledger| ledger.contents == contents)
    }
}

impl Model {
    /// To be called at the rollback of the restore with this number, and again when more is known.
    pub fn see_restore_losses(&mut self, change: usize, losses: RestoreLosses) {
        if let Some(restore) = self.restores.0.get_mut(&change) {
            restore.losses = losses;
            return;
        }
        let site = self.changes[change].scope.site;
        if let Some(reused) = &losses.reused_ledgers {
            self.forget_ledgers(site, reused.start);
        }
        let present = (0..self.messages.len())
            .filter(|id| self.ledgers_with(*id, site).next().is_some())
            .collect();
        self.restores.0.insert(change, Restore { losses, present });
    }

    /// Whether a receipt or a delivery has shown a message in a ledger.
    pub fn has_message_in(&self, site: usize, ledger: u64) -> bool {
        (0..self.messages.len()).any(|id| self.ledgers_with(id, site).any(|found| found == ledger))
    }

    /// Whether a restore of a site has begun.
    pub fn was_restored(&self, site: usize) -> bool {
        self.changes_of(Scope::site(site)).any(Change::is_restore)
    }

    /// Whether one has been under way since `time`.
    pub fn was_restored_since(&self, site: usize, time: Duration) -> bool {
        (self.changes_of(Scope::site(site))).any(|it| it.is_restore() && it.ended > time)
    }

    /// Whether one is under way.
    pub fn is_restore_pending(&self, site: usize) -> bool {
        self.was_restored_since(site, self.now)
    }

    /// Whether a restore may remove a confirmed message from the restored site, as intended.
    pub(crate) fn restore_removes(&self, change: &Change, id: MessageId) -> bool {
        let (message, site) = (&self.messages[id], change.scope.site);
        let mut restores = self.restores_since(site, message.sent_at);
        let Some((_, restore)) = restores.find(|(other, _)| other.started == change.started) else {
            return false;
        };
        let is_local = message.log.site == site;
        // Clients do not see when a message reaches another site.
        let stored_by = match message.confirmed_at {
            Some(at) if is_local => at,
            _ => Duration::MAX,
        };
        let is_in_backup = restore.present.contains(&id) || !change.undoes(stored_by);
        let is_commit_undone = (message.content.transaction)
            .is_some_and(|number| is_local && change.undoes(self.ended_by(number)));
        // A cluster's bookies keep what is newer than the backup.
        restore.losses.reused_ledgers.is_some() && (!is_in_backup || is_commit_undone)
    }

    /// The known way in which a restore may have kept a message from a subscription.
    pub(crate) fn threat_of_restore(&self, subscription: usize, id: MessageId) -> Option<Known> {
        if self.restores.0.is_empty() {
            return None;
        }
        let message = &self.messages[id];
        let state = &self.subscriptions[subscription];
        let may_be_dead_letter = self.may_be_moved(subscription, id);
        let is_table = state.settings.kind == SubscriptionKind::Table;
        for site in self.sites_of(subscription) {
            if let Some(known) = self.threat_on_route(id, site) {
                return Some(known);
            }
            for (_, restore) in self.restores_since(site, message.sent_at) {
                let known = restore.loss(|ledger| match ledger.contents {
                    LedgerContents::Table(log) => is_table && self.may_reach(id, log),
                    LedgerContents::DeadLetters => may_be_dead_letter,
                    _ => false,
                });
                if known.is_some() {
                    return known;
                }
            }
        }
        self.restore_fault(message.content.transaction?)
    }

    /// Explains a log's wrong order, or its early end.
    pub(crate) fn during_restore(&self, log: Log) -> Option<Known> {
        self.during_restore_of(log.site)
    }

    /// Explains a wrong answer of a broker that runs on a rolled-back store.
    pub(crate) fn during_restore_of(&self, site: usize) -> Option<Known> {
        self.restores_since(site, self.now)
            .any(|(_, restore)| restore.losses.is_live)
            .then_some(DURING_RESTORE)
    }

    /// Whether brokers run on a rolled-back store whose restore is not accepted yet.
    pub(crate) fn awaits_acceptance(&self, site: usize) -> bool {
        self.restores_since(site, self.now)
            .any(|(_, restore)| restore.losses.is_live && restore.losses.next_ledger.is_none())
    }

    /// Explains a gap in a log that a broker has loaded from a rolled-back store, whose list lacks the ledger.
    pub(crate) fn gap_before_acceptance(&self, id: MessageId, site: usize) -> Option<Known> {
        let first = self.first_ledger(id, site)?;
        let mut restores = self.restores_since(site, self.now);
        let is_unlisted =
            restores.any(|(_, restore)| restore.losses.newer_ledgers.contains(&first));
        (is_unlisted && self.awaits_acceptance(site)).then_some(DURING_RESTORE)
    }

    /// Whether a restore has taken back a write of this cursor.
    pub fn has_lost_cursor_write(&self, session: &Session, since: Duration) -> bool {
        let name = &self.subscriptions[session.subscription].settings.name;
        let mut restores = self.restores_since(session.log.site, since);
        restores.any(|(_, restore)| {
            let mut writes = restore.losses.cursor_writes.iter();
            writes.any(|write| (write.log, &write.name) == (session.log, name) && write.at >= since)
        })
    }

    /// Explains a chunk that a site has delivered out of turn.
    pub(crate) fn chunks_after_restore(&self, id: MessageId, site: usize) -> Option<Known> {
        let mut restores = self.restores_on_route(id, site, self.messages[id].sent_at);
        if restores.any(|(change, _)| self.restore_removes(change, id)) {
            return Some(CHUNKS_AFTER_RESTORE);
        }
        self.threat_on_route(id, site)
    }

    /// Explains a message whose schema version is missing, or names another schema.
    pub(crate) fn schema_after_restore(
        &self,
        id: MessageId,
        log: Log,
        path: Path,
    ) -> Option<Known> {
        let asked_at = self.messages[id].content.schema_asked_at;
        for (_, restore) in self.restores_on_route(id, log.site, asked_at) {
            if let Some(known) = restore.loss_of(LedgerContents::Schema(log.topic)) {
                return Some(known);
            }
            if path != Path::Direct
                && let Some(known) = restore.loss_of(LedgerContents::DeadLetterSchema)
            {
                return Some(known);
            }
            if restore.losses.lost_topics.contains(&log.topic) {
                return Some(SCHEMA_AFTER_RESTORE);
            }
        }
        self.during_restore(log)
    }

    /// The exception by which a restore breaks a transaction.
    pub(crate) fn restore_fault(&self, number: usize) -> Option<Known> {
        let (transaction, ended_by) = (&self.transactions[number], self.ended_by(number));
        let mut restores = self.restores_since(transaction.site, transaction.begun_at);
        restores.find_map(|(change, restore)| {
            let is_newer = change.undoes(ended_by);
            let lost_record = restore.loss(|ledger| {
                let may_have_record = match ledger.contents {
                    LedgerContents::Transactions => true,
                    // A commit is an entry in each of its logs.
                    LedgerContents::Messages(log) => (self.logs.get(&log))
                        .and_then(|state| state.transactions.get(&number))
                        .is_some_and(|first| first.0 <= ledger.id),
                    _ => false,
                };
                may_have_record && (is_newer || ledger.cause != LossCause::Unlabelled)
            });
            if lost_record.is_some() {
                return lost_record;
            }
            let committing = transaction.commit_asked_at?..ended_by;
            let mut writes = restore.losses.coordinator_writes.iter();
            (self.may_commit(number) && writes.any(|at| committing.contains(at)))
                .then_some(COMMIT_WITHOUT_BOOKIES)
        })
    }

    /// The known way in which a restore may have lost a message on its way to a site.
    fn threat_on_route(&self, id: MessageId, site: usize) -> Option<Known> {
        let message = &self.messages[id];
        for (change, restore) in self.restores_on_route(id, site, message.sent_at) {
            if self.is_stored_after(restore, id, change.scope.site) {
                continue;
            }
            if let Some(known) = restore.loss(|ledger| self.may_be_in(id, ledger)) {
                return Some(known);
            }
            if restore.losses.is_live && !restore.present.contains(&id) {
                return Some(DURING_RESTORE);
            }
        }
        None
    }

    /// Whether a lost ledger may have held a message, or a chunk of it.
    fn may_be_in(&self, id: MessageId, ledger: &LostLedger) -> bool {
        let LedgerContents::Messages(log) = ledger.contents else {
            return false;
        };
        let first = self.first_ledger(id, log.site).unwrap_or(0);
        let last = self.ledgers_with(id, log.site).max().unwrap_or(u64::MAX);
        self.may_reach(id, log) && (first..=last).contains(&ledger.id)
    }

    /// Whether a message is known to be only in ledgers that were created after a cluster's restore.
    fn is_stored_after(&self, restore: &Restore, id: MessageId, site: usize) -> bool {
        let next = restore.losses.next_ledger;
        next.is_some() && self.first_ledger(id, site) >= next
    }

    /// Whether a log is the message's own, or can get it from another site.
    fn may_reach(&self, id: MessageId, log: Log) -> bool {
        let origin = self.messages[id].log;
        origin == log || origin.site != log.site && origin.topic == log.topic
    }

    /// The ledgers of a site in which the known copies of a message end.
    fn ledgers_with(&self, id: MessageId, site: usize) -> impl Iterator<Item = u64> {
        let places = self.messages[id].places.iter();
        places.filter_map(move |(log, ((ledger, _), _))| (log.site == site).then_some(*ledger))
    }

    /// The ledger of a site in which a message begins, if that is known.
    fn first_ledger(&self, id: MessageId, site: usize) -> Option<u64> {
        let first_end = self.ledgers_with(id, site).min()?;
        if self.messages[id].content.chunks == 1 {
            return Some(first_end);
        }
        let mut logs = self.logs.iter().filter(|(log, _)| log.site == site);
        let (ledger, _) = logs.find_map(|(_, state)| state.chunks.get(&(id, 0)))?;
        Some(first_end.min(*ledger))
    }

    /// Since when a transaction's outcome is known.
    fn ended_by(&self, number: usize) -> Duration {
        (self.transactions[number].outcome).map_or(Duration::MAX, |(_, at)| at)
    }

    /// The restores of a site that had not ended at `time`.
    fn restores_since(
        &self,
        site: usize,
        time: Duration,
    ) -> impl Iterator<Item = (&Change, &Restore)> {
        (self.restores.0.iter())
            .map(|(number, restore)| (&self.changes[*number], restore))
            .filter(move |(change, _)| change.scope.site == site && change.ended > time)
    }

    /// The same for all sites that a message passes on its way to `site`.
    fn restores_on_route(
        &self,
        id: MessageId,
        site: usize,
        time: Duration,
    ) -> impl Iterator<Item = (&Change, &Restore)> {
        let route = (self.settings.topology).route(self.messages[id].log.site, site);
        route.flat_map(move |passed| self.restores_since(passed, time))
    }

    /// A standalone broker has lost the ledgers from `first` on, and will use their ids again.
    fn forget_ledgers(&mut self, site: usize, first: u64) {
        for (_, state) in self.logs.iter_mut().filter(|(log, _)| log.site == site) {
            state.forget_from((first, 0));
        }
        for message in &mut self.messages {
            (message.places).retain(|(log, ((ledger, _), _))| log.site != site || *ledger < first);
        }
    }
}

#[cfg(test)]
mod tests;
