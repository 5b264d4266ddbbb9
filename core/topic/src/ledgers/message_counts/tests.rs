use super::*;

fn counts(entries: impl Iterator<Item = (u32, u64)>) -> MessageCounts {
    let mut counts = MessageCounts::default();
    for (entry, (messages, now_ms)) in (0..).zip(entries) {
        counts.on_stored(Position::new(1, entry), messages, now_ms);
    }
    counts
}

#[test]
fn spans_are_bounded_and_total_is_exact() {
    // One entry per second, with one to seven messages each.
    let all = 20_000;
    let counts = counts((0..all).map(|n| ((n % 7 + 1) as u32, n * 1000)));
    assert!(counts.spans.len() <= SPANS_MAX, "{}", counts.spans.len());
    let sum: u64 = (0..all).map(|n| n % 7 + 1).sum();
    assert_eq!(counts.count(1, 0, all as i64 - 1), Count::exact(sum));
    // The newest entries have exact counts.
    let last = all as i64 - 1;
    let newest: u64 = (all - 3..all).map(|n| n % 7 + 1).sum();
    assert_eq!(counts.count(1, last - 2, last), Count::exact(newest));
    assert_eq!(
        counts.store_time_ms(Position::new(1, last)),
        Some((all - 1) * 1000)
    );
}

#[test]
fn newest_uneven_batches_keep_exact_sizes() {
    let all = 2 * BATCH_SIZES_MAX as u64;
    let counts = counts((0..all).map(|n| ((n % 2 + 1) as u32, n / 100)));
    assert!(counts.batch_sizes_len <= BATCH_SIZES_MAX);
    let known: usize = counts.spans.iter().map(Span::batch_sizes_len).sum();
    assert_eq!(known, counts.batch_sizes_len);
    let last = all as i64 - 1;
    assert_eq!(counts.count(1, last, last), Count::exact(2));
    let estimate = counts.count(1, 2, 11);
    assert_eq!((estimate.messages, estimate.estimated), (15, 15));
}

#[test]
fn trimmed_spans_are_dropped() {
    let mut counts = counts((0..10).map(|n| (n % 3 + 1, 0)));
    counts.on_stored(Position::new(2, 0), 5, 0);
    counts.on_trimmed(Position::new(2, 0));
    assert_eq!((counts.spans.len(), counts.batch_sizes_len), (1, 0));
    assert_eq!(counts.count(2, 0, 0), Count::exact(5));
}

/// Otherwise ten thousand busy topics would each keep hours of unused history.
#[test]
fn acknowledged_spans_are_dropped() {
    let mut counts = counts((0..500).map(|n| (2, n * 1000)));
    assert_eq!(counts.spans.len(), 500);
    counts.on_mark_delete(Position::new(1, 400));
    assert_eq!(counts.spans.len(), 99);
    assert!(counts.spans.capacity() < 400);
    assert_eq!(counts.count(1, 401, 499), Count::exact(198));
    counts.on_mark_delete(Position::new(1, 499));
    assert_eq!(
        counts.spans.len(),
        SAMPLE_SPANS,
        "kept as a sample for estimates"
    );
    assert_eq!(
        counts.count(1, 0, 9),
        Count::estimated(20),
        "estimated after a backward seek"
    );
}

/// Spans of different ledgers never merge, but those within the newest ledger still do.
#[test]
fn spans_still_merge_with_many_ledgers() {
    let mut counts = MessageCounts::default();
    (0..2000).for_each(|ledger| counts.on_stored(Position::new(ledger, 0), 1, 0));
    for entry in 0..5000 {
        counts.on_stored(Position::new(2000, entry), 2, entry as u64 * 1000);
    }
    assert!(
        counts.spans.len() < 2000 + SPANS_MAX,
        "{}",
        counts.spans.len()
    );
    assert_eq!(counts.count(2000, 0, 4999), Count::exact(10_000));
}

/// Each would need its own span, and that capacity is reserved for new entries.
#[test]
fn isolated_recounted_spans_are_bounded() {
    let mut counts = MessageCounts::default();
    for entry in (0..2000).map(|n| 2 * n) {
        counts.record_batch_sizes(Position::new(1, entry), vec![3]);
    }
    assert!(
        counts.spans.len() <= SPANS_MAX / 4,
        "{}",
        counts.spans.len()
    );
    assert_eq!(counts.count(1, 0, 0), Count::exact(3));
}

/// One message per second for an hour: old spans are merged, and times are interpolated by entry
/// id.
#[test]
fn store_time_is_interpolated_in_merged_spans() {
    let counts = counts((0..3600).map(|n| (1, n * 1000)));
    for entry in (0..3600).step_by(100) {
        let position = Position::new(1, entry);
        let stored_ms = entry as u64 * 1000;
        let about = counts.estimated_store_time_ms(position).expect("a time");
        assert!(about.abs_diff(stored_ms) <= 2000, "{entry}: {about}");
        let exact = counts.store_time_ms(position);
        assert!(
            exact.is_none_or(|exact| exact == stored_ms),
            "{entry}: {exact:?}"
        );
    }
    assert_eq!(
        counts.store_time_ms(Position::new(1, 2400)),
        None,
        "the exact time requires reading the entry"
    );
}

/// Message expiry relies on this bound.
#[test]
fn recount_preserves_store_time_upper_bound() {
    const HOUR_MS: u64 = 3_600_000;
    let mut counts = MessageCounts::default();
    counts.on_stored(Position::new(1, 0), 2, HOUR_MS);
    (1..10).for_each(|entry| counts.on_stored(Position::new(1, entry), 3, 2 * HOUR_MS));
    let later = counts.spans.pop_back().unwrap();
    counts.spans[0].merge(&later);
    counts.record_batch_sizes(Position::new(1, 0), vec![2, 3, 3]);
    assert!(counts.stored_by(Position::new(1, 2)) >= Some(2 * HOUR_MS));
}
