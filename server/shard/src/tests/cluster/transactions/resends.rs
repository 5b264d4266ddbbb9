//! A commit delivers each send once, whatever was sent under its sequence id before.

use super::*;

const DUPLICATE: Position = Position::EARLIEST;

/// What can happen to the topic between two sends.
const INTERRUPTIONS: [fn(&mut Cluster); 4] = [
    reconnect,
    |cluster| {
        cluster.crash();
        cluster.producer(A);
    },
    |cluster| {
        cluster.admin_op(A, AdminOp::Unload);
        cluster.producer(A);
    },
    |cluster| {
        cluster.advance(A, 130_000);
        cluster.trim_all(A);
        cluster.crash();
        cluster.producer(A);
    },
];

fn reconnect(cluster: &mut Cluster) {
    cluster.send(A, TopicCommand::SessionClosed);
    cluster.producer(A);
}

fn deduplicating() -> Cluster {
    cluster_with(A, |settings| settings.deduplication.is_enabled = true)
}

fn numbered(transaction: Option<TxnId>, first: u64, last: u64) -> TopicCommand {
    let number = |metadata: &mut MessageMetadata| {
        metadata.sequence_id = Some(first);
        metadata.highest_sequence_id = Some(last);
    };
    let mut command = match transaction {
        Some(id) => message_in(using(id), number),
        None => message(first, number),
    };
    if let TopicCommand::Publish(publish) = &mut command {
        publish.sequence_id = first;
        publish.highest_sequence_id = Some(last);
    }
    command
}

impl Cluster {
    /// Whether a batch with these ids is stored, rather than confirmed as a duplicate.
    fn stores(&mut self, transaction: Option<TxnId>, first: u64, last: u64) -> bool {
        let events = self.send(A, numbered(transaction, first, last));
        assert_eq!(receipts(&events).len(), 1, "{events:?}");
        receipts(&events) != [DUPLICATE]
    }
}

#[test]
fn a_resend_is_stored_once_and_another_message_with_its_id_is_stored_too() {
    for interrupt in INTERRUPTIONS {
        for is_untagged in [false, true] {
            let mut cluster = cluster();
            let (id, other) = (cluster.open(), cluster.open());
            let keyed = |id, key: &str| {
                message_in(
                    TxnUse {
                        is_untagged,
                        ..using(id)
                    },
                    |metadata| metadata.partition_key = Some(key.to_owned()),
                )
            };
            let mut sent = receipts(&cluster.send(A, keyed(id, "a")));
            sent.push(cluster.publish(A, 0));
            sent.extend(receipts(&cluster.send(A, keyed(other, "a"))));
            sent.extend(receipts(&cluster.send(A, keyed(id, "b"))));
            interrupt(&mut cluster);
            for (id, key) in [(id, "a"), (other, "a"), (id, "b")] {
                cluster.queue(A, keyed(id, key));
            }
            let again = receipts(&cluster.send(A, keyed(id, "c")));
            assert_eq!(again, [DUPLICATE, DUPLICATE, DUPLICATE, again[3]]);
            sent.push(again[3]);
            cluster.consume(A);
            cluster.end(other, true);
            assert_eq!(cluster.end(id, true), sent);
        }
    }
}

#[test]
fn a_resend_is_not_stored_while_its_original_is_being_appended() {
    let mut cluster = cluster();
    let id = cluster.open();
    assert!(cluster.stores(Some(id), 0, 0));
    cluster.queue(A, numbered(Some(id), 1, 1));
    let reconnected = AddProducer::with_defaults(7);
    cluster.queue(A, TopicCommand::AddProducer(Box::new(reconnected)));
    let mut resend = numbered(Some(id), 1, 1);
    if let TopicCommand::Publish(publish) = &mut resend {
        publish.producer_id = 7;
    }
    let confirmed = receipts(&cluster.send(A, resend));
    assert!(
        confirmed.len() == 2 && confirmed.contains(&DUPLICATE),
        "{confirmed:?}"
    );
}

/// An application that sets a constant sequence id makes them within one millisecond.
#[test]
fn identical_sends_on_one_connection_are_all_stored() {
    let mut cluster = cluster();
    let id = cluster.open();
    for _ in 0..3 {
        assert!(cluster.stores(Some(id), 0, 0));
    }
    cluster.consume(A);
    assert_eq!(cluster.end(id, true).len(), 3);
}

#[test]
fn a_send_that_the_library_doubles_after_a_reconnect_is_stored_once() {
    for reuses_id in [false, true] {
        let mut cluster = cluster();
        let (id, other) = (cluster.open(), cluster.open());
        cluster.send(A, TopicCommand::SessionClosed);
        let reconnected = AddProducer {
            epoch: 1,
            may_double_a_send: true,
            ..AddProducer::with_defaults(1)
        };
        cluster.send(A, TopicCommand::AddProducer(Box::new(reconnected)));
        if reuses_id {
            assert!(cluster.stores(Some(other), 5, 5));
        }
        assert!(cluster.stores(Some(id), 5, 5));
        assert_eq!(cluster.stores(Some(id), 5, 5), reuses_id);
        assert!(cluster.stores(Some(id), 5, 5));
    }
}

