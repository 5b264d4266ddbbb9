use super::*;
use crate::cache::demand::{SCANNED_BYTES_MAX, UNREAD_BYTES_MAX};

impl Fixture {
    /// Returns whether the entry was cached.
    fn store(&mut self, entry: i64, bytes: u32) -> bool {
        let before = self.logs.stats().cache_bytes;
        self.send(LogRequest::Append {
            op_id: entry as u64,
            body: vec![0; bytes as usize].into(),
            messages: 1,
            deliver_at_ms: None,
        });
        self.ledger(LedgerReply::Appended {
            ledger: 5,
            entry,
            result: Ok(()),
        });
        self.logs.stats().cache_bytes > before
    }

    /// Reads an entry from the store, and returns whether it was cached.
    fn fetch(&mut self, entry: i64, bytes: u32) -> bool {
        let before = self.logs.stats().cache_bytes;
        let (op_id, first, _) = requested_read(&self.read(entry, 1));
        let body = vec![0; bytes as usize].into();
        self.ledger(LedgerReply::Read {
            op_id,
            ledger: 5,
            first,
            result: Ok(vec![Entry { entry, body }]),
        });
        self.logs.stats().cache_bytes > before
    }
}

fn with_empty_cache(entries: i64) -> Fixture {
    let mut fixture = Fixture::with_entries(uncached(), entries);
    fixture.logs.cache.resize(64 << 20);
    fixture
}

#[test]
fn entries_that_nobody_reads_are_cached_again_after_a_read() {
    let mut fixture = with_empty_cache(1);
    assert!(fixture.store(1, 100));
    assert!(!fixture.store(2, UNREAD_BYTES_MAX));
    assert!(!fixture.store(3, 100));
    fixture.fetch(3, 100);
    assert!(fixture.store(4, 100));
}

#[test]
fn a_long_scan_is_cached_again_once_a_reader_follows_it() {
    let mut fixture = with_empty_cache(4);
    assert!(fixture.fetch(0, SCANNED_BYTES_MAX));
    assert!(!fixture.fetch(1, 100));
    assert!(!fixture.fetch(2, 100));
    fixture.fetch(1, 100);
    assert!(fixture.fetch(3, 100));
}
