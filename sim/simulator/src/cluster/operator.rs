//! What operators and their hardware do to the stores: reused addresses, restored disks, bit rot and
//! lack of space. `restore` has the rollback of the metadata store.
//!
//! Disks are damaged on one bookie at a time, so every confirmed entry keeps a copy and none may be
//! lost.

use super::bookies::Bookie;
use super::broker::Input;
use super::{ClusterSimulation, Event, SESSION_TIMEOUT};
use hulse_bookkeeper_wire::frame::LAST_ENTRY;
use hulse_io::{Disk, Rng};
use hulse_managed_ledger::formats::ledger_list::LedgerList;
use hulse_model::paths;
use std::time::Duration;

const SEGMENTS: &str = "log/segments";

/// The time between two rounds of repairs and of checks for space.
const MAINTENANCE_PERIOD: Duration = Duration::from_millis(100);

impl ClusterSimulation {
    /// Two bookies restart at each other's address. With identities, they may instead keep their
    /// host names, which lead to the other one for a while. Apache's bookies cannot reveal that.
    pub(super) fn swap_addresses(&mut self, duration: Duration) -> bool {
        let count = self.bookies.len();
        let one = self.rng.below(count as u64) as usize;
        let other = (one + 1 + self.rng.below(count as u64 - 1) as usize) % count;
        if !self.bookies[one].is_up || !self.bookies[other].is_up {
            return false;
        }
        let is_stale = self.cluster.has_identities && self.rng.chance(1, 2);
        self.log(format_args!("bookies {one} and {other} swap places"));
        if is_stale {
            self.counts.add("operator: host names are stale");
            let until = self.now().after(duration);
            self.bookies[one].stale_name = (other, until);
            self.bookies[other].stale_name = (one, until);
        } else {
            self.counts.add("operator: bookies swap addresses");
            let port = self.bookies[one].port;
            self.bookies[one].port = std::mem::replace(&mut self.bookies[other].port, port);
        }
        for bookie in [one, other] {
            let downtime = self.random_delay(duration / 2);
            self.restart_bookie(bookie, downtime);
        }
        true
    }

    /// Copies a running bookie's disk, and puts the copy in its place after `age`.
    pub(super) fn back_up_disk(&mut self, age: Duration) {
        let Some(number) = self.choose_victim() else {
            return;
        };
        let generation = self.stored_generation(number).number;
        let bookie = &mut self.bookies[number];
        if bookie.backup.is_none() {
            bookie.backup = Some((bookie.disk.snapshot(), generation));
            let age = age / if self.rng.chance(1, 3) { 10 } else { 1 };
            self.events.schedule_after(age, Event::RollBackDisk(number));
        }
    }

    pub(super) fn roll_back_disk(&mut self, number: usize) {
        let stored = self.stored_generation(number);
        let bookie = &mut self.bookies[number];
        let (backup, generation) = bookie.backup.take().expect("the disk was copied");
        // A block snapshot that is newer than the last raise cannot be told from the disk itself.
        if generation < stored.number && self.rng.chance(1, 2) {
            self.counts.add("operator: a disk snapshot is restored");
        } else {
            self.counts.add("operator: a copy of files is restored");
            bookie.origin += 1;
        }
        (bookie.disk, bookie.node, bookie.is_outdated) = (backup, None, true);
        self.log(format_args!("the disk of bookie {number} is rolled back"));
        let downtime = self.random_delay(Duration::from_millis(50));
        self.restart_bookie(number, downtime);
        // The next owner must find the end of the open ledgers.
        if let Some(instance) = self.owners[0].instance().filter(|_| self.rng.chance(1, 2)) {
            self.end_broker(instance, Duration::ZERO, downtime);
        }
    }

    /// Damages a confirmed entry. It is not its ledger's last, because damage in the last write
    /// before a power cut looks like a torn write.
    pub(super) fn flip_bit(&mut self) -> Option<()> {
        let number = self.choose_victim()?;
        let (store, node) = (&self.metadata, self.bookies[number].node());
        let ledgers = node.lookup.ledgers();
        let ledger = *ledgers.get(self.rng.below(ledgers.len().max(1) as u64) as usize)?;
        let last = node.read((ledger, LAST_ENTRY), store).ok()?.header();
        let confirmed = u64::try_from(last.last_confirmed).ok()?;
        let key = (ledger, self.rng.below(confirmed + 1).cast_signed());
        let entry = node.read(key, store).ok()?;
        let bookie = &mut self.bookies[number];
        let ids = [key.0.to_be_bytes(), key.1.to_be_bytes()].concat();
        for name in bookie.disk.list(SEGMENTS).ok()? {
            let (path, tail) = (format!("{SEGMENTS}/{name}"), &entry.tail()[..]);
            let bytes = bookie.disk.bytes_of(&path)?;
            if let Some(record) = bytes.windows(ids.len()).position(|it| it == ids)
                && let Some(body) = bytes[record..]
                    .windows(tail.len())
                    .position(|it| it == tail)
            {
                let offset = (record + body) as u64 + self.rng.below(tail.len() as u64);
                bookie.disk.flip_bits(&path, offset, 1 << self.rng.below(8));
                bookie.has_bit_rot = true;
                bookie.flipped.insert(key);
                self.counts.add("operator: a stored bit flips");
            }
        }
        self.log(format_args!("bookie {number}: a bit of {key:?} flips"));
        Some(())
    }

