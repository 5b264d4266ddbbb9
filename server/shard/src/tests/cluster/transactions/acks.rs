//! Pending acks: conflicts, redelivery and accounting (24443, 21177, 21268, 19581).

use super::*;
use AckKind::{Cumulative, Individual};

pub(super) const CONFLICT: Option<ErrorCode> = Some(ErrorCode::TransactionConflict);

fn unacked(cluster: &Cluster) -> u64 {
    cluster.topic_stats(A).subscriptions[0].unacked_messages
}

pub(super) fn ack_sets(events: &[SessionEvent]) -> Vec<Vec<i64>> {
    crate::tests::delivered(events)
        .iter()
        .map(|it| it.ack_set.as_ref().unwrap().to_wire())
        .collect()
}

#[test]
fn a_held_message_stays_in_the_backlog_and_returns_only_after_an_abort() {
    for kind in [Exclusive, Shared, KeyShared] {
        for interruption in ["none", "nack", "unload", "crash"] {
            let mut cluster = cluster();
            let (sent, ids) = (cluster.publish_many(A, 2), [cluster.open(), cluster.open()]);
            cluster.connect(kind);
            assert_eq!(
                [0, 1].map(|at| cluster.ack_in(ids[at], &[sent[at]])),
                [None; 2]
            );
            match interruption {
                "nack" => assert_eq!(cluster.nack_all(), []),
                "unload" => drop(cluster.admin_op(A, AdminOp::Unload)),
                "crash" => cluster.crash(),
                _ => {}
            }
            assert_eq!(cluster.connect(kind), []);
            assert_eq!((cluster.backlog_of("sub"), unacked(&cluster)), (2, 0));
            assert!(cluster.why(sent[1]).contains(&ids[1].to_string()));
            assert_eq!(cluster.end(ids[0], true), []);
            assert_eq!(
                cluster.end(ids[1], false),
                [sent[1]],
                "{kind:?}, {interruption}"
            );
            assert_eq!(cluster.backlog_of("sub"), 1);
        }
    }
}

#[test]
fn a_conflict_or_the_limit_refuses_the_whole_ack() {
    let mut cluster = cluster_with(A, |settings| settings.transactions.pending_acks_max = 2);
    let (sent, one, two) = (cluster.publish_many(A, 4), cluster.open(), cluster.open());
    cluster.consume(A);
    cluster.send(A, ack(&sent[..1], None));
    cluster.ack_in(one, &[sent[1]]);
    for (id, taken) in [
        (two, sent[0]),
        (two, sent[1]),
        (one, sent[1]),
        (two, sent[3].after()),
        (two, sent[2]),
    ] {
        assert_eq!(cluster.ack_in(id, &[sent[2], taken]), CONFLICT);
    }
    assert_eq!(
        cluster.ack_in(two, &sent[2..]),
        Some(ErrorCode::NotAllowedError)
    );
    assert_eq!(unacked(&cluster), 2);
    let events = cluster.coordinate(end(one, false));
    assert_eq!(crate::tests::delivered(&events)[0].redelivery_count, 1);
    assert_eq!(
        cluster.ack_in(one, &sent[2..]),
        Some(ErrorCode::TransactionNotFound)
    );
    assert_eq!(cluster.ack_in(two, &sent[2..]), None);
}

#[test]
fn transactions_hold_different_messages_of_a_batch() {
    let java = (BatchSize::Exact(3), [Some(0b011), Some(0b110), Some(0b101)]);
    let go = (BatchSize::AtMost(64), [Some(0b011), Some(0b010), None]);
    for (size, acks) in [java, go] {
        for kind in [Exclusive, Shared] {
            for (aborted, bit) in [0b100, 0b001, 0b010].into_iter().enumerate() {
                let mut cluster = cluster_with(A, |settings| settings.batch_index_acks = false);
                let (batch, ids) = (
                    cluster.put_batch(&["a", "b", "c"]),
                    [(); 4].map(|()| cluster.open()),
                );
                cluster.connect(kind);
                for (id, bits) in ids.into_iter().zip(acks) {
                    assert_eq!(
                        cluster.ack_with(id, Individual, &[(batch, bits)], size),
                        None
                    );
                    assert_eq!(
                        cluster.ack_with(ids[3], Individual, &[(batch, bits)], size),
                        CONFLICT
                    );
                }
                assert_eq!(unacked(&cluster), 0);
                cluster.end(ids[(aborted + 1) % 3], true);
                assert_eq!(
                    ack_sets(&cluster.coordinate(end(ids[aborted], false))),
                    [[bit]]
                );
                assert_eq!(cluster.ack_in(ids[3], &[batch]), None);
                cluster.end(ids[3], true);
                assert_eq!(cluster.backlog_of("sub"), 1);
                cluster.end(ids[(aborted + 2) % 3], true);
                assert_eq!((cluster.backlog_of("sub"), unacked(&cluster)), (0, 0));
            }
        }
    }
}

