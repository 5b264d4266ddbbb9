use super::*;
use crate::suite::{self, StoreUnderTest};
use crate::tree::Tree;
use hulse_sim_io::SimRng;
use std::collections::{BTreeMap, BTreeSet};

struct Fixture {
    store: MemoryStore,
    rng: SimRng,
}

impl StoreUnderTest for Fixture {
    fn execute(&mut self, requests: Vec<MetadataRequest>) -> Vec<MetadataReply> {
        let mut open = requests.len();
        self.store.submit(requests);
        let mut replies = Vec::new();
        for _ in 0..10_000 {
            let received = self.store.step(&mut self.rng);
            open -= received
                .iter()
                .filter(|reply| reply.op_id().is_some())
                .count();
            replies.extend(received);
            if open == 0 {
                return replies;
            }
        }
        panic!("{open} requests got no reply");
    }

    fn end_session(&mut self) {
        self.store.lose_session();
        let mut events = Vec::new();
        while !self.store.is_idle() {
            events.extend(self.store.step(&mut self.rng));
        }
        events.retain(|reply| !matches!(reply, MetadataReply::Changed { .. }));
        assert_eq!(
            events,
            [
                MetadataReply::SessionLost,
                MetadataReply::SessionEstablished
            ]
        );
    }

    fn watch(&mut self, prefix: &str) {
        self.store.watch(prefix).unwrap();
    }
}

#[test]
fn reliable_store_passes_the_suite() {
    suite::run(
        &mut Fixture {
            store: MemoryStore::reliable(),
            rng: SimRng::new(0),
        },
        "/suite",
    );
}

#[test]
fn late_and_out_of_order_passes_the_suite() {
    for seed in 0..20 {
        let store = MemoryStore::with_faults(Faults::delays_only());
        suite::run(
            &mut Fixture {
                store,
                rng: SimRng::new(seed),
            },
            "/suite",
        );
    }
}

fn get(op_id: u64, path: &str) -> MetadataRequest {
    MetadataRequest::Get {
        op_id,
        path: path.to_owned(),
    }
}

fn put(op_id: u64, path: &str, expect: Expect, kind: KeyKind) -> MetadataRequest {
    let value = Bytes::from(op_id.to_string());
    MetadataRequest::Put {
        op_id,
        path: path.to_owned(),
        value,
        expect,
        kind,
    }
}

/// A random request on one of a few paths. The value is the operation id.
fn random_request(op_id: u64, rng: &mut SimRng) -> MetadataRequest {
    let path = format!("/k/{}", rng.below(4));
    let expect = match rng.below(4) {
        0 => Expect::Absent,
        1 => Expect::Version(i64::try_from(rng.below(3)).unwrap()),
        _ => Expect::Anything,
    };
    match rng.below(5) {
        0 => MetadataRequest::Delete {
            op_id,
            path,
            expect,
        },
        1 | 2 => get(op_id, &path),
        _ => put(op_id, &path, expect, KeyKind::Persistent),
    }
}

/// For each path, all states that are consistent with the replies so far.
struct PossibleStates(BTreeMap<String, BTreeSet<KeyState>>);
type KeyState = Option<(Bytes, i64)>;

impl PossibleStates {
    /// Another writer may have rewritten the key, with the same value, before a change.
    fn rewritten_or_not(&self, path: &str) -> BTreeSet<KeyState> {
        let known = self
            .0
            .get(path)
            .cloned()
            .unwrap_or_else(|| BTreeSet::from([None]));
        let rewritten = known
            .iter()
            .flatten()
            .map(|(value, version)| Some((value.clone(), version + 1)));
        rewritten.chain(known.iter().cloned()).collect()
    }

