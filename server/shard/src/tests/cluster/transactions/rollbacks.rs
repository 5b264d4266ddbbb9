//! Cumulative acks after an abort take only what the application has processed since.

use super::acks::{CONFLICT, ack_sets, ack_up_to};
use super::*;
use AckKind::{Cumulative, Individual};

impl Cluster {
    /// Acknowledges up to an entry in a new transaction, and ends that. Returns the ack's error, and
    /// what the end delivers.
    fn process_to(&mut self, last: Position, commit: bool) -> (Option<ErrorCode>, Vec<Position>) {
        let id = self.open();
        let error = self.ack_with(id, Cumulative, &[(last, None)], BatchSize::AtMost(0));
        (error, self.end(id, commit && error.is_none()))
    }

    fn hold_to(&mut self, consumer_id: u64, id: TxnId, last: Position) -> Option<ErrorCode> {
        let ids = [(last, None)];
        self.ack_by(consumer_id, id, Cumulative, &ids, BatchSize::AtMost(0))
    }

    /// Connects the consumer 3, and returns what it gets.
    fn connect_other(&mut self) -> Vec<Position> {
        let add = AddConsumer::with_defaults(3, "sub", Exclusive);
        self.send(A, TopicCommand::AddConsumer(Box::new(add)));
        positions(&self.send(A, flow(3)))
    }
}

fn checksum_mismatch(position: Position) -> TopicCommand {
    TopicCommand::ChecksumMismatch {
        consumer_id: 2,
        positions: vec![position],
    }
}

fn close(is_by_broker: bool) -> TopicCommand {
    TopicCommand::CloseConsumer {
        request_id: 5,
        consumer_id: 2,
        is_by_broker,
    }
}

fn index_ack(position: Position, remaining: i64) -> TopicCommand {
    let remaining = Some(hulse_model::AckSet::from_wire(&[remaining]));
    TopicCommand::Ack {
        consumer_id: 2,
        request_id: None,
        kind: Individual,
        ids: vec![AckId {
            position,
            remaining,
        }],
    }
}

/// A batch of two whose first message is aborted, and has come again alone.
fn with_split_batch() -> (Cluster, Position) {
    let mut cluster = cluster();
    let batch = cluster.put_batch(&["0", "1"]);
    cluster.connect(Exclusive);
    let id = cluster.open();
    cluster.ack_with(id, Cumulative, &[(batch, Some(0b10))], BatchSize::Exact(2));
    cluster.coordinate(end(id, false));
    (cluster, batch)
}

#[test]
fn the_prefetched_rest_of_a_batch_does_not_take_its_aborted_part() {
    let (mut cluster, batch) = with_split_batch();
    let id = cluster.open();
    assert_eq!(
        cluster.ack_with(id, Cumulative, &[(batch, None)], BatchSize::Exact(2)),
        CONFLICT
    );
    assert_eq!(ack_sets(&cluster.coordinate(end(id, false))), [[0b10]]);
    assert_eq!(cluster.process_to(batch, true), (None, vec![]));
    assert_eq!(cluster.backlog_of("sub"), 0);
}

#[test]
fn an_aborted_part_of_a_batch_comes_again_if_it_was_damaged() {
    let (mut cluster, batch) = with_split_batch();
    let events = cluster.send(A, checksum_mismatch(batch));
    assert_eq!(positions(&events), [batch]);
}

#[test]
fn a_commit_takes_a_message_whose_second_copy_was_damaged_after_the_ack() {
    for commit in [true, false] {
        let mut cluster = cluster();
        let (sent, id) = (cluster.publish_many(A, 2), cluster.open());
        cluster.connect(Exclusive);
        assert_eq!(positions(&cluster.nack_all()), sent);
        assert_eq!(cluster.hold_to(2, id, sent[1]), None);
        cluster.send(A, checksum_mismatch(sent[0]));
        cluster.end(id, commit);
        cluster.send(A, ack_up_to(sent[1]));
        assert_eq!(cluster.backlog_of("sub") == 0, commit);
    }
}