#[test]
fn no_other_ack_of_a_batch_takes_an_aborted_message() {
    let mut cluster = cluster();
    let (batches, one, two) = (
        [(); 2].map(|()| cluster.put_batch(&["a", "b", "c"])),
        cluster.open(),
        cluster.open(),
    );
    cluster.consume(A);
    let size = BatchSize::AtMost(64);
    cluster.ack_with(one, Individual, &batches.map(|at| (at, Some(0b110))), size);
    cluster.send(A, ack(&batches[..1], None));
    assert_eq!(unacked(&cluster), 2);
    assert_eq!(cluster.end(one, false), batches);
    assert_eq!(
        cluster.ack_with(two, Individual, &[(batches[1], Some(0b100))], size),
        CONFLICT
    );
}

/// The ack sets are those of Go 0.19 for a batch of three, in order and in reverse.
#[test]
fn later_acks_of_the_go_client_do_not_take_an_aborted_message() {
    for (committed, aborted, later) in [
        (None, 0b110, &[None][..]),
        (None, 0b110, &[Some(0b100), None]),
        (None, 0b011, &[Some(0b001), None]),
        (Some(0b110), 0b100, &[None]),
        // It got the batch without the committed message.
        (Some(0b110), 0b101, &[Some(0b001)]),
    ] {
        for (kind, unloads) in [(Exclusive, false), (Shared, false), (Shared, true)] {
            let mut cluster = cluster();
            let (batch, ids) = (
                cluster.put_batch(&["a", "b", "c"]),
                [(); 3].map(|()| cluster.open()),
            );
            let ack = |cluster: &mut Cluster, id, bits: Option<i64>| {
                cluster.ack_with(
                    id,
                    Individual,
                    &[(batch, bits)],
                    BatchSize::AtMost(bits.map_or(0, |_| 64)),
                )
            };
            cluster.connect(kind);
            if committed.is_some() {
                assert_eq!(ack(&mut cluster, ids[0], committed), None);
                cluster.end(ids[0], true);
            }
            assert_eq!(ack(&mut cluster, ids[1], Some(aborted)), None);
            cluster.end(ids[1], false);
            if unloads {
                cluster.admin_op(A, AdminOp::Unload);
                cluster.connect(kind);
            }
            for bits in later {
                assert_eq!(
                    ack(&mut cluster, ids[2], *bits),
                    CONFLICT,
                    "{aborted:b}, {bits:?}"
                );
            }
            assert_eq!(ack(&mut cluster, ids[2], Some(aborted)), None);
        }
    }
}

#[test]
fn an_ack_of_all_messages_of_a_batch_conflicts_with_an_ack_of_one() {
    let (mut cluster, size) = (cluster(), BatchSize::Exact(2));
    let (batch, one, two) = (
        cluster.put_batch(&["a", "b"]),
        cluster.open(),
        cluster.open(),
    );
    cluster.consume(A);
    cluster.ack_with(one, Individual, &[(batch, Some(0b10))], size);
    assert_eq!(
        cluster.ack_with(two, Individual, &[(batch, None)], size),
        CONFLICT
    );
    cluster.end(one, true);
    assert_eq!(
        cluster.ack_with(two, Individual, &[(batch, None)], size),
        CONFLICT
    );
}

#[test]
fn an_ack_of_the_last_chunk_takes_the_whole_message() {
    for kind in [Exclusive, Shared, KeyShared] {
        for (is_delivered, commit) in [(true, true), (true, false), (false, true), (false, false)] {
            let mut cluster = cluster();
            let (id, chunks) = (
                cluster.open(),
                [0, 1, 2].map(|index| {
                    let chunk = message(0, |it| {
                        (it.uuid, it.chunk_id, it.num_chunks_from_msg) =
                            (Some("u".to_owned()), Some(index), Some(3))
                    });
                    receipts(&cluster.send(A, chunk))[0]
                }),
            );
            cluster.subscribe(A, kind);
            if is_delivered {
                cluster.send(A, flow(2));
            }
            assert_eq!(cluster.ack_in(id, &chunks[2..]), None);
            cluster.send(A, flow(2));
            assert_eq!(unacked(&cluster), 0);
            if !commit {
                // The client gives up on the incomplete message.
                cluster.send(A, ack(&chunks[..2], None));
            }
            let left = &chunks[..if commit { 0 } else { 3 }];
            assert_eq!(cluster.end(id, commit), left, "{kind:?}");
            assert_eq!(cluster.backlog_of("sub"), left.len() as u64);
        }
    }
}

