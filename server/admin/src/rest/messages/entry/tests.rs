use super::render;
use hulse_events::StoredEntry;
use hulse_model::Position;
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::{KeyValue, MessageMetadata};
use serde_json::{Value, json};

#[test]
fn headers_are_readable_by_java_clients() {
    let metadata = MessageMetadata {
        producer_name: Some("zo\u{eb}".to_owned()),
        partition_key: Some("\u{65e5}".to_owned()),
        ordering_key: Some([0xff, 0xfe, 0xfd, b'f'].as_slice().into()),
        properties: vec![KeyValue {
            key: Some("caf\u{e9}".to_owned()),
            value: Some("\u{1f600}\u{7f}".to_owned()),
        }],
        ..MessageMetadata::default()
    };
    let entry = StoredEntry {
        position: Position {
            ledger: 1,
            entry: 2,
        },
        body: encode_entry(&metadata, b"x"),
    };
    let (response, _) = render(&entry, Default::default()).unwrap();
    let header = |name| response.headers().get(name).unwrap().as_bytes();
    assert_eq!(header("x-pulsar-producer-name"), b"zo\xeb");
    assert_eq!(header("x-pulsar-partition-key"), b"?");
    assert_eq!(header("x-pulsar-base64-ordering-key"), b"//79Zg==");
    let properties = header("x-pulsar-property");
    assert!(properties.is_ascii(), "{properties:?}");
    let read: Value = serde_json::from_slice(properties).unwrap();
    assert_eq!(read, json!({"caf\u{e9}": "\u{1f600}\u{7f}"}));
}
