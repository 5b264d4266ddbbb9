use super::{BackoffKind, BackoffQueue, RELEASE_BATCH_MAX};
use crate::dispatch::consumer::PendingAck;
use hulse_model::{Instant, Position};

const DUE: Instant = Instant(100);

fn at(entry: i64) -> Position {
    Position::new(1, entry)
}

fn pending(hash: u16) -> PendingAck {
    PendingAck {
        batch_size: 2,
        remaining: 2,
        bytes: 10,
        hash,
    }
}

/// Puts the first of `entries` into backoff and adds the rest as blocked by it.
fn back_off(queue: &mut BackoffQueue, hash: u16, entries: std::ops::RangeInclusive<i64>) {
    let first = at(*entries.start());
    queue.add(first, DUE, BackoffKind::Redelivery(pending(hash)));
    for entry in entries.skip(1) {
        let until = queue.blocking_deadline(hash, at(entry));
        queue.add_blocked(at(entry), until.expect("a backoff deadline"), pending(hash));
    }
}

fn release_due(queue: &mut BackoffQueue) -> Vec<i64> {
    let due = queue.take_due(DUE).into_iter();
    due.map(|(position, _)| position.entry).collect()
}

#[test]
fn release_batch_is_limited_across_hashes() {
    let mut queue = BackoffQueue::default();
    back_off(&mut queue, 1, 0..=9);
    back_off(&mut queue, 2, 10..=19);
    assert_eq!(queue.next_deadline(), Some(DUE));
    let first = release_due(&mut queue);
    assert_eq!(first.len(), 2 + RELEASE_BATCH_MAX, "{first:?}");
    assert_eq!(queue.next_deadline(), Some(Instant(0)), "due immediately");
    assert!(
        queue.blocking_deadline(2, at(30)).is_some(),
        "later entries are still blocked"
    );
    let mut all = first;
    while queue.next_deadline().is_some() {
        let next = release_due(&mut queue);
        assert!((1..=RELEASE_BATCH_MAX).contains(&next.len()), "{next:?}");
        all.extend(next);
    }
    let of = |hash: std::ops::Range<i64>| all.iter().copied().filter(move |at| hash.contains(at));
    assert!(of(0..10).eq(0..10) && of(10..20).eq(10..20), "{all:?}");
    assert_eq!((queue.len(), queue.blocked.messages()), (0, Some(0)));
}

#[test]
fn released_entries_are_repacked_in_order() {
    let mut queue = BackoffQueue::default();
    back_off(&mut queue, 1, 0..=9);
    let mut released = release_due(&mut queue);
    released.sort_unstable();
    // The first entry is nacked again and blocks the others that were already released.
    back_off(&mut queue, 1, 0..=*released.last().expect("some"));
    assert_eq!(queue.unpacked().len(), 1);
    assert_eq!((queue.len(), queue.blocked.messages()), (10, Some(18)));
    assert!((0..10).all(|entry| queue.contains(1, at(entry))));
    assert!(!queue.contains(2, at(5)) && !queue.contains(1, at(10)));
    assert_eq!(queue.until(at(5)), Some(DUE));
    let mut all = Vec::new();
    while queue.next_deadline().is_some() {
        all.extend(release_due(&mut queue));
    }
    assert!(all.iter().copied().eq(0..10), "{all:?}");
}

#[test]
fn acknowledged_entries_are_not_counted() {
    let mut queue = BackoffQueue::default();
    back_off(&mut queue, 1, 0..=9);
    queue.blocked.on_untracked_ack();
    assert_eq!(
        queue.blocked.messages(),
        None,
        "one of them may be acknowledged"
    );
    assert!(queue.on_mark_delete(at(6)).is_empty());
    assert_eq!(
        release_due(&mut queue),
        [7, 8, 9],
        "they waited for the first"
    );
    assert_eq!(queue.blocked.messages(), Some(0));
}

/// Dispatch alternates between redelivered and new entries.
#[test]
fn interleaved_old_and_new_entries_are_packed() {
    let mut queue = BackoffQueue::default();
    back_off(&mut queue, 1, 0..=2);
    for (old, new) in (3..20).zip(50..) {
        queue.add_blocked(at(new), DUE, pending(1));
        queue.add_blocked(at(old), DUE, pending(1));
    }
    assert_eq!(queue.unpacked().len(), 1);
    let mut all = Vec::new();
    while queue.next_deadline().is_some() {
        all.extend(release_due(&mut queue));
    }
    assert!(all.into_iter().eq((0..20).chain(50..67)));
}

#[test]
fn acknowledged_entry_no_longer_blocks_others() {
    let mut queue = BackoffQueue::default();
    let (soon, late) = (DUE, Instant(1000));
    queue.add(at(0), late, BackoffKind::Redelivery(pending(1)));
    queue.add(at(1), soon, BackoffKind::Redelivery(pending(1)));
    // Too many runs: the last ones are not packed.
    let entries: Vec<i64> = (2..30).rev().collect();
    for entry in &entries {
        let until = queue
            .blocking_deadline(1, at(*entry))
            .expect("a backoff deadline");
        queue.add_blocked(at(*entry), until, pending(1));
    }
    assert!(queue.unpacked().len() > 10);
    assert!(
        queue.on_acked(at(0)).is_empty(),
        "the second entry is still in backoff"
    );
    let mut all = Vec::new();
    while queue.next_deadline().is_some_and(|due| due <= soon) {
        all.extend(release_due(&mut queue));
    }
    all.sort_unstable();
    assert!(all.into_iter().eq(1..30));
    assert_eq!(queue.blocking_deadline(1, at(40)), None);
}