#[test]
fn a_consumer_that_gets_chunks_as_they_are_read_gets_a_whole_message_after_an_abort() {
    let mut cluster = cluster();
    let id = cluster.open();
    let [first, plain, last] = [Some(0), None, Some(1)].map(|chunk| {
        let message = message(0, |metadata| {
            if chunk.is_some() {
                metadata.uuid = Some("u".to_owned());
                (metadata.chunk_id, metadata.num_chunks_from_msg) = (chunk, Some(2));
            }
        });
        receipts(&cluster.send(A, message))[0]
    });
    let mut add = AddConsumer::with_defaults(2, "sub", Exclusive);
    add.chunk_habits.needs_rising_ids = true;
    cluster.send(A, TopicCommand::AddConsumer(Box::new(add)));
    assert_eq!(cluster.ack_in(id, &[last]), None);
    let one_permit = TopicCommand::Flow {
        consumer_id: 2,
        permits: 1,
    };
    assert_eq!(positions(&cluster.send(A, one_permit)), [plain]);
    assert_eq!(cluster.end(id, false), []);
    assert_eq!(positions(&cluster.send(A, flow(2))), [first, last]);
}

#[test]
fn a_cumulative_ack_takes_a_whole_message_that_began_before_a_pending_one() {
    for commit in [true, false] {
        let mut cluster = cluster();
        let (id, sent) = (
            cluster.open(),
            [Some(0), None, Some(1)].map(|chunk| {
                let message = message(0, |it| match chunk {
                    Some(_) => {
                        (it.uuid, it.chunk_id, it.num_chunks_from_msg) =
                            (Some("u".to_owned()), chunk, Some(2))
                    }
                    None => it.producer_name = Some("other".to_owned()),
                });
                receipts(&cluster.send(A, message))[0]
            }),
        );
        assert_eq!(cluster.connect(Exclusive), [sent[1], sent[0], sent[2]]);
        let held = cluster.ack_with(id, Cumulative, &[(sent[1], None)], BatchSize::AtMost(0));
        assert_eq!(held, None);
        cluster.send(A, ack_up_to(sent[2]));
        assert_eq!(cluster.backlog_of("sub"), 1);
        assert_eq!(cluster.end(id, commit), sent[1..if commit { 1 } else { 2 }]);
        assert_eq!(cluster.backlog_of("sub"), u64::from(!commit));
    }
}

#[test]
fn a_demoted_failover_consumer_cannot_acknowledge_cumulatively() {
    let mut cluster = cluster_with(A, |settings| {
        settings.failover_delay = std::time::Duration::ZERO
    });
    let (sent, id) = (cluster.publish_many(A, 2), cluster.open());
    for (consumer, priority_level, at, expected) in [(2, 1, 0, None), (3, 0, 1, CONFLICT)] {
        cluster.attach(
            A,
            AddConsumer {
                priority_level,
                ..AddConsumer::with_defaults(consumer, "sub", SubscriptionType::Failover)
            },
        );
        assert_eq!(
            cluster.ack_with(id, Cumulative, &[(sent[at], None)], BatchSize::AtMost(0)),
            expected
        );
    }
}

#[test]
fn delivery_does_not_pass_a_pending_cumulative_ack() {
    for commit in [true, false] {
        let mut cluster = cluster();
        let (sent, one, two) = (cluster.publish_many(A, 3), cluster.open(), cluster.open());
        cluster.connect(Exclusive);
        for (id, at, expected) in [
            (one, 0, None),
            (one, 1, None),
            (one, 1, CONFLICT),
            (one, 0, CONFLICT),
            (two, 2, CONFLICT),
        ] {
            assert_eq!(
                cluster.ack_with(id, Cumulative, &[(sent[at], None)], BatchSize::AtMost(0)),
                expected
            );
        }
        cluster.crash();
        assert_eq!(cluster.connect(Exclusive), []);
        cluster.check();
        let mut delivered = cluster.end(one, commit);
        delivered.extend(positions(&cluster.advance(A, 1000)));
        assert_eq!(delivered, sent[if commit { 2 } else { 0 }..]);
    }
}