#[test]
fn a_commit_leaves_a_message_that_was_damaged_before_the_ack_and_after_it() {
    for is_reloaded in [false, true] {
        let mut cluster = cluster();
        let (sent, id) = (cluster.publish_many(A, 2), cluster.open());
        cluster.connect(Exclusive);
        cluster.send(A, checksum_mismatch(sent[0]));
        assert_eq!(cluster.hold_to(2, id, sent[1]), None);
        if is_reloaded {
            cluster.admin_op(A, AdminOp::Unload);
            cluster.connect(Exclusive);
        }
        cluster.send(A, checksum_mismatch(sent[0]));
        cluster.end(id, true);
        assert_eq!(cluster.backlog_of("sub"), 1, "{is_reloaded}");
    }
}

/// Such an ack would leave the message, which would then come again after the receipt.
#[test]
fn a_report_of_damage_refuses_the_waiting_cumulative_acks_that_cover_its_message() {
    let refused = Some(ErrorCode::NotAllowedError);
    for (damaged, expected) in [
        (0, [(9, refused), (7, CONFLICT)]),
        (2, [(9, refused), (7, None)]),
        (4, [(7, None), (9, None)]),
    ] {
        // The topic has to ask the coordinator on the other broker.
        let mut cluster = cluster_with(B, |_| {});
        let (sent, id) = (cluster.publish_many(A, 5), cluster.open());
        cluster.connect(Exclusive);
        let named = AckId {
            position: sent[1],
            remaining: None,
        };
        let ack = TxnAck {
            request_id: 7,
            consumer_id: 2,
            transaction: using(id),
            kind: Cumulative,
            is_in_order: false,
            is_overtaken: false,
            ids: vec![(named, BatchSize::AtMost(0))],
        };
        let mut events = cluster.send(A, TopicCommand::TransactionalAck(Box::new(ack)));
        events.extend(cluster.send(A, ack_up_to(sent[3])));
        events.extend(cluster.send(A, checksum_mismatch(sent[damaged])));
        events.extend(cluster.forward(A));
        let answers = events.iter().filter_map(|event| match event {
            SessionEvent::AckDone {
                request_id, error, ..
            } => Some((*request_id, error.as_ref().map(|it| it.code))),
            _ => None,
        });
        assert_eq!(Vec::from_iter(answers), expected, "{damaged}");
    }
}

/// Java counts the aborted message as acknowledged, so its ack of the other names the whole entry.
#[test]
fn no_plain_ack_of_that_rest_takes_it() {
    for kind in [Individual, Cumulative] {
        let (mut cluster, batch) = with_split_batch();
        let command = || match kind {
            Individual => ack(&[batch], None),
            Cumulative => ack_up_to(batch),
        };
        cluster.send(A, command());
        assert_eq!(cluster.backlog_of("sub"), 1, "{kind:?}");
        cluster.send(A, command());
        assert_eq!(cluster.backlog_of("sub"), 0, "{kind:?}");
    }
}

#[test]
fn a_message_from_before_a_rewind_does_not_take_an_aborted_one() {
    for rewind in [
        "redelivery",
        "reconnect",
        "shutdown",
        "timeout",
        "unload",
        "crash",
    ] {
        for waited_ms in [0, 5000] {
            let mut cluster = cluster();
            let sent = cluster.publish_many(A, 3);
            cluster.connect(Exclusive);
            cluster.process_to(sent[0], false);
            match rewind {
                "redelivery" => drop(cluster.nack_all()),
                "reconnect" => drop(cluster.send(A, TopicCommand::SessionClosed)),
                "shutdown" => drop(cluster.send(A, close(true))),
                "timeout" => {
                    cluster.send(A, TopicCommand::SessionClosed);
                    cluster.subscribe(A, Exclusive);
                    cluster.send(A, close(false));
                }
                "unload" => drop(cluster.admin_op(A, AdminOp::Unload)),
                _ => cluster.crash(),
            }
            if rewind != "redelivery" {
                cluster.subscribe(A, Exclusive);
                cluster.send(A, flow(2));
            }
            cluster.advance(A, waited_ms);
            assert_eq!(cluster.process_to(sent[1], true).0, CONFLICT, "{rewind}");
            assert_eq!(cluster.process_to(sent[0], true).0, None, "{rewind}");
            assert_eq!(cluster.backlog_of("sub"), 2, "{rewind}");
        }
    }
}

