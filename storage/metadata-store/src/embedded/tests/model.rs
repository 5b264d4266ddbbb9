//! Compares the store with the reference model on random request sequences.

use crate::api::{Condition, Expect, KeyKind, MetadataReply, MetadataRequest};
use crate::embedded::{EmbeddedStore, Settings};
use crate::tree::Tree;
use bytes::Bytes;
use hulse_model::WallTime;
use hulse_sim_io::{SimDisk, SimRng};
use proptest::prelude::*;
use std::collections::BTreeSet;

#[derive(Clone, Debug)]
enum Step {
    Batch(Vec<MetadataRequest>),
    Restart(Shutdown),
}

/// How the store stops before a restart.
#[derive(Clone, Copy, Debug)]
enum Shutdown {
    Close,
    Kill,
    Cut(u64),
}

/// Uses few names so that requests collide. Some sort next to the slash, and some look like
/// sequential keys.
fn path() -> impl Strategy<Value = String> {
    let name = prop_oneof![
        5 => prop::sample::select(vec!["a", "b", "a-", "a!", "ab", "a0", "n-", "ä"]),
        1 => prop::sample::select(vec!["n-0000000001", "a0000000000"]),
        1 => prop::sample::select(vec!["", ".."]),
    ];
    prop::collection::vec(name, 1..4).prop_map(|names| format!("/{}", names.join("/")))
}

fn expect() -> impl Strategy<Value = Expect> {
    prop_oneof![4 => Just(Expect::Anything), 2 => Just(Expect::Absent), 2 => (0..3i64).prop_map(Expect::Version)]
}

fn condition() -> impl Strategy<Value = Condition> {
    prop_oneof![
        2 => (path(), expect()).prop_map(|(path, expect)| Condition::Key(path, expect)),
        1 => path().prop_map(Condition::NoChildren),
    ]
}

fn request() -> impl Strategy<Value = MetadataRequest> {
    let conditions = prop::collection::vec(condition(), 1..3);
    let only_if =
        (conditions, plain_request()).prop_filter_map("a change", |(conditions, change)| {
            let change = Some(Box::new(change)).filter(|change| change.is_change())?;
            Some(MetadataRequest::OnlyIf { conditions, change })
        });
    prop_oneof![5 => plain_request(), 1 => only_if]
}

fn plain_request() -> impl Strategy<Value = MetadataRequest> {
    let kind = prop::sample::select(vec![
        KeyKind::Persistent,
        KeyKind::Persistent,
        KeyKind::Ephemeral,
        KeyKind::Sequential,
        KeyKind::EphemeralSequential,
    ]);
    let value = prop::collection::vec(any::<u8>(), 0..20).prop_map(Bytes::from);
    let op_id = 0..1000u64;
    prop_oneof![
        4 => (op_id.clone(), path(), value, expect(), kind)
            .prop_map(|(op_id, path, value, expect, kind)| MetadataRequest::Put { op_id, path, value, expect, kind }),
        2 => (op_id.clone(), path(), expect())
            .prop_map(|(op_id, path, expect)| MetadataRequest::Delete { op_id, path, expect }),
        2 => (op_id.clone(), path()).prop_map(|(op_id, path)| MetadataRequest::Get { op_id, path }),
        2 => (op_id, prop_oneof![3 => path(), 1 => Just("/".to_owned())])
            .prop_map(|(op_id, path)| MetadataRequest::Children { op_id, path }),
    ]
}

fn step() -> impl Strategy<Value = Step> {
    let end = prop_oneof![
        Just(Shutdown::Close),
        Just(Shutdown::Kill),
        any::<u64>().prop_map(Shutdown::Cut)
    ];
    prop_oneof![5 => prop::collection::vec(request(), 1..8).prop_map(Step::Batch), 1 => end.prop_map(Step::Restart)]
}

fn open(disk: &SimDisk) -> EmbeddedStore {
    let mut store = EmbeddedStore::open(disk, &Settings::default())
        .expect("the store reopens after any shutdown");
    store.watch("/a").expect("a path");
    store
}

/// The model's replies to a batch, followed by its deduplicated notifications.
fn expected(
    tree: &mut Tree,
    owner: u64,
    now: WallTime,
    requests: &[MetadataRequest],
) -> Vec<MetadataReply> {
    let mut changed = BTreeSet::new();
    let mut replies = Vec::new();
    for request in requests {
        let (reply, path) = tree.apply(request, owner, now);
        replies.push(reply);
        changed.extend(path.filter(|path| path == "/a" || path.starts_with("/a/")));
    }
    replies.extend(
        changed
            .into_iter()
            .map(|path| MetadataReply::Changed { path }),
    );
    replies
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 150, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn matches_the_reference_model(steps in prop::collection::vec(step(), 1..25)) {
        let disk = SimDisk::new();
        let mut store = open(&disk);
        let mut tree = Tree::default();
        for (now, step) in steps.into_iter().enumerate() {
            let now = WallTime(now as u64);
            match step {
                Step::Batch(requests) => {
                    let wanted = expected(&mut tree, store.owner(), now, &requests);
                    prop_assert_eq!(store.step(now, requests), wanted);
                }
                Step::Restart(end) => {
                    match end {
                        Shutdown::Close => {}
                        Shutdown::Kill => disk.kill(),
                        Shutdown::Cut(seed) => disk.restart(&mut SimRng::new(seed)),
                    }
                    drop(store);
                    store = open(&disk);
                    tree.end_other_sessions(store.owner());
                }
            }
        }
    }
}
