//! Policies on producers and their messages: the size limit, encryption and schemas.

use super::fixture::{Fixture, add_producer, code, entry, sized_chunk_entry, sized_entry};
use crate::TopicSettings;
use hulse_events::{AccessMode, AddProducer, ErrorCode, SessionEvent, TopicCommand};
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::{EncryptionKeys, MessageMetadata};
use std::sync::Arc;

const DOMAINS: [&str; 2] = [
    "persistent://public/default/t",
    "non-persistent://public/default/t",
];

fn add(fixture: &mut Fixture, session: u64, change: impl FnOnce(&mut AddProducer)) {
    let mut add = add_producer(1);
    change(&mut add);
    fixture.send(session, TopicCommand::AddProducer(Box::new(add)));
}

/// The error of each response to a publish.
fn errors(fixture: &mut Fixture) -> Vec<Option<ErrorCode>> {
    let events = fixture.take_events().into_iter();
    let errors = events.filter_map(|(_, event)| match event {
        SessionEvent::Stored { .. } => Some(None),
        SessionEvent::NotStored { error, .. } => Some(Some(error.code)),
        _ => None,
    });
    errors.collect()
}

#[test]
fn a_message_above_the_topic_limit_is_rejected_and_the_producer_continues() {
    for name in DOMAINS {
        let max = sized_entry(0, 1, 1000).len();
        let mut fixture = Fixture::named(name, |settings| settings.message_size_max = max);
        fixture.producer(1, 1, None);
        for bytes in [1000, 1001, 10] {
            fixture.publish_entry(1, 1, 0, sized_entry(0, 1, bytes));
        }
        fixture.publish_entry(1, 1, 0, sized_chunk_entry("u", 0, 2, 2000));
        assert_eq!(
            errors(&mut fixture),
            [None, Some(ErrorCode::NotAllowedError), None, None]
        );
        assert_eq!(fixture.topic.stats().entries_in, 3);
    }
}

#[test]
fn required_encryption_rejects_plain_producers_and_messages() {
    let metadata = MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(1),
        encryption_keys: vec![EncryptionKeys {
            key: Some("k".to_owned()),
            value: Some(bytes::Bytes::from_static(b"v")),
            metadata: Vec::new(),
        }],
        ..MessageMetadata::default()
    };
    for name in DOMAINS {
        let mut fixture = Fixture::named(name, |settings| settings.encryption_required = true);
        fixture.producer(1, 1, None);
        assert_eq!(
            code(&fixture.take_events_for(1)[0]),
            Some(ErrorCode::MetadataError)
        );
        add(&mut fixture, 1, |add| add.encrypted = true);
        fixture.publish_entry(1, 1, 0, entry(0, 1));
        fixture.publish_entry(1, 1, 0, encode_entry(&metadata, b"x"));
        assert_eq!(errors(&mut fixture), [Some(ErrorCode::MetadataError), None]);
    }
    let mut fixture = Fixture::with(|settings| settings.producer_encryption_required = true);
    fixture.producer(1, 1, None);
    assert_eq!(
        code(&fixture.take_events_for(1)[0]),
        Some(ErrorCode::MetadataError)
    );
}

#[test]
fn requiring_encryption_closes_connected_and_waiting_plain_producers() {
    let mut fixture = Fixture::new();
    fixture.producer(1, 1, None);
    add(&mut fixture, 2, |add| add.encrypted = true);
    add(&mut fixture, 3, |add| {
        add.access_mode = AccessMode::WaitForExclusive
    });
    fixture.take_events();
    fixture.change_settings(Arc::new(TopicSettings {
        encryption_required: true,
        ..TopicSettings::default()
    }));
    assert_eq!(
        code(&fixture.take_events_for(3)[0]),
        Some(ErrorCode::MetadataError)
    );
    assert_eq!(
        fixture.take_events(),
        [(1, SessionEvent::CloseProducer { producer_id: 1 })]
    );
}

#[test]
fn schema_policies_reach_the_session() {
    let mut fixture = Fixture::with(|settings| {
        settings.schema_validation_enforced = true;
        settings.schema_updates_allowed = false;
    });
    add(&mut fixture, 1, |add| add.is_schema_checked = false);
    fixture.send(
        1,
        TopicCommand::Prepare {
            request_id: 1,
            may_create: true,
        },
    );
    add(&mut fixture, 1, |add| add.is_schema_checked = true);
    let events = fixture.take_events_for(1);
    assert!(
        matches!(
            events[..],
            [
                SessionEvent::SchemaCheckRequired(_),
                SessionEvent::Prepared {
                    schema_updates_disabled: true,
                    ..
                },
                SessionEvent::ProducerReady { .. }
            ]
        ),
        "{events:?}"
    );
}
