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
