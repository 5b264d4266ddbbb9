use crate::embedded::stale_metadata::{CommitStamp, check};
use hulse_io::{Disk, OpenMode};
use hulse_metadata_store::{EmbeddedStore, Expect, KeyKind, MetadataRequest, Settings};
use hulse_model::WallTime;
use hulse_model::paths::NEXT_LEDGER_ID;
use hulse_sim_io::SimDisk;

/// A store with `commits` commits that has reserved the ledger ids below 1000.
fn store_with(commits: u64) -> EmbeddedStore {
    let mut store = EmbeddedStore::open(&SimDisk::new(), &Settings::default()).unwrap();
    for _ in 0..commits {
        let put = MetadataRequest::Put {
            op_id: 0,
            path: NEXT_LEDGER_ID.to_owned(),
            value: "1000".into(),
            expect: Expect::Anything,
            kind: KeyKind::Persistent,
        };
        store.step(WallTime(1), vec![put]);
    }
    store
}

fn kept(stamped: Option<u64>, commits: u64, highest_ledger: i64) -> Option<i64> {
    let disk = SimDisk::new();
    disk.create_dir("log").unwrap();
    if let Some(count) = stamped {
        CommitStamp::open(&disk).record(count);
    }
    let (stamp, mut store) = (CommitStamp::open(&disk), store_with(commits));
    check(&disk, &stamp, &mut store, WallTime(1), Some(highest_ledger)).unwrap()
}

#[test]
fn metadata_with_fewer_commits_than_the_stamp_is_stale() {
    assert_eq!(kept(Some(3), 2, 7), Some(7));
    assert_eq!(kept(Some(3), 3, 7), None);
    // The stamp lags after a power cut.
    assert_eq!(kept(Some(3), 4, 7), None);
}

#[test]
fn without_a_stamp_the_ledger_counter_decides() {
    assert_eq!(kept(None, 1, 999), None);
    assert_eq!(kept(None, 1, 1000), Some(1000));
}

#[test]
fn a_torn_stamp_is_ignored() {
    let disk = SimDisk::new();
    disk.create_dir("log").unwrap();
    CommitStamp::open(&disk).record(1);
    let file = disk
        .open("log/METADATA_COMMITS", OpenMode::ReadWrite)
        .unwrap();
    file.write_at(&[&[0xff]], 1).unwrap();
    let stamp = CommitStamp::open(&disk);
    let kept = check(&disk, &stamp, &mut store_with(1), WallTime(1), Some(7));
    assert_eq!(kept.unwrap(), None);
}
