//! What happens between two chunks of a message: other messages, reconnects and an operator's commands.

use crate::client::commands::ok;
use crate::client::fault_proxy::FaultProxy;
use crate::client::support::*;
use crate::peer::Peer;
use hulse_client::{Position, Reader};
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{CommandSend, MessageMetadata};

const MESSAGE_BYTES: i32 = 20;

/// Stores one of the two chunks of a message, and returns its id as `LEDGER:ENTRY`.
fn send_chunk(it: &Fixture, number: u32, id: i32, declared_bytes: i32) -> String {
    let mut peer = Peer::connected_to(it.url.trim_start_matches("pulsar://"));
    let producer = format!(
        r#"PRODUCER topic="{}" producer_id=1 request_id=1"#,
        it.topic("t")
    );
    peer.expect(&producer, "PRODUCER_SUCCESS");
    let metadata = MessageMetadata {
        producer_name: Some(format!("p{number}")),
        sequence_id: Some(0),
        publish_time: Some(4_000_000_000_000),
        uuid: Some(format!("p{number}-0")),
        chunk_id: Some(id),
        num_chunks_from_msg: Some(2),
        total_chunk_msg_size: Some(declared_bytes),
        ..MessageMetadata::default()
    };
    let send = CommandSend {
        producer_id: Some(1),
        sequence_id: Some(0),
        ..CommandSend::default()
    };
    peer.publish(send, &encode_entry(&metadata, &padded(number, 10)));
    let Some(Cmd::SendReceipt(receipt)) = peer.receive() else {
        panic!("chunk {id} of {number} has no receipt");
    };
    let stored = receipt.message_id.unwrap();
    format!("{}:{}", stored.ledger_id(), stored.entry_id())
}

async fn next_number(reader: &Reader) -> u32 {
    number(&reader.receive().await.unwrap())
}

/// Unloads the topic, and waits until its reader is back.
async fn reconnect_reader(it: &Fixture) {
    it.topic_admin("PUT", "t/unload", "");
    eventually(|| {
        it.stats("t")["subscriptions"]
            .to_string()
            .contains("reader-")
    })
    .await;
}

/// The size that message 9 declares fills the reader's room, so that the two around it are dropped.
#[test]
fn a_reader_goes_back_for_the_interleaved_messages_that_it_has_dropped() {
    run(async |it| {
        send_chunk(it, 2, 0, MESSAGE_BYTES);
        send_chunk(it, 1, 0, MESSAGE_BYTES);
        send_chunk(it, 9, 0, 256 << 20);
        it.publish("t", 0..1, 1).await;
        send_chunk(it, 1, 1, MESSAGE_BYTES);
        send_chunk(it, 2, 1, MESSAGE_BYTES);
        let numbers = Vec::from_iter(it.read_all("t").await.iter().map(number));
        assert_eq!(numbers, [0, 1, 2]);
    });
}

#[test]
fn a_reader_that_reconnects_at_the_end_gets_the_message_that_was_incomplete() {
    run(async |it| {
        let reader = it.client.reader(it.topic("t")).open().await.unwrap();
        send_chunk(it, 1, 0, MESSAGE_BYTES);
        it.publish("t", 0..1, 1).await;
        assert_eq!(next_number(&reader).await, 0);
        reconnect_reader(it).await;
        send_chunk(it, 1, 1, MESSAGE_BYTES);
        it.publish("t", 2..3, 1).await;
        assert_eq!(next_number(&reader).await, 1);
        assert_eq!(next_number(&reader).await, 2);
    });
}

/// The first chunk reaches the reader after or before it learns where the end was.
#[test]
fn a_reader_at_the_end_gets_the_incomplete_message_and_none_that_has_overtaken_it() {
    for rule in ["drop FLOW times=1", "delay GET_LAST_MESSAGE_ID time=200ms"] {
        run(async |it| {
            // Only Hulse promises the messages that span a start.
            if !it.is_hulse {
                return;
            }
            send_chunk(it, 1, 0, MESSAGE_BYTES);
            it.publish("t", 0..1, 1).await;
            let proxy = FaultProxy::start(it, rule, 0);
            let client = proxy.client().connect().await.unwrap();
            let reader = client.reader(it.topic("t")).start(Position::Latest);
            let reader = reader.open().await.unwrap();
            reconnect_reader(it).await;
            send_chunk(it, 1, 1, MESSAGE_BYTES);
            it.publish("t", 2..3, 1).await;
            assert_eq!(next_number(&reader).await, 1, "{rule}");
        });
    }
}

#[test]
fn a_reader_that_reconnects_within_a_compacted_message_gets_it() {
    run(async |it| {
        // The set-up relies on how Hulse compacts chunks and truncates a compacted topic.
        if !it.is_hulse {
            return;
        }
        let producer = it.producer("t").batching(None).max_chunk_bytes(100);
        let producer = producer.create().await.unwrap();
        // The first has more chunks than a reader prefetches.
        for (number, bytes) in [(0, 300_000), (1, 10)] {
            let message = producer.message(padded(number, bytes));
            message.key(number.to_string()).send().await.unwrap();
        }
        ok(it, "topics compact NS/t");
        ok(it, "topics truncate NS/t --yes");
        assert!(it.read_all("t").await.is_empty());
        let reader = it.client.reader(it.topic("t")).read_compacted(true);
        let reader = reader.start(Position::Earliest).open().await.unwrap();
        // The reader now has the first chunks.
        eventually(|| it.stats("t")["msgOutCounter"].as_u64() > Some(5)).await;
        reconnect_reader(it).await;
        assert_eq!(next_number(&reader).await, 0);
        assert_eq!(next_number(&reader).await, 1);
    });
}

#[test]
fn tail_from_a_printed_id_has_the_messages_that_end_from_there_on() {
    run(async |it| {
        // Only Hulse promises the messages that span a start.
        if !it.is_hulse {
            return;
        }
        for number in [2, 0, 1] {
            send_chunk(it, number, 0, MESSAGE_BYTES);
        }
        let ids = [0, 1, 2].map(|number| send_chunk(it, number, 1, MESSAGE_BYTES));
        it.publish("t", 3..4, 1).await;
        for (id, expected) in ids.iter().zip(["0123", "123", "23"]) {
            let printed = ok(it, &format!("tail NS/t --from {id} --exit"));
            let numbers = String::from_iter(printed.lines().map(|line| &line[..1]));
            assert_eq!(numbers, expected);
        }
    });
}

#[test]
fn a_message_that_is_confirmed_after_a_backlog_was_cleared_is_delivered() {
    for (command, has_subscription) in [
        ("subscriptions reset NS/t s --to latest --yes", true),
        ("topics truncate NS/t --yes", true),
        ("topics truncate NS/t --yes", false),
    ] {
        run(async |it| {
            // Only Hulse promises this.
            if !it.is_hulse {
                return;
            }
            it.publish("t", 0..1, 1).await;
            if has_subscription {
                ok(it, "subscriptions create NS/t s --position earliest");
            }
            // This closes the ledger of message 0.
            it.topic_admin("PUT", "t/unload", "");
            send_chunk(it, 1, 0, MESSAGE_BYTES);
            ok(it, command);
            send_chunk(it, 1, 1, MESSAGE_BYTES);
            it.publish("t", 2..3, 1).await;
            let consumer = it.consumer("t").subscribe().await.unwrap();
            assert_eq!(consume(&consumer, 1).await, [1], "{command}");
        });
    }
}