#[test]
fn a_message_from_before_a_reconnect_does_not_take_one_whose_individual_ack_has_aborted() {
    let interrupt = |cluster: &mut Cluster, how| match how {
        "reconnect" => drop(cluster.send(A, TopicCommand::SessionClosed)),
        "unload" => drop(cluster.admin_op(A, AdminOp::Unload)),
        _ => cluster.crash(),
    };
    for how in ["reconnect", "unload", "crash"] {
        for (is_away_at_abort, is_plain) in
            [(false, false), (false, true), (true, false), (true, true)]
        {
            let case = format!("{how}, away: {is_away_at_abort}, plain: {is_plain}");
            let mut cluster = cluster();
            let sent = cluster.publish_many(A, 5);
            cluster.connect(Exclusive);
            let id = cluster.open();
            assert_eq!(cluster.ack_in(id, &[sent[0], sent[2]]), None);
            if is_away_at_abort {
                interrupt(&mut cluster, how);
            }
            cluster.end(id, false);
            interrupt(&mut cluster, how);
            cluster.connect(Exclusive);
            // The application still has the second and the fourth message.
            for stale in [sent[1], sent[3]] {
                if is_plain {
                    cluster.send(A, ack_up_to(stale));
                } else {
                    assert_eq!(cluster.process_to(stale, true).0, CONFLICT, "{case}");
                }
            }
            cluster.send(A, close(false));
            let again = cluster.connect(Exclusive);
            assert!(
                again.contains(&sent[0]) && again.contains(&sent[2]),
                "{case}"
            );
            assert_eq!(cluster.process_to(sent[4], true).0, None, "{case}");
            assert_eq!(cluster.backlog_of("sub"), 0, "{case}");
        }
    }
}

#[test]
fn an_earlier_cumulative_abort_does_not_hide_an_individual_one_after_a_load() {
    let mut cluster = cluster();
    let sent = cluster.publish_many(A, 3);
    cluster.connect(Exclusive);
    assert_eq!(cluster.process_to(sent[1], false).1, sent[..2]);
    let id = cluster.open();
    assert_eq!(cluster.ack_in(id, &sent[..1]), None);
    cluster.end(id, false);
    cluster.admin_op(A, AdminOp::Unload);
    cluster.connect(Exclusive);
    // The application still has the second copy of the second message.
    assert_eq!(cluster.process_to(sent[1], true).0, CONFLICT);
    assert_eq!(cluster.backlog_of("sub"), 3);
}

#[test]
fn an_ack_of_a_copy_from_between_an_abort_and_a_load_does_not_stand_for_a_later_copy() {
    let mut cluster = cluster();
    let sent = cluster.publish_many(A, 3);
    cluster.connect(Exclusive);
    cluster.process_to(sent[0], false);
    cluster.nack_all();
    cluster.admin_op(A, AdminOp::Unload);
    cluster.connect(Exclusive);
    cluster.advance(A, 1200);
    // The application aborts the copy that it has kept, and then the one that followed the load.
    cluster.process_to(sent[0], false);
    cluster.process_to(sent[0], false);
    assert_eq!(cluster.process_to(sent[1], true).0, CONFLICT);
    assert_eq!(cluster.backlog_of("sub"), 3);
}

#[test]
fn a_later_abort_of_an_earlier_message_does_not_hide_the_first_after_a_load() {
    let mut cluster = cluster();
    let sent = cluster.publish_many(A, 4);
    cluster.connect(Exclusive);
    for aborted in [sent[2], sent[0]] {
        let id = cluster.open();
        assert_eq!(cluster.ack_in(id, &[aborted]), None);
        cluster.end(id, false);
    }
    cluster.admin_op(A, AdminOp::Unload);
    cluster.connect(Exclusive);
    cluster.send(A, ack_up_to(sent[3]));
    cluster.send(A, close(false));
    assert!(cluster.connect(Exclusive).contains(&sent[2]));
}

