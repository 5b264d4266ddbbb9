use std::sync::Arc;

use hulse_disk_log::LogSettings;
use hulse_io::Rng;
use hulse_ledger_store::{LedgerError, LedgerReply, LedgerRequest, StoreUnderTest, suite};
use hulse_metadata_store::{Faults, MemoryStore, MetadataReply, MetadataRequest};
use hulse_sim_io::{SimDisk, SimRng};

use super::{INTERNAL_OP_BIT, LocalEffect, LocalLedgerStore};
use crate::bookie::Bookie;
use crate::paths::ledger_path;
use crate::requests::BookieRequest;

/// The ledger store with a bookie on a simulated disk and an in-memory metadata store.
struct Fixture {
    disk: SimDisk,
    bookie: Bookie,
    metadata: MemoryStore,
    store: LocalLedgerStore,
    rng: SimRng,
    bookie_requests: Vec<BookieRequest>,
    replies: Vec<LedgerReply>,
}

impl Fixture {
    fn new(metadata: MemoryStore, seed: u64) -> Fixture {
        let disk = SimDisk::new();
        let mut fixture = Fixture {
            bookie: open(&disk),
            disk,
            metadata,
            store: LocalLedgerStore::new("127.0.0.1:3181"),
            rng: SimRng::new(seed),
            bookie_requests: Vec::new(),
            replies: Vec::new(),
        };
        fixture.with_store(LocalLedgerStore::start);
        fixture
    }

    fn with_store(&mut self, act: impl FnOnce(&mut LocalLedgerStore, &mut Vec<LocalEffect>)) {
        let mut effects = Vec::new();
        act(&mut self.store, &mut effects);
        for effect in effects {
            match effect {
                LocalEffect::Metadata(request) => self.metadata.submit(vec![request]),
                LocalEffect::Bookie(request) => self.bookie_requests.push(request),
                LocalEffect::Reply(reply) => self.replies.push(reply),
            }
        }
    }

    fn settle(&mut self) -> Vec<LedgerReply> {
        let mut replies = Vec::new();
        for _ in 0..100 {
            replies.extend(self.step());
        }
        replies
    }
}

fn open(disk: &SimDisk) -> Bookie {
    let settings = LogSettings {
        segment_bytes: 16 * 1024,
        ..LogSettings::new("bookie", [3; 16])
    };
    Bookie::open(Arc::new(disk.clone()), settings).unwrap()
}

impl StoreUnderTest for Fixture {
    fn submit(&mut self, requests: Vec<LedgerRequest>) {
        for request in requests {
            self.with_store(|store, effects| store.handle_request(request, effects));
        }
    }

    fn step(&mut self) -> Vec<LedgerReply> {
        let requests = std::mem::take(&mut self.bookie_requests);
        for reply in self.bookie.step(requests) {
            self.with_store(|store, effects| store.handle_bookie(reply, effects));
        }
        for reply in self.metadata.step(&mut self.rng) {
            self.with_store(|store, effects| store.handle_metadata(reply, effects));
        }
        std::mem::take(&mut self.replies)
    }

    fn restart(&mut self) {
        // Some queued requests may still execute, but their replies are lost.
        let kept = self.rng.below(self.bookie_requests.len() as u64 + 1) as usize;
        self.bookie_requests.truncate(kept);
        let requests = std::mem::take(&mut self.bookie_requests);
        self.bookie.step(requests);
        while !self.metadata.is_idle() {
            self.metadata.step(&mut self.rng);
        }
        self.disk.restart(&mut self.rng);
        self.bookie = open(&self.disk);
        self.store = LocalLedgerStore::new("127.0.0.1:3181");
        self.replies.clear();
        self.with_store(LocalLedgerStore::start);
    }
}

#[test]
fn passes_the_conformance_suite() {
    suite::run(|| Box::new(Fixture::new(MemoryStore::reliable(), 1)));
}

#[test]
fn passes_the_conformance_suite_with_delayed_metadata() {
    suite::run(|| {
        Box::new(Fixture::new(
            MemoryStore::with_faults(Faults::delays_only()),
            2,
        ))
    });
}

#[test]
fn confirmed_entries_survive_metadata_faults() {
    let make = |seed| -> Box<dyn StoreUnderTest> {
        let metadata = MemoryStore::with_faults(Faults {
            other_writer: 0,
            ..Faults::all()
        });
        Box::new(Fixture::new(metadata, seed))
    };
    suite::run_with_faults(40, make, |seed| Box::new(SimRng::new(seed + 500)));
}

fn create(fixture: &mut Fixture) -> i64 {
    fixture.submit(vec![LedgerRequest::Create {
        op_id: 1,
        quorum: None,
        custom: vec![("component".into(), b"test".to_vec())],
    }]);
    match &fixture.settle()[..] {
        [
            LedgerReply::Created {
                op_id: 1,
                result: Ok(ledger),
            },
        ] => *ledger,
        other => panic!("{other:?}"),
    }
}

