//! Loading topics and coordinators after a crash.

use super::*;
use std::cell::Cell;

/// 19201
#[test]
fn a_crash_at_any_storage_call_of_a_commit_leaves_all_or_nothing() {
    let mut outcomes = Vec::new();
    for calls in 0..16 {
        let mut cluster = cluster();
        cluster.consume(A);
        let (input, id) = (cluster.publish(A, 0), cluster.open());
        cluster.ack_in(id, &[input]);
        let output = cluster.send_in(id);
        cluster.queue_request(A, coordinator_topic(0).unwrap(), end(id, true));
        let (left, mut events) = (Cell::new(calls), Vec::new());
        for _ in 0..4 {
            cluster.millis += 500;
            cluster.brokers[A].inputs[0].push(ShardInput::Timeout);
            events.extend(cluster.run_until(A, |_| left.replace(left.get() - 1) <= 0));
        }
        cluster.crash();
        let is_committed = cluster.result(end(id, false)).is_err();
        assert!(is_committed || events.is_empty(), "{events:?}");
        assert_eq!(
            cluster.consume(A),
            [if is_committed { output } else { input }]
        );
        outcomes.push(is_committed);
    }
    outcomes.dedup();
    assert_eq!(outcomes, [false, true]);
}

/// 18833, 16913, 22943
#[test]
fn loading_and_waiting_read_no_entry_that_a_record_covers() {
    let mut cluster = cluster();
    cluster.consume(A);
    for _ in 0..200 {
        let id = cluster.open();
        cluster.send_in(id);
        cluster.end(id, false);
    }
    let id = cluster.open();
    cluster.send_in(id);
    cluster.publish_many(A, 200);
    cluster.advance(A, 6000);
    cluster.crash();
    cluster.coordinate(TxnRequest::Connect { watch: false });
    cluster.entries_read = 0;
    assert_eq!(cluster.consume(A), []);
    cluster.advance(A, 60_000);
    assert!(cluster.entries_read < 20, "{}", cluster.entries_read);
    assert_eq!(cluster.end(id, true).len(), 201);
}

/// 24401
#[test]
fn a_thousand_topics_recover_at_once() {
    let mut cluster = cluster();
    let (id, topics) = (
        cluster.begin(HOUR),
        Vec::from_iter((0..1000).map(|at| TopicName::parse(&format!("t{at}")).unwrap())),
    );
    let participants = topics.iter().map(|topic| (topic.clone(), None)).collect();
    cluster
        .result(TxnRequest::Add {
            short_names: Vec::new(),
            id,
            actor: alice(),
            participants,
        })
        .unwrap();
    for topic in &topics {
        cluster.topic = topic.clone();
        cluster.producer(A);
        cluster.send_in(id);
    }
    cluster.crash();
    cluster.end(id, true);
    for topic in topics {
        cluster.topic = topic;
        assert_eq!(cluster.consume(A).len(), 1);
    }
}

/// 14192, 26234, 24945
#[test]
fn plain_messages_during_the_first_record_and_the_recovery_are_delivered() {
    let mut cluster = cluster_with(B, |_| {});
    let id = cluster.open();
    cluster.is_partitioned[A] = true;
    for command in [
        message(0, |_| {}),
        message_in(using(id), |_| {}),
        message(1, |_| {}),
    ] {
        cluster.send(A, command);
    }
    cluster.forward(A);
    cluster.is_partitioned[A] = false;
    let mut sent = receipts(&cluster.run(A));
    cluster.coordinate(end(id, true));
    cluster.crash();
    cluster.producer(A);
    sent.push(cluster.publish(A, 2));
    let add = AddConsumer::with_defaults(2, "sub", Shared);
    assert_eq!(
        cluster.send(A, TopicCommand::AddConsumer(Box::new(add))),
        [],
        "it waits for the outcome"
    );
    cluster.forward(A);
    assert_eq!((sent.len(), cluster.consume(A)), (4, sent));
}

