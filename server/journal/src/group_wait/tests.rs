use super::GroupWait;
use std::time::{Duration, Instant};

const WAIT: Duration = Duration::from_millis(1);

/// How many of 10,000 commits wait. During a wait, appends arrive for `arrivals_for`.
fn waits(policy: &mut GroupWait, bytes: u64, arrivals_for: Duration) -> usize {
    let now = Instant::now();
    let commit = |_: &u32| {
        let deadline = policy.deadline(now, now, bytes);
        deadline
            .inspect(|it| policy.record(*it, now + arrivals_for))
            .is_some()
    };
    (0..10_000).filter(commit).count()
}

#[test]
fn a_stream_is_grouped_and_clients_that_await_their_receipts_are_not_delayed() {
    let mut policy = GroupWait::new(WAIT);
    assert!(waits(&mut policy, 100, Duration::ZERO) < 25);
    assert!(waits(&mut policy, 100, WAIT * 9 / 10) > 9400);
    // Several such clients send at about the same time.
    assert!(waits(&mut policy, 100, WAIT / 4) < 35);
}

#[test]
fn a_large_or_old_commit_never_waits() {
    let mut policy = GroupWait::new(WAIT);
    waits(&mut policy, 100, WAIT);
    assert_eq!(waits(&mut policy, 127 * 1024, WAIT), 0);
    let first = Instant::now();
    assert_eq!(policy.deadline(first + WAIT, first, 100), None);
    assert_eq!(policy.deadline(first, first, 100), Some(first + WAIT));
}

#[test]
fn zero_turns_the_wait_off() {
    assert_eq!(waits(&mut GroupWait::new(Duration::ZERO), 100, WAIT), 0);
}
