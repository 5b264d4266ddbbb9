//! Neither a discard nor a start at the latest position takes the messages of a later commit.

use super::*;
use hulse_events::{BacklogQuota, BacklogQuotaPolicy, Control, Expiry, InitialPosition};

const EVICTION: BacklogQuota = BacklogQuota {
    limit: Some(1),
    policy: BacklogQuotaPolicy::ConsumerBacklogEviction,
};

const POLICIES: [fn(&mut TopicSettings); 3] = [
    |settings| settings.message_ttl = std::time::Duration::from_secs(1),
    |settings| settings.backlog_bytes = EVICTION,
    |settings| settings.backlog_age = EVICTION,
];

/// Sends two messages in a transaction, among plain ones.
fn send_interleaved(cluster: &mut Cluster) -> (TxnId, [Position; 2]) {
    let id = cluster.open();
    cluster.publish(A, 0);
    let sent = [1, 2].map(|number| {
        let position = cluster.send_in(id);
        cluster.publish(A, number);
        position
    });
    (id, sent)
}

#[test]
fn a_policy_aborts_the_transaction_whose_entries_it_reaches() {
    for policy in POLICIES {
        let mut cluster = cluster_with(A, policy);
        cluster.subscribe(A, Shared);
        let (id, _) = send_interleaved(&mut cluster);
        cluster.advance(A, HOUR / 4);
        assert_eq!(
            cluster.result(end(id, true)),
            Err(ErrorCode::TransactionNotFound)
        );
        assert_eq!(cluster.backlog_of("sub"), 0);
    }
}

#[test]
fn a_commit_that_overtakes_that_abort_has_its_messages() {
    for policy in POLICIES {
        let mut cluster = cluster_with(B, policy);
        cluster.subscribe(A, Shared);
        let (id, sent) = send_interleaved(&mut cluster);
        // The check at the load comes before the replay has found the transaction.
        cluster.crash();
        cluster.producer(A);
        cluster.forward(A);
        cluster.subscribe(A, Shared);
        cluster.advance(A, HOUR / 4);
        cluster.coordinate(end(id, true));
        cluster.forward(A);
        cluster.forward(B);
        assert_eq!(positions(&cluster.send(A, flow(2))), sent);
    }
}

#[test]
fn an_operator_skips_everything_but_open_entries() {
    let operations: [fn(String, Position) -> AdminOp; 5] = [
        |subscription, _| AdminOp::Seek {
            subscription,
            target: SeekTarget::Time(u64::MAX),
        },
        |subscription, _| AdminOp::Skip {
            subscription,
            entries: None,
        },
        |subscription, _| AdminOp::Skip {
            subscription,
            entries: Some(5),
        },
        |subscription, last| AdminOp::Expire {
            subscription,
            until: Expiry::To(last),
        },
        |subscription, _| AdminOp::Seek {
            subscription,
            target: SeekTarget::Id(Position::LATEST, None),
        },
    ];
    for operation in operations {
        let mut cluster = cluster();
        cluster.subscribe(A, Shared);
        let (id, sent) = send_interleaved(&mut cluster);
        let skip = AdminOp::Control {
            subscription: "sub".to_owned(),
            control: Control::Skip(sent[0], None),
        };
        let events = cluster.admin_op(A, skip);
        assert!(format!("{events:?}").contains("still open"), "{events:?}");
        cluster.admin_op(A, operation("sub".to_owned(), sent[1].after()));
        cluster.admin_op(
            A,
            AdminOp::Trim {
                ignore_retention: true,
            },
        );
        cluster.crash();
        assert_eq!(cluster.consume(A), []);
        assert_eq!(cluster.end(id, true), sent);
    }
}

#[test]
fn a_start_at_the_latest_position_gets_the_messages_that_are_finished_later() {
    let starts: [fn(&mut Cluster); 3] = [
        |cluster| cluster.attach(A, reader(Position::LATEST)),
        |cluster| {
            let mut add = AddConsumer::with_defaults(2, "sub", Shared);
            add.initial_position = InitialPosition::Latest;
            cluster.attach(A, add);
        },
        |cluster| {
            let create = AdminOp::Subscribe {
                subscription: "sub".to_owned(),
                start: SeekTarget::Id(Position::LATEST, None),
                properties: Vec::new(),
                is_replicated: false,
            };
            cluster.admin_op(A, create);
            cluster.crash();
            cluster.producer(A);
            cluster.subscribe(A, Shared);
        },
    ];
    let chunk = |id| {
        message(9, |metadata| {
            metadata.uuid = Some("p-9".to_owned());
            metadata.chunk_id = Some(id);
            metadata.num_chunks_from_msg = Some(2);
        })
    };
    for start in starts {
        let mut cluster = cluster();
        let (id, sent) = send_interleaved(&mut cluster);
        let aborted = cluster.open();
        cluster.send_in(aborted);
        let mut expected = sent.to_vec();
        expected.extend(receipts(&cluster.send(A, chunk(0))));
        start(&mut cluster);
        assert_eq!(positions(&cluster.send(A, flow(2))), []);
        expected.extend(receipts(&cluster.send(A, chunk(1))));
        cluster.end(aborted, false);
        assert_eq!(cluster.end(id, true), expected);
    }
}

#[test]
fn a_reader_at_the_latest_position_waits_for_no_message_that_it_has_started_after() {
    let mut cluster = cluster();
    let (id, sent) = send_interleaved(&mut cluster);
    cluster.attach(A, reader(Position::LATEST));
    cluster.send(A, flow(2));
    assert_eq!(cluster.end(id, true), sent);
    assert_eq!(cluster.last_message_id().0, sent[1]);
}
