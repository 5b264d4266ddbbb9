//! Properties of a topic, kept with the list of its ledgers.

use crate::support::fixture::Fixture;
use crate::support::{Faults, OwnerId};
use bytes::Bytes;
use hulse_events::{LogError, LogReply, LogRequest};
use hulse_managed_ledger::Settings;

fn opened(fixture: &mut Fixture) -> OwnerId {
    let owner = fixture.open();
    fixture.settle();
    fixture.take_replies();
    owner
}

fn set(fixture: &mut Fixture, owner: OwnerId, op_id: u64, key: &str, value: &str) {
    let changes = vec![(key.to_owned(), Some(value.to_owned()))];
    fixture.send(owner, LogRequest::SetProperties { op_id, changes });
}

fn set_ok(op_id: u64) -> LogReply {
    let result = Ok(());
    LogReply::PropertiesSet { op_id, result }
}

fn stored(fixture: &Fixture) -> Vec<(String, String)> {
    fixture
        .stored_list()
        .map(|list| list.properties)
        .unwrap_or_default()
}

fn pair(key: &str, value: &str) -> (String, String) {
    (key.to_owned(), value.to_owned())
}

#[test]
fn a_property_is_confirmed_only_once_stored() {
    let mut fixture = Fixture::new(1, Settings::default());
    let owner = opened(&mut fixture);
    set(&mut fixture, owner, 1, "epoch", "0");
    assert_eq!(fixture.take_replies(), []);
    assert_eq!(stored(&fixture), []);
    fixture.settle();
    assert_eq!(fixture.take_replies(), [(owner, set_ok(1))]);
    assert_eq!(stored(&fixture), [pair("epoch", "0")]);
}

#[test]
fn changes_during_a_write_are_batched_in_order() {
    let mut fixture = Fixture::new(1, Settings::default());
    let owner = opened(&mut fixture);
    for op_id in 1..4 {
        set(&mut fixture, owner, op_id, "epoch", &op_id.to_string());
    }
    set(&mut fixture, owner, 4, "other", "x");
    fixture.send(
        owner,
        LogRequest::Append {
            op_id: 5,
            messages: 1,
            deliver_at_ms: None,
            body: Bytes::from_static(b"m"),
        },
    );
    fixture.step();
    assert_eq!(fixture.take_replies(), [(owner, set_ok(1))]);
    assert_eq!(stored(&fixture), [pair("epoch", "1")]);
    fixture.settle();
    let replies = fixture.take_replies();
    let set: Vec<_> = replies
        .iter()
        .filter(|(_, reply)| matches!(reply, LogReply::PropertiesSet { .. }))
        .collect();
    assert_eq!(
        set,
        [2, 3, 4]
            .map(|n| (owner, set_ok(n)))
            .iter()
            .collect::<Vec<_>>()
    );
    assert_eq!(replies.len(), 4, "the entry is stored, too: {replies:?}");
    assert_eq!(stored(&fixture), [pair("epoch", "3"), pair("other", "x")]);
}

#[test]
fn closing_finishes_pending_changes_and_rejects_new_ones() {
    let mut fixture = Fixture::new(1, Settings::default());
    let owner = opened(&mut fixture);
    set(&mut fixture, owner, 1, "epoch", "0");
    set(&mut fixture, owner, 2, "epoch", "1");
    fixture.send(owner, LogRequest::Close);
    set(&mut fixture, owner, 3, "epoch", "2");
    fixture.settle();
    let replies = fixture.take_replies();
    assert!(matches!(
        &replies[0].1,
        LogReply::PropertiesSet {
            op_id: 3,
            result: Err(_)
        }
    ));
    assert_eq!(
        &replies[1..],
        [set_ok(1), set_ok(2), LogReply::Closed { due: None }].map(|reply| (owner, reply))
    );
    assert_eq!(stored(&fixture), [pair("epoch", "1")]);
}

#[test]
fn a_fenced_owner_cannot_set_properties() {
    let mut fixture = Fixture::new(1, Settings::default());
    let first = opened(&mut fixture);
    let second = opened(&mut fixture);
    set(&mut fixture, first, 1, "epoch", "7");
    fixture.settle();
    let replies = fixture.take_replies();
    assert!(matches!(
        &replies[0].1,
        LogReply::PropertiesSet {
            op_id: 1,
            result: Err(LogError::Fenced(_))
        }
    ));
    assert!(matches!(&replies[1].1, LogReply::Lost { .. }));
    assert_eq!(stored(&fixture), []);
    set(&mut fixture, second, 2, "epoch", "8");
    fixture.settle();
    assert_eq!(fixture.take_replies(), [(second, set_ok(2))]);
}

#[test]
fn a_timed_out_write_is_read_back() {
    for happened in [true, false] {
        let mut fixture = Fixture::new(1, Settings::default());
        let owner = opened(&mut fixture);
        fixture.storage.next_put_timeout = Some(happened);
        set(&mut fixture, owner, 1, "epoch", "0");
        fixture.settle();
        assert_eq!(fixture.take_replies(), [(owner, set_ok(1))]);
        assert_eq!(stored(&fixture), [pair("epoch", "0")]);
    }
}

#[test]
fn a_failed_change_is_stored_when_storage_recovers() {
    let mut fixture = Fixture::new(1, Settings::default());
    let owner = opened(&mut fixture);
    fixture.storage.faults = Faults {
        errors: 1000,
        ..Faults::default()
    };
    set(&mut fixture, owner, 1, "epoch", "0");
    set(&mut fixture, owner, 2, "epoch", "1");
    fixture.settle();
    let replies = fixture.take_replies();
    assert_eq!(replies.len(), 2, "{replies:?}");
    for (_, reply) in replies {
        assert!(
            matches!(reply, LogReply::PropertiesSet { result: Err(_), .. }),
            "{reply:?}"
        );
    }
    fixture.storage.faults = Faults::default();
    fixture.advance_time(60_000);
    fixture.settle();
    assert_eq!(fixture.take_replies(), []);
    assert_eq!(stored(&fixture), [pair("epoch", "1")]);
}

#[test]
fn reserved_properties_are_rejected() {
    let mut fixture = Fixture::new(1, Settings::default());
    let owner = opened(&mut fixture);
    for (op_id, key) in [(1, "hulse.deleting"), (2, "hulse.buckets")] {
        set(&mut fixture, owner, op_id, key, "1:0");
        let error = LogError::Io(format!("property {key} is reserved"));
        let result = Err(error);
        let reply = LogReply::PropertiesSet { op_id, result };
        assert_eq!(fixture.take_replies(), [(owner, reply)]);
    }
    fixture.settle();
    assert_eq!(stored(&fixture), []);
}

/// The dead-letter property has the same prefix as the reserved ones.
#[test]
fn other_hulse_properties_are_returned_on_open() {
    let mut fixture = Fixture::new(1, Settings::default());
    let owner = opened(&mut fixture);
    set(&mut fixture, owner, 1, "hulse.dead-letters", "true");
    fixture.settle();
    assert_eq!(fixture.take_replies(), [(owner, set_ok(1))]);
    fixture.open();
    fixture.settle();
    let reported = fixture
        .take_replies()
        .into_iter()
        .find_map(|(_, reply)| match reply {
            LogReply::Opened(log) => Some(log.properties),
            _ => None,
        });
    assert_eq!(reported, Some(vec![pair("hulse.dead-letters", "true")]));
}
