//! Broker entry metadata, and the times in a topic's statistics.

use crate::client::support::{batches, block_on, eventually, publish};
use crate::peer::Peer;
use crate::support::Broker;
use hulse_admin_compare::http::call;
use hulse_client::{Client, MessageId};
use hulse_pulsar_wire::entry::broker_entry_metadata;
use serde_json::Value;
use std::time::UNIX_EPOCH;

pub const SETTINGS: [&str; 2] = [
    "brokerEntryMetadataInterceptors=org.apache.pulsar.common.intercept.AppendIndexMetadataInterceptor,\
     org.apache.pulsar.common.intercept.AppendBrokerTimestampMetadataInterceptor",
    "exposingBrokerEntryMetadataToClientEnabled=true",
];

fn admin(broker: &Broker, method: &str, path: &str, body: &str) -> Value {
    let path = format!("/admin/v2/persistent/public/default/{path}");
    let response = call(&broker.web, method, &path, body).unwrap();
    match response.status {
        200 => response.body.parse().unwrap(),
        status => status.into(),
    }
}

/// Publishes one entry to `t`.
fn send(broker: &Broker, messages: u32) -> MessageId {
    let mut id = None;
    block_on(async {
        let client = Client::connect(&broker.url).await.unwrap();
        let producer = client.producer("t").batching(batches(messages)).create();
        id = publish(&producer.await.unwrap(), 0..messages).await.pop();
    });
    id.unwrap()
}

/// The indexes in the first entries of `t`, for a client that does or does not ask for them.
pub fn indexes(broker: &Broker, asks: bool, count: usize) -> Vec<Option<u64>> {
    let mut peer = Peer::without_handshake(broker);
    let flags = format!("feature_flags={{supports_broker_entry_metadata={asks}}}");
    peer.expect(
        &format!(r#"CONNECT client_version="t" protocol_version=21 {flags}"#),
        "CONNECTED",
    );
    let reader = r#"subscription="r" subType=Exclusive durable=false initialPosition=Earliest read_compacted=true start_message_id={ledgerId=-1 entryId=-1}"#;
    peer.expect(
        &format!(r#"SUBSCRIBE topic="t" consumer_id=1 request_id=1 {reader}"#),
        "SUCCESS",
    );
    peer.send_text("FLOW consumer_id=1 messagePermits=100");
    let entries = std::iter::from_fn(|| peer.receive_frame()).filter_map(|frame| frame.payload);
    let indexes = entries
        .take(count)
        .map(|it| broker_entry_metadata(&it).index)
        .collect();
    peer.expect("CLOSE_CONSUMER consumer_id=1 request_id=2", "SUCCESS");
    indexes
}

#[test]
fn indexes_continue_through_kills_deletions_and_a_time_without_them() {
    let folder = tempfile::tempdir().unwrap();
    let mut ids = Vec::new();
    for (settings, sizes, signal) in [
        (&[][..], &[1][..], "KILL"),
        (&SETTINGS, &[3, 1], "KILL"),
        (&[], &[1, 1, 1], "KILL"),
        (&SETTINGS, &[2], "TERM"),
    ] {
        let broker = Broker::start(folder.path(), settings);
        admin(&broker, "PUT", "t/subscription/s", "");
        ids.extend(sizes.iter().map(|size| send(&broker, *size)));
        assert_eq!(
            indexes(&broker, true, ids.len())
                .iter()
                .any(Option::is_some),
            !settings.is_empty()
        );
        broker.signal(signal);
    }
    let broker = Broker::start(folder.path(), &SETTINGS);
    assert_eq!(
        indexes(&broker, true, 7),
        [None, Some(2), Some(3), None, None, None, Some(5)]
    );
    assert_eq!(indexes(&broker, false, 7), [None; 7]);
    let find = |broker: &Broker, index: i64| {
        admin(
            broker,
            "GET",
            &format!("t/getMessageIdByIndex?index={index}"),
            "",
        )
    };
    for (index, id) in (0..).zip([1, 1, 1, 2, 6, 6].map(|entry| ids[entry])) {
        let found = find(&broker, index);
        assert!(
            found["ledgerId"] == id.ledger() && found["entryId"] == id.entry(),
            "{index}: {found}"
        );
    }
    assert_eq!([find(&broker, 6), find(&broker, -1)], [404, 404]);
    assert_eq!(admin(&broker, "DELETE", "t/truncate", ""), 204);
    broker.kill();
    let broker = Broker::start(folder.path(), &SETTINGS);
    send(&broker, 1);
    assert_eq!(indexes(&broker, true, 1), [Some(6)]);
    assert_eq!(find(&broker, 5)["ledgerId"], -1);
}

#[test]
fn a_compacted_batch_keeps_its_index_and_the_broker_clock_dates_a_message() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &SETTINGS);
    block_on(async {
        let client = Client::connect(&broker.url).await.unwrap();
        let producer = client
            .producer("t")
            .batching(batches(3).map(|it| it.by_key(false)))
            .create()
            .await
            .unwrap();
        for key in ["a", "b", "a"] {
            drop(producer.message("v").key(key).enqueue().await.unwrap());
        }
        producer.flush().await.unwrap();
        admin(&broker, "PUT", "t/compaction", "");
        eventually(|| admin(&broker, "GET", "t/compaction", "")["status"] == "SUCCESS").await;
    });
    assert_eq!(indexes(&broker, true, 1), [Some(2)]);
    let mut peer = Peer::connected(&broker);
    peer.expect(
        r#"PRODUCER topic="old" producer_id=1 request_id=1"#,
        "PRODUCER_SUCCESS",
    );
    // It was published one second into 1970.
    let entry =
        hulse_transcript::command::from_hex("0e01624d0a43000000080a0170100018e8076d30").unwrap();
    let send = hulse_pulsar_wire::proto::CommandSend {
        producer_id: Some(1),
        sequence_id: Some(0),
        ..Default::default()
    };
    peer.publish(send, &entry);
    assert!(peer.receive_text().starts_with("SEND_RECEIPT"));
    assert_eq!(
        admin(&broker, "GET", "old/messageid/5000", "")["entryId"],
        0
    );
}

#[test]
fn the_times_of_creation_and_the_last_publish_survive_restarts() {
    let (folder, now) = (tempfile::tempdir().unwrap(), || {
        UNIX_EPOCH.elapsed().unwrap().as_millis() as u64
    });
    let times = |broker: &Broker, path| {
        let stats = admin(broker, "GET", path, "");
        ["topicCreationTimeStamp", "lastPublishTimeStamp"].map(|name| stats[name].as_u64().unwrap())
    };
    let (mut broker, before) = (Broker::start(folder.path(), &[]), now());
    admin(&broker, "PUT", "t/partitions", "2");
    admin(&broker, "PUT", "t/subscription/s", "");
    let [created, published] = times(&broker, "t/partitioned-stats");
    assert!((before..=now()).contains(&created) && published == 0);
    for signal in ["KILL", "TERM"] {
        let (before, _, after) = (now(), send(&broker, 1), now());
        if signal == "TERM" {
            assert_eq!(admin(&broker, "DELETE", "t/truncate", ""), 204);
        }
        broker.signal(signal);
        broker = Broker::start(folder.path(), &[]);
        let found = times(&broker, "t/partitioned-stats");
        assert!(
            found[0] == created && (before..=after).contains(&found[1]),
            "{signal}: {found:?}"
        );
    }
}
