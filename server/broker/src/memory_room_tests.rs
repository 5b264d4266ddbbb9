use crate::memory_room::*;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

const SHORT: Duration = Duration::from_millis(1);

#[test]
fn patience_depends_on_what_all_have_and_on_what_can_be_read_again() {
    use Waiting::{OnDiskToo, OnlyHere};
    assert_eq!(patience(LEAVING_BYTES_TIGHT - 1, OnDiskToo), None);
    let tight = patience(LEAVING_BYTES_TIGHT, OnDiskToo).unwrap();
    let full = patience(LEAVING_BYTES_MAX, OnDiskToo).unwrap();
    assert!(full < tight);
    assert_eq!(patience(LEAVING_BYTES_MAX - 1, OnlyHere), None);
    assert_eq!(patience(LEAVING_BYTES_MAX, OnlyHere), Some(STANDSTILL_MAX));
}

#[tokio::test(start_paused = true)]
async fn a_socket_that_takes_nothing_is_left_alone_until_memory_is_tight() {
    let room = Arc::new(MemoryRoom::default());
    let since = Instant::now();
    let waits = room.runs_out_of_patience(since, Waiting::OnDiskToo);
    tokio::pin!(waits);
    let day = Duration::from_secs(86_400);
    assert!(timeout(day, waits.as_mut()).await.is_err());
    room.leaving_changed(0, LEAVING_BYTES_TIGHT);
    assert!(timeout(SHORT, waits).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn nothing_is_brought_back_while_there_is_no_room() {
    let room = MemoryRoom::default();
    room.leaving_changed(0, LEAVING_BYTES_MAX);
    assert!(timeout(SHORT, room.has_room()).await.is_err());
    let waits = room.has_room();
    tokio::pin!(waits);
    assert!(timeout(SHORT, waits.as_mut()).await.is_err());
    room.leaving_changed(1, 0);
    assert!(timeout(SHORT, waits).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn who_stands_still_with_a_share_is_in_the_way_only_of_those_who_wait() {
    let room = Arc::new(MemoryRoom::default());
    let all = Arc::clone(&room).share(u32::MAX).await.unwrap();
    let stands_still = room.is_in_the_way(Instant::now());
    tokio::pin!(stands_still);
    let longer = SILENCE_MAX * 2;
    assert!(timeout(longer, stands_still.as_mut()).await.is_err());
    let next = Arc::clone(&room).share(1);
    tokio::pin!(next);
    assert!(timeout(SHORT, next.as_mut()).await.is_err());
    assert!(timeout(longer, stands_still).await.is_ok());
    drop(all);
    assert!(timeout(SHORT, next).await.is_ok());
    // Nobody waits any more.
    let stands_still = room.is_in_the_way(Instant::now());
    assert!(timeout(longer, stands_still).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn messages_without_a_receipt_are_scarce_until_enough_of_them_have_theirs() {
    let room = MemoryRoom::new(100);
    room.unanswered_changed(0, 60);
    assert!(!room.is_scarce());
    room.unanswered_changed(0, 40);
    let waits = room.is_plentiful();
    tokio::pin!(waits);
    assert!(timeout(SHORT, waits.as_mut()).await.is_err());
    room.unanswered_changed(40, 39);
    assert!(timeout(SHORT, waits).await.is_ok());
    let any_number = MemoryRoom::new(0);
    any_number.unanswered_changed(0, 1 << 40);
    assert!(!any_number.is_scarce());
}
