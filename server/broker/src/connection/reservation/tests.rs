use crate::connection::outbox::Outbox;
use crate::connection::reservation::MemoryReservation;
use crate::memory_manager::MemoryManager;
use hulse_events::ErrorCode;
use hulse_session::handshake_error;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, advance};

const LONG: Duration = Duration::from_secs(60);

async fn with_permit() -> MemoryReservation {
    let mut reservation = MemoryReservation::new(Arc::new(MemoryManager::default()));
    reservation.request_permit("role", 1_000_000);
    reservation.wait_for_permit().await;
    reservation
}

#[tokio::test(start_paused = true)]
async fn unread_responses_count_as_a_peer_stall() {
    let mut reservation = with_permit().await;
    let begin = Instant::now();
    let mut outbox = Outbox::default();
    assert!(reservation.is_peer_holding_permit(true, &outbox));
    outbox.push(handshake_error(ErrorCode::UnknownError, "unread"));
    advance(LONG).await;
    assert!(reservation.is_peer_holding_permit(false, &outbox));
    assert_eq!(reservation.last_read_progress, begin);
}

#[tokio::test(start_paused = true)]
async fn waiting_for_the_broker_is_not_a_stall() {
    let mut reservation = with_permit().await;
    let outbox = Outbox::default();
    assert!(!reservation.is_peer_holding_permit(false, &outbox));
    advance(LONG).await;
    assert!(reservation.is_peer_holding_permit(true, &outbox));
    assert_eq!(reservation.last_read_progress, Instant::now());
}

#[tokio::test(start_paused = true)]
async fn full_publish_buffer_throttles_publishers_without_a_permit() {
    let memory = Arc::new(MemoryManager::new(1_000_000, 1_000_000));
    let mut busy = MemoryReservation::new(Arc::clone(&memory));
    let mut quiet = MemoryReservation::new(memory);
    busy.set_pending_publishes(999_999);
    assert!(!busy.should_throttle());
    busy.set_pending_publishes(2_000_000);
    assert!(busy.should_throttle());
    assert!(!quiet.should_throttle(), "one message is always allowed");
    quiet.set_pending_publishes(1);
    assert!(quiet.should_throttle());
    quiet.request_permit("role", 1_000_000);
    quiet.wait_for_permit().await;
    assert!(
        !quiet.should_throttle(),
        "a permit holder must finish its message"
    );
    drop(busy);
    quiet.release_permit();
    assert!(!quiet.should_throttle());
}
