//! A model of a bookie's start and background tasks around the real `Generation`: registration,
//! the comparison of its disk with the metadata store, and garbage collection.

use super::bookie_node::{BookieNode, CHECK};
use super::{ClusterSimulation, Event};
use crate::violation::Violation;
use hulse_bookie::node::Continuity;
use hulse_bookkeeper_wire::metadata::Fingerprint;
use hulse_bookkeeper_wire::recovery_keys::{StoredGeneration, generation_path, restore_path};
use hulse_bookkeeper_wire::registration::{Address, Registration};
use hulse_model::paths::ledgers::{ROOT, read_only_bookies, writable_bookies};
use hulse_sim_io::SimDisk;
use std::time::Duration;

/// The least time between two runs of a bookie's tasks, and half the longest.
const PERIOD: Duration = Duration::from_millis(50);

impl ClusterSimulation {
    /// Starts a bookie after a power cut, or tries again later.
    pub(super) fn start_bookie(&mut self, number: usize) -> Result<(), Violation> {
        if self.bookies[number].is_up {
            return Ok(());
        }
        let has_identity = self.cluster.has_identities;
        if self.is_store_full() || has_identity && self.has_rival(number) {
            self.counts.add("bookie starts that wait");
            self.events
                .schedule_after(PERIOD, Event::StartBookie(number));
            return Ok(());
        }
        self.log(format_args!("bookie {number} starts"));
        let bookie = &mut self.bookies[number];
        bookie.node = None;
        bookie.disk.restart(&mut self.rng);
        let identity = has_identity.then(|| format!("{} ({})", bookie.id, bookie.crashes));
        let mut node =
            BookieNode::open(&bookie.disk, self.plan.segment_bytes, &bookie.id, identity)?;
        if node.lookup.may_be_incomplete() {
            if !bookie.has_bit_rot {
                return Err(Violation::new(CHECK, "its log counts as damaged"));
            }
            self.counts.add("damaged disks replaced");
            bookie.disk = SimDisk::new();
            bookie.flipped.clear();
            bookie.has_bit_rot = bookie.backup.is_some();
            return self.start_bookie(number);
        }
        node.is_full = !self.filling.is_empty();
        bookie.node = Some(node);
        bookie.is_up = true;
        if has_identity {
            self.take_generation_over(number);
            self.compare_with_store(number);
        }
        let bookie = &mut self.bookies[number];
        if std::mem::take(&mut bookie.is_outdated) && bookie.to_rebuild.is_none() {
            return Err(Violation::new("older disk not noticed", bookie.id.clone()));
        }
        self.update_registration(number);
        let tasks = Event::BookieTasks(number, self.bookies[number].crashes);
        self.events.schedule_after(Duration::ZERO, tasks);
        Ok(())
    }

    pub(super) fn run_bookie_tasks(
        &mut self,
        number: usize,
        crashes: u32,
    ) -> Result<(), Violation> {
        if self.bookies[number].crashes != crashes {
            return Ok(());
        }
        let delay = PERIOD + self.random_delay(PERIOD);
        self.events
            .schedule_after(delay, Event::BookieTasks(number, crashes));
        if self.cluster.has_identities {
            self.compare_with_store(number);
            self.report_damage(number);
            self.rebuild(number);
        }
        self.update_registration(number);
        self.collect_garbage(number)
    }

    /// Registers a running bookie, or removes the registration of one that is down.
    pub(super) fn update_registration(&mut self, number: usize) {
        let bookie = &self.bookies[number];
        let node = bookie.node.as_ref().filter(|_| bookie.is_up);
        let value = node.map(|node| Registration {
            address: Some(self.address_of(number)),
            identity: node.identity.clone(),
            read_only_reason: None,
        });
        if value.is_some() && self.is_store_full() {
            return;
        }
        let mut paths = registration_paths(&bookie.id);
        paths.rotate_left(node.is_some_and(BookieNode::is_read_only).into());
        for (path, value) in paths.iter().zip([value.map(|it| it.encode()), None]) {
            if self.metadata.get(path) != value {
                self.write_key(path, value);
            }
        }
    }

    pub(super) fn stored_generation(&self, number: usize) -> StoredGeneration {
        self.metadata.generation(&self.bookies[number].id)
    }

    fn address_of(&self, number: usize) -> Address {
        Address {
            host: "bookie".to_owned(),
            port: self.bookies[number].port,
        }
    }

    /// Whether a registration has this bookie's id or its address, but not both.
    fn has_rival(&self, number: usize) -> bool {
        let address = Some(self.address_of(number));
        self.bookies.iter().enumerate().any(|(other, bookie)| {
            let paths = registration_paths(&bookie.id);
            let mut values = paths.iter().filter_map(|path| self.metadata.get(path));
            values.any(|it| (other == number) != (Address::from_registration(&it) == address))
        })
    }

