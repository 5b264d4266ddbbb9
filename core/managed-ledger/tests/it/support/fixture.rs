//! Drives one log, or several competing owners of it, on simulated storage.

use super::{Call, OwnerId, Rng, Storage};
use bytes::Bytes;
use hulse_events::{LogReply, LogRequest};
use hulse_managed_ledger::formats::ledger_list::LedgerList;
use hulse_managed_ledger::offload::OffloadRequest;
use hulse_managed_ledger::{Effect, ManagedLedger, Settings, StoreReply};
use hulse_model::{Now, Position, TopicName};
use std::collections::BTreeMap;
use std::sync::Arc;

pub struct Fixture {
    pub topic: TopicName,
    pub rng: Rng,
    pub now_ms: u64,
    pub storage: Storage,
    pub settings: Arc<Settings>,
    pub owners: BTreeMap<OwnerId, ManagedLedger>,
    pub replies: Vec<(OwnerId, LogReply)>,
    pub offload_requests: Vec<(OwnerId, OffloadRequest)>,
    next_owner: OwnerId,
}

impl Fixture {
    pub fn new(seed: u64, settings: Settings) -> Fixture {
        let mut storage = Storage::default();
        storage.nodes.insert(
            "/admin/policies/public/default".to_owned(),
            (Bytes::from_static(b"{}"), 0),
        );
        Fixture {
            topic: TopicName::parse("orders").expect("a name"),
            rng: Rng(seed),
            now_ms: 1_000_000,
            storage,
            settings: Arc::new(settings),
            owners: BTreeMap::new(),
            replies: Vec::new(),
            offload_requests: Vec::new(),
            next_owner: 1,
        }
    }

    pub fn now(&self) -> Now {
        Now::at_millis(self.now_ms)
    }

    pub fn open(&mut self) -> OwnerId {
        self.begin(|now, topic, settings, first_op_id, out| {
            ManagedLedger::open(now, topic, true, settings, first_op_id, out)
        })
    }

    pub fn delete_unopened(&mut self) -> OwnerId {
        self.begin(ManagedLedger::delete_unopened)
    }

    fn begin(
        &mut self,
        begin: impl FnOnce(Now, &TopicName, Arc<Settings>, u64, &mut Vec<Effect>) -> ManagedLedger,
    ) -> OwnerId {
        let owner = self.next_owner;
        self.next_owner += 1;
        let mut effects = Vec::new();
        let log = begin(
            self.now(),
            &self.topic,
            self.settings.clone(),
            owner << 32,
            &mut effects,
        );
        self.owners.insert(owner, log);
        self.execute(owner, effects);
        owner
    }

    pub fn send(&mut self, owner: OwnerId, request: LogRequest) {
        let now = self.now();
        let mut effects = Vec::new();
        if let Some(log) = self.owners.get_mut(&owner) {
            log.handle(now, request, &mut effects);
        }
        self.execute(owner, effects);
    }

    /// Crashes an owner. Its unexecuted storage calls are lost.
    pub fn crash(&mut self, owner: OwnerId) {
        self.owners.remove(&owner);
        self.storage.drop_calls_of(owner);
    }

    /// Delivers one storage reply; `false` if no call is pending.
    pub fn step(&mut self) -> bool {
        let mut rng = self.rng.clone();
        let completed = self.storage.step(&mut rng);
        self.rng = rng;
        let Some((owner, reply)) = completed else {
            return false;
        };
        self.deliver(owner, reply);
        true
    }

    pub fn deliver(&mut self, owner: OwnerId, reply: StoreReply) {
        let now = self.now();
        let mut effects = Vec::new();
        if let Some(log) = self.owners.get_mut(&owner) {
            log.handle_reply(now, reply, &mut effects);
        }
        self.execute(owner, effects);
    }

    pub fn advance_time(&mut self, millis: u64) {
        self.now_ms += millis;
        let now = self.now();
        let owners: Vec<OwnerId> = self.owners.keys().copied().collect();
        for owner in owners {
            let mut effects = Vec::new();
            if let Some(log) = self.owners.get_mut(&owner) {
                log.handle_timeout(now, &mut effects);
            }
            self.execute(owner, effects);
        }
    }

    pub fn settle(&mut self) {
        for _ in 0..100_000 {
            if !self.step() {
                return;
            }
        }
        panic!("storage never becomes idle");
    }

    pub fn take_replies(&mut self) -> Vec<(OwnerId, LogReply)> {
        std::mem::take(&mut self.replies)
    }

    /// The list as it is stored.
    pub fn stored_list(&self) -> Option<LedgerList> {
        let (value, _) = self
            .storage
            .nodes
            .get("/managed-ledgers/public/default/persistent/orders")?;
        Some(LedgerList::decode(value).expect("the stored list can be read"))
    }

    /// Every entry this owner can read.
    pub fn entries(&self, owner: OwnerId) -> Vec<(Position, Bytes)> {
        let log = self.owners.get(&owner).expect("the owner is there");
        let mut found = Vec::new();
        let mut from = Position::EARLIEST;
        while let Some(range) = log.next_range(from, Position::LATEST) {
            let ledger = self
                .storage
                .ledgers
                .get(&range.ledger)
                .expect("a listed ledger is there");
            for entry in range.first..=range.last {
                let body = ledger
                    .entries
                    .get(entry as usize)
                    .expect("a confirmed entry exists");
                found.push((Position::new(range.ledger, entry), body.clone()));
            }
            from = Position::new(range.ledger, range.last).after();
        }
        found
    }

    fn execute(&mut self, owner: OwnerId, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Ledger(request) => self.storage.submit(owner, Call::Ledger(request)),
                Effect::Metadata(request) => self.storage.submit(owner, Call::Metadata(request)),
                Effect::Offload(request) => self.offload_requests.push((owner, request)),
                Effect::Reply(reply) => self.replies.push((owner, reply)),
            }
        }
    }
}
