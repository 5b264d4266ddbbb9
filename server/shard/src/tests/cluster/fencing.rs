//! A broker that has lost its lease without knowing it changes nothing.

use super::*;
use hulse_events::{SchemaData, SchemaPurpose, SchemaRequest};

fn delete() -> TopicCommand {
    TopicCommand::DeleteTopic {
        request_id: 5,
        force: true,
    }
}

fn schema(request: SchemaRequest) -> TopicCommand {
    TopicCommand::Schema {
        request_id: 7,
        request,
    }
}

fn put_schema() -> TopicCommand {
    let data = SchemaData {
        kind: 1,
        ..SchemaData::default()
    };
    schema(SchemaRequest::Check {
        schema: data,
        purpose: SchemaPurpose::Register,
        strategy: None,
    })
}

fn get_schema() -> TopicCommand {
    schema(SchemaRequest::Get { version: None })
}

fn found_schemas(events: &[SessionEvent]) -> Vec<bool> {
    let found = events.iter().map(|event| match event {
        SessionEvent::Schema {
            result: Ok(found), ..
        } => found.is_some(),
        other => panic!("{other:?}"),
    });
    found.collect()
}

#[test]
fn a_stale_owner_cannot_create_a_subscription() {
    let mut cluster = Cluster::new();
    cluster.producer(A);
    cluster.expire(A);
    cluster.acquire(B);
    cluster.producer(B);
    let add = AddConsumer::with_defaults(2, "sub", SubscriptionType::Shared);
    let events = cluster.send(A, TopicCommand::AddConsumer(Box::new(add)));
    let is_rejected = |event| matches!(event, &SessionEvent::SubscribeRejected { .. });
    assert!(events.iter().any(is_rejected), "{events:?}");
    assert!(!cluster.exists(&format!("{LOG_NODE}/sub")));
    assert!(cluster.brokers[A].is_idle());
}

#[test]
fn a_stale_owner_confirms_no_message_and_no_ack() {
    let mut cluster = Cluster::new();
    cluster.producer(A);
    let stored = cluster.publish_many(A, 3);
    cluster.consume(A);
    cluster.send(A, ack(&stored[..1], Some(9)));
    cluster.expire(A);
    cluster.acquire(B);
    assert_eq!(cluster.consume(B), stored[1..]);
    cluster.queue(A, ack(&stored[1..], Some(9)));
    let events = cluster.send(A, message(3, |_| {}));
    let is_confirmed = |event| {
        matches!(
            event,
            &SessionEvent::AckDone { error: None, .. } | &SessionEvent::Stored { .. }
        )
    };
    assert!(!events.iter().any(is_confirmed), "{events:?}");
    assert!(events.contains(&SessionEvent::CloseProducer { producer_id: 1 }));
}

/// The deletion is paused before each of its storage calls in turn.
#[test]
fn a_paused_deletion_spares_the_recreated_topic() {
    for calls_before_pause in 0.. {
        let mut cluster = Cluster::new();
        cluster.producer(A);
        let old = cluster.publish(A, 0);
        cluster.consume(A);
        cluster.send(A, ack(&[old], Some(9)));
        cluster.send(A, put_schema());
        cluster.queue(A, delete());
        let count = std::cell::Cell::new(0);
        cluster.run_until(A, |_| count.replace(count.get() + 1) == calls_before_pause);
        if cluster.brokers[A].calls.is_empty() {
            assert!(calls_before_pause > 4 && !cluster.exists(LOG_NODE));
            break;
        }
        cluster.expire(A);
        cluster.acquire(B);
        cluster.send(B, delete());
        cluster.producer(B);
        cluster.send(B, put_schema());
        let stored = cluster.publish_many(B, 2);
        cluster.consume(B);
        cluster.send(B, ack(&stored[..1], Some(9)));
        cluster.run(A);
        cluster.hand_over(B, A);
        assert_eq!(cluster.consume(A), stored[1..], "{calls_before_pause}");
        assert_eq!(found_schemas(&cluster.send(A, get_schema())), [true]);
    }
}

#[test]
fn a_timed_out_claim_is_not_confused_with_the_next_owners() {
    let mut cluster = Cluster::new();
    cluster.producer(A);
    cluster.hand_over(A, B);
    cluster.queue(B, add_producer());
    cluster.run_until(
        B,
        |call| matches!(call, Call::Metadata(write) if write.is_change()),
    );
    cluster.is_metadata_down = true;
    cluster.run_until(
        B,
        |call| matches!(call, Call::Metadata(read) if !read.is_change()),
    );
    cluster.is_metadata_down = false;
    cluster.expire(B);
    cluster.acquire(A);
    cluster.producer(A);
    let events = cluster.run(B);
    assert_eq!(
        rejection(&events).code,
        hulse_events::ErrorCode::ServiceNotReady
    );
}

#[test]
fn a_schema_is_visible_on_every_broker_once_it_is_confirmed() {
    let mut cluster = Cluster::new();
    // B's first request has read the locator, but B has not seen the reply yet.
    cluster.queue(B, get_schema());
    cluster.run_until(B, |_| true);
    let (_, read) = cluster.brokers[B].calls.pop_front().unwrap();
    let reply = cluster.execute(read);
    assert_eq!(found_schemas(&cluster.send(A, put_schema())), [true]);
    cluster.queue(B, get_schema());
    assert_eq!(found_schemas(&cluster.input(B, reply)), [false, true]);
}

#[test]
fn a_schema_that_is_deleted_during_a_read_is_absent() {
    let mut cluster = Cluster::new();
    cluster.send(A, put_schema());
    cluster.queue(B, get_schema());
    cluster.run_until(B, |call| matches!(call, Call::Ledger(_)));
    cluster.send(A, schema(SchemaRequest::Delete { force: true }));
    assert_eq!(found_schemas(&cluster.run(B)), [false]);
}
