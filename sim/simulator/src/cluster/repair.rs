//! A model of auto-recovery, which repairs marked ledgers and rebuilds outdated disks. Each step
//! takes no time. Ledgers are closed by the real client.

use super::ClusterSimulation;
use hulse_bookie::node::Scrub;
use hulse_bookkeeper_wire::frame::LAST_ENTRY;
use hulse_bookkeeper_wire::recovery_keys::{extend_mark, mark_path, restore_path};
use hulse_bookkeeper_wire::{MasterKey, Request, Response, Status, metadata, text_format};
use hulse_io::Rng;
use hulse_model::ledger::{LedgerReply, LedgerRequest};
use hulse_model::paths::ledgers::ROOT;
use hulse_quorum::{Client, Effect, Input, Settings};
use hulse_sim_io::SimRng;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

impl ClusterSimulation {
    /// Marks the ledgers in which a read or the scrub has found damage.
    pub(super) fn report_damage(&mut self, number: usize) {
        if self.is_store_full() {
            return;
        }
        let bookie = &mut self.bookies[number];
        let (id, lookup) = (bookie.id.clone(), bookie.node().lookup.clone());
        let has_ledger = |ledger| lookup.has(ledger) && self.metadata.has_ledger(ledger);
        bookie.flipped.retain(|(ledger, _)| has_ledger(*ledger));
        // Scrubbing intact ledgers would only cost time.
        for (ledger, _) in bookie.flipped.iter().filter(|_| self.rng.chance(1, 4)) {
            Scrub::new(lookup.clone(), *ledger).for_each(drop);
        }
        for ledger in lookup.take_damaged() {
            self.counts.add("ledgers marked by a bookie");
            self.mark(ledger, std::slice::from_ref(&id));
        }
    }

    pub(super) fn mark(&mut self, ledger: i64, bookies: &[String]) {
        let path = mark_path(ROOT, ledger);
        let old = self.metadata.get(&path).unwrap_or_default();
        let mark = extend_mark(&old, bookies, self.events.now().wall.0);
        self.write_key(&path, Some(mark));
    }

    pub(super) fn repair_marked_ledgers(&mut self) {
        if self.is_store_full() || self.metadata.exists(&restore_path(ROOT)) {
            return;
        }
        for (ledger, mark) in self.metadata.marks() {
            let named = text_format::values(&mark, "replica");
            let is_repaired = (0..self.bookies.len())
                .all(|at| !named.contains(&self.bookies[at].id) || self.fill(at, ledger));
            if is_repaired {
                self.counts.add("marked ledgers repaired");
                self.write_key(&mark_path(ROOT, ledger), None);
            }
        }
    }

    /// Puts all ledgers that name the bookie in limbo.
    pub(super) fn begin_rebuild(&mut self, number: usize) {
        self.counts.add("rebuilds begun");
        self.log(format_args!("bookie {number} is rebuilt"));
        let bookie = &mut self.bookies[number];
        let all = self.metadata.ledgers().into_iter();
        let named = all.filter(|(_, value)| metadata::names(value, &bookie.id));
        let ledgers: BTreeSet<i64> = named.map(|(ledger, _)| ledger).collect();
        bookie.node().lookup.set_limbo(ledgers.clone());
        bookie.to_rebuild = Some(ledgers);
    }

    /// Restores some of the ledgers in limbo.
    pub(super) fn rebuild(&mut self, number: usize) {
        let Some(mut ledgers) = self.bookies[number].to_rebuild.take() else {
            return;
        };
        ledgers.retain(|&ledger| {
            let is_restored = self.rng.chance(1, 3)
                && (!self.metadata.has_ledger(ledger)
                    || self.close_ledger(ledger, false)
                        && self.fence(number, ledger)
                        && self.fill(number, ledger));
            if is_restored {
                self.bookies[number].node().lookup.end_limbo(ledger);
            }
            !is_restored
        });
        match ledgers.is_empty() {
            true => self.counts.add("rebuilds completed"),
            false => self.bookies[number].to_rebuild = Some(ledgers),
        }
    }