/// Aborts a transaction that has announced an ack on the subscription, and whose ack has not arrived.
fn abort_without_ack(cluster: &mut Cluster) -> TxnId {
    let id = cluster.begin(3 * HOUR);
    let participants = vec![(cluster.topic.clone(), Some("sub".to_owned()))];
    let add = TxnRequest::Add {
        short_names: Vec::new(),
        id,
        actor: alice(),
        participants,
    };
    cluster.result(add).unwrap();
    cluster.end(id, false);
    id
}

#[test]
fn a_message_from_before_a_reconnect_does_not_take_those_of_a_lost_ack() {
    for is_unloaded in [false, true] {
        let mut cluster = cluster();
        let sent = cluster.publish_many(A, 3);
        cluster.connect(Exclusive);
        cluster.send(A, TopicCommand::SessionClosed);
        abort_without_ack(&mut cluster);
        if is_unloaded {
            cluster.admin_op(A, AdminOp::Unload);
        }
        cluster.connect(Exclusive);
        assert_eq!(cluster.process_to(sent[1], true).0, CONFLICT);
        assert_eq!(cluster.backlog_of("sub"), 3);
        assert_eq!(cluster.process_to(sent[0], true).0, None);
        assert_eq!(cluster.backlog_of("sub"), 2);
    }
}

#[test]
fn an_ack_that_arrives_after_its_abort_causes_no_further_conflict() {
    let mut cluster = cluster();
    let sent = cluster.publish_many(A, 3);
    cluster.connect(Exclusive);
    let id = abort_without_ack(&mut cluster);
    let refused = cluster.ack_with(id, Cumulative, &[(sent[0], None)], BatchSize::AtMost(0));
    assert!(refused.is_some());
    assert_eq!(cluster.process_to(sent[0], true).0, None);
}

/// Each ack could also be for the first messages of the batch that follows.
#[test]
fn the_same_ack_in_doubt_repeats_its_message_only_once() {
    let mut cluster = cluster();
    let first = cluster.put_batch(&["0", "1"]);
    cluster.put_batch(&["2", "3"]);
    cluster.connect(Exclusive);
    cluster.process_to(first, false);
    assert_eq!(positions(&cluster.send(A, ack_up_to(first))), [first]);
    assert_eq!(positions(&cluster.send(A, ack_up_to(first))), []);
}

#[test]
fn a_new_consumer_has_no_message_from_before_the_abort() {
    let mut cluster = cluster();
    let sent = cluster.publish_many(A, 3);
    cluster.connect(Exclusive);
    cluster.process_to(sent[0], false);
    cluster.send(A, close(false));
    assert_eq!(cluster.connect(Exclusive), sent);
    assert_eq!(cluster.process_to(sent[1], true).0, None);
    assert_eq!(cluster.backlog_of("sub"), 1);
}

#[test]
fn a_second_abort_returns_the_later_messages_that_its_group_began_with() {
    let mut cluster = cluster();
    let sent = cluster.publish_many(A, 3);
    cluster.connect(Exclusive);
    assert_eq!(cluster.process_to(sent[0], false).1, [sent[0]]);
    assert_eq!(cluster.process_to(sent[0], false), (None, sent));
}

#[test]
fn after_a_redelivery_request_later_messages_wait_for_the_ack_of_the_aborted_ones() {
    let mut cluster = cluster();
    let sent = cluster.publish_many(A, 3);
    cluster.connect(Exclusive);
    cluster.process_to(sent[0], false);
    assert_eq!(positions(&cluster.nack_all()), [sent[0]]);
    assert!(cluster.why(sent[1]).contains("an abort has given back"));
    assert_eq!(positions(&cluster.send(A, ack_up_to(sent[0]))), sent[1..]);
}

/// Pulsar's `testCumulativeAckRedeliverMessages` sends this, and so does an application that has kept
/// the last message from before its request.
#[test]
fn an_ack_of_the_last_message_that_may_be_stale_commits_only_what_is_certain() {
    let mut cluster = cluster();
    let sent = cluster.publish_many(A, 5);
    cluster.connect(Exclusive);
    cluster.process_to(sent[2], false);
    cluster.nack_all();
    assert_eq!(positions(&cluster.advance(A, 1000)), sent[3..]);
    assert_eq!(cluster.process_to(sent[4], true), (None, vec![]));
    assert_eq!(cluster.backlog_of("sub"), 3);
    let next = cluster.publish_many(A, 1);
    assert_eq!(cluster.process_to(next[0], true).0, None);
    assert_eq!(cluster.backlog_of("sub"), 0);
}

