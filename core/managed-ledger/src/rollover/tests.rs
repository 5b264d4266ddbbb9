use crate::rollover::{CurrentLedger, Outcome, PendingAdd};
use crate::settings::Settings;
use bytes::Bytes;
use hulse_model::ledger::LedgerError;
use hulse_model::{Instant, Position};
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

fn after(minutes: u32) -> Instant {
    Instant(0).after(MINUTE * minutes)
}

/// An entry of two messages.
fn pending_add(op_id: u64, body: &[u8]) -> PendingAdd {
    PendingAdd {
        op_id,
        messages: 2,
        deliver_at_ms: None,
        body: Bytes::copy_from_slice(body),
    }
}

fn ledger_with(entries: i64, bytes_each: usize) -> CurrentLedger {
    let mut ledger = CurrentLedger::new(1, Instant(0), &Settings::default());
    let body = vec![0; bytes_each];
    for op_id in 0..entries {
        ledger.add_entry(&pending_add(op_id as u64, &body));
    }
    ledger
}

#[test]
fn rollover_follows_pulsar_defaults() {
    let settings = Settings::default();
    let full = |entries, bytes_each, minutes| {
        ledger_with(entries, bytes_each).is_full(&settings, after(minutes))
    };
    assert!(!full(49_999, 1, 11));
    assert!(full(50_000, 1, 11));
    assert!(!full(50_000, 1, 9), "younger than 10 minutes");
    assert!(!full(1, 1, 239));
    assert!(full(1, 1, 253), "older than 240 minutes and 5 %");
}

#[test]
fn only_the_hard_size_limit_ignores_minimum_age() {
    let settings = Settings {
        ledger_bytes_max: 100 * 1024 * 1024,
        ..Settings::default()
    };
    let full = |megabytes: usize, minutes| {
        ledger_with(1, megabytes * 1024 * 1024).is_full(&settings, after(minutes))
    };
    assert!(!full(99, 11));
    assert!(!full(100, 9));
    assert!(full(100, 10));
    assert!(!full(255, 0));
    assert!(full(256, 0));
}

#[test]
fn rollover_times_are_jittered() {
    let settings = Settings::default();
    let mut deadlines: Vec<_> = (0..50)
        .map(|id| CurrentLedger::new(id, Instant(0), &settings).rollover_at())
        .collect();
    deadlines.sort();
    deadlines.dedup();
    assert!(deadlines.len() > 45);
    assert!(
        deadlines
            .iter()
            .all(|at| at.is_some_and(|at| at >= after(240) && at <= after(252)))
    );
}

#[test]
fn entries_carry_last_confirmed_and_length() {
    let mut ledger = ledger_with(0, 0);
    assert_eq!(ledger.add_entry(&pending_add(1, b"abc")), (0, -1, 3));
    assert_eq!(ledger.add_entry(&pending_add(2, b"de")), (1, -1, 5));
    assert_eq!(
        ledger.handle_reply(0, Ok(())),
        Outcome::Stored(1, Position::new(1, 0))
    );
    assert_eq!(ledger.add_entry(&pending_add(3, b"")), (2, 0, 5));
    assert_eq!((ledger.confirmed(), ledger.messages()), ((0, 3), 2));
}

#[test]
fn success_after_a_failure_is_ignored() {
    let mut ledger = ledger_with(3, 1);
    let error = LedgerError::Io("x".to_owned());
    assert_eq!(
        ledger.handle_reply(0, Err(error.clone())),
        Outcome::Failed(vec![0, 1, 2], error)
    );
    assert_eq!(ledger.handle_reply(1, Ok(())), Outcome::Ignored);
    assert!(!ledger.is_drained());
    assert_eq!(ledger.handle_reply(2, Ok(())), Outcome::Ignored);
    assert!(ledger.is_drained() && ledger.is_closing());
    assert_eq!(ledger.confirmed().0, -1);
}
