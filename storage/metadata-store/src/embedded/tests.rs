mod damage;
mod model;
mod power_cut;

use super::open::OpenError;
use super::{EmbeddedStore, Settings};
use crate::api::{Expect, KeyKind, MetadataError, MetadataReply, MetadataRequest};
use crate::suite::{self, StoreUnderTest};
use bytes::Bytes;
use hulse_io::Disk;
use hulse_model::WallTime;
use hulse_sim_io::{OpKind, SimDisk};
use std::io;

pub(super) const FILE: &str = "metadata.redb";

/// A store on a simulated disk, reopened after each session. Alternates between a clean close and a
/// kill.
struct Fixture {
    disk: SimDisk,
    store: Option<EmbeddedStore>,
    watched: Vec<String>,
    now: u64,
    kill: bool,
}

impl Fixture {
    fn new() -> Fixture {
        let disk = SimDisk::new();
        let store = Some(EmbeddedStore::open(&disk, &Settings::default()).unwrap());
        Fixture {
            disk,
            store,
            watched: Vec::new(),
            now: 0,
            kill: false,
        }
    }
}

impl StoreUnderTest for Fixture {
    fn execute(&mut self, requests: Vec<MetadataRequest>) -> Vec<MetadataReply> {
        self.now += 1;
        self.store
            .as_mut()
            .unwrap()
            .step(WallTime(self.now), requests)
    }

    fn end_session(&mut self) {
        if self.kill {
            self.disk.kill();
        }
        self.kill = !self.kill;
        self.store = None;
        let mut store = EmbeddedStore::open(&self.disk, &Settings::default()).unwrap();
        for prefix in &self.watched {
            store.watch(prefix).unwrap();
        }
        self.store = Some(store);
    }

    fn watch(&mut self, prefix: &str) {
        self.watched.push(prefix.to_owned());
        self.store.as_mut().unwrap().watch(prefix).unwrap();
    }
}

#[test]
fn it_passes_the_suite() {
    suite::run(&mut Fixture::new(), "/suite");
}

pub(super) fn put(op_id: u64, path: &str, value: &'static str) -> MetadataRequest {
    let value = Bytes::from_static(value.as_bytes());
    MetadataRequest::Put {
        op_id,
        path: path.to_owned(),
        value,
        expect: Expect::Anything,
        kind: KeyKind::Persistent,
    }
}

fn get(op_id: u64, path: &str) -> MetadataRequest {
    MetadataRequest::Get {
        op_id,
        path: path.to_owned(),
    }
}

pub(super) fn value_of(
    store: &mut EmbeddedStore,
    path: &str,
) -> Result<Option<Bytes>, MetadataError> {
    match store.step(WallTime(0), vec![get(1, path)]).remove(0) {
        MetadataReply::Got { result, .. } => result.map(|found| found.map(|(value, _)| value)),
        other => panic!("{other:?}"),
    }
}

pub(super) fn open(disk: &SimDisk) -> Result<EmbeddedStore, OpenError> {
    EmbeddedStore::open(
        disk,
        &Settings {
            must_exist: true,
            ..Settings::default()
        },
    )
}

pub(super) fn new_store() -> (SimDisk, EmbeddedStore) {
    let disk = SimDisk::new();
    let store = EmbeddedStore::open(&disk, &Settings::default()).unwrap();
    (disk, store)
}

#[test]
fn batch_commits_once_and_reads_do_not_commit() {
    let (disk, mut store) = new_store();
    let writes_of = |store: &mut EmbeddedStore, requests| {
        let before = disk.operations();
        store.step(WallTime(1), requests);
        disk.operations() - before
    };
    let one = writes_of(&mut store, vec![put(1, "/a", "1")]);
    let hundred = (0..100)
        .map(|op_id| put(op_id, &format!("/b/{op_id}"), "1"))
        .collect();
    let hundred = writes_of(&mut store, hundred);
    assert!(
        hundred < 3 * one,
        "100 changes: {hundred} operations; one change: {one}"
    );
    assert_eq!(writes_of(&mut store, vec![get(1, "/a"), get(2, "/b/7")]), 0);
    let rejected = MetadataRequest::Delete {
        op_id: 1,
        path: "/a".to_owned(),
        expect: Expect::Version(9),
    };
    assert_eq!(
        writes_of(&mut store, vec![rejected]),
        0,
        "a batch without changes does not write"
    );
}

#[test]
fn replies_precede_notifications() {
    let (_disk, mut store) = new_store();
    store.watch("/w").unwrap();
    let requests = vec![
        put(1, "/w/b", "1"),
        put(2, "/x", "1"),
        get(3, "/w/b"),
        put(4, "/w/a", "1"),
        put(5, "/w/b", "2"),
    ];
    let replies = store.step(WallTime(1), requests);
    let op_ids: Vec<_> = replies.iter().map(MetadataReply::op_id).collect();
    assert_eq!(
        op_ids,
        [Some(1), Some(2), Some(3), Some(4), Some(5), None, None]
    );
    let changed = |path: &str| MetadataReply::Changed {
        path: path.to_owned(),
    };
    assert_eq!(replies[5..], [changed("/w/a"), changed("/w/b")]);
    store.unwatch("/w");
    assert_eq!(store.step(WallTime(1), vec![put(1, "/w/b", "3")]).len(), 1);
}

