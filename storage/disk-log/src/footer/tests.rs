use hulse_io::{Disk, OpenMode};
use hulse_sim_io::SimDisk;

use crate::footer::{Footer, FooterBuilder};
use crate::record::{ChecksumSeed, Location};

const SEED: ChecksumSeed = ChecksumSeed {
    store_id: [9; 16],
    number: 5,
};

fn builder() -> FooterBuilder {
    let mut footer = FooterBuilder::default();
    for (position, (ledger, entry)) in [(4, 0), (-2, 7), (4, 1), (4, 5), (4, 6)]
        .into_iter()
        .enumerate()
    {
        let location = Location {
            offset: 4096 + position as u32 * 64,
            bytes: 60,
        };
        footer.add(ledger, entry, location);
    }
    footer
}

fn load(bytes: &[u8], seed: &ChecksumSeed) -> Option<Footer> {
    let disk = SimDisk::new();
    let file = disk.open("a", OpenMode::CreateNew).unwrap();
    file.write_at(&[bytes], 0).unwrap();
    Footer::load(&*file, seed).unwrap()
}

fn file() -> Vec<u8> {
    let mut bytes = vec![0; 5000];
    let footer = builder();
    let expected = footer.bytes_with(0);
    let (footer, _) = footer.encode(&SEED, 5000, 4416);
    assert_eq!(
        footer.len(),
        expected,
        "the encoded size matches the estimate"
    );
    bytes.extend_from_slice(&footer);
    bytes
}

#[test]
fn it_lists_runs_by_ledger() {
    let footer = load(&file(), &SEED).unwrap();
    assert_eq!(footer.records_end, 4416);
    let runs: Vec<_> = footer
        .runs
        .iter()
        .map(|run| (run.ledger, run.first, run.count))
        .collect();
    assert_eq!(runs, [(-2, 7, 1), (4, 0, 2), (4, 5, 2)]);
    assert_eq!(footer.runs, builder().encode(&SEED, 5000, 4416).1);
}

#[test]
fn stale_or_moved_footer_is_rejected() {
    assert_eq!(load(&file(), &ChecksumSeed { number: 4, ..SEED }), None);
    let mut moved = file();
    moved.insert(0, 0);
    assert_eq!(
        load(&moved, &SEED),
        None,
        "the footer is bound to its offset"
    );
    assert_eq!(load(&[], &SEED), None);
    assert_eq!(load(&[0; 5000], &SEED), None);
}

#[test]
fn every_flipped_byte_is_detected() {
    let whole = file();
    for offset in 5000..whole.len() {
        let mut corrupted = whole.clone();
        corrupted[offset] ^= 0x10;
        assert_eq!(load(&corrupted, &SEED), None, "byte {offset}");
    }
}
