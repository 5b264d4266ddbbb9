//! What a session changes in an entry for its client's library.

use crate::frames_and_waking::{frame, handle, session};
use bytes::Bytes;
use hulse_pulsar_wire::Message;
use hulse_pulsar_wire::entry::{EntryHeaders, encode_entry};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{CommandConnect, EncryptionKeys, MessageMetadata};

const GO: &str = "Pulsar-Go-v0.19.0";
const PAYLOAD: [u8; 20] = [7; 20];

fn deliver(client_version: &str, entry: &Bytes) -> Bytes {
    let mut session = session();
    let connect = CommandConnect {
        client_version: Some(client_version.to_owned()),
        ..CommandConnect::default()
    };
    handle(&mut session, 0, frame(Cmd::Connect(connect)));
    session.entry_for_delivery(entry.clone())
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