#[test]
fn ephemeral_keys_are_removed_on_reopen() {
    let (disk, mut store) = new_store();
    assert_eq!(store.owner(), 1);
    let bound = |op_id, path: &str| match put(op_id, path, "me") {
        MetadataRequest::Put {
            op_id,
            path,
            value,
            expect,
            ..
        } => MetadataRequest::Put {
            op_id,
            path,
            value,
            expect,
            kind: KeyKind::Ephemeral,
        },
        other => other,
    };
    store.step(
        WallTime(1),
        vec![bound(1, "/e"), put(2, "/p", "kept"), bound(3, "/gone")],
    );
    let delete = MetadataRequest::Delete {
        op_id: 1,
        path: "/gone".to_owned(),
        expect: Expect::Anything,
    };
    store.step(WallTime(1), vec![delete, put(2, "/gone", "made anew")]);
    disk.kill();
    let mut store = open(&disk).unwrap();
    assert_eq!(store.owner(), 2);
    assert_eq!(value_of(&mut store, "/e"), Ok(None));
    assert_eq!(
        value_of(&mut store, "/p"),
        Ok(Some(Bytes::from_static(b"kept")))
    );
    assert_eq!(
        value_of(&mut store, "/gone"),
        Ok(Some(Bytes::from_static(b"made anew")))
    );
}

/// A large value makes the file grow, and that is synced before the commit.
#[test]
fn a_failed_sync_of_a_growing_file_poisons_the_store_too() {
    let (disk, mut store) = new_store();
    let mut failures = 1;
    disk.inject(Box::new(move |operation| {
        if operation.kind != OpKind::Sync || failures == 0 {
            return None;
        }
        failures -= 1;
        Some(io::Error::other("the cable fell out"))
    }));
    let large = String::leak("x".repeat(8 << 20));
    let replies = store.step(WallTime(2), vec![put(1, "/a", large)]);
    let rejected = matches!(&replies[0], MetadataReply::Put { result: Err(_), .. });
    assert!(rejected, "{replies:?}");
    let poison = store.poisoned().unwrap();
    assert!(poison.contains("the cable fell out"), "{poison}");
}

#[test]
fn failed_sync_poisons_the_store_with_the_io_error() {
    let (disk, mut store) = new_store();
    store.step(WallTime(1), vec![put(1, "/a", "1")]);
    let mut failures = 1;
    disk.inject(Box::new(move |operation| {
        if operation.kind != OpKind::Sync || failures == 0 {
            return None;
        }
        failures -= 1;
        Some(io::Error::other("the cable fell out"))
    }));
    store.watch("/").unwrap();
    let replies = store.step(
        WallTime(2),
        vec![put(1, "/a", "2"), get(2, "/a"), get(3, "a")],
    );
    assert_eq!(
        replies.len(),
        3,
        "no notifications for failed changes: {replies:?}"
    );
    let MetadataReply::Put {
        result: Err(MetadataError::Io(path, text)),
        ..
    } = &replies[0]
    else {
        panic!("{replies:?}")
    };
    assert_eq!(path, "/a");
    assert!(
        text.contains(FILE) && text.contains("the cable fell out"),
        "{text}"
    );
    assert!(matches!(
        &replies[1],
        MetadataReply::Got {
            result: Err(MetadataError::Io(..)),
            ..
        }
    ));
    for _ in 0..2 {
        let later = store.step(WallTime(3), vec![put(1, "/b", "1")]);
        let MetadataReply::Put {
            result: Err(error), ..
        } = &later[0]
        else {
            panic!("{later:?}")
        };
        assert!(error.to_string().contains("the cable fell out"), "{error}");
    }
    assert!(store.poisoned().is_some());
    assert!(value_of(&mut store, "/a").is_err());
    disk.clear_faults();
    disk.kill();
    let mut store = open(&disk).unwrap();
    let value = value_of(&mut store, "/a").unwrap().unwrap();
    assert!(value == "1" || value == "2");
    assert_eq!(value_of(&mut store, "/b"), Ok(None));
}

