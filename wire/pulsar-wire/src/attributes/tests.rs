use super::*;
use crate::batch::BatchBuilder;
use crate::proto::{KeyValue, MessageMetadata, SingleMessageMetadata};
use prost::Message;

fn pairs(all: &[(&str, &str)]) -> Vec<KeyValue> {
    let pair = |(key, value): &(&str, &str)| KeyValue {
        key: Some((*key).to_owned()),
        value: Some((*value).to_owned()),
    };
    all.iter().map(pair).collect()
}

fn attributes_of<'a>(view: MetadataView<'a>) -> Vec<Attribute<'a>> {
    view.attributes().map(Result::unwrap).collect()
}

#[test]
fn reads_properties_and_key_of_entry() {
    let metadata = MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(1),
        publish_time: Some(2),
        properties: pairs(&[("region", "eu"), ("kind", "")]),
        partition_key: Some("k".to_owned()),
        ..Default::default()
    };
    let bytes = metadata.encode_to_vec();
    let expected = [
        Attribute::Property("region", "eu"),
        Attribute::Property("kind", ""),
        Attribute::Key("k"),
    ];
    assert_eq!(attributes_of(MetadataView::from_entry(&bytes)), expected);
}

fn batch() -> bytes::Bytes {
    let mut batch = BatchBuilder::new();
    for (key, payload) in [("a", "one"), ("b", "")] {
        let metadata = SingleMessageMetadata {
            properties: pairs(&[("of", key)]),
            partition_key: Some(key.to_owned()),
            ..Default::default()
        };
        batch.push(metadata, payload.as_bytes());
    }
    batch.finish()
}

#[test]
fn reads_attributes_of_each_batch_message() {
    let batch = batch();
    let all: Vec<Vec<Attribute<'_>>> = batch_metadata(&batch)
        .map(|one| attributes_of(one.unwrap()))
        .collect();
    let of = |key| vec![Attribute::Property("of", key), Attribute::Key(key)];
    assert_eq!(all, [of("a"), of("b")]);
}

#[test]
fn truncated_batch_ends_with_none() {
    let batch = batch();
    for length in 1..batch.len() {
        let all: Vec<bool> = batch_metadata(&batch[..length])
            .map(|one| one.is_some())
            .collect();
        let cut_between = all == [true];
        assert!(
            cut_between || all.last() == Some(&false),
            "{length}: {all:?}"
        );
    }
    assert_eq!(batch_metadata(&[]).count(), 0);
}
