use crate::memory_manager::{MemoryManager, OUTBOUND_BYTES_MAX};
use crate::registry::{ConnectionLimits, SessionRegistry};
use bytes::Bytes;
use hulse_events::{Delivery, SessionEvent, ToSession};
use hulse_model::{Position, SessionId};
use std::net::{IpAddr, Ipv4Addr};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Waker};

const ADDRESS_A: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
const ADDRESS_B: IpAddr = IpAddr::V4(Ipv4Addr::BROADCAST);
const NO_LIMITS: ConnectionLimits = ConnectionLimits {
    connections_max: 0,
    per_address_max: 0,
};

fn event(session: SessionId, request_id: u64) -> ToSession {
    ToSession {
        session,
        event: SessionEvent::TopicFound {
            incarnation: 0,
            request_id,
            partitions: 0,
        },
    }
}

#[test]
fn events_arrive_in_one_ordered_batch_per_session() {
    let registry = SessionRegistry::default();
    let (first, mut first_mailbox) = registry.register(ADDRESS_A, NO_LIMITS).unwrap();
    let (second, mut second_mailbox) = registry.register_internal();
    let events = [
        event(first, 1),
        event(second, 2),
        event(first, 3),
        event(SessionId(99), 4),
    ];
    registry.dispatch(events.into_iter());
    let batch = first_mailbox.try_recv().unwrap();
    assert_eq!(batch.events, [event(first, 1).event, event(first, 3).event]);
    assert_eq!(second_mailbox.try_recv().unwrap().events.len(), 1);
    assert!(first_mailbox.try_recv().is_err());
}

fn delivery(session: SessionId, bytes: usize) -> ToSession {
    let delivery = Delivery {
        position: Position::new(1, 1),
        redelivery_count: 0,
        ack_set: None,
        permits: 1,
        epoch: None,
        entry: Bytes::from(vec![7; bytes]),
    };
    let event = SessionEvent::Deliver {
        consumer_id: 1,
        deliveries: vec![delivery],
    };
    ToSession { session, event }
}

fn has_capacity(memory: &MemoryManager) -> bool {
    let wait = pin!(memory.wait_for_outbound_capacity());
    wait.poll(&mut Context::from_waker(Waker::noop()))
        .is_ready()
}

/// On a busy machine, shards can keep delivering while connection tasks are not scheduled.
#[tokio::test]
async fn entries_in_mailboxes_count_as_outbound_memory() {
    let memory: Arc<MemoryManager> = Arc::default();
    let registry = SessionRegistry::new(Arc::clone(&memory));
    let (first, mut first_mailbox) = registry.register(ADDRESS_A, NO_LIMITS).unwrap();
    let (second, second_mailbox) = registry.register(ADDRESS_A, NO_LIMITS).unwrap();
    for session in [first, second] {
        let event = delivery(session, OUTBOUND_BYTES_MAX as usize / 2);
        registry.dispatch(std::iter::once(event));
    }
    assert!(!has_capacity(&memory));
    let batch = first_mailbox.try_recv().unwrap();
    assert!(!has_capacity(&memory));
    drop(batch);
    assert!(has_capacity(&memory));
    // Dropping a mailbox releases its unread entries.
    drop(second_mailbox);
    let event = delivery(first, OUTBOUND_BYTES_MAX as usize - 1);
    registry.dispatch(std::iter::once(event));
    assert!(has_capacity(&memory));
}

#[test]
fn limits_count_open_connections() {
    let registry = SessionRegistry::default();
    let limits = ConnectionLimits {
        connections_max: 3,
        per_address_max: 2,
    };
    let (first, _first) = registry.register(ADDRESS_A, limits).unwrap();
    let _second = registry.register(ADDRESS_A, limits).unwrap();
    assert!(
        registry
            .register(ADDRESS_A, limits)
            .unwrap_err()
            .contains("brokerMaxConnectionsPerIp")
    );
    let _third = registry.register(ADDRESS_B, limits).unwrap();
    assert!(
        registry
            .register(ADDRESS_B, limits)
            .unwrap_err()
            .contains("(brokerMaxConnections)")
    );
    registry.unregister(first, ADDRESS_A);
    assert_eq!(registry.connections(), 2);
    assert!(registry.register(ADDRESS_A, limits).is_ok());
}

#[tokio::test]
async fn closing_the_last_connection_wakes_waiters() {
    let registry = std::sync::Arc::new(SessionRegistry::default());
    let (session, _mailbox) = registry.register(ADDRESS_A, NO_LIMITS).unwrap();
    let waiting = tokio::spawn({
        let registry = std::sync::Arc::clone(&registry);
        async move { registry.wait_until_empty().await }
    });
    registry.unregister(session, ADDRESS_A);
    waiting.await.unwrap();
}
