//! A coordinator's answers and limits, and that every transaction ends.

use super::*;
use ErrorCode::{InvalidTxnStatus, NotAllowedError, TransactionNotFound};
use hulse_events::transaction_reports::{TxnQuery, TxnReport};

/// 19744
#[test]
fn an_outcome_can_be_repeated_but_not_reversed() {
    let mut cluster = cluster();
    let (committed, aborted, expired, open) = (
        cluster.open(),
        cluster.open(),
        cluster.begin(100),
        cluster.open(),
    );
    cluster.end(committed, true);
    cluster.end(aborted, false);
    // The commit comes before the timer.
    cluster.millis += 100;
    for _ in 0..3 {
        let by_bob = |id| TxnRequest::End {
            id,
            actor: Actor::Role("bob".to_owned()),
            commit: true,
        };
        let add = TxnRequest::Add {
            short_names: Vec::new(),
            id: committed,
            actor: alice(),
            participants: Vec::new(),
        };
        for (request, error) in [
            (end(expired, true), Some(TransactionNotFound)),
            (end(committed, true), None),
            (end(committed, false), Some(InvalidTxnStatus)),
            (add, Some(InvalidTxnStatus)),
            (end(aborted, false), None),
            (end(aborted, true), Some(TransactionNotFound)),
            (by_bob(open), Some(TransactionNotFound)),
            (by_bob(committed), Some(TransactionNotFound)),
        ] {
            assert_eq!(cluster.result(request.clone()).err(), error, "{request:?}");
        }
        cluster.advance(A, 2000);
        // Enough changes for a snapshot.
        for _ in 0..500 {
            cluster.begin(0);
        }
        cluster.crash();
        cluster.millis += HOUR / 2;
    }
    cluster.end(open, true);
}

#[test]
fn a_timeout_aborts_without_a_client_also_after_a_crash() {
    let mut cluster = cluster();
    let id = cluster.open();
    cluster.send_in(id);
    let plain = cluster.publish(A, 1);
    cluster.crash();
    cluster.millis += 3 * HOUR - 2000;
    cluster.consume(A);
    assert_eq!(positions(&cluster.advance(A, 1900)), []);
    assert_eq!(positions(&cluster.advance(A, 700)), [plain]);
}

#[test]
fn limits_are_refused() {
    let mut cluster = cluster_with(A, |settings| settings.transactions.open_max = 1);
    let id = cluster.open();
    assert_eq!(cluster.result(begin(HOUR)), Err(NotAllowedError));
    let participants = (0..10_000)
        .map(|at| (cluster.topic.clone(), Some(at.to_string())))
        .collect();
    assert_eq!(
        cluster.result(TxnRequest::Add {
            short_names: Vec::new(),
            id,
            actor: alice(),
            participants
        }),
        Err(NotAllowedError)
    );
    cluster.end(id, true);
    cluster.open();
}

#[test]
fn a_commit_finishes_whatever_became_of_its_participant() {
    let subscription = || "sub".to_owned();
    type Change<'a> = &'a dyn Fn(&mut Cluster) -> Vec<SessionEvent>;
    let changes: [Change<'_>; 6] = [
        &|it| it.admin_op(A, AdminOp::Terminate),
        &|it| {
            it.admin_op(
                A,
                AdminOp::Unsubscribe {
                    subscription: subscription(),
                    force: true,
                },
            )
        },
        &|it| {
            it.admin_op(
                A,
                AdminOp::Skip {
                    subscription: subscription(),
                    entries: None,
                },
            )
        },
        &|it| {
            it.send(
                A,
                TopicCommand::DeleteTopic {
                    request_id: 1,
                    force: true,
                },
            )
        },
        &|it| it.input(A, ShardInput::DiskChanged { is_full: true }),
        &|it| {
            it.input(
                A,
                ShardInput::Request(ShardRequest::CheckBacklogs { id: 1 }),
            )
        },
    ];
    for change in changes {
        let mut cluster = cluster_with(A, |settings| settings.backlog_bytes.limit = Some(1));
        cluster.consume(A);
        let (input, id) = (cluster.publish(A, 0), cluster.open());
        cluster.ack_in(id, &[input]);
        cluster.send_in(id);
        change(&mut cluster);
        cluster.end(id, true);
        // The entry with the commit waits for space.
        cluster.input(A, ShardInput::DiskChanged { is_full: false });
        cluster.advance(A, 3000);
        let coordinator = cluster.brokers[A].shards[0]
            .manager()
            .topic(&coordinator_topic(0).unwrap());
        let next = coordinator.unwrap().next_deadline();
        assert!(
            next.is_none_or(|at| at > Now::at_millis(cluster.millis + 1000).instant),
            "it still ticks"
        );
    }
}

