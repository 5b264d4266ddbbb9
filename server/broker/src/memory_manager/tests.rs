use crate::memory_manager::*;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

const SHORT: Duration = Duration::from_millis(1);

#[test]
fn stall_timeout_depends_on_total_usage_and_evictability() {
    use OutboundKind::{Evictable, NonEvictable};
    assert_eq!(
        write_stall_timeout(OUTBOUND_BYTES_SOFT_MAX - 1, Evictable),
        None
    );
    let tight = write_stall_timeout(OUTBOUND_BYTES_SOFT_MAX, Evictable).unwrap();
    let full = write_stall_timeout(OUTBOUND_BYTES_MAX, Evictable).unwrap();
    assert!(full < tight);
    assert_eq!(
        write_stall_timeout(OUTBOUND_BYTES_MAX - 1, NonEvictable),
        None
    );
    assert_eq!(
        write_stall_timeout(OUTBOUND_BYTES_MAX, NonEvictable),
        Some(WRITE_STALL_MAX)
    );
}

#[tokio::test(start_paused = true)]
async fn stalled_socket_is_tolerated_below_the_soft_limit() {
    let memory = Arc::new(MemoryManager::default());
    let since = Instant::now();
    let waits = memory.wait_for_write_stall(since, OutboundKind::Evictable);
    tokio::pin!(waits);
    let day = Duration::from_secs(86_400);
    assert!(timeout(day, waits.as_mut()).await.is_err());
    memory.update_outbound(0, OUTBOUND_BYTES_SOFT_MAX);
    assert!(timeout(SHORT, waits).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn reload_waits_for_outbound_capacity() {
    let memory = MemoryManager::default();
    memory.update_outbound(0, OUTBOUND_BYTES_MAX);
    assert!(
        timeout(SHORT, memory.wait_for_outbound_capacity())
            .await
            .is_err()
    );
    let waits = memory.wait_for_outbound_capacity();
    tokio::pin!(waits);
    assert!(timeout(SHORT, waits.as_mut()).await.is_err());
    memory.update_outbound(1, 0);
    assert!(timeout(SHORT, waits).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn stalled_permit_holder_times_out_only_if_others_wait() {
    let memory = Arc::new(MemoryManager::default());
    let all = Arc::clone(&memory)
        .acquire_inbound("a".to_owned(), u32::MAX)
        .await
        .unwrap();
    let stands_still = memory.wait_for_read_stall(Instant::now());
    tokio::pin!(stands_still);
    let longer = READ_STALL_MAX * 2;
    assert!(timeout(longer, stands_still.as_mut()).await.is_err());
    let next = Arc::clone(&memory).acquire_inbound("b".to_owned(), 1);
    tokio::pin!(next);
    assert!(timeout(SHORT, next.as_mut()).await.is_err());
    assert!(timeout(longer, stands_still).await.is_ok());
    drop(all);
    assert!(timeout(SHORT, next).await.is_ok());
    // There are no waiters left.
    let stands_still = memory.wait_for_read_stall(Instant::now());
    assert!(timeout(longer, stands_still).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn publish_buffer_is_full_until_usage_drops_below_the_limit() {
    let memory = MemoryManager::new(1, 100);
    memory.update_pending_publishes(0, 60);
    assert!(!memory.is_publish_buffer_full());
    memory.update_pending_publishes(0, 40);
    let waits = memory.wait_for_publish_buffer();
    tokio::pin!(waits);
    assert!(timeout(SHORT, waits.as_mut()).await.is_err());
    memory.update_pending_publishes(40, 39);
    assert!(timeout(SHORT, waits).await.is_ok());
    let unlimited = MemoryManager::new(1, 0);
    unlimited.update_pending_publishes(0, 1 << 40);
    assert!(!unlimited.is_publish_buffer_full());
}