    /// A definite reply narrows the possible states; a timeout widens them.
    fn observe(&mut self, request: &MetadataRequest, reply: &MetadataReply) {
        let path = request.path();
        let before = if request.is_change() {
            self.rewritten_or_not(path)
        } else {
            self.before(path)
        };
        let timed_out = *reply == timed_out(request);
        let mut after = BTreeSet::new();
        for state in before {
            let (expected, left) = apply(&state, request);
            if timed_out {
                after.insert(state);
                after.insert(left);
            } else if agrees(&expected, reply) {
                after.insert(left);
            }
        }
        assert!(
            !after.is_empty(),
            "no state of {path} explains {reply:?} to {request:?}"
        );
        self.0.insert(path.to_owned(), after);
    }

    fn before(&self, path: &str) -> BTreeSet<KeyState> {
        self.0
            .get(path)
            .cloned()
            .unwrap_or_else(|| BTreeSet::from([None]))
    }
}

fn apply(state: &KeyState, request: &MetadataRequest) -> (MetadataReply, KeyState) {
    let mut tree = Tree::default();
    let path = request.path();
    if let Some((value, version)) = state {
        for _ in 0..=*version {
            tree.put(
                path,
                value.clone(),
                Expect::Anything,
                KeyKind::Persistent,
                1,
                WallTime(0),
            )
            .unwrap();
        }
    }
    let (reply, _) = tree.apply(request, 1, WallTime(0));
    let left = tree
        .get(path)
        .unwrap()
        .map(|(value, stat)| (value, stat.version));
    (reply, left)
}

/// Compares replies, ignoring the text of `BadVersion` errors, which includes the version found.
fn agrees(expected: &MetadataReply, got: &MetadataReply) -> bool {
    let rejected = |reply: &MetadataReply| {
        matches!(
            reply,
            MetadataReply::Put {
                result: Err(MetadataError::BadVersion(..)),
                ..
            } | MetadataReply::Deleted {
                result: Err(MetadataError::BadVersion(..)),
                ..
            }
        )
    };
    expected == got || (rejected(expected) && rejected(got))
}

/// Runs a random workload with all faults. Returns the requests, the replies and the store.
fn run_workload(seed: u64) -> (Vec<MetadataRequest>, Vec<MetadataReply>, MemoryStore) {
    let mut rng = SimRng::new(seed);
    let mut store = MemoryStore::with_faults(Faults::all());
    store.watch("/k").unwrap();
    let (mut sent, mut received) = (Vec::new(), Vec::new());
    for round in 0..100 {
        let burst = rng.below(4);
        let requests: Vec<_> = (0..burst)
            .map(|at| random_request(round * 10 + at, &mut rng))
            .collect();
        sent.extend(requests.iter().cloned());
        store.submit(requests);
        received.extend(store.step(&mut rng));
    }
    for _ in 0..10_000 {
        if store.is_idle() {
            return (sent, received, store);
        }
        received.extend(store.step(&mut rng));
    }
    panic!("the store never became idle");
}

#[test]
fn replies_are_consistent_with_a_valid_history() {
    for seed in 0..200 {
        let (sent, received, store) = run_workload(seed);
        let replies: Vec<&MetadataReply> = received
            .iter()
            .filter(|reply| reply.op_id().is_some())
            .collect();
        assert_eq!(replies.len(), sent.len(), "one reply per request");
        let mut possible = PossibleStates(BTreeMap::new());
        // Order is only guaranteed per path, so each path is tracked separately.
        for request in &sent {
            let reply = replies
                .iter()
                .find(|reply| reply.op_id() == Some(request.op_id()))
                .unwrap();
            possible.observe(request, reply);
        }
        let path_of = |op_id| sent.iter().find(|r| r.op_id() == op_id).unwrap().path();
        let mut last: BTreeMap<&str, u64> = BTreeMap::new();
        for op_id in replies.iter().filter_map(|reply| reply.op_id()) {
            let earlier = last.insert(path_of(op_id), op_id);
            assert!(
                earlier < Some(op_id),
                "replies for one path keep their order"
            );
        }
        for (path, states) in &possible.0 {
            let actual = store
                .tree()
                .get(path)
                .unwrap()
                .map(|(value, stat)| (value, stat.version));
            assert!(
                states.contains(&actual),
                "{path} is {actual:?}, expected one of {states:?}"
            );
        }
    }
}

