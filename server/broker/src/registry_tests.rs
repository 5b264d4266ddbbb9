use crate::memory_room::{LEAVING_BYTES_MAX, MemoryRoom};
use crate::registry::{Limits, Registry};
use bytes::Bytes;
use hulse_events::{Delivery, SessionLetter, ToSession};
use hulse_model::{Position, SessionId};
use std::net::{IpAddr, Ipv4Addr};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Waker};

const HERE: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
const THERE: IpAddr = IpAddr::V4(Ipv4Addr::BROADCAST);
const NO_LIMITS: Limits = Limits {
    connections_max: 0,
    per_address_max: 0,
};

fn letter(session: SessionId, request_id: u64) -> ToSession {
    ToSession {
        session,
        letter: SessionLetter::TopicFound {
            request_id,
            partitions: 0,
        },
    }
}

#[test]
fn letters_come_in_one_batch_a_session_in_order() {
    let registry = Registry::default();
    let (first, mut first_box) = registry.admit(HERE, NO_LIMITS).unwrap();
    let (second, mut second_box) = registry.admit_own();
    let letters = [
        letter(first, 1),
        letter(second, 2),
        letter(first, 3),
        letter(SessionId(99), 4),
    ];
    registry.hand_out(letters.into_iter());
    let batch = first_box.try_recv().unwrap();
    assert_eq!(
        batch.letters,
        [letter(first, 1).letter, letter(first, 3).letter]
    );
    assert_eq!(second_box.try_recv().unwrap().letters.len(), 1);
    assert!(first_box.try_recv().is_err());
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
    let letter = SessionLetter::Deliver {
        consumer_id: 1,
        deliveries: vec![delivery],
    };
    ToSession { session, letter }
}

fn has_room(memory: &MemoryRoom) -> bool {
    let looking = pin!(memory.has_room());
    looking
        .poll(&mut Context::from_waker(Waker::noop()))
        .is_ready()
}

/// A busy machine may let connections wait, while desks go on delivering.
#[tokio::test]
async fn entries_that_nobody_has_taken_out_of_a_box_count() {
    let memory: Arc<MemoryRoom> = Arc::default();
    let registry = Registry::new(Arc::clone(&memory));
    let (first, mut first_box) = registry.admit(HERE, NO_LIMITS).unwrap();
    let (second, second_box) = registry.admit(HERE, NO_LIMITS).unwrap();
    for session in [first, second] {
        let letter = delivery(session, LEAVING_BYTES_MAX as usize / 2);
        registry.hand_out(std::iter::once(letter));
    }
    assert!(!has_room(&memory));
    let batch = first_box.try_recv().unwrap();
    assert!(!has_room(&memory));
    drop(batch);
    assert!(has_room(&memory));
    // Who leaves never takes out the rest.
    drop(second_box);
    let letter = delivery(first, LEAVING_BYTES_MAX as usize - 1);
    registry.hand_out(std::iter::once(letter));
    assert!(has_room(&memory));
}

#[test]
fn limits_count_those_who_are_there() {
    let registry = Registry::default();
    let limits = Limits {
        connections_max: 3,
        per_address_max: 2,
    };
    let (first, _first) = registry.admit(HERE, limits).unwrap();
    let _second = registry.admit(HERE, limits).unwrap();
    assert!(
        registry
            .admit(HERE, limits)
            .unwrap_err()
            .contains("brokerMaxConnectionsPerIp")
    );
    let _third = registry.admit(THERE, limits).unwrap();
    assert!(
        registry
            .admit(THERE, limits)
            .unwrap_err()
            .contains("(brokerMaxConnections)")
    );
    registry.leave(first, HERE);
    assert_eq!(registry.connections(), 2);
    assert!(registry.admit(HERE, limits).is_ok());
}

#[tokio::test]
async fn the_last_one_to_leave_is_noticed() {
    let registry = std::sync::Arc::new(Registry::default());
    let (session, _letters) = registry.admit(HERE, NO_LIMITS).unwrap();
    let waiting = tokio::spawn({
        let registry = std::sync::Arc::clone(&registry);
        async move { registry.emptied().await }
    });
    registry.leave(session, HERE);
    waiting.await.unwrap();
}