#[test]
fn a_resend_is_stored_if_the_append_of_its_original_has_failed() {
    let mut cluster = cluster();
    let id = cluster.open();
    assert!(cluster.stores(Some(id), 0, 0));
    cluster.admin_op(A, AdminOp::Unload);
    cluster.lacks_bookies = true;
    cluster.producer(A);
    assert_eq!(receipts(&cluster.send(A, numbered(Some(id), 1, 1))), []);
    cluster.lacks_bookies = false;
    cluster.advance(A, 10_000);
    cluster.producer(A);
    assert!(!cluster.stores(Some(id), 0, 0));
    assert!(cluster.stores(Some(id), 1, 1));
}

#[test]
fn a_send_waits_while_the_earlier_ones_of_its_transaction_cannot_be_read() {
    let mut cluster = cluster();
    let id = cluster.open();
    let sent = receipts(&cluster.send(A, numbered(Some(id), 0, 0)));
    cluster.admin_op(A, AdminOp::Unload);
    cluster.producer(A);
    cluster.corrupt = Some(sent[0]);
    assert_eq!(cluster.send(A, numbered(Some(id), 0, 0)), []);
    cluster.corrupt = None;
    assert_eq!(receipts(&cluster.advance(A, 2000)), [DUPLICATE]);
}

#[test]
fn deduplication_frees_the_ids_of_an_abort_and_no_others() {
    for interrupt in INTERRUPTIONS {
        for is_plain in [false, true] {
            let mut cluster = deduplicating();
            let (aborted, committed) = (cluster.open(), cluster.open());
            assert!(cluster.stores(None, 0, 0));
            assert!(cluster.stores(Some(aborted), 1, 3));
            assert!(cluster.stores(Some(committed), 4, 4));
            assert!(cluster.stores(Some(aborted), 5, 5));
            interrupt(&mut cluster);
            cluster.end(aborted, false);
            cluster.end(committed, true);
            interrupt(&mut cluster);
            let retry = (!is_plain).then(|| cluster.open());
            assert!(!cluster.stores(retry, 0, 0));
            assert!(!cluster.stores(retry, 4, 4));
            cluster.queue(A, numbered(retry, 2, 2));
            let twice = receipts(&cluster.send(A, numbered(retry, 2, 2)));
            assert!(twice[0] != DUPLICATE && twice[1] == DUPLICATE, "{twice:?}");
            for (first, last) in [(1, 1), (3, 3), (5, 6)] {
                assert!(cluster.stores(retry, first, last), "{first}");
            }
            if let Some(id) = retry {
                cluster.end(id, true);
            }
            interrupt(&mut cluster);
            for id in 0..=6 {
                assert!(!cluster.stores(None, id, id), "{id}");
            }
        }
    }
}

#[test]
fn deduplication_refuses_a_send_that_is_neither_new_nor_a_duplicate() {
    for interrupt in INTERRUPTIONS {
        let mut cluster = deduplicating();
        let (first, second) = (cluster.open(), cluster.open());
        assert!(cluster.stores(None, 0, 0));
        assert!(cluster.stores(Some(first), 1, 1));
        interrupt(&mut cluster);
        for retry in [None, Some(second)] {
            let events = cluster.send(A, numbered(retry, 1, 1));
            assert!(send_error(&events).contains(&first.to_string()));
        }
        cluster.end(first, false);
        let events = cluster.send(A, numbered(Some(second), 0, 1));
        assert!(send_error(&events).contains("Only some"));
        assert!(cluster.stores(Some(second), 1, 1));
    }
}

#[test]
fn a_chunked_message_takes_an_aborted_id_whole() {
    let mut cluster = deduplicating();
    cluster.consume(A);
    for commit in [false, true] {
        let id = cluster.open();
        let sent = [0, 1].map(|chunk| {
            cluster.send_with(id, |metadata| {
                metadata.uuid = Some("p-0".to_owned());
                metadata.chunk_id = Some(chunk);
                metadata.num_chunks_from_msg = Some(2);
            })
        });
        assert_eq!(cluster.end(id, commit) == sent, commit);
    }
    assert!(!cluster.stores(None, 0, 0));
}

#[test]
fn the_index_forgets_no_chunked_message_of_an_open_transaction() {
    let mut cluster = cluster_with(A, |settings| settings.chunks_kept = 2);
    let id = cluster.open();
    let mut send_all = || {
        for number in 0..10 {
            let chunk = message_in(using(id), |metadata| {
                metadata.uuid = Some(format!("p-{}", number / 2));
                metadata.chunk_id = Some(number % 2);
                metadata.num_chunks_from_msg = Some(2);
            });
            cluster.queue(A, chunk);
        }
        receipts(&cluster.run(A))
    };
    let sent = send_all();
    assert_eq!(sent.len(), 10);
    assert_eq!(send_all(), sent);
}