#[test]
fn a_damaged_message_is_not_certain() {
    let mut cluster = cluster();
    let sent = cluster.publish_many(A, 3);
    cluster.connect(Exclusive);
    cluster.process_to(sent[0], false);
    cluster.nack_all();
    cluster.advance(A, 1000);
    let report = checksum_mismatch(sent[1]);
    cluster.send(A, report);
    assert_eq!(cluster.process_to(sent[2], true).0, None);
    assert_eq!(cluster.backlog_of("sub"), 2);
}

/// It has never got the held message, and is not the active consumer when that is returned.
#[test]
fn a_consumer_that_was_sent_past_anothers_held_message_does_not_take_it() {
    for how in ["reconnect", "unload", "crash"] {
        let mut cluster = cluster();
        let sent = cluster.publish_many(A, 3);
        cluster.connect(Exclusive);
        let id = cluster.open();
        cluster.ack_in(id, &sent[..1]);
        cluster.send(A, close(false));
        assert_eq!(cluster.connect_other(), sent[1..]);
        match how {
            "reconnect" => drop(cluster.send(A, TopicCommand::SessionClosed)),
            "unload" => drop(cluster.admin_op(A, AdminOp::Unload)),
            _ => cluster.crash(),
        }
        cluster.end(id, false);
        cluster.connect_other();
        let mut ack = ack_up_to(sent[2]);
        if let TopicCommand::Ack { consumer_id, .. } = &mut ack {
            *consumer_id = 3;
        }
        cluster.send(A, ack);
        assert_eq!(cluster.backlog_of("sub"), 1, "{how}");
    }
}

#[test]
fn an_abort_concerns_its_consumer_although_another_has_acknowledged_in_a_transaction_since() {
    let mut cluster = cluster();
    let sent = cluster.publish_many(A, 3);
    cluster.connect(Exclusive);
    let (first, second) = (cluster.open(), cluster.open());
    cluster.ack_in(first, &sent[..1]);
    cluster.send(A, TopicCommand::SessionClosed);
    cluster.connect_other();
    let ids = [(sent[2], None)];
    cluster.ack_by(3, second, Individual, &ids, BatchSize::AtMost(0));
    cluster.end(first, false);
    cluster.send(A, TopicCommand::SessionClosed);
    cluster.subscribe(A, Exclusive);
    cluster.send(A, ack_up_to(sent[1]));
    assert_eq!(positions(&cluster.send(A, flow(2))), sent[..1]);
}

#[test]
fn a_load_keeps_a_refusal_beside_a_held_ack() {
    let mut cluster = cluster();
    let sent = cluster.publish_many(A, 4);
    cluster.connect(Exclusive);
    let id = cluster.open();
    assert_eq!(cluster.hold_to(2, id, sent[0]), None);
    assert_eq!(cluster.process_to(sent[1], true).0, CONFLICT);
    cluster.admin_op(A, AdminOp::Unload);
    cluster.subscribe(A, Exclusive);
    cluster.send(A, ack_up_to(sent[2]));
    cluster.end(id, true);
    assert_eq!(positions(&cluster.send(A, flow(2)))[0], sent[1]);
}

#[test]
fn a_load_keeps_a_refusal_although_an_earlier_message_was_aborted_later() {
    let mut cluster = cluster();
    let sent = cluster.publish_many(A, 4);
    cluster.connect(Exclusive);
    let id = cluster.open();
    assert_eq!(cluster.hold_to(2, id, sent[0]), None);
    assert_eq!(cluster.process_to(sent[1], true).0, CONFLICT);
    cluster.end(id, false);
    cluster.admin_op(A, AdminOp::Unload);
    cluster.subscribe(A, Exclusive);
    cluster.send(A, ack_up_to(sent[2]));
    assert_eq!(cluster.backlog_of("sub"), 3);
}