#[test]
fn same_seed_gives_the_same_replies() {
    assert_eq!(run_workload(7).1, run_workload(7).1);
    assert_ne!(run_workload(7).1, run_workload(8).1);
}

#[test]
fn every_fault_occurs() {
    let mut seen = BTreeSet::new();
    for seed in 0..50 {
        let (sent, received, store) = run_workload(seed);
        let order: Vec<u64> = received.iter().filter_map(MetadataReply::op_id).collect();
        if !order.is_sorted() {
            seen.insert("answers out of order");
        }
        let changed: Vec<&MetadataReply> = received
            .iter()
            .filter(|reply| matches!(reply, MetadataReply::Changed { .. }))
            .collect();
        assert!(!changed.is_empty());
        for reply in &received {
            match reply {
                MetadataReply::SessionLost => drop(seen.insert("session lost")),
                MetadataReply::SessionEstablished => drop(seen.insert("session established")),
                MetadataReply::Put {
                    op_id,
                    result: Err(MetadataError::Timeout(path)),
                } => {
                    let value = Bytes::from(op_id.to_string());
                    let exists = store
                        .tree()
                        .get(path)
                        .unwrap()
                        .is_some_and(|(kept, _)| kept == value);
                    seen.insert(if exists {
                        "timed out and happened"
                    } else {
                        "timed out and not there"
                    });
                }
                MetadataReply::Put {
                    op_id,
                    result: Ok((_, stat)),
                } => {
                    let first = sent.iter().find(|r| r.op_id() == *op_id);
                    if stat.version > 0 && matches!(first, Some(MetadataRequest::Put { .. })) {
                        seen.insert("rewritten");
                    }
                }
                _ => {}
            }
        }
    }
    let all = [
        "answers out of order",
        "rewritten",
        "session established",
        "session lost",
        "timed out and happened",
        "timed out and not there",
    ];
    assert_eq!(seen, BTreeSet::from(all));
}

#[test]
fn another_writer_makes_an_expectation_fail() {
    let faults = Faults {
        other_writer: 1000,
        delay: 0,
        timeout: 0,
        session_loss: 0,
        duplicate_notification: 0,
    };
    let mut fixture = Fixture {
        store: MemoryStore::with_faults(faults),
        rng: SimRng::new(1),
    };
    fixture.execute(vec![put(1, "/a", Expect::Absent, KeyKind::Persistent)]);
    let replies = fixture.execute(vec![put(2, "/a", Expect::Version(0), KeyKind::Persistent)]);
    let [
        MetadataReply::Put {
            result: Err(error), ..
        },
    ] = replies.as_slice()
    else {
        panic!("{replies:?}")
    };
    assert_eq!(
        error.to_string(),
        "/a was changed by another writer (expected version 0, found version 1)"
    );
}

#[test]
fn external_writer_puts_and_deletes() {
    let mut fixture = Fixture {
        store: MemoryStore::reliable(),
        rng: SimRng::new(1),
    };
    fixture.watch("/a");
    fixture
        .store
        .write_externally("/a/b", Some(Bytes::from_static(b"theirs")))
        .unwrap();
    let replies = fixture.execute(vec![get(1, "/a/b")]);
    assert!(replies.contains(&MetadataReply::Changed {
        path: "/a/b".to_owned()
    }));
    assert!(
        matches!(&replies[0], MetadataReply::Got { result: Ok(Some((value, _))), .. } if value == "theirs")
    );
    fixture.store.write_externally("/a/b", None).unwrap();
    assert!(matches!(
        &fixture.execute(vec![get(2, "/a/b")])[0],
        MetadataReply::Got {
            result: Ok(None),
            ..
        }
    ));
    assert!(fixture.store.write_externally("a/b", None).is_err());
}

