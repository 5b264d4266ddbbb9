//! What is delivered of open, committed and aborted sends.

use super::*;

/// 19815
#[test]
fn delivery_stops_at_the_first_open_entry_and_never_has_aborted_ones() {
    for kind in [Exclusive, Shared, KeyShared] {
        let mut cluster = cluster();
        let (first, one, two) = (cluster.publish(A, 0), cluster.open(), cluster.open());
        let sent = [
            cluster.send_in(one),
            cluster.publish(A, 1),
            cluster.send_in(two),
            cluster.send_in(one),
        ];
        assert_eq!(cluster.connect(kind), [first]);
        cluster.advance(A, 2000);
        let why = cluster.why(sent[1]);
        assert!(
            why.contains(&one.to_string()) && why.contains("\"alice\" opened it 2"),
            "{why}"
        );
        assert_eq!(cluster.end(two, true), []);
        assert_eq!(cluster.end(one, false), sent[1..3]);
        assert_eq!(cluster.why(sent[0]), "its transaction was aborted");
        let all = [first, sent[1], sent[2]];
        assert_eq!(positions(&cluster.nack_all()), all);
        cluster.admin_op(
            A,
            AdminOp::Seek {
                subscription: "sub".to_owned(),
                target: SeekTarget::Id(Position::EARLIEST, None),
            },
        );
        assert_eq!(cluster.backlog_of("sub"), 3);
        assert_eq!(cluster.connect(kind), all);
        cluster.crash();
        assert_eq!(cluster.connect(kind), all);
    }
}

/// 14889, 23551
#[test]
fn a_send_outside_an_open_transaction_of_its_role_is_refused_and_holds_nothing_back() {
    let mut cluster = cluster();
    cluster.consume(A);
    let (committed, aborted, open, unregistered) = (
        cluster.open(),
        cluster.open(),
        cluster.open(),
        cluster.begin(HOUR),
    );
    cluster.end(committed, true);
    cluster.end(aborted, false);
    for (using, reason) in [
        (using(committed), "already committed"),
        (using(aborted), "was aborted"),
        (using(unregistered), "not registered"),
        (using(TxnId::default()), "not found"),
        (
            using(TxnId {
                coordinator: 5,
                ..open
            }),
            "not found",
        ),
        (
            using(TxnId {
                coordinator: u64::MAX,
                ..open
            }),
            "no coordinator",
        ),
        (
            TxnUse {
                actor: Actor::Role("bob".to_owned()),
                ..using(open)
            },
            "another role",
        ),
    ] {
        cluster.queue(A, message_in(using, |_| {}));
        let events = cluster.send(A, message(1, |_| {}));
        assert!(send_error(&events).contains(reason), "{events:?}");
        assert_eq!(positions(&events).len(), 1);
    }
    assert!(
        !cluster.exists(&format!("{LOG_NODE}/transaction.subscription")),
        "the format is kept"
    );
    cluster.send_in(open);
    assert!(cluster.exists(&format!("{LOG_NODE}/transaction.subscription")));
}

/// apache/pulsar-client-go#1498
#[test]
fn sends_with_the_id_only_in_the_command_are_aborted_or_plain() {
    let mut cluster = cluster();
    let send = |cluster: &mut Cluster, id| {
        cluster.send(
            A,
            message_in(
                TxnUse {
                    is_untagged: true,
                    ..using(id)
                },
                |_| {},
            ),
        )
    };
    let (aborted, committed) = (cluster.open(), cluster.open());
    send(&mut cluster, aborted);
    let kept = receipts(&send(&mut cluster, committed));
    cluster.crash();
    cluster.producer(A);
    assert_eq!(cluster.consume(A), []);
    cluster.end(aborted, false);
    assert_eq!(cluster.end(committed, true), kept);
    for _ in 0..2 {
        assert_eq!(positions(&send(&mut cluster, committed)).len(), 1);
    }
    assert_eq!(receipts(&send(&mut cluster, aborted)), [Position::EARLIEST]);
    let batch = message_in(
        TxnUse {
            is_untagged: true,
            ..using(aborted)
        },
        |metadata| metadata.num_messages_in_batch = Some(1),
    );
    assert!(send_error(&cluster.send(A, batch)).contains("aborted"));
}

