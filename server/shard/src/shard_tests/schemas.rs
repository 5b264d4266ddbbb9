//! A topic's schemas go with it, and only with it.

use super::House;
use bytes::Bytes;
use hulse_events::{SchemaAsk, SchemaText, SessionLetter, TopicLetter};

impl House {
    fn ask_schema(&mut self, ask: SchemaAsk) -> Option<i64> {
        let request_id = 7;
        let said = self.tell(TopicLetter::Schema { request_id, ask });
        let [SessionLetter::Schema { result, .. }] = &said[..] else {
            panic!("{said:?}")
        };
        result.as_ref().unwrap().as_ref().map(|found| found.version)
    }

    /// Whether the schema of a topic is there after its deletion.
    fn kept_after_deletion(refuses_writes: bool) -> bool {
        let mut house = House::new();
        house.producer();
        house.publish(0);
        let schema = SchemaText {
            kind: 1,
            data: Bytes::new(),
            properties: Vec::new(),
        };
        let may_register = true;
        let put = SchemaAsk::Put {
            schema,
            may_register,
        };
        assert_eq!(house.ask_schema(put), Some(0));
        house.refuses_writes = refuses_writes;
        house.tell(TopicLetter::DeleteTopic {
            request_id: 8,
            force: true,
        });
        house.pass(600_000);
        house.refuses_writes = false;
        let newest = SchemaAsk::Get { version: None };
        house.ask_schema(newest).is_some()
    }
}

#[test]
fn schemas_go_with_their_topic() {
    assert!(!House::kept_after_deletion(false));
}

#[test]
fn a_deletion_that_fails_leaves_the_schemas() {
    assert!(House::kept_after_deletion(true));
}