#[test]
fn full_disk_is_reported() {
    let (disk, mut store) = new_store();
    store.step(WallTime(1), vec![put(1, "/a", "old")]);
    let length = disk.bytes_of(FILE).unwrap().len() as u64;
    disk.limit_bytes(Some(length + 1000));
    let large = Bytes::from(vec![7; 8 << 20]);
    let request = MetadataRequest::Put {
        op_id: 1,
        path: "/large".to_owned(),
        value: large,
        expect: Expect::Anything,
        kind: KeyKind::Persistent,
    };
    let replies = store.step(WallTime(1), vec![request]);
    assert!(
        matches!(
            &replies[0],
            MetadataReply::Put {
                result: Err(MetadataError::Io(..)),
                ..
            }
        ),
        "{replies:?}"
    );
    assert_eq!(store.poisoned(), None);
    // Writes that need no additional space still succeed.
    let replies = store.step(WallTime(2), vec![put(2, "/a", "new")]);
    assert!(
        matches!(&replies[0], MetadataReply::Put { result: Ok(_), .. }),
        "{replies:?}"
    );
    assert_eq!(value_of(&mut store, "/a").unwrap().unwrap(), "new");
    disk.limit_bytes(None);
    disk.kill();
    assert_eq!(value_of(&mut open(&disk).unwrap(), "/large"), Ok(None));
}

/// Simulates a full disk from write number `at` of a batch. Returns `None` if the batch succeeded.
fn full_from(at: u64) -> Option<()> {
    let (disk, mut store) = new_store();
    store.watch("/").unwrap();
    store.step(WallTime(1), vec![put(1, "/a", "old")]);
    let mut left = at;
    disk.inject(Box::new(move |operation| {
        let grows = matches!(operation.kind, OpKind::Write | OpKind::SetLen);
        left = left.saturating_sub(u64::from(grows));
        (grows && left == 0).then(|| io::ErrorKind::StorageFull.into())
    }));
    let batch = || {
        let more = (0..200).map(|number| put(number, &format!("/b/{number}"), "new"));
        let mut batch = vec![put(1, "/a", "new")];
        batch.extend(more);
        batch
    };
    let replies = store.step(WallTime(2), batch());
    let is_stored = replies
        .iter()
        .all(|reply| !matches!(reply, MetadataReply::Put { result: Err(_), .. }));
    assert_eq!(store.poisoned(), None, "operation {at}");
    // Further requests on the full disk must not poison the store.
    let again = store.step(WallTime(3), vec![put(1, "/c", "new")]);
    assert!(is_stored || again.len() == 1, "{again:?}");
    disk.clear_faults();
    let expected = if is_stored { "new" } else { "old" };
    assert_eq!(value_of(&mut store, "/a").unwrap().unwrap(), expected);
    assert_eq!(value_of(&mut store, "/b/7").unwrap().is_some(), is_stored);
    let replies = store.step(WallTime(4), batch());
    assert_eq!(
        replies.len(),
        402,
        "watched as before: {:?}",
        replies.first()
    );
    drop(store);
    let mut store = open(&disk).unwrap();
    assert_eq!(value_of(&mut store, "/b/7").unwrap().unwrap(), "new");
    (!is_stored).then_some(())
}

#[test]
fn full_disk_fails_only_the_batch() {
    let failed = (1..).map_while(full_from).count();
    assert!(failed > 5, "{failed}");
}

#[test]
fn a_read_that_failed_may_work_later() {
    let (disk, store) = new_store();
    drop(store);
    // Disable the cache so that reads go to disk.
    let settings = Settings {
        cache_bytes: 0,
        ..Settings::default()
    };
    let mut store = EmbeddedStore::open(&disk, &settings).unwrap();
    store.step(WallTime(1), vec![put(1, "/a", "kept")]);
    disk.inject(Box::new(|operation| {
        (operation.kind == OpKind::Read).then(|| io::Error::other("try again"))
    }));
    assert!(value_of(&mut store, "/a").is_err());
    disk.clear_faults();
    assert_eq!(value_of(&mut store, "/a").unwrap().unwrap(), "kept");
}

#[test]
fn a_missing_file_is_made_only_when_allowed() {
    let disk = SimDisk::new();
    let error = open(&disk).unwrap_err();
    assert!(matches!(error, OpenError::Missing { .. }));
    assert!(error.to_string().contains(FILE));
    let deep = Settings {
        path: "a/b/m.redb".to_owned(),
        ..Settings::default()
    };
    drop(EmbeddedStore::open(&disk, &deep).unwrap());
    assert_eq!(disk.list("a/b").unwrap(), ["m.redb"]);
}

#[test]
fn sequential_put_skips_existing_names() {
    let (_disk, mut store) = new_store();
    let numbered = |op_id| MetadataRequest::Put {
        op_id,
        path: "/q/n-".to_owned(),
        value: Bytes::new(),
        expect: Expect::Absent,
        kind: KeyKind::Sequential,
    };
    let requests = vec![
        put(1, "/q/n-0000000001", "by hand"),
        numbered(2),
        numbered(3),
    ];
    let replies = store.step(WallTime(1), requests);
    let written: Vec<&str> = replies
        .iter()
        .filter_map(|reply| match reply {
            MetadataReply::Put {
                result: Ok((path, _)),
                ..
            } => Some(path.as_str()),
            _ => None,
        })
        .collect();
    assert_eq!(
        written,
        ["/q/n-0000000001", "/q/n-0000000000", "/q/n-0000000002"]
    );
    assert_eq!(
        value_of(&mut store, "/q/n-0000000001"),
        Ok(Some(Bytes::from_static(b"by hand")))
    );
}
