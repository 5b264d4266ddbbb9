use crate::forms::ledger_list::ListedLedger;
use crate::settings::Settings;
use crate::trim::{Trim, decide};
use crate::trimming::for_those_to_come;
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
fn without_retention_what_is_consumed_goes() {
    let settings = Settings::default();
    assert_eq!(count((1, 8), &settings, 3000), 0);
    assert_eq!(count((1, 9), &settings, 3000), 1);
    assert_eq!(count((3, 8), &settings, 3000), 2);
    assert_eq!(count((4, 0), &settings, 3000), 3);
}

#[test]
fn what_nobody_subscribes_to_yet_is_kept_for_a_while() {
    let settings = for_those_to_come(&Settings::default());
    let ever = (i64::MAX, 0);
    let four_hours = 4 * 60 * 60 * 1000;
    assert_eq!(count(ever, &settings, 1000 + four_hours), 0);
    assert_eq!(count(ever, &settings, 1001 + four_hours), 1);
    let chosen = Settings {
        retention_bytes: Some(1000),
        ..Settings::default()
    };
    assert_eq!(for_those_to_come(&chosen), chosen, "an operator's word");
}

#[test]
fn retention_by_age_stops_at_the_first_young_one() {
    let keep = Duration::from_millis(1500);
    let settings = Settings {
        retention_age: Some(keep),
        retention_bytes: None,
        ..Settings::default()
    };
    assert_eq!(count((4, 0), &settings, 3000), 1);
    assert_eq!(count((4, 0), &settings, 4000), 2);
    let look_again = Some(Duration::from_millis(501));
    let trim = decide(
        &sealed(),
        50,
        Position::new(4, 0),
        &settings,
        WallTime(3000),
    );
    assert_eq!(
        trim,
        Trim {
            count: 1,
            look_again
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

/// Ledgers are as old as the clock says: one that jumped a day forwards makes them a day older and no more, one that
/// jumped back keeps them longer. Either way the log is looked at again within the time of retention.
#[test]
fn a_clock_that_jumps_a_day_takes_no_more_than_that_day() {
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
    assert_eq!(trim.look_again, Some(keep + Duration::from_millis(1)));
}
