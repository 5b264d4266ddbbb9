//! Rules that matter when the stores are shared with other brokers.

use crate::support::fixture::Fixture;
use crate::support::{Faults, OwnerId};
use bytes::Bytes;
use hulse_events::{LogError, LogReply, LogRequest};
use hulse_managed_ledger::Settings;
use hulse_managed_ledger::formats::label::Label;
use hulse_model::Position;
use std::time::Duration;

const LIST_BYTES_MAX: usize = 2048;

fn clustered() -> Settings {
    Settings {
        is_clustered: true,
        ledger_entries_max: 1,
        rollover_age_min: Duration::ZERO,
        list_bytes_max: LIST_BYTES_MAX,
        ..Settings::default()
    }
}

fn request(fixture: &mut Fixture, owner: OwnerId, request: LogRequest) -> Vec<LogReply> {
    fixture.take_replies();
    fixture.send(owner, request);
    fixture.settle();
    let replies = fixture.take_replies().into_iter();
    replies.map(|(_, reply)| reply).collect()
}

fn open(fixture: &mut Fixture) -> OwnerId {
    let owner = fixture.open();
    fixture.settle();
    owner
}

fn entry() -> LogRequest {
    LogRequest::Append {
        op_id: 1,
        messages: 1,
        deliver_at_ms: None,
        body: Bytes::from_static(b"m"),
    }
}

fn append(fixture: &mut Fixture, owner: OwnerId) -> Result<Position, LogError> {
    match &request(fixture, owner, entry())[..] {
        [LogReply::Stored { position, .. }] => Ok(*position),
        [LogReply::NotStored { error, .. }] => Err(error.clone()),
        other => panic!("{other:?}"),
    }
}

fn trim_all(fixture: &mut Fixture, owner: OwnerId) {
    let trim = LogRequest::TrimNow {
        op_id: 2,
        up_to: Position::LATEST,
        ignore_retention: true,
        include_open_ledger: true,
    };
    request(fixture, owner, trim);
}

/// A cursor would count an entry at a lower position as acknowledged.
#[test]
fn positions_never_go_backwards_after_all_ledgers_are_trimmed() {
    for reopens in [false, true] {
        let mut fixture = Fixture::new(1, Settings::default());
        fixture.storage.next_ledger = 1000;
        let mut owner = open(&mut fixture);
        let trimmed = append(&mut fixture, owner).unwrap();
        trim_all(&mut fixture, owner);
        assert_eq!(fixture.stored_list().unwrap().ledgers, []);
        if reopens {
            fixture.crash(owner);
            owner = open(&mut fixture);
        }
        fixture.storage.next_ledger = 5;
        let error = append(&mut fixture, owner).unwrap_err();
        assert!(
            error.to_string().contains("not greater than 1001"),
            "{error}"
        );
        fixture.storage.next_ledger = 2000;
        assert!(append(&mut fixture, owner).unwrap() > trimmed);
    }
}

#[test]
fn ledgers_grow_as_the_list_fills() {
    let mut fixture = Fixture::new(1, clustered());
    let owner = open(&mut fixture);
    for _ in 0..1000 {
        append(&mut fixture, owner).unwrap();
    }
    let list = fixture.stored_list().unwrap();
    assert_eq!(list.ledgers[0].entries, 1);
    assert!(list.encode().len() < LIST_BYTES_MAX * 3 / 4);
    assert_eq!(fixture.entries(owner).len(), 1000);
}

