//! Decides which ledgers retention allows to be trimmed.

use crate::formats::ledger_list::ListedLedger;
use crate::settings::Settings;
use hulse_model::{Position, WallTime};
use std::time::Duration;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TrimDecision {
    /// How many of the oldest ledgers can be deleted.
    pub(crate) count: usize,
    /// Time until the retention of the next ledger expires.
    pub(crate) recheck_after: Option<Duration>,
}

/// How many of the oldest ledgers neither retention nor a subscription keeps. `consumed` is `None` without a
/// subscription.
#[must_use]
pub fn expired_count(
    ledgers: &[ListedLedger],
    consumed: Option<Position>,
    settings: &Settings,
    now: WallTime,
) -> usize {
    decide(
        ledgers,
        0,
        consumed.unwrap_or(Position::LATEST),
        settings,
        now,
    )
    .count
}

/// `sealed` holds the sealed ledgers, oldest first. A ledger is trimmed if it is fully consumed and
/// either it is older than the retention time or the log exceeds the retention size. Trimming stops
/// at the first ledger that stays, because a log has no holes.
pub(crate) fn decide(
    sealed: &[ListedLedger],
    bytes_open: u64,
    consumed: Position,
    settings: &Settings,
    now: WallTime,
) -> TrimDecision {
    let mut bytes_left: u64 =
        bytes_open + sealed.iter().map(|ledger| ledger.size as u64).sum::<u64>();
    let mut trim = TrimDecision::default();
    for (index, ledger) in sealed.iter().enumerate() {
        let is_consumed = Position::new(ledger.ledger, ledger.last_entry()) <= consumed;
        if !is_consumed {
            break;
        }
        let age = age_of_first(&sealed[index..], now);
        let expired = settings.retention_age.is_some_and(|keep| age > keep);
        bytes_left = bytes_left.saturating_sub(ledger.size as u64);
        let over_quota = settings
            .retention_bytes
            .is_some_and(|keep| bytes_left >= keep);
        if !expired && !over_quota {
            trim.recheck_after = settings
                .retention_age
                .map(|keep| keep.saturating_sub(age) + Duration::from_millis(1));
            break;
        }
        trim.count += 1;
    }
    trim
}

/// A ledger that was sealed while a clock was ahead is at least as old as the next one with a past time.
/// Otherwise it would keep all later ledgers until that future has come.
fn age_of_first(ledgers: &[ListedLedger], now: WallTime) -> Duration {
    let age_ms = |ledger: &ListedLedger| {
        now.0
            .checked_sub(u64::try_from(ledger.closed_at_ms).unwrap_or(0))
    };
    Duration::from_millis(ledgers.iter().find_map(age_ms).unwrap_or(0))
}

#[cfg(test)]
mod tests;
