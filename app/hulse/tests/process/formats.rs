//! Upgrade tests: opens a data directory of each released format.

use crate::support::Broker;
use std::fs::{self, File};
use std::path::Path;

/// The original size of the last segment. The fixture omits its trailing zeros.
const SEGMENT_BYTES: u64 = 32 * 1024 * 1024;

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        match entry.file_type().unwrap().is_dir() {
            true => copy(&entry.path(), &target),
            false => drop(fs::copy(entry.path(), &target).unwrap()),
        }
    }
}

/// Copies the format 1 fixture to `folder` and starts a broker on it.
pub fn open_format_1(folder: &tempfile::TempDir) -> Broker {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/format-1");
    copy(&fixture, folder.path());
    let last = folder.path().join("log/segments/0000000000000041.seg");
    let segment = File::options().write(true).open(last).unwrap();
    segment.set_len(SEGMENT_BYTES).unwrap();
    Broker::start(folder.path(), &[])
}

#[test]
fn format_1_directory_recovers_all_confirmed_data() {
    let folder = tempfile::tempdir().unwrap();
    let broker = open_format_1(&folder);
    let from_the_sixth: Vec<String> = (5..15).map(|number| format!("m{number}")).collect();
    assert_eq!(broker.consume("kept", 10, &["-s", "half"]), from_the_sixth);
    let every_other = ["b1", "b3", "b5", "b7"];
    assert_eq!(
        broker.consume("batched", 4, &["-s", "odd", "-t", "shared"]),
        every_other
    );
}
