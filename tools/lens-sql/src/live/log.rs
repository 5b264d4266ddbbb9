//! The positions that a topic has entries at.

use hulse_model::Position;
use serde_json::Value;

/// Each ledger's id and number of entries, in order.
pub struct Log(Vec<(i64, i64)>);

/// Parses `LEDGER:ENTRY`.
pub fn parse_position(text: &str) -> Option<Position> {
    let (ledger, entry) = text.split_once(':')?;
    Some(Position::new(ledger.parse().ok()?, entry.parse().ok()?))
}

impl Log {
    pub fn from_internal_stats(stats: &Value) -> Log {
        let last = stats["lastConfirmedEntry"]
            .as_str()
            .and_then(parse_position);
        let ledgers = stats["ledgers"].as_array().into_iter().flatten();
        let ledgers = ledgers.filter_map(|ledger| {
            let id = ledger["ledgerId"].as_i64()?;
            // An open ledger is listed without entries.
            let entries = match last {
                Some(last) if last.ledger == id => last.entry.saturating_add(1),
                _ => ledger["entries"].as_i64()?,
            };
            (id >= 0 && entries > 0).then_some((id, entries))
        });
        Log(ledgers.collect())
    }

    pub fn entries(&self) -> u64 {
        let counts = self.0.iter().map(|(_, entries)| entries.unsigned_abs());
        counts.fold(0, u64::saturating_add)
    }

    /// The positions after `start`, in order.
    pub fn after(&self, start: Position) -> impl Iterator<Item = Position> + Clone {
        let ledgers = self.0.iter().filter(move |(id, _)| *id >= start.ledger);
        ledgers.flat_map(move |&(id, entries)| {
            let first = if id == start.ledger {
                start.entry.saturating_add(1).max(0)
            } else {
                0
            };
            (first..entries).map(move |entry| Position::new(id, entry))
        })
    }
}