    fn take_generation_over(&mut self, number: usize) {
        let stored = self.stored_generation(number);
        let bookie = &mut self.bookies[number];
        let (origin, node) = (bookie.origin, bookie.node());
        let is_outdated = node.generation.is_live_copy(origin)
            || node.generation.compare(stored) == Continuity::DiskIsOlder;
        for ledger in node.lookup.ledgers() {
            if !node.generation.covers(ledger) {
                node.gate.note(ledger, node.lookup.fingerprint(ledger));
            }
        }
        node.generation.attempt(stored, origin);
        if is_outdated || bookie.to_rebuild.is_some() {
            self.begin_rebuild(number);
        }
    }

    /// Suspends the cluster if the store is older than the disk, and else raises the generation.
    fn compare_with_store(&mut self, number: usize) {
        let (stored, restore) = (self.stored_generation(number), restore_path(ROOT));
        let continuity = self.bookies[number].node().generation.compare(stored);
        assert_ne!(continuity, Continuity::DiskIsOlder, "no bookie has a clone");
        let is_pending = self.metadata.exists(&restore);
        let is_restored = !is_pending && self.finds_restore(number, continuity);
        let node = self.bookies[number].node();
        node.is_suspended = is_pending || is_restored;
        if node.is_suspended {
            if is_restored && !self.is_store_full() {
                self.counts.add("restores noticed by a bookie");
                self.write_key(&restore, Some("a bookie".into()));
            }
        } else if node.has_changed || continuity == Continuity::RestoreAccepted {
            node.has_seen_reuse = false;
            self.raise_generation(number, stored);
        }
    }

    fn finds_restore(&mut self, number: usize, continuity: Continuity) -> bool {
        let (store, node) = (&self.metadata, self.bookies[number].node());
        let conflicts = |ledger, own: Fingerprint| {
            let stored = store.ledger(ledger);
            stored.map(|it| Fingerprint::of(&it).conflicts_with(own))
        };
        let has_evidence = match continuity {
            Continuity::StoreIsOlder => true,
            Continuity::RestoreAccepted => (node.lookup.ledgers().into_iter())
                .any(|ledger| conflicts(ledger, node.lookup.fingerprint(ledger)) == Some(true)),
            _ => node.has_seen_reuse,
        };
        let newest = node.gate.newest();
        has_evidence
            || newest.is_some_and(|(ledger, own)| {
                !node.generation.covers(ledger)
                    && conflicts(ledger, own).unwrap_or_else(|| store.next_ledger() <= ledger)
            })
    }

    fn raise_generation(&mut self, number: usize, stored: StoredGeneration) {
        let is_store_full = self.is_store_full();
        let bookie = &mut self.bookies[number];
        let (disk, origin) = (bookie.disk.clone(), bookie.origin);
        let path = generation_path(ROOT, &bookie.id);
        let node = bookie.node();
        let raised = node.generation.attempt(stored, origin);
        if !is_store_full {
            let newest = node.gate.newest().map(|(ledger, _)| ledger);
            node.generation.confirm(stored, newest);
            node.has_changed = false;
        }
        node.generation.save(&disk).expect("the disk works");
        if !is_store_full {
            self.write_key(&path, Some(raised.encode()));
        }
    }

    /// Apache's bookies forget a fence with its ledger, and rely on collecting less often than a
    /// former writer lasts. So they wait until the faults have ended.
    fn collect_garbage(&mut self, number: usize) -> Result<(), Violation> {
        let stored = self.stored_generation(number);
        let is_calm = self.draining && self.now() > self.faults_end;
        let (store, node) = (&self.metadata, self.bookies[number].node());
        let mut absent = node.lookup.ledgers();
        absent.retain(|ledger| !store.has_ledger(*ledger));
        if node.identity.is_some() {
            let newest = node.gate.newest().map(|(ledger, _)| ledger);
            let is_proven = node.generation.compare(stored) == Continuity::Proven;
            let is_certain = |id: i64| node.generation.covers(id) || Some(id) > newest;
            absent.retain(|ledger| is_proven && !node.is_suspended && is_certain(*ledger));
        } else if !is_calm || self.restore.is_unaccepted() {
            return Ok(());
        }
        for ledger in absent {
            self.restore.check_deletion(number, ledger)?;
            self.log(format_args!("bookie {number} deletes ledger {ledger}"));
            self.counts.add("ledger copies collected");
            self.bookies[number].node().delete_ledger(ledger);
            self.ledger_ids.on_collected(number, ledger);
        }
        Ok(())
    }
}

/// The key of a writable bookie, and that of a read-only one.
fn registration_paths(id: &str) -> [String; 2] {
    [writable_bookies, read_only_bookies].map(|parent| format!("{}/{id}", parent(ROOT)))
}