#[test]
fn a_crash_keeps_a_refusal_that_was_answered() {
    let mut cluster = cluster();
    let sent = cluster.publish_many(A, 4);
    cluster.connect(Exclusive);
    let id = cluster.open();
    assert_eq!(cluster.hold_to(2, id, sent[0]), None);
    let refused = cluster.open();
    assert_eq!(cluster.hold_to(2, refused, sent[1]), CONFLICT);
    cluster.crash();
    cluster.end(id, true);
    cluster.subscribe(A, Exclusive);
    cluster.send(A, ack_up_to(sent[2]));
    assert_eq!(positions(&cluster.send(A, flow(2)))[0], sent[1]);
}

#[test]
fn a_consumer_with_epochs_has_time_to_ask_for_a_redelivery_before_it_is_sent_anything() {
    for asks in [false, true] {
        let mut cluster = cluster();
        let sent = cluster.publish_many(A, 2);
        let add = AddConsumer {
            epoch: Some(0),
            ..AddConsumer::with_defaults(2, "sub", Exclusive)
        };
        cluster.send(A, TopicCommand::AddConsumer(Box::new(add)));
        cluster.send(A, flow(2));
        assert_eq!(cluster.process_to(sent[1], false), (None, vec![]));
        assert!(cluster.why(sent[0]).contains("an abort has given back"));
        let events = if asks {
            cluster.nack_all()
        } else {
            cluster.advance(A, 100)
        };
        assert_eq!(positions(&events), sent, "{asks}");
    }
}

/// The library has grouped the plain ack of the second message, and sends it after that of the third.
#[test]
fn a_late_plain_ack_does_not_take_what_an_earlier_abort_has_returned() {
    let mut cluster = cluster();
    let sent = cluster.publish_many(A, 4);
    cluster.connect(Exclusive);
    cluster.process_to(sent[0], false);
    assert_eq!(cluster.process_to(sent[2], true).0, CONFLICT);
    cluster.send(A, ack_up_to(sent[1]));
    cluster.send(A, close(false));
    assert_eq!(cluster.connect(Exclusive), [sent[0], sent[2], sent[3]]);
}

#[test]
fn a_commit_takes_what_another_consumer_has_dropped_although_its_own_is_closed() {
    let mut cluster = cluster();
    let sent = cluster.publish_many(A, 2);
    cluster.connect(Exclusive);
    cluster.send(A, checksum_mismatch(sent[0]));
    cluster.send(A, TopicCommand::SessionClosed);
    cluster.connect_other();
    let id = cluster.open();
    assert_eq!(cluster.hold_to(3, id, sent[1]), None);
    let close = TopicCommand::CloseConsumer {
        request_id: 5,
        consumer_id: 3,
        is_by_broker: false,
    };
    cluster.send(A, close);
    cluster.end(id, true);
    assert_eq!(cluster.backlog_of("sub"), 0);
}

/// Its abort would give the messages back to only one of them.
#[test]
fn a_transaction_takes_cumulative_acks_of_one_consumer() {
    let mut cluster = cluster();
    let sent = cluster.publish_many(A, 2);
    cluster.connect_other();
    cluster.send(A, TopicCommand::SessionClosed);
    cluster.connect(Exclusive);
    let id = cluster.open();
    assert_eq!(cluster.hold_to(2, id, sent[0]), None);
    cluster.send(A, TopicCommand::SessionClosed);
    cluster.connect_other();
    assert_eq!(cluster.hold_to(3, id, sent[1]), CONFLICT);
}

/// The application gets 0 1 2 1 3, and then 0 again.
#[test]
fn a_replaced_message_among_later_ones_does_not_hide_an_abort() {
    let mut cluster = cluster();
    let sent = cluster.publish_many(A, 4);
    cluster.admin_op(A, AdminOp::Unload);
    cluster.subscribe(A, Exclusive);
    let grant = |permits| TopicCommand::Flow {
        consumer_id: 2,
        permits,
    };
    assert_eq!(positions(&cluster.send(A, grant(3))), sent[..3]);
    cluster.send(A, checksum_mismatch(sent[1]));
    assert_eq!(positions(&cluster.send(A, grant(9))), [sent[1], sent[3]]);
    assert_eq!(cluster.process_to(sent[0], false).1, [sent[0]]);
    for named in [sent[2], sent[1], sent[3]] {
        cluster.send(A, ack_up_to(named));
    }
    assert_eq!(cluster.backlog_of("sub"), 1);
}