    /// All disks are full until the bookies have deleted every message that consumers can free now.
    pub(super) fn fill_bookies(&mut self) {
        if !self.cluster.has_identities || self.cluster.restores_metadata || self.is_full() {
            return;
        }
        for (number, topic) in self.plan.topics.iter().enumerate() {
            // A consumer cannot acknowledge the first chunks of a message that waits for space.
            let mut producers = self.plan.clients.iter().flat_map(|it| &it.producers);
            let has_chunks = producers.any(|it| it.topic == number && it.chunked_percent > 0);
            if has_chunks || self.plan.subscriptions_of(topic).next().is_none() {
                continue;
            }
            let list = self.metadata.get(&paths::log(topic));
            let list = list.map(|it| LedgerList::decode(&it).expect("the list is valid"));
            let ledgers = list.unwrap_or_default().ledgers;
            self.filling.extend(ledgers.iter().map(|it| it.ledger));
        }
        self.counts
            .add_many("operator: the bookies are full", self.is_full().into());
        self.share_fullness();
    }

    pub(super) fn is_full(&self) -> bool {
        !self.filling.is_empty()
    }

    pub(super) fn is_store_full(&self) -> bool {
        self.now() < self.store_full_until
    }

    pub(super) fn maintain(&mut self) {
        self.events
            .schedule_after(MAINTENANCE_PERIOD, Event::Maintenance);
        self.repair_marked_ledgers();
        if !self.is_full() {
            return;
        }
        let nodes = self.bookies.iter().filter_map(|it| it.node.as_ref());
        let has = |ledger| nodes.clone().any(|node| node.lookup.has(ledger));
        self.filling.retain(|ledger| has(*ledger));
        self.counts
            .add_many("full bookies emptied", (!self.is_full()).into());
        self.share_fullness();
        for instance in Vec::from_iter(self.processes.keys().copied()) {
            self.schedule_input(self.now(), instance, Input::CheckBookieSpace);
        }
    }

    /// Describes the first effect of an action that has yet to end.
    pub(super) fn unfinished_repair(&self) -> Option<String> {
        let of_bookie = self.bookies.iter().find_map(|it| {
            let (id, flipped, to_rebuild) = (&it.id, &it.flipped, &it.to_rebuild);
            (!it.is_up || !flipped.is_empty() || to_rebuild.is_some())
                .then(|| format!("{id} is down, has damaged {flipped:?} or lacks {to_rebuild:?}"))
        });
        of_bookie.or_else(|| (self.is_full()).then(|| format!("full of {:?}", self.filling)))
    }

    /// Cuts a bookie's power, unless it is down.
    pub(super) fn restart_bookie(&mut self, bookie: usize, downtime: Duration) -> bool {
        let was_up = self.crash_bookie(bookie);
        if was_up {
            self.log(format_args!("bookie {bookie} crashes"));
            self.events
                .schedule_after(SESSION_TIMEOUT, Event::ExpireBookie(bookie));
            self.events
                .schedule_after(downtime, Event::StartBookie(bookie));
        }
        was_up
    }

    fn share_fullness(&mut self) {
        let is_full = self.is_full();
        let filling = format_args!("the bookies are full of {:?}", self.filling);
        self.trace.log(self.events.now(), filling);
        for node in self.bookies.iter_mut().filter_map(|it| it.node.as_mut()) {
            node.is_full = is_full;
        }
    }

    /// The running bookie whose disk may be damaged. Apache's would not notice an older one.
    fn choose_victim(&mut self) -> Option<usize> {
        let any = self.rng.below(self.bookies.len() as u64) as usize;
        let impaired = self.bookies.iter().position(Bookie::is_impaired);
        let is_allowed = self.cluster.has_identities && !self.cluster.restores_metadata;
        Some(impaired.unwrap_or(any)).filter(|at| is_allowed && self.bookies[*at].is_up)
    }
}
