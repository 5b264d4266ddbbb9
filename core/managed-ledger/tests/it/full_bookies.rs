//! A cluster's log frees space while no ledger can be created or written.

use crate::support::fixture::Fixture;
use crate::support::{Faults, OwnerId};
use bytes::Bytes;
use hulse_events::log::CursorRecord::{self, Delta, Reset, Snapshot};
use hulse_events::{LogError, LogReply, LogRequest};
use hulse_managed_ledger::Settings;
use hulse_managed_ledger::formats::cursor_node::CursorNode;
use hulse_model::Position;

const APPEND: LogRequest = LogRequest::Append {
    op_id: 1,
    messages: 1,
    deliver_at_ms: None,
    body: Bytes::from_static(b"m"),
};

/// An open log with a cursor in the state `0+1`, which is in a ledger.
struct Log {
    fixture: Fixture,
    owner: OwnerId,
    cursor: &'static str,
}

impl Log {
    fn new(seed: u64) -> Log {
        Log::with_cursor(seed, "sub")
    }

    fn with_cursor(seed: u64, cursor: &'static str) -> Log {
        let settings = Settings {
            is_clustered: true,
            node_cursor_bytes_max: 8,
            ..Settings::default()
        };
        let mut fixture = Fixture::new(seed, settings);
        let owner = fixture.open();
        fixture.settle();
        let mut log = Log {
            fixture,
            owner,
            cursor,
        };
        log.request([LogRequest::CreateCursor {
            op_id: 1,
            name: cursor.to_owned(),
            snapshot: "0".into(),
        }]);
        assert_eq!(log.save(Delta("1".into())), Ok(()));
        log
    }

    fn set_full(&mut self, is_full: bool) {
        self.fixture.storage.uncreatable = is_full;
        self.fixture.storage.unwritable = is_full;
    }

    fn request<const N: usize>(&mut self, requests: [LogRequest; N]) -> Vec<LogReply> {
        self.fixture.take_replies();
        for request in requests {
            self.fixture.send(self.owner, request);
        }
        self.fixture.settle();
        let replies = self.fixture.take_replies().into_iter();
        replies.map(|(_, reply)| reply).collect()
    }

    fn save(&mut self, record: CursorRecord) -> Result<(), LogError> {
        let (op_id, name) = (1, self.cursor.to_owned());
        match &self.request([LogRequest::SaveCursor {
            op_id,
            name,
            record,
        }])[..]
        {
            [LogReply::CursorSaved { result, .. }] => result.clone(),
            other => panic!("{other:?}"),
        }
    }

    /// Returns the cursor's state.
    fn crash_and_open(&mut self) -> String {
        self.fixture.crash(self.owner);
        self.fixture.take_replies();
        self.owner = self.fixture.open();
        self.fixture.settle();
        let replies = self.fixture.take_replies();
        let [(_, LogReply::Opened(log))] = &replies[..] else {
            panic!("{replies:?}")
        };
        let cursors = &log.cursors;
        let parts = std::iter::once(&cursors[0].snapshot).chain(&cursors[0].deltas);
        Vec::from_iter(parts.map(|part| String::from_utf8_lossy(part))).join("+")
    }
}

#[test]
fn a_cursor_moves_to_its_node_and_back() {
    // Read-only bookies may still be listed as writable, so that only the appends fail.
    for (reopens, uncreatable) in [(false, true), (true, true), (false, false), (true, false)] {
        let mut log = Log::new(1);
        log.set_full(true);
        log.fixture.storage.uncreatable = uncreatable;
        if reopens {
            assert_eq!(log.crash_and_open(), "0+1");
        }
        for state in ["two", "three"] {
            let result = log.save(Delta("2".into()));
            assert!(
                matches!(result, Err(LogError::SnapshotNeeded(_))),
                "{result:?}"
            );
            assert_eq!(log.save(Reset(state.into())), Ok(()));
            assert!(log.fixture.storage.ledgers.is_empty());
        }
        if reopens {
            assert_eq!(log.crash_and_open(), "three");
        }
        log.set_full(false);
        assert_eq!(log.save(Delta("4".into())), Ok(()));
        assert_eq!(log.crash_and_open(), "three+4");
    }
}

/// A restore of the metadata store takes every later ledger of the cursor for a newer state.
#[test]
fn a_cursor_in_its_node_names_its_newest_ledger_also_once_that_is_deleted() {
    for uncreatable in [false, true] {
        let mut log = Log::new(1);
        log.set_full(true);
        log.fixture.storage.uncreatable = uncreatable;
        for state in ["two", "three", "four"] {
            assert_eq!(log.save(Reset(state.into())), Ok(()));
            let storage = &log.fixture.storage;
            let (value, _) =
                &storage.nodes["/managed-ledgers/public/default/persistent/orders/sub"];
            let Ok(CursorNode::Inline { previous, .. }) = CursorNode::decode(value) else {
                panic!("{value:?}");
            };
            assert_eq!(previous.iter().max(), Some(&storage.next_ledger), "{state}");
            if state == "three" {
                log.crash_and_open();
            }
        }
    }
}