#[test]
fn a_full_list_takes_no_more_ledgers_until_it_is_trimmed() {
    let mut fixture = Fixture::new(1, clustered());
    let mut count = 0;
    let (owner, error) = loop {
        let owner = open(&mut fixture);
        match append(&mut fixture, owner) {
            Ok(_) => count += 1,
            Err(error) => break (owner, error),
        }
        request(&mut fixture, owner, LogRequest::Close);
        assert!(fixture.stored_list().unwrap().encode().len() < LIST_BYTES_MAX + 100);
    };
    assert!(
        matches!(&error, LogError::Full(text) if text.contains("ledger list")),
        "{error}"
    );
    assert_eq!(fixture.entries(owner).len(), count);
    let changes = vec![("key".to_owned(), Some("v".repeat(100_000)))];
    let replies = request(
        &mut fixture,
        owner,
        LogRequest::SetProperties { op_id: 3, changes },
    );
    assert!(matches!(
        replies[..],
        [LogReply::PropertiesSet {
            result: Err(LogError::Full(_)),
            ..
        }]
    ));
    trim_all(&mut fixture, owner);
    append(&mut fixture, owner).unwrap();
}

#[test]
fn a_ledger_is_recovered_after_an_append_with_unknown_outcome() {
    let mut fixture = Fixture::new(1, Settings::default());
    let owner = open(&mut fixture);
    let first = append(&mut fixture, owner).unwrap();
    fixture.storage.faults = Faults {
        timeouts: 1000,
        errors: 0,
    };
    fixture.send(owner, entry());
    fixture.step();
    fixture.storage.faults = Faults::default();
    fixture.settle();
    assert!(fixture.storage.ledgers[&first.ledger].fenced);
    let second = append(&mut fixture, owner).unwrap();
    let entries = fixture.entries(owner).into_iter();
    assert!(entries.map(|(position, _)| position).eq([first, second]));
}

#[test]
fn a_missing_open_ledger_is_dropped_only_if_data_may_be_skipped() {
    for skip_missing_entries in [false, true] {
        let settings = Settings {
            skip_missing_entries,
            is_clustered: true,
            ..Settings::default()
        };
        let mut fixture = Fixture::new(1, settings);
        let owner = open(&mut fixture);
        append(&mut fixture, owner).unwrap();
        fixture.crash(owner);
        fixture.storage.ledgers.clear();
        let owner = open(&mut fixture);
        assert_eq!(fixture.owners[&owner].is_open(), skip_missing_entries);
        assert_eq!(
            fixture.stored_list().unwrap().ledgers.is_empty(),
            skip_missing_entries
        );
    }
}

#[test]
fn a_full_cursor_ledger_stays_in_use_while_no_ledger_can_be_created() {
    let settings = Settings {
        cursor_ledger_entries_max: 1,
        ..clustered()
    };
    let mut fixture = Fixture::new(1, settings);
    let owner = open(&mut fixture);
    let (op_id, name) = (1, || "sub".to_owned());
    let save = |state| LogRequest::SaveCursor {
        op_id,
        name: name(),
        record: hulse_events::log::CursorRecord::Snapshot(Bytes::from_static(state)),
    };
    let snapshot = Bytes::from_static(b"0");
    request(
        &mut fixture,
        owner,
        LogRequest::CreateCursor {
            op_id,
            name: name(),
            snapshot,
        },
    );
    request(&mut fixture, owner, save(b"1"));
    fixture.storage.uncreatable = true;
    let replies = request(&mut fixture, owner, save(b"2"));
    assert!(matches!(
        replies[..],
        [LogReply::CursorSaved { result: Ok(()), .. }]
    ));
    open(&mut fixture);
    let replies = fixture.take_replies();
    assert!(matches!(&replies[..], [(_, LogReply::Opened(log))] if log.cursors[0].snapshot == "2"));
}