fn append(fixture: &mut Fixture, ledger: i64, entry: i64) {
    fixture.submit(vec![LedgerRequest::Append {
        ledger,
        entry,
        last_confirmed: entry - 1,
        length: 5 * (entry as u64 + 1),
        body: "hello".into(),
    }]);
    let replies = fixture.settle();
    assert_eq!(
        replies,
        [LedgerReply::Appended {
            ledger,
            entry,
            result: Ok(())
        }]
    );
}

#[test]
fn entries_of_a_ledger_whose_deletion_was_interrupted_are_dropped_at_the_next_start() {
    let mut fixture = Fixture::new(MemoryStore::reliable(), 4);
    let gone = create(&mut fixture);
    append(&mut fixture, gone, 0);
    let kept = create(&mut fixture);
    append(&mut fixture, kept, 0);
    // The metadata is deleted, then the process crashes before the entries are.
    fixture.submit(vec![LedgerRequest::Delete {
        op_id: 9,
        ledger: gone,
    }]);
    let replies: Vec<MetadataReply> = fixture.metadata.step(&mut fixture.rng);
    assert!(!replies.is_empty());
    fixture.restart();
    assert_eq!(fixture.bookie.ledgers(), [gone, kept]);
    fixture.settle();
    assert!(fixture.store.is_gc_finished());
    assert_eq!(fixture.bookie.ledgers(), [kept]);
}

#[test]
fn failed_listing_aborts_gc() {
    let mut fixture = Fixture::new(MemoryStore::reliable(), 5);
    let kept = create(&mut fixture);
    append(&mut fixture, kept, 0);
    let stray = kept + 77;
    fixture.bookie.append(stray, 0, -1, 1, "x".into());
    fixture.bookie.commit();
    fixture.restart();
    let mut effects = Vec::new();
    let ledgers = fixture
        .bookie
        .step(std::mem::take(&mut fixture.bookie_requests))
        .remove(0);
    fixture.store.handle_bookie(ledgers, &mut effects);
    let Some(LocalEffect::Metadata(MetadataRequest::Children { op_id, path })) = effects.pop()
    else {
        panic!("{effects:?}");
    };
    assert!(op_id & INTERNAL_OP_BIT != 0);
    let failed = MetadataReply::Children {
        op_id,
        path: path.clone(),
        result: Err(hulse_metadata_store::MetadataError::Timeout(path)),
    };
    fixture.store.handle_metadata(failed, &mut effects);
    assert_eq!(effects, []);
    assert!(fixture.store.is_gc_finished());
    assert_eq!(fixture.bookie.ledgers(), [kept, stray]);
}

#[test]
fn a_ledger_whose_entries_are_all_lost_still_exists() {
    let mut fixture = Fixture::new(MemoryStore::reliable(), 6);
    let ledger = create(&mut fixture);
    append(&mut fixture, ledger, 0);
    fixture.submit(vec![LedgerRequest::Recover { op_id: 2, ledger }]);
    fixture.settle();
    fixture.bookie.delete_ledger(ledger);
    fixture.submit(vec![LedgerRequest::Read {
        op_id: 3,
        ledger,
        first: 0,
        last: 0,
        bytes_max: 10,
    }]);
    assert!(matches!(
        fixture.settle()[..],
        [LedgerReply::Read {
            result: Err(LedgerError::NoSuchEntry(_, 0)),
            ..
        }]
    ));
}

#[test]
fn ledger_metadata_is_bookkeeper_compatible() {
    let mut fixture = Fixture::new(MemoryStore::reliable(), 7);
    let ledger = create(&mut fixture);
    let path = ledger_path(ledger);
    fixture
        .metadata
        .submit(vec![MetadataRequest::Get { op_id: 8, path }]);
    let mut replies = fixture.metadata.step(&mut fixture.rng);
    let Some(MetadataReply::Got {
        result: Ok(Some((value, _))),
        ..
    }) = replies.pop()
    else {
        panic!("{replies:?}");
    };
    assert!(
        value.starts_with(b"BookieMetadataFormatVersion\t3\n"),
        "{value:?}"
    );
    let metadata = crate::metadata::decode(&value).unwrap();
    assert_eq!((metadata.quorum_size, metadata.ensemble_size), (1, 1));
    assert_eq!(metadata.segment[0].ensemble_member, ["127.0.0.1:3181"]);
    assert_eq!(
        metadata.custom_metadata[0].key.as_deref(),
        Some("component")
    );
}

#[test]
fn only_internal_replies_are_owned() {
    let ours = |op_id| {
        LocalLedgerStore::owns(&MetadataReply::Children {
            op_id,
            path: String::new(),
            result: Ok(Vec::new()),
        })
    };
    assert!(ours(INTERNAL_OP_BIT) && ours(INTERNAL_OP_BIT | 7) && !ours(7));
    assert!(!LocalLedgerStore::owns(&MetadataReply::SessionLost));
}