#[test]
fn a_cursor_too_large_for_its_node_keeps_its_stored_state() {
    let mut log = Log::new(1);
    log.set_full(true);
    let result = log.save(Reset("123456789".into()));
    assert!(
        matches!(result, Err(LogError::CursorTooLarge(_))),
        "{result:?}"
    );
    assert_eq!(log.crash_and_open(), "0+1");
    assert_eq!(log.save(Snapshot("12345678".into())), Ok(()));
}

#[test]
fn the_next_owner_deletes_the_ledger_that_a_cursor_has_left() {
    // If a ledger can be created, the one that the cursor has left is not its newest.
    for uncreatable in [false, true] {
        let mut log = Log::new(1);
        log.set_full(true);
        log.fixture.storage.uncreatable = uncreatable;
        log.fixture.storage.undeletable = true;
        assert_eq!(log.save(Reset("two".into())), Ok(()));
        log.fixture.storage.undeletable = false;
        assert_eq!(log.crash_and_open(), "two");
        assert!(log.fixture.storage.ledgers.is_empty());
    }
}

/// A restore of the metadata store finds the commits from before the outage only there.
#[test]
fn the_record_of_transactions_keeps_its_ledger_until_it_has_another() {
    let mut log = Log::with_cursor(1, hulse_events::transactions::CURSOR_NAME);
    let ledgers = |log: &Log| Vec::from_iter(log.fixture.storage.ledgers.keys().copied());
    let before = ledgers(&log);
    log.set_full(true);
    assert_eq!(log.save(Reset("two".into())), Ok(()));
    assert_eq!(log.crash_and_open(), "two");
    assert_eq!(log.save(Reset("three".into())), Ok(()));
    assert_eq!(ledgers(&log), before);

    log.set_full(false);
    assert_eq!(log.save(Delta("4".into())), Ok(()));
    assert_eq!(ledgers(&log), [log.fixture.storage.next_ledger]);
}

/// Each record is a number: a snapshot is the state, and a delta replaces it.
#[test]
fn no_confirmed_record_is_lost_while_bookies_come_and_go() {
    let mut in_node = 0;
    for seed in 0..200 {
        let mut log = Log::new(seed);
        let (mut confirmed, mut needs_snapshot) = (1, false);
        for number in 2..40 {
            let is_full = log.fixture.rng.chance(500);
            log.set_full(is_full);
            log.fixture.storage.faults = Faults {
                timeouts: 300,
                errors: 100,
            };
            let body = Bytes::from(number.to_string());
            let result = log.save(if needs_snapshot {
                Reset(body)
            } else {
                Delta(body)
            });
            needs_snapshot = result.is_err();
            if result.is_ok() {
                confirmed = number;
                in_node += u32::from(is_full);
            }
            if log.fixture.rng.chance(200) {
                log.fixture.storage.faults = Faults::default();
                let state = log.crash_and_open();
                let last: u32 = state.rsplit('+').next().unwrap().parse().unwrap();
                assert!(last >= confirmed, "seed {seed}: {state} after {confirmed}");
            }
        }
    }
    assert!(in_node > 200, "{in_node}");
}

#[test]
fn trimming_and_deletion_do_not_fail_with_a_waiting_append() {
    let trim = LogRequest::TrimNow {
        op_id: 2,
        up_to: Position::LATEST,
        ignore_retention: true,
        include_open_ledger: false,
    };
    let trimmed = LogReply::TrimDone {
        op_id: 2,
        result: Ok(()),
    };
    let deleted = LogReply::Deleted { result: Ok(()) };
    for (request, expected) in [(trim, trimmed), (LogRequest::Delete, deleted)] {
        let mut log = Log::new(1);
        let [LogReply::Stored { position, .. }] = log.request([APPEND])[..] else {
            panic!("nothing was stored")
        };
        log.set_full(true);
        log.request([APPEND]);
        let replies = log.request([APPEND, request]);
        assert!(
            matches!(replies[0], LogReply::NotStored { .. }),
            "{replies:?}"
        );
        assert_eq!(replies.last(), Some(&expected));
        assert!(!log.fixture.storage.ledgers.contains_key(&position.ledger));
    }
}

#[test]
fn a_write_check_returns_the_stores_error_and_leaves_no_ledger() {
    let mut log = Log::new(1);
    for is_full in [true, false] {
        log.set_full(is_full);
        let replies = log.request([LogRequest::CheckWrites { op_id: 3 }]);
        let [LogReply::WritesChecked { op_id: 3, result }] = &replies[..] else {
            panic!("{replies:?}")
        };
        assert_eq!(
            format!("{result:?}").contains("not enough bookies"),
            is_full
        );
        assert_eq!(result.is_err(), is_full);
        assert_eq!(log.fixture.storage.ledgers.len(), 1, "only the cursor's");
    }
}
