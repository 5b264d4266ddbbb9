//! Ledger and cursor stats in Pulsar's format: `/admin/v2/persistent/…/internalStats`.

use hulse_managed_ledger::{LedgerDetails, LogDetails};
use hulse_model::Position;
use hulse_shard::DetailedTopicStats;
use hulse_topic::{SubscriptionDetails, SubscriptionStats, TopicStats};
use serde_json::{Map, Value, json};

/// Builds the internal stats response. Ledger timestamps are not tracked and are omitted.
pub(crate) fn topic_json(snapshot: &DetailedTopicStats) -> Value {
    let DetailedTopicStats {
        stats,
        details,
        log,
    } = snapshot;
    // Pulsar treats the last ledger of a terminated topic as current.
    let is_current = |ledger: &&LedgerDetails| ledger.is_open || log.terminated.is_some();
    let open = log.ledgers.last().filter(is_current);
    let state = match (log.terminated, open) {
        (Some(_), _) => "Terminated",
        (None, Some(_)) => "LedgerOpened",
        (None, None) => "ClosedLedger",
    };
    let ledgers: Vec<Value> = log
        .ledgers
        .iter()
        .map(|ledger| {
            // Pulsar reports a ledger's size only after it is closed.
            let is_open = open.is_some_and(|open| open.ledger == ledger.ledger);
            let (entries, bytes) = match is_open {
                true => (0, 0),
                false => (ledger.entries, ledger.bytes),
            };
            json!({
                "ledgerId": ledger.ledger,
                "entries": entries,
                "size": bytes,
                "offloaded": false,
                "underReplicated": false,
            })
        })
        .collect();
    let detailed = stats.subscriptions.iter().zip(&details.subscriptions);
    let cursors: Map<String, Value> = detailed
        .map(|(one, details)| (encoded(&one.name), cursor_json(one, details, stats, log)))
        .collect();
    let waits = |cursor: &&Value| cursor["waitingReadOp"] == true;
    let waiting = cursors.values().filter(waits).count();
    json!({
        "entriesAddedCounter": stats.entries_in,
        "numberOfEntries": details.entries,
        "totalSize": super::topic_stats::bytes_stored(log),
        "currentLedgerEntries": open.map_or(0, |ledger| ledger.entries),
        "currentLedgerSize": open.map_or(0, |ledger| ledger.bytes),
        "waitingCursorsCount": waiting,
        "pendingAddEntriesCount": details.pending_appends,
        "lastConfirmedEntry": stats.last_position.unwrap_or(last_ledger_start(log)).to_string(),
        "state": state,
        "ledgers": ledgers,
        "cursors": cursors,
        "schemaLedgers": [],
        "compactedLedger": {
            "ledgerId": -1, "entries": -1, "size": -1, "offloaded": false, "underReplicated": false,
        },
    })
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
) -> Value {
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
    json!({
        "markDeletePosition": stats.mark_delete.to_string(),
        "readPosition": details.read_position.to_string(),
        "waitingReadOp": is_waiting,
        "pendingReadOps": u8::from(details.is_reading),
        "messagesConsumedCounter": consumed,
        "cursorLedger": cursor_ledger.map_or(-1, |(_, ledger)| *ledger),
        "cursorLedgerLastEntry": -1,
        "individuallyDeletedMessages": format!("[{}]", runs.join(",")),
        "state": if cursor_ledger.is_some() { "Open" } else { "NoLedger" },
        "active": !stats.consumers.is_empty(),
        "numberOfEntriesSinceFirstNotAckedMessage": between(log, stats.mark_delete, details.read_position),
        "totalNonContiguousDeletedMessagesRange": details.individually_acked.len(),
        "subscriptionHavePendingRead": is_waiting || details.is_reading,
        "subscriptionHavePendingReplayRead": false,
        "properties": {},
    })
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
mod tests {
    use super::between;
    use hulse_managed_ledger::{LedgerDetails, LogDetails};
    use hulse_model::Position;

    #[test]
    fn entries_are_counted_across_ledgers() {
        let ledger = |ledger, entries| LedgerDetails {
            ledger,
            entries,
            bytes: 0,
            is_open: ledger == 9,
        };
        let log = LogDetails {
            ledgers: vec![ledger(3, 10), ledger(7, 5), ledger(9, 2)],
            ..LogDetails::default()
        };
        let between = |after: (i64, i64), up_to: (i64, i64)| {
            let position = |(ledger, entry)| Position::new(ledger, entry);
            between(&log, position(after), position(up_to))
        };
        assert_eq!(
            between((9, 1), (9, 2)),
            1,
            "the next position to be written"
        );
        assert_eq!(between((3, -1), (3, 4)), 5);
        assert_eq!(between((3, 8), (9, 0)), 1 + 5 + 1);
        assert_eq!(between((1, 40), (3, 0)), 1, "the start ledger was deleted");
        assert_eq!(between((9, 2), (9, 1)), 0);
    }
}
