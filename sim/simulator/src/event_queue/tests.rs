use super::*;

#[test]
fn events_are_ordered_by_time_then_insertion() {
    let mut queue = EventQueue::default();
    queue.schedule_at(Instant(20), "later");
    queue.schedule_at(Instant(10), "first");
    queue.schedule_at(Instant(10), "second");
    assert_eq!(queue.pop_next(Instant(15)), Some("first"));
    assert_eq!(queue.pop_next(Instant(15)), Some("second"));
    assert_eq!(queue.pop_next(Instant(15)), None);
    queue.schedule_at(Instant(5), "in the past");
    assert_eq!(queue.pop_next(Instant(15)), Some("in the past"));
    assert_eq!(queue.now().instant, Instant(10));
}
