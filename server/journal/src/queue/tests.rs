use crate::queue::{Queue, QueueStatus};
use std::sync::Arc;
use std::time::{Duration, Instant};

#[test]
fn closed_queue_drains_in_order() {
    let queue = Queue::default();
    assert!(queue.push_all([1, 2]));
    assert!(queue.push(3));
    queue.close();
    assert!(!queue.push(4));
    let mut taken = Vec::new();
    assert_eq!(queue.take(&mut taken, None), QueueStatus::Open);
    assert_eq!(taken, [1, 2, 3]);
    taken.clear();
    assert_eq!(queue.take(&mut taken, None), QueueStatus::Closed);
    assert!(taken.is_empty());
}

#[test]
fn take_returns_empty_at_the_deadline() {
    let queue: Queue<u8> = Queue::default();
    let mut taken = Vec::new();
    let past = Instant::now()
        .checked_sub(Duration::from_secs(1))
        .unwrap_or_else(Instant::now);
    assert_eq!(queue.take(&mut taken, Some(past)), QueueStatus::Open);
    assert!(taken.is_empty());
}

#[test]
fn a_push_wakes_the_thread() {
    let queue = Arc::new(Queue::default());
    let waiter = Arc::clone(&queue);
    let thread = std::thread::spawn(move || {
        let mut taken = Vec::new();
        waiter.take(&mut taken, None);
        taken
    });
    queue.push(7);
    assert_eq!(thread.join().unwrap(), [7]);
}
