//! The scenario in which the metadata store is backed up, rolled back, and its losses are accepted.
//! `hulse cluster accept-restore` is modelled, and takes no time.
//!
//! The models of the topics cannot follow a rollback, so their checks end there. These remain or are
//! added: no topic delivers a foreign message, the rollback is noticed, no newer ledger is deleted
//! before the acceptance, and every message is delivered that was confirmed before the backup or
//! sent after the acceptance.

use super::bookie_node::BookieNode;
use super::metadata::MetadataServer;
use super::{ClusterSimulation, Event, SESSION_TIMEOUT};
use crate::violation::Violation;
use bytes::Bytes;
use hulse_bookkeeper_wire::metadata::{self, Fingerprint};
use hulse_bookkeeper_wire::recovery_keys::{StoredGeneration, generation_path, restore_path};
use hulse_io::Rng;
use hulse_managed_ledger::formats::ledger_list::LedgerList;
use hulse_model::paths::{self, ledgers};
use hulse_quorum::generator_path;
use std::collections::BTreeSet;
use std::time::Duration;

/// The longest time between two steps.
const STEP_MAX: Duration = Duration::from_millis(600);

/// Longer than a running bookie takes to notice a rollback.
const NOTICE_TIME: Duration = Duration::from_millis(120);

/// How far the scenario is.
#[derive(Default)]
pub(super) enum Restore {
    #[default]
    NotBegun,
    BackedUp(Box<MetadataServer>),
    /// With the ledgers that the backup lacks, and whether all bookies ran at the last step.
    RolledBack(BTreeSet<i64>, bool),
    /// The operator's command has suspended the cluster.
    Accepting(BTreeSet<i64>),
    /// With the number of messages that were confirmed until then.
    Accepted(u64),
}

impl Restore {
    pub fn has_rolled_back(&self) -> bool {
        !matches!(self, Restore::NotBegun | Restore::BackedUp(_))
    }

    pub fn is_unaccepted(&self) -> bool {
        matches!(self, Restore::RolledBack(..) | Restore::Accepting(_))
    }

    pub fn check_deletion(&self, bookie: usize, ledger: i64) -> Result<(), Violation> {
        match self {
            Restore::RolledBack(newer, _) | Restore::Accepting(newer)
                if newer.contains(&ledger) =>
            {
                let text = format!("bookie {bookie} deletes ledger {ledger}");
                Err(Violation::new("deleted before the acceptance", text))
            }
            _ => Ok(()),
        }
    }
}

impl ClusterSimulation {
    pub(super) fn step_restore(&mut self) -> Result<(), Violation> {
        let is_ready = self.bookies.iter().all(|it| it.is_up) && !self.is_store_full();
        let subscriptions = self.history.confirmed.subscriptions();
        self.restore = match std::mem::take(&mut self.restore) {
            Restore::NotBegun if subscriptions == self.plan.subscriptions.len() => {
                self.log(format_args!("the metadata store is backed up"));
                self.history.confirmed.on_backup();
                Restore::BackedUp(Box::new(self.metadata.clone()))
            }
            Restore::BackedUp(backup) if self.is_noticeable(&backup) => {
                Restore::RolledBack(self.roll_back(*backup), false)
            }
            Restore::RolledBack(newer, true) if is_ready => {
                self.suspend(&newer)?;
                Restore::Accepting(newer)
            }
            Restore::RolledBack(newer, _) => Restore::RolledBack(newer, is_ready),
            Restore::Accepting(_) if is_ready => {
                self.accept_restore();
                self.restore = Restore::Accepted(self.history.confirmed.confirmed());
                return Ok(());
            }
            waiting => waiting,
        };
        let max = STEP_MAX / if self.restore.is_unaccepted() { 6 } else { 1 };
        let delay = NOTICE_TIME + self.random_delay(max);
        self.events.schedule_after(delay, Event::RestoreStep);
        Ok(())
    }

    /// A ledger that got its id before the backup and its key afterwards would look deleted. Only a
    /// raise of the generation since the backup tells a bookie otherwise, so the rollback waits for it.
    fn is_noticeable(&self, backup: &MetadataServer) -> bool {
        let all = self.metadata.ledgers().into_iter().map(|(id, _)| id);
        let late =
            Vec::from_iter(all.filter(|id| *id < backup.next_ledger() && !backup.has_ledger(*id)));
        !self.cluster.has_identities
            || self.bookies.iter().all(|bookie| {
                let lacks = |node: &BookieNode| !late.iter().any(|id| node.lookup.has(*id));
                self.metadata.generation(&bookie.id) != backup.generation(&bookie.id)
                    || bookie.node.as_ref().is_some_and(lacks)
            })
    }