#[test]
fn neither_a_held_nor_an_aborted_message_becomes_a_dead_letter() {
    let mut cluster = cluster();
    let properties = vec![(
        "hulse.dead-letter.max-deliveries".to_owned(),
        "1".to_owned(),
    )];
    cluster.attach(
        A,
        AddConsumer {
            properties,
            ..AddConsumer::with_defaults(2, "sub", Shared)
        },
    );
    let (batch, held, aborted) = (
        cluster.put_batch(&["a", "b"]),
        cluster.open(),
        cluster.open(),
    );
    cluster.send_in(aborted);
    cluster.end(aborted, false);
    cluster.consume(A);
    cluster.ack_with(
        held,
        Individual,
        &[(batch, Some(0b10))],
        BatchSize::Exact(2),
    );
    assert_eq!(cluster.nack_all(), [], "it has had its only delivery");
    assert!(cluster.why(batch).contains(&held.to_string()));
    assert_eq!(cluster.end(held, true), []);
    cluster.topic = TopicName::parse("t-sub-DLQ").unwrap();
    assert_eq!(cluster.consume(A).len(), 1);
}

#[test]
fn a_held_message_that_is_not_due_waits_with_the_delayed_ones() {
    let mut cluster = cluster();
    let delayed = message(0, |it| it.deliver_at_time = Some(4_000_000_000_000));
    let (sent, id) = (receipts(&cluster.send(A, delayed)), cluster.open());
    cluster.subscribe(A, Shared);
    assert_eq!(cluster.ack_in(id, &sent), None);
    cluster.send(A, flow(2));
    assert_eq!(cluster.topic_stats(A).subscriptions[0].delayed_entries, 1);
}

#[test]
fn the_rest_of_a_held_batch_waits_for_the_backoff_of_its_key() {
    let mut cluster = cluster();
    let properties = vec![("hulse.redelivery.backoff-ms".to_owned(), "1000".to_owned())];
    let consumer = AddConsumer {
        properties,
        ..AddConsumer::with_defaults(2, "sub", KeyShared)
    };
    cluster.attach(A, consumer);
    let [first, second] = [0, 2].map(|sequence_id| {
        let batch = message(sequence_id, |metadata| {
            metadata.partition_key = Some("key".to_owned());
            metadata.num_messages_in_batch = Some(2);
        });
        receipts(&cluster.send(A, batch))[0]
    });
    assert_eq!(positions(&cluster.send(A, flow(2))), [first, second]);
    let id = cluster.open();
    cluster.ack_with(id, Individual, &[(second, Some(0b10))], BatchSize::Exact(2));
    for position in [second, first] {
        let nack = TopicCommand::Redeliver {
            consumer_id: 2,
            positions: vec![position],
            epoch: None,
        };
        cluster.send(A, nack);
        assert_eq!(positions(&cluster.advance(A, 600)), []);
    }
    assert_eq!(positions(&cluster.advance(A, 600)), [first, second]);
}

#[test]
fn an_abort_returns_what_was_held_or_refused_and_nothing_else() {
    for kind in [Exclusive, Shared, KeyShared] {
        let mut cluster = cluster();
        let (sent, one, two) = (cluster.publish_many(A, 5), cluster.open(), cluster.open());
        cluster.connect(kind);
        cluster.ack_in(one, &[sent[2]]);
        assert_eq!(cluster.ack_in(two, &[sent[0]]), None);
        assert_eq!(cluster.ack_in(two, &sent[1..4]), CONFLICT);
        assert_eq!(
            cluster.end(two, false),
            [sent[0], sent[1], sent[3]],
            "{kind:?}"
        );
    }
}

#[test]
fn the_ack_of_an_ended_transaction_returns_its_messages_at_once() {
    let mut cluster = cluster();
    let (sent, id) = (cluster.publish_many(A, 2), cluster.open());
    cluster.connect(Shared);
    cluster.end(id, false);
    let ack = TxnAck {
        request_id: 7,
        consumer_id: 2,
        transaction: using(id),
        kind: Individual,
        is_in_order: false,
        is_overtaken: false,
        ids: vec![(
            AckId {
                position: sent[1],
                remaining: None,
            },
            BatchSize::AtMost(0),
        )],
    };
    assert_eq!(
        positions(&cluster.send(A, TopicCommand::TransactionalAck(Box::new(ack)))),
        [sent[1]]
    );
}

