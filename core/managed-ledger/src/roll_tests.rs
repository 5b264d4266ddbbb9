use crate::roll::{CurrentLedger, Given, Outcome};
use crate::settings::Settings;
use crate::storage::Fault;
use bytes::Bytes;
use hulse_model::{Moment, Position};
use std::time::Duration;

const MINUTE: Duration = Duration::from_secs(60);

fn after(minutes: u32) -> Moment {
    Moment(0).after(MINUTE * minutes)
}

/// An entry of two messages.
fn given(ticket: u64, body: &[u8]) -> Given {
    Given {
        ticket,
        messages: 2,
        deliver_at_ms: None,
        body: Bytes::copy_from_slice(body),
    }
}

fn holding(entries: i64, bytes_each: usize) -> CurrentLedger {
    let mut ledger = CurrentLedger::new(1, Moment(0), &Settings::default());
    let body = vec![0; bytes_each];
    for ticket in 0..entries {
        ledger.give(&given(ticket as u64, &body));
    }
    ledger
}

#[test]
fn pulsars_defaults_decide() {
    let settings = Settings::default();
    let full = |entries, bytes_each, minutes| {
        holding(entries, bytes_each).is_full(&settings, after(minutes))
    };
    assert!(!full(49_999, 1, 11));
    assert!(full(50_000, 1, 11));
    assert!(!full(50_000, 1, 9), "younger than 10 minutes");
    assert!(!full(1, 1, 239));
    assert!(full(1, 1, 253), "older than 240 minutes and 5 %");
}

#[test]
fn a_large_ledger_is_full_when_it_is_old_enough_and_a_very_large_one_at_any_age() {
    let settings = Settings {
        ledger_bytes_max: 100 * 1024 * 1024,
        ..Settings::default()
    };
    let full = |megabytes: usize, minutes| {
        holding(1, megabytes * 1024 * 1024).is_full(&settings, after(minutes))
    };
    assert!(!full(99, 11));
    assert!(!full(100, 9));
    assert!(full(100, 10));
    assert!(!full(255, 0));
    assert!(full(256, 0));
}

#[test]
fn ledgers_made_together_do_not_roll_together() {
    let settings = Settings::default();
    let mut moments: Vec<_> = (0..50)
        .map(|id| CurrentLedger::new(id, Moment(0), &settings).roll_at())
        .collect();
    moments.sort();
    moments.dedup();
    assert!(moments.len() > 45);
    assert!(
        moments
            .iter()
            .all(|at| at.is_some_and(|at| at >= after(240) && at <= after(252)))
    );
}

#[test]
fn entries_carry_what_a_bookkeeper_entry_holds() {
    let mut ledger = holding(0, 0);
    assert_eq!(ledger.give(&given(1, b"abc")), (0, -1, 3));
    assert_eq!(ledger.give(&given(2, b"de")), (1, -1, 5));
    assert_eq!(
        ledger.answered(0, Ok(())),
        Outcome::Stored(1, Position::new(1, 0))
    );
    assert_eq!(ledger.give(&given(3, b"")), (2, 0, 5));
    assert_eq!((ledger.confirmed(), ledger.messages()), ((0, 3), 2));
}

#[test]
fn success_behind_a_failure_is_none() {
    let mut ledger = holding(3, 1);
    let fault = Fault::Io("x".to_owned());
    assert_eq!(
        ledger.answered(0, Err(fault.clone())),
        Outcome::Failed(vec![0, 1, 2], fault)
    );
    assert_eq!(ledger.answered(1, Ok(())), Outcome::Nothing);
    assert!(!ledger.is_settled());
    assert_eq!(ledger.answered(2, Ok(())), Outcome::Nothing);
    assert!(ledger.is_settled() && ledger.is_ending());
    assert_eq!(ledger.confirmed().0, -1);
}
