//! Schemas are deleted only if their topic's deletion succeeds.

use super::Fixture;
use bytes::Bytes;
use hulse_events::{SchemaData, SchemaPurpose, SchemaRequest, SessionEvent, TopicCommand};

impl Fixture {
    fn request_schema(&mut self, request: SchemaRequest) -> Option<i64> {
        let request_id = 7;
        let events = self.send(TopicCommand::Schema {
            request_id,
            request,
        });
        let [SessionEvent::Schema { result, .. }] = &events[..] else {
            panic!("{events:?}")
        };
        result.as_ref().unwrap().as_ref().map(|found| found.version)
    }

    /// Whether the schema still exists after an attempt to delete the topic.
    fn kept_after_deletion(rejects_writes: bool) -> bool {
        let mut fixture = Fixture::new();
        fixture.producer();
        fixture.publish(0);
        let schema = SchemaData {
            kind: 1,
            data: Bytes::new(),
            properties: Vec::new(),
        };
        let put = SchemaRequest::Check {
            schema,
            purpose: SchemaPurpose::Register,
            strategy: None,
        };
        assert_eq!(fixture.request_schema(put), Some(0));
        fixture.stores.rejects_writes = rejects_writes;
        fixture.send(TopicCommand::DeleteTopic {
            request_id: 8,
            force: true,
        });
        fixture.advance(600_000);
        fixture.stores.rejects_writes = false;
        let newest = SchemaRequest::Get { version: None };
        fixture.request_schema(newest).is_some()
    }
}

#[test]
fn schemas_are_deleted_with_their_topic() {
    assert!(!Fixture::kept_after_deletion(false));
}

#[test]
fn a_deletion_that_fails_leaves_the_schemas() {
    assert!(Fixture::kept_after_deletion(true));
}