    /// Returns the ledgers that the backup lacks. Apache's bookies notice nothing, so with them the
    /// operator stops all servers and declares the restore.
    fn roll_back(&mut self, backup: MetadataServer) -> BTreeSet<i64> {
        let is_declared = !self.cluster.has_identities;
        if is_declared || self.rng.chance(1, 2) {
            self.counts.add("operator: a stopped cluster is restored");
            for instance in Vec::from_iter(self.processes.keys().copied()) {
                let downtime = self.random_delay(SESSION_TIMEOUT);
                self.end_broker(instance, Duration::ZERO, downtime);
            }
            for bookie in 0..self.bookies.len() {
                let downtime = self.random_delay(SESSION_TIMEOUT);
                self.restart_bookie(bookie, downtime);
            }
        } else {
            self.counts.add("operator: a running cluster is restored");
        }
        self.log(format_args!("the metadata store is rolled back"));
        let all = self.metadata.ledgers().into_iter();
        let newer = all.map(|(id, _)| id).filter(|id| !backup.has_ledger(*id));
        let newer = newer.collect();
        self.replace_metadata(backup);
        for bookie in 0..self.bookies.len() {
            self.events
                .schedule_after(SESSION_TIMEOUT, Event::ExpireBookie(bookie));
        }
        if is_declared {
            self.write_key(&restore_path(ledgers::ROOT), Some("an operator".into()));
        }
        self.history.is_rolled_back = true;
        newer
    }

    fn suspend(&mut self, newer: &BTreeSet<i64>) -> Result<(), Violation> {
        let path = restore_path(ledgers::ROOT);
        if self.metadata.exists(&path) {
            return Ok(());
        }
        for bookie in &mut self.bookies {
            let node = bookie.node();
            if let Some(ledger) = newer.iter().find(|it| node.lookup.has(**it))
                && !node.is_suspended
            {
                let text = format!("{} has the newer ledger {ledger}", bookie.id);
                return Err(Violation::new("restore not noticed", text));
            }
        }
        self.write_key(&path, Some("an operator".into()));
        Ok(())
    }

    fn accept_restore(&mut self) {
        let mut highest = self.metadata.next_ledger();
        for bookie in &mut self.bookies {
            highest = highest.max(bookie.node().lookup.ledgers().pop().unwrap_or(0));
        }
        for (ledger, _) in self.metadata.ledgers() {
            if self.is_unusable(ledger) {
                self.counts.add("ledgers given up in a restore");
                self.log(format_args!("ledger {ledger} is given up"));
                self.write_key(&ledgers::ledger_path(ledger), None);
            } else {
                // It may have moved to other bookies after the backup.
                let all = Vec::from_iter(self.bookies.iter().map(|it| it.id.clone()));
                self.mark(ledger, &all);
            }
        }
        for topic in self.plan.topics.clone() {
            self.remove_lost_ledgers(&paths::log(&topic));
        }
        let generator = generator_path(ledgers::ROOT, (highest >> 32) + 1);
        self.write_key(&generator, Some(Bytes::new()));
        for number in 0..self.bookies.len() {
            let accepted = StoredGeneration {
                acceptance: self.events.now().wall.0,
                ..self.stored_generation(number)
            };
            let path = generation_path(ledgers::ROOT, &self.bookies[number].id);
            self.write_key(&path, Some(accepted.encode()));
        }
        self.write_key(&restore_path(ledgers::ROOT), None);
        self.counts.add("operator: a restore is accepted");
        self.log(format_args!("the restore is accepted"));
        self.history.confirmed.on_restore_accepted();
    }

    /// Whether a ledger's id was reused, or the bookies have deleted entries of it. Closes it.
    fn is_unusable(&mut self, ledger: i64) -> bool {
        let stored = self.metadata.ledger(ledger);
        let own = stored.as_ref().map(Fingerprint::of).unwrap_or_default();
        let mut nodes = self.bookies.iter_mut().map(|it| it.node());
        if nodes.any(|node| node.lookup.fingerprint(ledger).conflicts_with(own)) {
            return true;
        }
        self.close_ledger(ledger, true);
        let stored = self.metadata.ledger(ledger);
        let end = stored.as_ref().and_then(metadata::sealed_end);
        (0..=end.map_or(-1, |(last, _)| last)).any(|entry| {
            let mut nodes = self.bookies.iter_mut().map(|it| it.node());
            nodes.all(|node| node.read((ledger, entry), &self.metadata).is_err())
        })
    }

    fn remove_lost_ledgers(&mut self, path: &str) {
        let Some(value) = self.metadata.get(path) else {
            return;
        };
        let mut list = LedgerList::decode(&value).expect("the list is valid");
        let all = list.all_ledgers().into_iter();
        let lost: BTreeSet<i64> = all.filter(|it| !self.metadata.has_ledger(*it)).collect();
        if !lost.is_empty() {
            list.remove_lost(&lost);
            self.write_key(path, Some(list.encode()));
        }
    }
}
