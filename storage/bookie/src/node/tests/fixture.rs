//! The directories of released versions.

use std::fs;
use std::path::Path;

use hulse_bookkeeper_wire::extensions::HeldLedger;
use hulse_bookkeeper_wire::metadata::{self, Fingerprint};
use hulse_bookkeeper_wire::recovery_keys::StoredGeneration;
use hulse_bookkeeper_wire::server::{Call, Operation};
use hulse_bookkeeper_wire::{DigestType, Status};
use hulse_io::{Disk, OpenMode};
use hulse_model::ledger::Quorum;
use hulse_sim_io::SimDisk;

use crate::node::test_node::*;
use crate::node::tests::{adds, stripe};
use crate::node::{Continuity, GENERATION_FILE, Gate, Generation, WriteCall};

const FIXTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/bookie-1");

/// A compacted segment, sealed ones and an open one.
#[test]
#[ignore = "writes the fixture; run it once for a new format, with a new directory"]
fn write_fixture() {
    let mut test = TestNode::new();
    for id in stripe(30) {
        test.store([add(0, id), add(1, id), write_lac(1, id)]);
        test.store((0..9).map(|at| add(9, id * 9 + at)));
    }
    test.node.bookie().close().unwrap();
    test.node.delete_ledger(9);
    test.node.bookie().compact_now();
    test.store([fence(0), recovery_add(0, 4), recovery_add(0, 5)]);
    test.store(adds(2, &[20, 3, 4]));
    test.node.bookie().close().unwrap();
    test.store([add(3, 0), fence(3), fence(4)]);
    save_fixture(&test, FIXTURE, &[]);
}

fn save_fixture(test: &TestNode, directory: &str, more: &[&str]) {
    let others = ["log/MANIFEST", "log/INVENTORY"].iter().chain(more);
    fs::create_dir(directory).unwrap();
    fs::create_dir_all(Path::new(directory).join("log/segments")).unwrap();
    for path in test
        .segments()
        .into_iter()
        .chain(others.map(ToString::to_string))
    {
        let bytes = test.disk.bytes_of(&path).unwrap();
        fs::write(Path::new(directory).join(path), bytes).unwrap();
    }
}

fn load_fixture(fixture: &str) -> SimDisk {
    let disk = SimDisk::new();
    for directory in ["", "log", "log/segments"] {
        disk.create_dir(directory).unwrap();
        for file in fs::read_dir(Path::new(fixture).join(directory)).unwrap() {
            let file = file.unwrap();
            if let Ok(bytes) = fs::read(file.path()) {
                let path = Path::new(directory).join(file.file_name());
                let copy = disk
                    .open(path.to_str().unwrap(), OpenMode::CreateNew)
                    .unwrap();
                copy.write_at(&[&bytes], 0).unwrap();
            }
        }
    }
    disk
}

#[test]
#[ignore = "writes the fixture; run it once for a new format, with a new directory"]
fn write_generation_fixture() {
    let mut test = TestNode::new();
    let quorum = Quorum {
        ensemble: 1,
        write: 1,
        ack: 1,
    };
    let custom = vec![(
        "pulsar/managed-ledger".to_owned(),
        b"t/n/persistent/orders".to_vec(),
    )];
    let mut stored =
        metadata::open_ledger(quorum, vec!["a".into()], DigestType::Crc32c, b"", custom);
    stored.ctime = Some(1_800_000_000_000);
    let gate = Gate::new(test.node.lookup(), "a");
    let finding = gate.examine(4, Some(&metadata::encode(&stored)));
    let WriteCall { tag, write } = add(4, 0);
    let operation = Operation::Write(write);
    gate.admit(&Call { tag, operation }, true, &finding)
        .unwrap();
    test.store([add(4, 0), add(4, 1)]);
    let mut generation = Generation::load(&test.disk).unwrap();
    let stored = StoredGeneration {
        number: 6,
        acceptance: 9,
    };
    generation.attempt(stored, 77);
    generation.confirm(stored, Some(4));
    generation.save(&test.disk).unwrap();
    save_fixture(&test, &format!("{FIXTURE}-generation"), &[GENERATION_FILE]);
}

#[test]
fn the_released_generation_fingerprints_and_labels_are_read() {
    let disk = load_fixture(&format!("{FIXTURE}-generation"));
    let generation = Generation::load(&disk).unwrap();
    let compare = |number| {
        generation.compare(StoredGeneration {
            number,
            acceptance: 9,
        })
    };
    use Continuity::{DiskIsOlder, Proven, StoreIsOlder};
    assert_eq!([6, 7, 8].map(compare), [StoreIsOlder, Proven, DiskIsOlder]);
    assert_eq!(
        [4, 5].map(|ledger| generation.covers(ledger)),
        [true, false]
    );
    assert_eq!(
        [77, 78].map(|origin| generation.is_live_copy(origin)),
        [false, true]
    );
    let expected = HeldLedger {
        id: 4,
        last_entry: 1,
        entries: 2,
        fingerprint: Fingerprint(1_800_000_000_000),
        label: "managed-ledger t/n/persistent/orders".into(),
    };
    let test = TestNode::open(&disk, settings()).unwrap();
    assert_eq!(test.node.lookup().inventory(0), [expected]);
}

#[test]
fn the_released_format_opens_whole() {
    let disk = load_fixture(FIXTURE);
    let mut test = TestNode::open(&disk, settings()).unwrap();
    for _ in 0..2 {
        test.assert_holds(0, &[stripe(30), vec![4]].concat(), 32);
        test.assert_holds(1, &stripe(30), 32);
        test.assert_holds(2, &[3, 4, 20], 32);
        test.assert_holds(3, &[0], 2);
        assert_eq!(test.explicit_lac(1), Some(29));
        let results = test.write([add(0, 40), add(3, 1), add(4, 0)]);
        assert_eq!(results, [Err(Status::FENCED); 3]);
        let results = test.write([add_with(OTHER_KEY, 1, 40, false)]);
        assert_eq!(results, [Err(Status::UNAUTHORIZED)]);
        test.restart();
    }
}
