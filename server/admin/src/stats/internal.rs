//! Ledger and cursor stats in Pulsar's format: `/admin/v2/persistent/…/internalStats`.

use hulse_events::CursorProperty;
use hulse_events::compaction::{COMPACTION_SUBSCRIPTION, CompactedLedger};
use hulse_managed_ledger::{LedgerDetails, LogDetails};
use hulse_model::{Domain, Position};
use hulse_shard::DetailedTopicStats;
use hulse_topic::{SubscriptionDetails, SubscriptionStats, TopicStats};
use serde::Serialize;
use std::collections::BTreeMap;

/// Pulsar's `PersistentTopicInternalStats`. Ledger timestamps are not tracked and are omitted.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct InternalStatsJson {
    entries_added_counter: u64,
    number_of_entries: u64,
    total_size: u64,
    current_ledger_entries: u64,
    current_ledger_size: u64,
    waiting_cursors_count: usize,
    pending_add_entries_count: usize,
    cursors: BTreeMap<String, CursorStatsJson>,
    /// A non-persistent topic has none.
    #[serde(flatten)]
    log: Option<LogJson>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct LogJson {
    last_confirmed_entry: String,
    state: &'static str,
    ledgers: Vec<LedgerInfoJson>,
    schema_ledgers: Vec<LedgerInfoJson>,
    compacted_ledger: LedgerInfoJson,
}

/// Pulsar's `LedgerInfo`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct LedgerInfoJson {
    ledger_id: i64,
    entries: i64,
    size: i64,
    offloaded: bool,
    under_replicated: bool,
}

/// Pulsar's `CursorStats`.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct CursorStatsJson {
    waiting_read_op: bool,
    pending_read_ops: u8,
    messages_consumed_counter: i64,
    cursor_ledger: i64,
    cursor_ledger_last_entry: i64,
    active: bool,
    number_of_entries_since_first_not_acked_message: u64,
    total_non_contiguous_deleted_messages_range: usize,
    subscription_have_pending_read: bool,
    subscription_have_pending_replay_read: bool,
    /// A subscription of a non-persistent topic has none.
    #[serde(flatten)]
    positions: Option<CursorPositionsJson>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct CursorPositionsJson {
    mark_delete_position: String,
    read_position: String,
    individually_deleted_messages: String,
    state: &'static str,
    properties: BTreeMap<&'static str, i64>,
}

impl InternalStatsJson {
    pub fn new(snapshot: &DetailedTopicStats, domain: Domain) -> InternalStatsJson {
        let DetailedTopicStats {
            stats,
            details,
            log,
        } = snapshot;
        if domain == Domain::NonPersistent {
            let names = stats.subscriptions.iter().map(|one| one.name.clone());
            return InternalStatsJson {
                entries_added_counter: stats.entries_in,
                cursors: names
                    .map(|name| (name, CursorStatsJson::default()))
                    .collect(),
                ..InternalStatsJson::default()
            };
        }
        // Pulsar treats the last ledger of a terminated topic as current.
        let is_current = |ledger: &&LedgerDetails| ledger.is_open || log.terminated.is_some();
        let open = log.ledgers.last().filter(is_current);
        let state = match (log.terminated, open) {
            (Some(_), _) => "Terminated",
            (None, Some(_)) => "LedgerOpened",
            (None, None) if log.ledgers.is_empty() => "LedgerOpened",
            (None, None) => "ClosedLedger",
        };
        let ledgers = log.ledgers.iter().map(|ledger| {
            // Pulsar reports a ledger's size only after it is closed.
            match open.is_some_and(|open| open.ledger == ledger.ledger) {
                true => LedgerInfoJson::new(ledger.ledger, 0, 0),
                false => LedgerInfoJson {
                    offloaded: ledger.is_offloaded,
                    ..LedgerInfoJson::new(ledger.ledger, ledger.entries as i64, ledger.bytes as i64)
                },
            }
        });
        // The first message creates a ledger, but tools expect one. It has no id yet.
        let pending = log
            .ledgers
            .is_empty()
            .then(|| LedgerInfoJson::new(-1, 0, 0));
        let detailed = stats.subscriptions.iter().zip(&details.subscriptions);
        let cursors: BTreeMap<String, CursorStatsJson> = detailed
            .map(|(one, details)| (encoded(&one.name), cursor_json(one, details, stats, log)))
            .collect();
        let last_confirmed =
            (stats.last_position.or(log.last_removed)).unwrap_or(last_ledger_start(log));
        InternalStatsJson {
            entries_added_counter: stats.entries_in,
            number_of_entries: details.entries,
            total_size: super::bytes_stored(log),
            current_ledger_entries: open.map_or(0, |ledger| ledger.entries),
            current_ledger_size: open.map_or(0, |ledger| ledger.bytes),
            waiting_cursors_count: cursors.values().filter(|one| one.waiting_read_op).count(),
            pending_add_entries_count: details.pending_appends,
            cursors,
            log: Some(LogJson {
                last_confirmed_entry: last_confirmed.to_string(),
                state,
                ledgers: ledgers.chain(pending).collect(),
                schema_ledgers: Vec::new(),
                compacted_ledger: match compacted_ledger(stats) {
                    Some(CompactedLedger { ledger, summary }) => {
                        LedgerInfoJson::new(ledger, summary.entries as i64, summary.bytes as i64)
                    }
                    None => LedgerInfoJson::new(-1, -1, -1),
                },
            }),
        }
    }
}

