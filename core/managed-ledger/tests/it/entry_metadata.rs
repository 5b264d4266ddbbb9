//! The message index, also after a crash when the entry that has it cannot be read.

use crate::support::OwnerId;
use crate::support::fixture::Fixture;
use bytes::Bytes;
use hulse_events::{LogReply, LogRequest};
use hulse_managed_ledger::Settings;
use hulse_pulsar_wire::entry::broker_entry_metadata;

/// Opens the log, appends three messages and crashes. Returns the index of the last, if the log opened.
fn append_and_crash(fixture: &mut Fixture) -> Option<u64> {
    fixture.take_replies();
    let owner = fixture.open();
    fixture.settle();
    let is_open = matches!(fixture.take_replies()[..], [(_, LogReply::Opened { .. })]);
    let index = is_open.then(|| append(fixture, owner, 3));
    fixture.crash(owner);
    index
}

fn append(fixture: &mut Fixture, owner: OwnerId, messages: u32) -> u64 {
    // An entry with empty metadata.
    let (now, mut body) = (fixture.now(), Bytes::from_static(&[0; 4]));
    let log = fixture.owners.get_mut(&owner).unwrap();
    log.add_entry_metadata(now, &mut body, messages);
    let index = broker_entry_metadata(&body).index.unwrap();
    fixture.send(
        owner,
        LogRequest::Append {
            op_id: 0,
            messages,
            deliver_at_ms: None,
            body,
        },
    );
    fixture.settle();
    index
}

fn crashed() -> Fixture {
    let mut settings = Settings::default();
    settings.entry_metadata.has_index = true;
    let mut fixture = Fixture::new(1, settings);
    assert_eq!(append_and_crash(&mut fixture), Some(2));
    fixture
}

#[test]
fn a_failed_read_leaves_no_gap_in_the_indexes() {
    let mut fixture = crashed();
    fixture.storage.unreadable.push(1);
    assert_eq!(append_and_crash(&mut fixture), None);
    fixture.storage.unreadable.clear();
    assert_eq!(append_and_crash(&mut fixture), Some(5));
}

#[test]
fn no_index_is_reused_after_a_damaged_entry() {
    let mut fixture = crashed();
    fixture.storage.damaged.push(1);
    assert!(append_and_crash(&mut fixture) >= Some(5));
}

#[test]
fn an_auxiliary_entry_takes_an_index_and_is_counted_in_the_ledger_list() {
    let mut fixture = crashed();
    let owner = fixture.open();
    fixture.settle();
    assert_eq!(
        [0, 0, 2].map(|messages| append(&mut fixture, owner, messages)),
        [3, 4, 6]
    );
    fixture.send(owner, LogRequest::Close);
    fixture.settle();
    fixture.take_replies();
    fixture.open();
    fixture.settle();
    let [(_, LogReply::Opened(log))] = &fixture.take_replies()[..] else {
        panic!("the log has not opened");
    };
    let messages = &log.messages;
    assert_eq!(
        (messages[0].messages, messages[0].auxiliary_entries),
        (4, 2)
    );
}