    /// Recovers a ledger unless it is closed. Returns whether it is closed then.
    pub(super) fn close_ledger(&mut self, ledger: i64, accepts_restore: bool) -> bool {
        let stored = self.metadata.ledger(ledger);
        if stored.is_some_and(|it| metadata::sealed_end(&it).is_some()) {
            return true;
        }
        let settings = Settings {
            accepts_restore,
            ..Settings::default()
        };
        let mut client = Client::new(settings, Box::new(SimRng::new(self.rng.next_u64())));
        let recover = Input::Request(LedgerRequest::Recover { op_id: 0, ledger });
        let (mut inputs, mut peers) = (VecDeque::from([Input::Timeout, recover]), BTreeMap::new());
        while let Some(input) = inputs.pop_front() {
            let mut effects = Vec::new();
            client.handle(self.events.now(), input, &mut effects);
            for effect in effects {
                match effect {
                    Effect::Connect(id, address) => _ = peers.insert(id, self.resolve(&address)),
                    Effect::Send(id, request) => {
                        inputs.push_back(match self.call_bookie(peers[&id], &request) {
                            Some(response) => Input::Response(id, response),
                            None => Input::Disconnected(id, "connection refused".to_owned()),
                        });
                    }
                    Effect::Disconnect(_) => {}
                    Effect::Metadata(request) => {
                        inputs.push_back(Input::Metadata(self.apply_for_tool(&request)));
                    }
                    Effect::Reply(reply) => {
                        self.log(format_args!("auto-recovery: {reply:?}"));
                        return matches!(reply, LedgerReply::Recovered { result: Ok(_), .. });
                    }
                }
            }
        }
        false
    }

    fn call_bookie(&mut self, number: usize, request: &Request) -> Option<Response> {
        let bookie = &mut self.bookies[number];
        (bookie.is_up).then(|| bookie.node().handle(request, &self.metadata))
    }

    fn fence(&mut self, number: usize, ledger: i64) -> bool {
        let request = Request::Read {
            ledger,
            entry: LAST_ENTRY,
            fence: Some(MasterKey::new(b"")),
            high_priority: true,
        };
        self.call_bookie(number, &request).is_some()
    }

    /// Copies to a bookie the entries that it should have and cannot read. Returns false if an entry
    /// has no source at present.
    fn fill(&mut self, number: usize, ledger: i64) -> bool {
        let (store, bookies) = (&self.metadata, &mut self.bookies);
        let Some(stored) = store.ledger(ledger) else {
            return true;
        };
        if !bookies[number].is_up {
            return false;
        }
        let (quorum, end) = (metadata::quorum(&stored), metadata::sealed_end(&stored));
        let last = end.map(|(last, _)| last).unwrap_or_else(|| {
            let last = bookies[number].node().read((ledger, LAST_ENTRY), store);
            last.map_or(-1, |it| it.header().entry)
        });
        for entry in 0..=last {
            let mut fragments = stored.segment.iter();
            let fragment = fragments.rfind(|it| it.first_entry_id <= entry);
            let ensemble = &fragment.expect("the first starts at 0").ensemble_member;
            let write_set = ensemble
                .iter()
                .cycle()
                .skip(entry as usize % ensemble.len());
            let is_own =
                (write_set.take(quorum.write as usize)).any(|it| *it == bookies[number].id);
            match bookies[number].node().read((ledger, entry), store) {
                Err(Status::IO) => {}
                Err(_) if is_own && end.is_some() => {}
                _ => continue,
            }
            let mut sources = bookies.iter_mut().filter(|it| it.is_up);
            let Some(entry) = sources.find_map(|it| it.node().read((ledger, entry), store).ok())
            else {
                return false;
            };
            let add = Request::Add {
                master_key: MasterKey::new(b""),
                entry,
                recovery: true,
                high_priority: true,
            };
            bookies[number].node().handle(&add, store);
            self.counts.add("entries copied back");
        }
        let mut flipped = std::mem::take(&mut bookies[number].flipped);
        flipped.retain(|key| key.0 != ledger || bookies[number].node().read(*key, store).is_err());
        bookies[number].flipped = flipped;
        true
    }
}