/// Without batch index acks, a library names the entry before the batch that it is in.
#[test]
fn an_ack_within_a_batch_from_an_earlier_connection_does_not_take_an_aborted_message() {
    let mut cluster = cluster();
    let first = cluster.publish_many(A, 1)[0];
    let batch = cluster.put_batch(&["0", "1", "2"]);
    cluster.connect(Exclusive);
    let id = cluster.open();
    cluster.ack_with(id, Cumulative, &[(batch, Some(0b110))], BatchSize::Exact(3));
    assert_eq!(cluster.end(id, false), [first, batch]);
    cluster.send(A, TopicCommand::SessionClosed);
    cluster.subscribe(A, Exclusive);
    cluster.send(A, ack_up_to(first));
    assert_eq!(cluster.backlog_of("sub"), 2);
}

/// The copy that has replaced a damaged one is in the consumer's queue before those that the abort sends.
#[test]
fn an_ack_of_a_replaced_message_does_not_take_an_aborted_one() {
    for is_loaded_again in [false, true] {
        let mut cluster = cluster();
        let sent = cluster.publish_many(A, 3);
        cluster.connect(Exclusive);
        let report = checksum_mismatch(sent[1]);
        assert_eq!(positions(&cluster.send(A, report)), [sent[1]]);
        cluster.process_to(sent[2], false);
        if is_loaded_again {
            cluster.admin_op(A, AdminOp::Unload);
            cluster.subscribe(A, Exclusive);
            cluster.send(A, flow(2));
        }
        cluster.send(A, ack_up_to(sent[1]));
        assert_eq!(cluster.backlog_of("sub"), 2, "{is_loaded_again}");
    }
}

#[test]
fn an_abort_returns_no_plain_index_acks_although_the_broker_ignores_them() {
    for (kind, are_plain_first) in [(Shared, true), (Shared, false), (Exclusive, false)] {
        let mut cluster = cluster_with(A, |settings| settings.batch_index_acks = false);
        let batch = cluster.put_batch(&["0", "1", "2", "3", "4", "5", "6", "7", "8"]);
        let ids = [cluster.open(), cluster.open()];
        cluster.connect(kind);
        if are_plain_first {
            cluster.send(A, index_ack(batch, 0o077));
        }
        for (id, remaining) in ids.into_iter().zip([0o770, 0o707]) {
            cluster.ack_with(
                id,
                Individual,
                &[(batch, Some(remaining))],
                BatchSize::Exact(9),
            );
        }
        if !are_plain_first {
            cluster.send(A, index_ack(batch, 0o077));
        }
        assert_eq!(ack_sets(&cluster.coordinate(end(ids[1], false))), [[0o070]]);
    }
}

/// A subscription follows 32 consumers, so the first of 33 is forgotten.
#[test]
fn a_forgotten_consumer_cannot_take_its_aborted_message() {
    let mut cluster = cluster();
    let sent = cluster.publish_many(A, 2);
    let reconnect = |cluster: &mut Cluster, consumer_id| {
        cluster.send(A, TopicCommand::SessionClosed);
        let add = AddConsumer::with_defaults(consumer_id, "sub", Exclusive);
        cluster.send(A, TopicCommand::AddConsumer(Box::new(add)));
        cluster.send(A, flow(consumer_id));
    };
    for consumer_id in 2..35 {
        reconnect(&mut cluster, consumer_id);
        let id = cluster.open();
        assert_eq!(cluster.hold_to(consumer_id, id, sent[0]), None);
        cluster.end(id, false);
    }
    cluster.admin_op(A, AdminOp::Unload);

    reconnect(&mut cluster, 2);
    cluster.send(A, ack_up_to(sent[1]));
    assert_eq!(cluster.backlog_of("sub"), 2);
    assert_eq!(cluster.process_to(sent[1], true).0, CONFLICT);

    reconnect(&mut cluster, 35);
    let id = cluster.open();
    assert_eq!(cluster.hold_to(35, id, sent[1]), None);
    cluster.end(id, true);
    assert_eq!(cluster.backlog_of("sub"), 0);
}
