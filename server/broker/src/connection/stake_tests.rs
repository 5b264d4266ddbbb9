use super::outbox::Outbox;
use super::stake::Stake;
use crate::memory_room::MemoryRoom;
use hulse_events::RefusalCode;
use hulse_session::handshake_error;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, advance};

const LONG: Duration = Duration::from_secs(60);

async fn with_share() -> Stake {
    let mut stake = Stake::new(Arc::new(MemoryRoom::default()));
    stake.want_share(1_000_000);
    stake.share_comes().await;
    stake
}

#[tokio::test(start_paused = true)]
async fn who_does_not_take_its_answers_keeps_its_share_from_others() {
    let mut stake = with_share().await;
    let begin = Instant::now();
    let mut outbox = Outbox::default();
    assert!(stake.keeps_share(true, &outbox));
    outbox.push(handshake_error(RefusalCode::UnknownError, "unread"));
    advance(LONG).await;
    assert!(stake.keeps_share(false, &outbox));
    assert_eq!(stake.silent_since, begin);
}

#[tokio::test(start_paused = true)]
async fn who_waits_for_us_is_not_silent() {
    let mut stake = with_share().await;
    let outbox = Outbox::default();
    assert!(!stake.keeps_share(false, &outbox));
    advance(LONG).await;
    assert!(stake.keeps_share(true, &outbox));
    assert_eq!(stake.silent_since, Instant::now());
}

#[tokio::test(start_paused = true)]
async fn who_has_messages_under_way_is_held_up_when_all_are_too_many_unless_he_has_a_share() {
    let room = Arc::new(MemoryRoom::new(1_000_000));
    let mut busy = Stake::new(Arc::clone(&room));
    let mut quiet = Stake::new(room);
    busy.note_unanswered(999_999);
    assert!(!busy.has_enough_under_way());
    busy.note_unanswered(2_000_000);
    assert!(busy.has_enough_under_way());
    assert!(!quiet.has_enough_under_way(), "he may send one");
    quiet.note_unanswered(1);
    assert!(quiet.has_enough_under_way());
    quiet.want_share(1_000_000);
    quiet.share_comes().await;
    assert!(!quiet.has_enough_under_way(), "others wait for the share");
    drop(busy);
    quiet.give_share_back();
    assert!(!quiet.has_enough_under_way());
}