impl LedgerInfoJson {
    fn new(ledger_id: i64, entries: i64, size: i64) -> LedgerInfoJson {
        LedgerInfoJson {
            ledger_id,
            entries,
            size,
            offloaded: false,
            under_replicated: false,
        }
    }
}

fn compacted_ledger(stats: &TopicStats) -> Option<CompactedLedger> {
    stats.compaction.as_ref()?.ledger
}

fn last_ledger_start(log: &LogDetails) -> Position {
    let last = log.ledgers.last();
    last.map_or(Position::EARLIEST, |ledger| {
        Position::new(ledger.ledger, -1)
    })
}

fn cursor_json(
    stats: &SubscriptionStats,
    details: &SubscriptionDetails,
    topic: &TopicStats,
    log: &LogDetails,
) -> CursorStatsJson {
    // The cursor is waiting if it has read everything and a consumer has permits.
    let has_read_all = topic.last_position < Some(details.read_position);
    let is_waiting = has_read_all && stats.consumers.iter().any(|one| one.permits > 0);
    // Users subtract this from `entriesAddedCounter` to get the backlog, so it can be negative
    // after a restart.
    let consumed = topic.entries_in as i64 - stats.backlog_entries as i64;
    let cursor_ledger = log
        .cursor_ledgers
        .iter()
        .find(|(name, _)| *name == stats.name);
    let runs = details.individually_acked.iter();
    let runs: Vec<String> = runs
        .map(|run| {
            format!(
                "({}:{}..{}:{}]",
                run.ledger,
                run.first - 1,
                run.ledger,
                run.last
            )
        })
        .collect();
    let replicated = details
        .is_replicated
        .then_some((CursorProperty::Replicated.key(), 1));
    let compacted = compacted_ledger(topic).filter(|_| stats.name == COMPACTION_SUBSCRIPTION);
    let compacted = compacted.map(|compacted| ("CompactedTopicLedger", compacted.ledger));
    CursorStatsJson {
        waiting_read_op: is_waiting,
        pending_read_ops: u8::from(details.is_reading),
        messages_consumed_counter: consumed,
        cursor_ledger: cursor_ledger.map_or(-1, |(_, ledger)| *ledger),
        cursor_ledger_last_entry: -1,
        active: !stats.consumers.is_empty(),
        number_of_entries_since_first_not_acked_message: between(
            log,
            stats.mark_delete,
            details.read_position,
        ),
        total_non_contiguous_deleted_messages_range: details.acked_ranges,
        subscription_have_pending_read: is_waiting || details.is_reading,
        subscription_have_pending_replay_read: details.is_replaying,
        positions: Some(CursorPositionsJson {
            mark_delete_position: stats.mark_delete.to_string(),
            read_position: details.read_position.to_string(),
            individually_deleted_messages: format!("[{}]", runs.join(",")),
            state: cursor_ledger
                .filter(|(_, it)| !log.closed_cursor_ledgers.contains(it))
                .map_or("NoLedger", |_| "Open"),
            properties: replicated.into_iter().chain(compacted).collect(),
        }),
    }
}

/// Counts the entries in `(after, up_to]`. `up_to` may be the next position to be written.
fn between(log: &LogDetails, after: Position, up_to: Position) -> u64 {
    let before = |position: Position| {
        let ledgers = log.ledgers.iter();
        let earlier = ledgers.filter(|ledger| ledger.ledger < position.ledger);
        let earlier: u64 = earlier.map(|ledger| ledger.entries).sum();
        let exists = log.ledgers.iter().any(|one| one.ledger == position.ledger);
        match exists {
            true => earlier + position.entry.saturating_add(1).max(0).unsigned_abs(),
            false => earlier,
        }
    };
    before(up_to).saturating_sub(before(after))
}

/// Pulsar names cursors by the encoded name of their subscription.
fn encoded(name: &str) -> String {
    hulse_model::name::url_encode(name)
}

#[cfg(test)]
mod tests;
