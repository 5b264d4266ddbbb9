use super::*;
use tokio::time::advance;

fn is_evicted(slot: &Slot) -> bool {
    slot.eviction().now_or_never().is_some()
}

#[tokio::test(start_paused = true)]
async fn a_new_connection_replaces_the_one_that_was_served_longest_ago() {
    let slots = Arc::new(Slots::default());
    let [handling, reading, idle] = [(); 3].map(|()| slots.try_admit(3).unwrap());
    handling.on_admitted();
    let mut new = Box::pin(slots.admit(3));
    assert!(new.as_mut().now_or_never().is_none());
    assert!(idle.is_wanted() && !is_evicted(&idle) && !is_evicted(&reading));

    advance(GRACE_PERIOD).await;
    reading.on_written();
    assert!(new.as_mut().now_or_never().is_none());
    assert_eq!(
        [&handling, &reading, &idle].map(is_evicted),
        [false, false, true]
    );

    drop(idle);
    assert!(!new.await.is_wanted());
}