#[test]
fn delayed_entries_wait_for_their_outcome() {
    for reload in [false, true] {
        let mut cluster = cluster();
        cluster.consume(A);
        let (ids, due) = (
            [cluster.open(), cluster.open()],
            cluster.millis as i64 + 5000,
        );
        let sent =
            ids.map(|id| cluster.send_with(id, |metadata| metadata.deliver_at_time = Some(due)));
        if reload {
            cluster.admin_op(A, AdminOp::Unload);
            cluster.consume(A);
            cluster.admin_op(A, AdminOp::ComputeLag);
        }
        assert_eq!(positions(&cluster.advance(A, 10_000)), []);
        assert_eq!(cluster.end(ids[0], false), []);
        assert_eq!(cluster.end(ids[1], true), [sent[1]]);
    }
}

#[test]
fn compaction_omits_aborted_entries_and_stops_at_open_ones() {
    let mut cluster = cluster();
    let ids = [cluster.open(), cluster.open(), cluster.open()];
    let sent = ids
        .map(|id| cluster.send_with(id, |metadata| metadata.partition_key = Some("k".to_owned())));
    cluster.end(ids[0], true);
    cluster.end(ids[1], false);
    cluster.compact(A);
    assert_eq!(cluster.table(A), [sent[0]]);
    cluster.end(ids[2], true);
    cluster.compact(A);
    assert_eq!(cluster.table(A), [sent[2]]);
}

/// 21466, 22610
#[test]
fn the_last_message_is_neither_open_nor_aborted() {
    let mut cluster = cluster();
    cluster.attach(A, reader(Position::EARLIEST));
    let mut last = Position::EARLIEST;
    for commit in [false, true, false] {
        let id = cluster.open();
        let sent = [cluster.send_in(id), cluster.send_in(id)];
        assert_eq!(cluster.last_message_id().0, last);
        cluster.end(id, commit);
        last = if commit { sent[1] } else { last };
        assert_eq!(cluster.last_message_id().0, last);
    }
    cluster.send(A, ack(&[last.before(), last], None));
    assert_eq!(cluster.last_message_id().2, last);
}

#[test]
fn open_entries_are_not_trimmed_and_ended_ones_are() {
    let mut cluster = cluster();
    let id = cluster.open();
    cluster.send_in(id);
    assert_eq!(cluster.trim_all(A), 1);
    cluster.end(id, false);
    assert_eq!(cluster.trim_all(A), 0);
}

#[test]
fn an_abort_that_overtakes_the_verdict_or_the_append_wins() {
    for is_appending in [false, true] {
        let mut cluster = cluster_with(B, |_| {});
        cluster.consume(A);
        let id = cluster.open();
        if is_appending {
            cluster.send_in(id);
        }
        cluster.is_partitioned[A] = true;
        cluster.send(A, message_in(using(id), |_| {}));
        let (verdicts, _) = cluster.answer(A);
        cluster.coordinate(end(id, false));
        cluster.forward(B);
        cluster.is_partitioned[A] = false;
        cluster.brokers[A].inputs[0].extend(verdicts);
        let events = cluster.send(A, message(1, |_| {}));
        assert_eq!(
            positions(&events),
            receipts(&events)[usize::from(is_appending)..]
        );
        assert_eq!(cluster.backlog_of("sub"), 1);
    }
}

#[test]
fn an_unload_drops_the_sends_that_wait_for_a_coordinator() {
    let mut cluster = cluster_with(B, |_| {});
    let id = cluster.open();
    cluster.queue(A, message_in(using(id), |_| {}));
    assert_eq!(cluster.send(A, message(1, |_| {})), []);
    cluster.check();
    let events = cluster.admin_op(A, AdminOp::Unload);
    use SessionEvent::*;
    assert!(
        matches!(
            events[..],
            [
                Dropped { .. },
                Dropped { .. },
                UnloadedProducer { .. },
                AdminDone { .. }
            ]
        ),
        "{events:?}"
    );
}
