//! Lookup of a topic's existence and partition count.

use super::fixture::{Fixture, code, text};
use hulse_events::log::TopicExistence;
use hulse_events::{ErrorCode, LogError, LogRequest, SessionEvent, TopicCommand};

fn find(fixture: &mut Fixture, may_create: bool) -> SessionEvent {
    fixture.send(
        1,
        TopicCommand::FindTopic {
            request_id: 5,
            may_create,
        },
    );
    fixture.take_events_for(1).remove(0)
}

fn found(partitions: u32) -> SessionEvent {
    SessionEvent::TopicFound {
        incarnation: 0,
        request_id: 5,
        partitions,
    }
}

#[test]
fn partition_count_is_returned_without_loading_topic() {
    let mut fixture = Fixture::new();
    fixture.log.existence = TopicExistence {
        exists: true,
        namespace_exists: true,
        partitions: Some(3),
        ..TopicExistence::default()
    };
    fixture.auto_complete_log = false;
    fixture.send(
        1,
        TopicCommand::FindTopic {
            request_id: 5,
            may_create: false,
        },
    );
    assert!(matches!(
        fixture.pending_requests()[..],
        [LogRequest::Find { .. }]
    ));
    assert_eq!(fixture.unload_count, 0);
    fixture.complete_all();
    assert_eq!(fixture.take_events_for(1), [found(3)]);
    assert_eq!(fixture.unload_count, 1, "nothing keeps it in memory");
}

#[test]
fn missing_topic_is_found_only_with_auto_creation() {
    let mut fixture = Fixture::new();
    assert_eq!(find(&mut fixture, true), found(0));
    assert_eq!(
        code(&find(&mut fixture, false)),
        Some(ErrorCode::TopicNotFound)
    );
    let mut fixture = Fixture::with(|settings| settings.auto_create_topics = false);
    assert_eq!(
        code(&find(&mut fixture, true)),
        Some(ErrorCode::TopicNotFound)
    );
}

#[test]
fn missing_namespace_gives_topic_not_found() {
    let mut fixture = Fixture::new();
    fixture.log.existence = TopicExistence::default();
    let response = find(&mut fixture, true);
    assert_eq!(code(&response), Some(ErrorCode::TopicNotFound));
    assert!(
        text(&response).starts_with("Namespace not found"),
        "{}",
        text(&response)
    );
    fixture.log.find_error = Some(LogError::NoSuchNamespace("public/default".to_owned()));
    assert_eq!(
        code(&find(&mut fixture, true)),
        Some(ErrorCode::TopicNotFound)
    );
}

#[test]
fn a_failing_store_is_a_metadata_error_since_clients_close_the_connection_on_service_not_ready() {
    let mut fixture = Fixture::new();
    fixture.log.find_error = Some(LogError::Timeout("metadata".to_owned()));
    assert_eq!(
        code(&find(&mut fixture, true)),
        Some(ErrorCode::MetadataError)
    );
}

#[test]
fn a_partition_has_no_partitions() {
    let mut fixture = Fixture::named("persistent://public/default/t-partition-1", |_| {});
    fixture.log.existence = TopicExistence {
        exists: true,
        namespace_exists: true,
        partitions: Some(3),
        ..TopicExistence::default()
    };
    assert_eq!(find(&mut fixture, false), found(0));
}

#[test]
fn pending_lookups_are_bounded() {
    let mut fixture = Fixture::with(|settings| settings.pending_lookups_max = 1);
    fixture.auto_complete_log = false;
    fixture.send(
        1,
        TopicCommand::FindTopic {
            request_id: 5,
            may_create: true,
        },
    );
    fixture.send(
        2,
        TopicCommand::FindTopic {
            request_id: 6,
            may_create: true,
        },
    );
    assert_eq!(
        code(&fixture.take_events_for(2)[0]),
        Some(ErrorCode::TooManyRequests)
    );
}

fn partition(index: u32, count: Option<u32>, auto_create_topics: bool) -> Fixture {
    let name = format!("persistent://public/default/t-partition-{index}");
    let mut fixture = Fixture::named(&name, |settings| {
        settings.auto_create_topics = auto_create_topics;
    });
    fixture.log.existence = TopicExistence {
        partitions: count,
        namespace_exists: true,
        ..TopicExistence::default()
    };
    fixture
}

#[test]
fn partition_is_created_only_within_partition_count() {
    for (index, count, auto_create_topics, is_created) in [
        (2, Some(3), true, true),
        (2, Some(3), false, true),
        (3, Some(3), true, false),
        (0, Some(0), true, false),
        (7, None, true, true),
        (7, None, false, false),
    ] {
        let rejected = (!is_created).then_some(ErrorCode::TopicNotFound);
        let mut fixture = partition(index, count, auto_create_topics);
        assert_eq!(
            code(&find(&mut fixture, true)),
            rejected,
            "{index} of {count:?}"
        );
        fixture.producer(1, 1, Some("a"));
        assert_eq!(
            code(&fixture.take_events()[0].1),
            rejected,
            "{index} of {count:?}"
        );
        assert_eq!(fixture.log.is_open, is_created);
    }
}

#[test]
fn a_non_persistent_partition_needs_its_topic() {
    for (count, is_created) in [(Some(3), true), (Some(2), false), (None, false)] {
        let mut fixture = Fixture::named("non-persistent://public/default/t-partition-2", |_| {});
        fixture.log.existence.partitions = count;
        fixture.producer(1, 1, Some("a"));
        let rejected = (!is_created).then_some(ErrorCode::TopicNotFound);
        assert_eq!(code(&fixture.take_events()[0].1), rejected, "{count:?}");
    }
}

#[test]
fn auto_partitioned_topic_requests_creation() {
    let make = |name: &str| {
        let mut fixture = Fixture::named(name, |settings| settings.auto_partitions = 4);
        find(&mut fixture, true)
    };
    let to_be_created = SessionEvent::TopicNeedsCreation {
        request_id: 5,
        partitions: 4,
    };
    assert_eq!(make("persistent://public/default/t"), to_be_created);
    assert_eq!(make("non-persistent://public/default/t"), to_be_created);
    assert_eq!(make("t-partition-1"), found(0), "a partition has none");
    assert_eq!(make("t-sub-DLQ"), found(0), "clients expect none");
    assert_eq!(make("t-sub-RETRY"), found(0));
}