pub(super) fn ack_up_to(position: Position) -> TopicCommand {
    let ids = FromIterator::from_iter([AckId {
        position,
        remaining: None,
    }]);
    TopicCommand::Ack {
        consumer_id: 2,
        request_id: Some(9),
        kind: Cumulative,
        ids,
    }
}

#[test]
fn a_cumulative_ack_covers_nothing_that_an_abort_has_returned_since() {
    let mut cluster = cluster();
    let (sent, one, two) = (cluster.publish_many(A, 4), cluster.open(), cluster.open());
    cluster.connect(Exclusive);
    let size = BatchSize::AtMost(0);
    cluster.ack_with(one, Cumulative, &[(sent[1], None)], size);
    assert_eq!(cluster.end(one, false), sent[..2]);
    // The application goes on with its queue, which has the others first.
    assert_eq!(
        cluster.ack_with(two, Cumulative, &[(sent[2], None)], size),
        CONFLICT
    );
    cluster.send(A, ack_up_to(sent[3]));
    assert_eq!(cluster.backlog_of("sub"), 3);
    cluster.send(A, ack_up_to(sent[2]));
    assert_eq!(cluster.backlog_of("sub"), 0);
}

#[test]
fn a_cumulative_ack_covers_nothing_that_another_transaction_was_refused() {
    for is_plain in [true, false] {
        let mut cluster = cluster();
        let sent = cluster.publish_many(A, 3);
        let [one, two, three] = [(); 3].map(|()| cluster.open());
        cluster.connect(Exclusive);
        let up_to = |cluster: &mut Cluster, id, index: usize| {
            cluster.ack_with(id, Cumulative, &[(sent[index], None)], BatchSize::AtMost(0))
        };
        assert_eq!(up_to(&mut cluster, one, 0), None);
        assert_eq!(up_to(&mut cluster, two, 1), CONFLICT);
        cluster.end(one, true);
        if is_plain {
            let events = cluster.send(A, ack_up_to(sent[2]));
            assert_eq!(positions(&events), [sent[1]]);
            assert_eq!(cluster.backlog_of("sub"), 1);
        } else {
            assert_eq!(up_to(&mut cluster, three, 2), CONFLICT);
        }
    }
}

#[test]
fn a_plain_cumulative_ack_leaves_what_a_transaction_holds() {
    let mut cluster = cluster();
    let (sent, id) = (cluster.publish_many(A, 3), cluster.open());
    cluster.connect(Exclusive);
    cluster.ack_in(id, &[sent[1]]);
    cluster.send(A, ack_up_to(sent[2]));
    assert_eq!(cluster.backlog_of("sub"), 1);
    assert_eq!(cluster.end(id, false), [sent[1]]);
}

#[test]
fn why_does_not_count_the_held_messages_of_a_batch() {
    let mut cluster = cluster();
    let batch = cluster.put_batch(&["a", "b", "c", "d"]);
    let ids = [cluster.open(), cluster.open()];
    cluster.connect(Exclusive);
    for (id, bits) in ids.into_iter().zip([0b1110, 0b1101]) {
        cluster.ack_with(id, Individual, &[(batch, Some(bits))], BatchSize::Exact(4));
    }
    cluster.end(ids[0], true);
    let why = cluster.why(batch);
    assert!(why.contains("not acknowledged 2 messages"), "{why}");
}

#[test]
fn why_names_the_ack_in_order_at_which_delivery_has_stopped() {
    let mut cluster = cluster();
    let (sent, id) = (cluster.publish_many(A, 3), cluster.open());
    cluster.connect(Exclusive);
    let (position, remaining) = (sent[1], None);
    let ack = TxnAck {
        request_id: 7,
        consumer_id: 2,
        transaction: using(id),
        kind: Individual,
        is_in_order: true,
        is_overtaken: false,
        ids: vec![(
            AckId {
                position,
                remaining,
            },
            BatchSize::AtMost(0),
        )],
    };
    cluster.send(A, TopicCommand::TransactionalAck(Box::new(ack)));
    cluster.crash();
    assert_eq!(cluster.connect(Exclusive), [sent[0]]);
    let (subscription, message) = (Some("sub".to_owned()), None);
    let why = cluster.admin_op(
        A,
        AdminOp::Explain {
            subscription,
            message,
        },
    );
    assert!(format!("{why:?}").contains("pending-ack"), "{why:?}");
    assert_eq!(cluster.end(id, false), sent[1..]);
}