#[test]
fn a_topic_that_missed_the_outcome_asks_for_it() {
    for commit in [true, false] {
        let mut cluster = cluster_with(B, |_| {});
        cluster.consume(A);
        let id = cluster.open();
        let sent = [cluster.send_in(id), cluster.publish(A, 1)];
        assert_eq!(cluster.coordinate(end(id, commit)), []);
        assert_eq!(reply(&cluster.advance(B, 3600)), Some(Ok(TxnReply::Done)));
        cluster.advance(A, 8000);
        assert_eq!(positions(&cluster.forward(A)), sent[usize::from(!commit)..]);
    }
}

#[test]
fn a_broker_that_lost_its_lease_neither_denies_nor_confirms() {
    let mut cluster = cluster();
    let earlier = cluster.open();
    cluster.send_in(earlier);
    for lease in ["/hulse/leases/1", "/hulse/leases/2"] {
        cluster.metadata.delete(lease, Expect::Anything).unwrap();
    }
    cluster.acquire(B);
    cluster.acquire_bundle(B, system_bundle());
    cluster.producer(B);
    let (ids, topic) = (vec![cluster.open()], cluster.topic.clone());
    for (topic, request) in [
        (topic.clone(), TxnRequest::StoreCommits { ids: ids.clone() }),
        (
            coordinator_topic(0).unwrap(),
            TxnRequest::Status { topic, ids },
        ),
    ] {
        cluster.queue_request(A, topic, request);
        let mut events = cluster.run(A);
        events.extend(cluster.advance(A, 1000));
        assert!(reply(&events).unwrap().is_err());
    }
}

#[test]
fn a_coordinator_cannot_be_deleted_and_tells_watchers_of_its_unload() {
    let mut cluster = cluster();
    cluster.coordinate(TxnRequest::Connect { watch: true });
    cluster.topic = coordinator_topic(0).unwrap();
    assert_eq!(
        rejection(&cluster.send(
            A,
            TopicCommand::DeleteTopic {
                request_id: 1,
                force: true
            }
        ))
        .code,
        NotAllowedError
    );
    assert!(
        cluster
            .admin_op(A, AdminOp::Unload)
            .contains(&SessionEvent::CoordinatorClosed)
    );
}

/// The guard against deleting a coordinator relies on this list.
#[test]
fn open_and_committing_transactions_are_listed_also_after_the_clock_went_back() {
    let mut cluster = cluster_with(B, |_| {});
    cluster.millis += HOUR;
    let (open, committing) = (cluster.open(), cluster.open());
    // Its participant is on the other broker, and does not get the call.
    cluster.coordinate(end(committing, true));
    cluster.millis -= HOUR;
    cluster.crash();
    cluster.topic = coordinator_topic(0).unwrap();
    let events = cluster.admin_op(B, AdminOp::QueryTransactions(TxnQuery::OlderThan(0)));
    let [
        SessionEvent::AdminDone {
            result: Ok(AdminResult::TxnReport(report)),
            ..
        },
    ] = &events[..]
    else {
        panic!("{events:?}");
    };
    let TxnReport::Unfinished(all) = report else {
        panic!("{report:?}");
    };
    assert_eq!(
        Vec::from_iter(all.iter().map(|it| it.id)),
        [open, committing]
    );
}
