//! What a session changes in an entry for its client's library.

use crate::frames_and_waking::{frame, handle, session};
use bytes::Bytes;
use hulse_events::{Delivery, SessionEvent, ToTopic, TopicCommand};
use hulse_model::Position;
use hulse_pulsar_wire::Message;
use hulse_pulsar_wire::entry::{EntryHeaders, encode_entry};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{CommandConnect, CommandSubscribe, EncryptionKeys, MessageMetadata};
use hulse_session::{Session, SessionEffect, SessionInput};

const GO: &str = "Pulsar-Go-v0.19.0";
const PAYLOAD: [u8; 20] = [7; 20];

pub(crate) fn connected(client_version: &str) -> Session {
    let mut session = session();
    let connect = CommandConnect {
        client_version: Some(client_version.to_owned()),
        ..CommandConnect::default()
    };
    handle(&mut session, 0, frame(Cmd::Connect(connect)));
    session
}

fn deliver(client_version: &str, entry: &Bytes) -> Bytes {
    connected(client_version).entry_for_delivery(entry.clone(), None)
}

fn plain() -> MessageMetadata {
    MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(1),
        ..MessageMetadata::default()
    }
}

fn chunk(id: i32) -> MessageMetadata {
    MessageMetadata {
        uuid: Some("p-0".to_owned()),
        chunk_id: Some(id),
        num_chunks_from_msg: Some(2),
        total_chunk_msg_size: Some(40),
        ..plain()
    }
}

#[test]
fn go_gets_the_size_of_a_message_that_it_must_join_or_decrypt() {
    let encrypted = MessageMetadata {
        encryption_keys: vec![EncryptionKeys {
            key: Some("k".to_owned()),
            value: Some(Default::default()),
            ..EncryptionKeys::default()
        }],
        ..plain()
    };
    for (mut metadata, size) in [(chunk(1), 40), (encrypted, 4)] {
        let delivered = deliver(GO, &encode_entry(&metadata, &PAYLOAD));
        let headers = EntryHeaders::parse(&delivered).unwrap();
        headers.verify_checksum().unwrap();
        metadata.uncompressed_size = Some(size);
        assert_eq!(MessageMetadata::decode(headers.metadata), Ok(metadata));
        assert_eq!(headers.payload, PAYLOAD);
    }
}

#[test]
fn go_gets_an_empty_message_with_a_property() {
    let tombstone = encode_entry(&plain(), &[]);
    let delivered = deliver(GO, &tombstone);
    let headers = EntryHeaders::parse(&delivered).unwrap();
    headers.verify_checksum().unwrap();
    let metadata = MessageMetadata::decode(headers.metadata).unwrap();
    assert_eq!(metadata.properties.len(), 1);
    assert_eq!(deliver(GO, &delivered), delivered);
    assert_eq!(deliver("Pulsar-Java-v4.0.8", &tombstone), tombstone);
}

#[test]
fn other_entries_and_other_clients_keep_the_stored_bytes() {
    let last_chunk = encode_entry(&chunk(1), &PAYLOAD);
    for (client_version, entry) in [
        (GO, encode_entry(&plain(), &PAYLOAD)),
        (GO, encode_entry(&chunk(0), &PAYLOAD)),
        // The client must still find that it is damaged.
        (GO, last_chunk.slice(..last_chunk.len() - 1)),
        ("Pulsar-Java-v4.0.8", last_chunk),
    ] {
        assert_eq!(deliver(client_version, &entry), entry);
    }
}

pub(crate) fn subscribed(client_version: &str, topic: &str) -> Session {
    let mut session = connected(client_version);
    let subscribe = CommandSubscribe {
        topic: Some(topic.to_owned()),
        subscription: Some("s".to_owned()),
        ..CommandSubscribe::default()
    };
    for effect in handle(&mut session, 0, frame(Cmd::Subscribe(subscribe))) {
        if let SessionEffect::Command(ToTopic {
            command: TopicCommand::AddConsumer(add),
            ..
        }) = effect
        {
            let event = SessionEvent::Subscribed {
                request_id: add.request_id,
                consumer_id: 0,
            };
            handle(&mut session, 0, SessionInput::Event(event));
        }
    }
    session
}

fn delivered_uuid(session: &mut Session, millis: u64, chunk_id: i32) -> String {
    let stored = encode_entry(&chunk(chunk_id), &PAYLOAD);
    let delivery = Delivery {
        position: Position::new(1, chunk_id.into()),
        redelivery_count: 0,
        ack_set: None,
        permits: 1,
        epoch: None,
        entry: stored.clone(),
    };
    let event = SessionEvent::Deliver {
        consumer_id: 0,
        deliveries: vec![delivery],
    };
    let effects = handle(session, millis, SessionInput::Event(event));
    let [SessionEffect::SendFrame(sent), ..] = &effects[..] else {
        panic!("{effects:?}")
    };
    let reloaded = session.entry_for_delivery(stored, sent.token.chunked_delivery());
    assert_eq!(sent.payload.as_ref(), Some(&reloaded));
    let headers = EntryHeaders::parse(&reloaded).unwrap();
    MessageMetadata::decode(headers.metadata)
        .unwrap()
        .uuid
        .unwrap()
}

#[test]
fn cpp_gets_each_delivery_of_a_chunked_message_under_a_new_uuid() {
    let cpp = "Pulsar-CPP-v4.2.0";
    let mut session = subscribed(cpp, "t");
    let [half, first, last] = [0, 0, 1].map(|id| delivered_uuid(&mut session, 5, id));
    assert_ne!(half, first);
    assert_eq!(first, last);
    assert_ne!(delivered_uuid(&mut subscribed(cpp, "t"), 6, 0), half);

    // Non-persistent topics interleave their messages.
    for (client_version, topic) in [(GO, "t"), (cpp, "non-persistent://public/default/t")] {
        assert_eq!(
            delivered_uuid(&mut subscribed(client_version, topic), 5, 0),
            "p-0"
        );
    }
}