/// The topic asks for the outcome itself, while it does not know yet that the ack lies within a message.
#[test]
fn a_commit_after_a_load_waits_for_the_index_of_chunked_messages() {
    let mut cluster = cluster_with(B, |_| {});
    let send_chunk = |cluster: &mut Cluster, index| {
        let chunk = message(0, |it| {
            (it.uuid, it.chunk_id, it.num_chunks_from_msg) =
                (Some("u".to_owned()), Some(index), Some(2))
        });
        receipts(&cluster.send(A, chunk))[0]
    };
    let (id, first) = (cluster.open(), send_chunk(&mut cluster, 0));
    let plain = cluster.publish(A, 1);
    assert_eq!(cluster.connect(Exclusive), [plain]);
    let ack = TxnAck {
        request_id: 7,
        consumer_id: 2,
        transaction: using(id),
        kind: AckKind::Cumulative,
        is_in_order: false,
        is_overtaken: false,
        ids: vec![(
            AckId {
                position: plain,
                remaining: None,
            },
            BatchSize::AtMost(0),
        )],
    };
    cluster.send(A, TopicCommand::TransactionalAck(Box::new(ack)));
    cluster.forward(A);
    let last = send_chunk(&mut cluster, 1);
    cluster.coordinate(end(id, true));
    cluster.crash();

    cluster.unavailable = Some(first);
    cluster.try_producer(A);
    cluster.forward(A);
    cluster.unavailable = None;
    cluster.advance(A, 5_000);
    assert_eq!(cluster.backlog_of("sub"), 2);
    let mut delivered = cluster.connect(Exclusive);
    // A chunked message first waits for the acks that a consumer may have kept over a reconnect.
    delivered.extend(positions(&cluster.advance(A, 5_000)));
    assert_eq!(delivered, [first, last]);
}

#[test]
fn a_commit_leaves_an_incomplete_message_that_the_index_lacks() {
    let mut cluster = cluster();
    let send_chunk = |cluster: &mut Cluster, name: &str, index| {
        let chunk = message(0, |it| {
            (it.uuid, it.chunk_id, it.num_chunks_from_msg) =
                (Some(name.to_owned()), Some(index), Some(2))
        });
        receipts(&cluster.send(A, chunk))[0]
    };
    send_chunk(&mut cluster, "incomplete", 0);
    let (plain, id) = (cluster.publish_many(A, 40), cluster.open());
    cluster.connect(Exclusive);
    let last = [(plain[39], None)];
    let refusal = cluster.ack_with(id, AckKind::Cumulative, &last, BatchSize::AtMost(0));
    assert_eq!(refusal, None);

    // The next chunk starts a new index, as it does after an upgrade.
    cluster.admin_op(A, AdminOp::Unload);
    let index = format!("{LOG_NODE}/{}", hulse_events::cursor_role::CHUNKS_CURSOR);
    assert!(cluster.metadata.delete(&index, Expect::Anything).unwrap());
    cluster.producer(A);
    send_chunk(&mut cluster, "later", 0);
    send_chunk(&mut cluster, "later", 1);
    cluster.admin_op(A, AdminOp::Unload);

    cluster.end(id, true);
    assert_eq!(cluster.backlog_of("sub"), 3);
}

#[test]
fn a_damaged_replayed_entry_closes_the_topic_unless_it_may_be_skipped() {
    for skip in [false, true] {
        let mut cluster = cluster_with(A, |settings| settings.skip_unreadable_entries = skip);
        let id = cluster.open();
        let (aborted, plain) = (cluster.send_in(id), cluster.publish(A, 1));
        cluster.end(id, false);
        cluster.corrupt = Some(aborted);
        cluster.crash();
        match skip {
            true => assert_eq!(cluster.consume(A), [plain]),
            false => assert!(
                rejection(&cluster.try_producer(A))
                    .message
                    .contains("autoSkipNonRecoverableData")
            ),
        }
        let unloadable = cluster.brokers[A].shards[0].manager().unloadable();
        assert_eq!(unloadable.count(), usize::from(!skip));
    }
}

#[test]
fn lost_records_are_rebuilt_from_the_log_when_the_coordinator_has_forgotten() {
    use hulse_managed_ledger::formats::cursor_node::CursorNode;
    let mut cluster = cluster();
    let mut committed = Vec::new();
    for commit in [false, true, false, true, true, false] {
        let id = cluster.open();
        let sent = cluster.send_in(id);
        if commit {
            committed.push(sent);
        }
        cluster.end(id, commit);
    }
    cluster.advance(A, 6000);
    let node = cluster
        .metadata
        .get(&format!("{LOG_NODE}/transaction.subscription"));
    let Ok(CursorNode::InLedger { ledger, .. }) = CursorNode::decode(&node.unwrap().unwrap().0)
    else {
        panic!("the records have no ledger")
    };
    cluster.corrupt = Some(Position::new(ledger, 0));
    cluster.millis += 48 * HOUR;
    cluster.crash();
    assert_eq!(cluster.consume(A), committed);
}
