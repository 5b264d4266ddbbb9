use super::*;
use crate::proto::{KeyValue, MessageMetadata};
use prost::Message;

#[test]
fn replicator_names_of_old_and_new_brokers_name_the_source() {
    assert_eq!(source_cluster("pulsar.repl.east-->west"), Some("east"));
    assert_eq!(source_cluster("pulsar.repl.east"), Some("east"));
    assert_eq!(source_cluster("pulsar.replay"), None);
}

#[test]
fn the_last_valid_source_position_counts() {
    let property = |(key, value): (&str, &str)| KeyValue {
        key: Some(key.into()),
        value: Some(value.into()),
    };
    let properties = [
        (SOURCE_POSITION_PROPERTY, "1:2"),
        (SOURCE_POSITION_PROPERTY, "3:4"),
        (SOURCE_POSITION_PROPERTY, "5"),
        ("other", "6:7"),
    ];
    let metadata = MessageMetadata {
        properties: properties.map(property).into(),
        replicated_from: Some("east".to_owned()),
        ..MessageMetadata::default()
    };
    let encoded = metadata.encode_to_vec();
    let found = origin(&encoded);
    assert_eq!(
        (found.cluster, found.position),
        (Some("east"), Some((3, 4)))
    );
}

#[test]
fn a_stamp_and_the_origin_of_a_dead_letter_leave_each_other_alone() {
    use crate::dead_letter::{self, UserFields, encode_entry};
    let metadata = MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(1),
        publish_time: Some(1),
        ..MessageMetadata::default()
    };
    let origin = dead_letter::Origin {
        attempts: 3,
        ..dead_letter::Origin::default()
    };
    let stamped = |origin| {
        let entry = encode_entry(&metadata, UserFields::default(), origin, b"m");
        with_stamp(&entry, b"stamp").unwrap()
    };
    let metadata_of = |entry: &[u8]| EntryHeaders::parse(entry).unwrap().metadata.to_vec();

    let ordinary = metadata_of(&stamped(None));
    assert!(!crate::peek::peek(&ordinary).unwrap().has_origin);

    let dead_letter = stamped(Some(&origin));
    let found = dead_letter::Origin::of(&metadata_of(&dead_letter));
    assert_eq!(found.as_ref(), Some(&origin));

    // A broker does this to what a link sends under an ordinary role.
    let distrusted = dead_letter::Origin::remove(&dead_letter).unwrap();
    assert_eq!(stamp(&metadata_of(&distrusted)), Some(&b"stamp"[..]));
}
