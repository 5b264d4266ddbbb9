//! Topic statistics in Pulsar's JSON formats.

mod clients;
pub(crate) mod internal;
pub(crate) mod partitioned;
pub(crate) mod replication;
pub(crate) mod summary;
pub(crate) mod topic_stats;
pub(crate) mod transaction;

use hulse_events::SubscriptionType;
use hulse_managed_ledger::LogDetails;
use hulse_model::{Position, WallTime};
use jiff::Timestamp;

/// Sums a rate. `Iterator::sum` would return -0.0 if there are no items.
fn sum_of<T>(all: impl IntoIterator<Item = T>, rate: impl Fn(T) -> f64) -> f64 {
    all.into_iter().fold(0.0, |sum, one| sum + rate(one))
}

/// The total size of a log's ledgers.
fn bytes_stored(log: &LogDetails) -> u64 {
    log.ledgers.iter().map(|ledger| ledger.bytes).sum()
}

/// Estimates the bytes after a position, assuming equally sized entries within a ledger.
pub fn bytes_after(log: &LogDetails, position: Position) -> u64 {
    let of =
        |ledger: &hulse_managed_ledger::LedgerDetails| match ledger.ledger.cmp(&position.ledger) {
            std::cmp::Ordering::Less => 0,
            std::cmp::Ordering::Greater => ledger.bytes,
            std::cmp::Ordering::Equal => {
                let before = position.entry.saturating_add(1).max(0).unsigned_abs();
                let left = ledger.entries.saturating_sub(before);
                let each = ledger.bytes.checked_div(ledger.entries).unwrap_or(0);
                left * each
            }
        };
    log.ledgers.iter().map(of).sum()
}

/// The average rate since `since`, over at least one second.
fn per_second(count: u64, since: WallTime, now: WallTime) -> f64 {
    let millis = now.0.saturating_sub(since.0);
    count as f64 * 1000.0 / millis.max(1000) as f64
}

/// The average message size.
pub fn average(bytes: f64, messages: f64) -> f64 {
    if messages == 0.0 {
        0.0
    } else {
        bytes / messages
    }
}

/// The subscription type as spelled in Pulsar's stats.
fn kind_name(kind: Option<SubscriptionType>) -> &'static str {
    match kind {
        None => "None",
        Some(SubscriptionType::Exclusive) => "Exclusive",
        Some(SubscriptionType::Shared) => "Shared",
        Some(SubscriptionType::Failover) => "Failover",
        Some(SubscriptionType::KeyShared) => "Key_Shared",
    }
}

/// ISO 8601 in UTC, as Pulsar writes it. Times after the year 9999 are clamped.
pub fn format_timestamp(time: WallTime) -> String {
    let time = i64::try_from(time.0).ok();
    let time = time.and_then(|millis| Timestamp::from_millisecond(millis).ok());
    format!("{:.3}", time.unwrap_or(Timestamp::MAX))
}

#[cfg(test)]
mod tests;