#[test]
fn session_loss_times_out_pending_requests_without_effect() {
    for store in [
        MemoryStore::reliable(),
        MemoryStore::with_faults(Faults::delays_only()),
    ] {
        let mut fixture = Fixture {
            store,
            rng: SimRng::new(3),
        };
        fixture.execute(vec![put(1, "/mine", Expect::Absent, KeyKind::Ephemeral)]);
        fixture
            .store
            .submit(vec![put(2, "/lost", Expect::Absent, KeyKind::Ephemeral)]);
        fixture.store.lose_session();
        fixture.store.lose_session();
        let mut received = Vec::new();
        while !fixture.store.is_idle() {
            received.extend(fixture.store.step(&mut fixture.rng));
        }
        received.retain(|reply| !matches!(reply, MetadataReply::Changed { .. }));
        assert_eq!(received.len(), 3, "{received:?}");
        assert!(received.contains(&MetadataReply::Put {
            op_id: 2,
            result: Err(MetadataError::Timeout("/lost".to_owned()))
        }));
        assert_eq!(
            fixture.store.tree().iter().count(),
            0,
            "ephemeral keys are gone"
        );
    }
}

/// Times out a put. Returns whether the key existed when the reply arrived, and whether it existed
/// eventually.
fn timed_out_put_outcome(seed: u64) -> (bool, bool) {
    let faults = Faults {
        delay: 500,
        timeout: 1000,
        other_writer: 0,
        session_loss: 0,
        duplicate_notification: 0,
    };
    let mut fixture = Fixture {
        store: MemoryStore::with_faults(faults),
        rng: SimRng::new(seed),
    };
    let received = fixture.execute(vec![put(1, "/a", Expect::Absent, KeyKind::Persistent)]);
    assert!(matches!(
        received[0],
        MetadataReply::Put {
            result: Err(MetadataError::Timeout(_)),
            ..
        }
    ));
    let exists = |fixture: &Fixture| fixture.store.tree().get("/a").unwrap().is_some();
    let at_once = exists(&fixture);
    while !fixture.store.is_idle() {
        fixture.store.step(&mut fixture.rng);
    }
    (at_once, exists(&fixture))
}

#[test]
fn a_timed_out_call_happened_happens_later_or_never_happens() {
    let outcomes: BTreeSet<(bool, bool)> = (0..50).map(timed_out_put_outcome).collect();
    assert_eq!(
        outcomes,
        BTreeSet::from([(false, false), (false, true), (true, true)])
    );
}

#[test]
fn replies_are_reordered_and_notifications_duplicated() {
    let faults = Faults {
        delay: 0,
        timeout: 0,
        other_writer: 0,
        session_loss: 0,
        duplicate_notification: 500,
    };
    let mut orders = BTreeSet::new();
    let mut notifications = BTreeSet::new();
    for seed in 0..50 {
        let mut fixture = Fixture {
            store: MemoryStore::with_faults(faults),
            rng: SimRng::new(seed),
        };
        fixture.watch("/");
        let puts = ["/a", "/b", "/c"].into_iter().zip(1..);
        fixture.store.submit(
            puts.map(|(path, op_id)| put(op_id, path, Expect::Absent, KeyKind::Persistent))
                .collect(),
        );
        let mut received = fixture.store.step(&mut fixture.rng);
        orders.insert(
            received
                .iter()
                .filter_map(MetadataReply::op_id)
                .collect::<Vec<_>>(),
        );
        while !fixture.store.is_idle() {
            received.extend(fixture.store.step(&mut fixture.rng));
        }
        notifications.insert(
            received
                .iter()
                .filter(|reply| reply.op_id().is_none())
                .count()
                > 3,
        );
    }
    assert_eq!(orders.len(), 6, "{orders:?}");
    assert_eq!(notifications.len(), 2);
}
