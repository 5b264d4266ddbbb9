//! Which copy of an offloaded ledger is read.

use super::{Fixture, requested_read, stored, uncached};
use crate::Effect;
use bytes::Bytes;
use hulse_events::{LogReply, LogRequest};
use hulse_ledger_store::{Entry, LedgerError, LedgerReply};
use hulse_managed_ledger::formats::ledger_list::{LedgerList, ListedLedger};
use hulse_managed_ledger::offload::{
    Driver, Location, OffloadError, OffloadReply, OffloadRequest, OffloadSettings, OffloadedCopy,
};
use hulse_metadata_store::{MetadataReply, MetadataRequest, Stat};
use hulse_model::{Now, WallTime};

/// A log whose ledger 5 has two entries and is offloaded, and that may skip missing entries.
fn offloaded(is_local_deleted: bool, reads_local_first: bool) -> Fixture {
    let mut settings = uncached();
    settings.managed_ledger.skip_missing_entries = true;
    settings.managed_ledger.offload = From::from(OffloadSettings {
        reads_local_first,
        ..OffloadSettings::default()
    });
    let mut listed = ListedLedger::open(5);
    listed.entries = 2;
    listed.copy = Some(Box::new(OffloadedCopy {
        id: (1, 2),
        location: Location {
            driver: Driver::Directory,
            bucket: String::new(),
            region: String::new(),
            endpoint: None,
            broker_endpoint: None,
            is_written_as_broker: false,
        },
        is_complete: true,
        is_local_deleted,
        timestamp_ms: 0,
    }));
    let list = LedgerList {
        ledgers: vec![listed],
        ..LedgerList::default()
    };
    let stat = Stat::created(WallTime(0), false);
    let mut fixture = Fixture::new(settings);
    fixture.send(LogRequest::Open { create: false });
    while let Some(Effect::Metadata(request)) = fixture.effects.pop() {
        let (op_id, path) = (request.op_id(), request.path().to_owned());
        let reply = match request {
            MetadataRequest::Get { .. } => MetadataReply::Got {
                op_id,
                path,
                result: Ok(Some((list.encode(), stat))),
            },
            MetadataRequest::Children { .. } => MetadataReply::Children {
                op_id,
                path,
                result: Ok(Vec::new()),
            },
            _ => MetadataReply::Put {
                op_id,
                result: Ok((path, stat)),
            },
        };
        (fixture.logs).handle_metadata(Now::at_millis(9), reply, &mut fixture.effects);
    }
    fixture
}

fn entries() -> Vec<Entry> {
    let (entry, body) = (0, Bytes::from_static(b"m0"));
    vec![Entry { entry, body }]
}

/// Answers the read from the object store that `effects` must hold.
fn from_objects(fixture: &mut Fixture, effects: &[Effect], succeeds: bool) -> Vec<Effect> {
    let [Effect::Offload(OffloadRequest::Read { op_id, .. })] = effects[..] else {
        panic!("one read of the objects: {effects:?}");
    };
    let result = match succeeds {
        true => Ok(entries()),
        false => Err(OffloadError::Damaged("a wrong checksum".to_owned())),
    };
    let (reply, mut effects) = (OffloadReply::Read { op_id, result }, Vec::new());
    (fixture.logs).handle_offload(Now::at_millis(9), reply, &mut effects);
    effects
}

/// Answers the read from the ledger store that `effects` must hold.
fn from_ledger(fixture: &mut Fixture, effects: &[Effect], succeeds: bool) -> Vec<Effect> {
    fixture.ledger(LedgerReply::Read {
        op_id: requested_read(effects).0,
        ledger: 5,
        first: 0,
        result: succeeds.then(entries).ok_or(LedgerError::NoSuchLedger(5)),
    })
}

/// The error of the read that `effects` end, if it failed. Otherwise it must have the first entry.
fn failure(effects: &[Effect]) -> Option<String> {
    let [
        Effect::Reply(
            _,
            LogReply::Read {
                result, damaged, ..
            },
        ),
    ] = effects
    else {
        panic!("one reply: {effects:?}");
    };
    assert!(damaged.is_empty());
    assert!(result.is_err() || *result == Ok(vec![stored(0)]));
    result.as_ref().err().map(ToString::to_string)
}

#[test]
fn a_damaged_object_fails_the_read_and_is_not_skipped() {
    let mut fixture = offloaded(true, true);
    let effects = fixture.read(0, 1);
    let error = failure(&from_objects(&mut fixture, &effects, false)).unwrap();
    assert!(
        error.ends_with("offloaded ledger 5: a wrong checksum"),
        "{error}"
    );
    let effects = fixture.read(0, 1);
    assert_eq!(failure(&from_objects(&mut fixture, &effects, true)), None);
}

#[test]
fn the_local_copy_takes_over_from_a_failing_object_store() {
    let mut fixture = offloaded(false, false);
    let effects = fixture.read(0, 1);
    let effects = from_objects(&mut fixture, &effects, false);
    assert_eq!(failure(&from_ledger(&mut fixture, &effects, true)), None);
    let effects = fixture.read(0, 1);
    assert_eq!(failure(&from_ledger(&mut fixture, &effects, true)), None);
}

#[test]
fn the_objects_take_over_from_a_missing_local_copy() {
    let mut fixture = offloaded(false, true);
    for succeeds in [true, false] {
        let effects = fixture.read(0, 1);
        let effects = from_ledger(&mut fixture, &effects, false);
        let effects = from_objects(&mut fixture, &effects, succeeds);
        assert_eq!(failure(&effects).is_none(), succeeds);
    }
}

#[test]
fn entries_are_not_skipped_when_both_copies_fail() {
    let mut fixture = offloaded(false, false);
    let effects = fixture.read(0, 1);
    let effects = from_objects(&mut fixture, &effects, false);
    assert!(failure(&from_ledger(&mut fixture, &effects, false)).is_some());
}
