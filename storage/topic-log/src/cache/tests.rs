use crate::cache::{COPY_BYTES_MAX, TTL, TailCache};
use bytes::Bytes;
use hulse_model::{Instant, Position};

fn at(entry: i64) -> Position {
    Position::new(1, entry)
}

#[test]
fn the_oldest_entries_are_evicted_at_the_budget() {
    let mut cache = TailCache::new(4000);
    for entry in 0..100 {
        cache.insert_appended(1, at(entry), Bytes::from(vec![0; 100]));
        assert!(cache.bytes() <= 4000);
    }
    assert!(cache.get(1, at(0)).is_none());
    assert!(cache.get(1, at(99)).is_some());
    assert!(cache.len() >= 10);
    assert!(cache.get(2, at(99)).is_none(), "entries are cached per log");
}

#[test]
fn backlog_reads_do_not_evict_the_tail() {
    let mut cache = TailCache::new(4000);
    cache.insert_appended(1, at(500), Bytes::from_static(b"tail"));
    for entry in 0..100 {
        cache.insert_read(1, at(entry), &Bytes::from(vec![0; 100]));
    }
    assert!(cache.get(1, at(500)).is_some());
    assert!(cache.bytes() <= 4000);
}

#[test]
fn an_oversized_entry_is_not_cached() {
    let mut cache = TailCache::new(400);
    cache.insert_appended(1, at(0), Bytes::from(vec![0; 400]));
    assert!(cache.is_empty() && cache.bytes() == 0);
}

#[test]
fn only_small_bodies_are_copied() {
    let buffer = Bytes::from(vec![7; 64 * 1024]);
    let mut cache = TailCache::new(1 << 20);
    let cached = [100, 101, COPY_BYTES_MAX, COPY_BYTES_MAX + 1].map(|bytes| {
        cache.insert_appended(1, at(bytes as i64), buffer.slice(..bytes));
        let body = cache.get(1, at(bytes as i64)).unwrap();
        assert_eq!(body, buffer[..bytes]);
        assert_eq!(body.as_ptr() == buffer.as_ptr(), bytes > COPY_BYTES_MAX);
        body.as_ptr_range()
    });
    assert_eq!(cached[0].end, cached[1].start, "the smallest share a block");
}

#[test]
fn entries_expire_after_the_ttl() {
    let mut cache = TailCache::new(4000);
    let (first, second) = (Instant(5), Instant(5).after(TTL / 2));
    cache.set_time(first);
    cache.insert_appended(1, at(0), Bytes::from_static(b"a"));
    cache.set_time(second);
    cache.insert_read(1, at(1), &Bytes::from_static(b"b"));
    assert_eq!(cache.evict_expired(), Some(first.after(TTL)));
    cache.set_time(first.after(TTL));
    assert_eq!(cache.evict_expired(), Some(second.after(TTL)));
    assert_eq!((cache.get(1, at(0)), cache.len()), (None, 1));
    cache.set_time(second.after(TTL));
    assert_eq!(cache.evict_expired(), None);
    assert!(cache.is_empty() && cache.bytes() == 0);
}
