use crate::formats::ledger_list::ListedLedger;
use crate::retention::{TrimDecision, decide};
use crate::settings::Settings;
use crate::trimming::retention_without_subscription;
use hulse_model::{Position, WallTime};
use std::time::Duration;

/// Ledgers 1, 2, 3 of ten entries and 100 bytes each, closed at 1000, 2000, 3000.
fn sealed() -> Vec<ListedLedger> {
    let ledgers = (1..=3).map(|id| {
        let mut ledger = ListedLedger::open(id);
        (ledger.entries, ledger.size, ledger.closed_at_ms) = (10, 100, id * 1000);
        ledger
    });
    ledgers.collect()
}

fn count(consumed: (i64, i64), settings: &Settings, now: u64) -> usize {
    decide(
        &sealed(),
        50,
        Position::new(consumed.0, consumed.1),
        settings,
        WallTime(now),
    )
    .count
}

#[test]
fn consumed_ledgers_are_trimmed_without_retention() {
    let settings = Settings::default();
    assert_eq!(count((1, 8), &settings, 3000), 0);
    assert_eq!(count((1, 9), &settings, 3000), 1);
    assert_eq!(count((3, 8), &settings, 3000), 2);
    assert_eq!(count((4, 0), &settings, 3000), 3);
}

#[test]
fn ledgers_without_subscription_are_kept_for_the_rollover_time() {
    let settings = retention_without_subscription(&Settings::default());
    let all_consumed = (i64::MAX, 0);
    let four_hours = 4 * 60 * 60 * 1000;
    assert_eq!(count(all_consumed, &settings, 1000 + four_hours), 0);
    assert_eq!(count(all_consumed, &settings, 1001 + four_hours), 1);
    let chosen = Settings {
        retention_bytes: Some(1000),
        ..Settings::default()
    };
    assert_eq!(
        retention_without_subscription(&chosen),
        chosen,
        "configured retention is unchanged"
    );
}

#[test]
fn trimming_stops_at_the_first_unexpired_ledger() {
    let keep = Duration::from_millis(1500);
    let settings = Settings {
        retention_age: Some(keep),
        retention_bytes: None,
        ..Settings::default()
    };
    assert_eq!(count((4, 0), &settings, 3000), 1);
    assert_eq!(count((4, 0), &settings, 4000), 2);
    let recheck_after = Some(Duration::from_millis(501));
    let trim = decide(
        &sealed(),
        50,
        Position::new(4, 0),
        &settings,
        WallTime(3000),
    );
    assert_eq!(
        trim,
        TrimDecision {
            count: 1,
            recheck_after
        }
    );
}

#[test]
fn retention_by_size_keeps_the_newest() {
    let settings = |bytes| Settings {
        retention_age: None,
        retention_bytes: Some(bytes),
        ..Settings::default()
    };
    assert_eq!(count((4, 0), &settings(250), 3000), 1);
    assert_eq!(count((4, 0), &settings(251), 3000), 0);
    assert_eq!(count((4, 0), &settings(50), 3000), 3);
}

#[test]
fn retention_without_limit_keeps_everything() {
    let settings = Settings {
        retention_age: None,
        retention_bytes: None,
        ..Settings::default()
    };
    assert_eq!(count((4, 0), &settings, u64::MAX), 0);
}

/// Ledger age follows the wall clock: a jump one day forward adds one day, and a jump back keeps
/// ledgers longer. Either way the log is checked again within the retention time.
#[test]
fn a_clock_jump_shifts_retention_only_by_its_size() {
    const DAY: u64 = 24 * 60 * 60 * 1000;
    let keep = Duration::from_millis(3 * DAY);
    let settings = Settings {
        retention_age: Some(keep),
        retention_bytes: None,
        ..Settings::default()
    };
    assert_eq!(count((4, 0), &settings, 1000 + DAY + DAY), 0);
    assert_eq!(count((4, 0), &settings, 1001 + 2 * DAY + DAY), 1);
    let closed_tomorrow = sealed().into_iter().map(|mut ledger| {
        ledger.closed_at_ms += DAY as i64;
        ledger
    });
    let closed_tomorrow: Vec<ListedLedger> = closed_tomorrow.collect();
    let trim = decide(
        &closed_tomorrow,
        50,
        Position::new(4, 0),
        &settings,
        WallTime(2000),
    );
    assert_eq!(trim.count, 0);
    assert_eq!(trim.recheck_after, Some(keep + Duration::from_millis(1)));
}

#[test]
fn a_ledger_from_the_future_is_as_old_as_the_next() {
    let closed_at = |ledger, closed_at_ms| {
        let mut listed = ListedLedger::open(ledger);
        (listed.entries, listed.closed_at_ms) = (1, closed_at_ms);
        listed
    };
    let ledgers = [
        closed_at(1, 999_000),
        closed_at(2, 1000),
        closed_at(3, 999_000),
    ];
    let settings = Settings {
        retention_age: Some(Duration::from_secs(5)),
        retention_bytes: None,
        ..Settings::default()
    };
    let expired = |now| super::expired_count(&ledgers, None, &settings, WallTime(now));
    assert_eq!([5000, 7000].map(expired), [0, 2]);
}