/// Timeouts and errors at random, while ledgers are created ahead of each rollover.
#[test]
fn confirmed_entries_survive_faults_during_rollovers() {
    for seed in 0..20 {
        let settings = Settings {
            ledger_entries_max: 3,
            list_bytes_max: 1 << 20,
            ..clustered()
        };
        let mut fixture = Fixture::new(seed, settings);
        let owner = open(&mut fixture);
        fixture.storage.faults = Faults {
            timeouts: 150,
            errors: 100,
        };
        for _ in 0..40 {
            fixture.send(owner, entry());
            for _ in 0..fixture.rng.below(6) {
                fixture.step();
            }
            fixture.advance_time(300);
        }
        fixture.storage.faults = Faults::default();
        for _ in 0..2 {
            fixture.settle();
            fixture.advance_time(2000);
        }
        fixture.send(owner, LogRequest::Close);
        fixture.settle();
        let (mut stored, mut failed) = (Vec::new(), 0);
        for (_, reply) in fixture.take_replies() {
            match reply {
                LogReply::Stored { position, .. } => stored.push(position),
                LogReply::NotStored { .. } => failed += 1,
                LogReply::Lost { error } => panic!("seed {seed}: {error}"),
                _ => {}
            }
        }
        assert_eq!(stored.len() + failed, 40, "seed {seed}");
        let owner = open(&mut fixture);
        let entries = fixture.entries(owner).into_iter();
        assert!(
            entries.map(|(position, _)| position).eq(stored),
            "seed {seed}"
        );
    }
}

#[test]
fn a_fenced_log_deletes_the_cursor_ledger_that_no_node_refers_to() {
    let mut fixture = Fixture::new(1, clustered());
    let owner = open(&mut fixture);
    let create = LogRequest::CreateCursor {
        op_id: 1,
        name: "sub".to_owned(),
        snapshot: Bytes::from_static(b"0"),
    };
    request(&mut fixture, owner, create);
    let save = LogRequest::SaveCursor {
        op_id: 2,
        name: "sub".to_owned(),
        record: hulse_events::log::CursorRecord::Delta(Bytes::from_static(b"1")),
    };
    fixture.send(owner, save);
    fixture.step();
    let (&ledger, created) = fixture.storage.ledgers.iter_mut().next_back().unwrap();
    created.fenced = true;
    fixture.settle();
    assert!(!fixture.owners[&owner].is_open());
    assert_eq!(fixture.storage.deleted, [ledger]);
}

/// A restore would otherwise find the entries that single bookies have, and deliver them twice.
#[test]
fn a_ledger_names_the_empty_ones_before_it() {
    let mut fixture = Fixture::new(1, clustered());
    let owner = open(&mut fixture);
    fixture.storage.unwritable = true;
    append(&mut fixture, owner).unwrap_err();
    append(&mut fixture, owner).unwrap_err();
    let empty = fixture.storage.deleted.clone();
    assert!(empty.len() >= 2, "{empty:?}");
    fixture.storage.unwritable = false;
    fixture.crash(owner);
    let owner = open(&mut fixture);
    let stored = append(&mut fixture, owner).unwrap();
    let birth = &fixture.storage.ledgers[&stored.ledger].birth;
    let label = Label::parse(&format!("managed-ledger t/n/persistent/t, birth {birth}")).unwrap();
    let (named, earlier) = (label.empty_ledgers, label.birth.last_sealed);
    assert!(!named.is_empty() && named.iter().all(|id| empty.contains(id)));
    assert_eq!((named.len(), earlier), (2, None));
}

/// A restore would otherwise take its unconfirmed entries for stored, and drop them when they are resent.
#[test]
fn a_ledger_says_where_the_one_before_it_ends_although_that_is_trimmed() {
    let mut fixture = Fixture::new(1, clustered());
    let owner = open(&mut fixture);
    let trimmed = append(&mut fixture, owner).unwrap();
    fixture.crash(owner);
    let owner = open(&mut fixture);
    trim_all(&mut fixture, owner);
    assert!(fixture.storage.deleted.contains(&trimmed.ledger));
    let stored = append(&mut fixture, owner).unwrap();
    let birth = &fixture.storage.ledgers[&stored.ledger].birth;
    let label = Label::parse(&format!("managed-ledger t/n/persistent/t, birth {birth}")).unwrap();
    assert_eq!(label.birth.last_sealed, Some(trimmed));
}
