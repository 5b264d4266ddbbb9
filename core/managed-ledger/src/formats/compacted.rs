//! The properties of a ledger list that name compacted ledgers. Numbers are decimal.
//!
//! ```text
//! hulse.compacting   ledger          being written; the next open deletes it
//! hulse.compacted    ledger:version:blocks:entries:bytes:horizon ledger:horizon entry
//!                    and, if it has a message, :ledger:entry:batch index or -1:publish time
//! hulse.compacted.tombstone          the compacted ledger, then its last tombstone in the same four fields;
//!                                    ignored if it names another ledger
//! ```
//!
//! The ledger's last entry, after its blocks, is `hulse.compacted=` and the value of that property.

use super::FormatError;
use super::ledger_list::LedgerList;
use hulse_events::compaction::{CompactedLedger, CompactedSummary, LastCompacted};
use hulse_model::Position;

pub(crate) const COMPACTED: &str = "hulse.compacted";
pub(crate) const COMPACTING: &str = "hulse.compacting";
pub(crate) const LAST_TOMBSTONE: &str = "hulse.compacted.tombstone";

const VERSION: &str = "1";

pub(crate) fn encode(CompactedLedger { ledger, summary }: &CompactedLedger) -> String {
    let CompactedSummary {
        horizon,
        blocks,
        entries,
        bytes,
        last,
        last_tombstone: _,
    } = summary;
    let last = last.map_or_else(String::new, encode_message);
    format!("{ledger}:{VERSION}:{blocks}:{entries}:{bytes}:{horizon}{last}")
}

fn encode_message(message: LastCompacted) -> String {
    let index = message.batch_index.map_or(-1, i64::from);
    format!(":{}:{index}:{}", message.position, message.publish_time_ms)
}

/// Makes this the compacted ledger of a list.
pub(crate) fn store(list: &mut LedgerList, compacted: &CompactedLedger) {
    set(list, COMPACTED, Some(encode(compacted)));
    let tombstone = compacted.summary.last_tombstone.map(encode_message);
    let value = tombstone.map(|fields| format!("{}{fields}", compacted.ledger));
    set(list, LAST_TOMBSTONE, value);
}

/// The entry with which a compacted ledger describes itself.
#[must_use]
pub fn last_entry(compacted: &CompactedLedger) -> bytes::Bytes {
    format!("{COMPACTED}={}", encode(compacted)).into()
}

/// `None` if the ledger is incomplete.
pub(crate) fn of_last_entry(body: &[u8]) -> Option<CompactedLedger> {
    parse(
        str::from_utf8(body)
            .ok()?
            .strip_prefix(COMPACTED)?
            .strip_prefix('=')?,
    )
}

/// The compacted ledger of a list, if it has one.
pub fn decode(list: &LedgerList) -> Result<Option<CompactedLedger>, FormatError> {
    let invalid = |value| FormatError::Invalid(format!("unknown format of {COMPACTED}: {value}"));
    let Some(value) = value_of(list, COMPACTED) else {
        return Ok(None);
    };
    let mut compacted = parse(value).ok_or_else(|| invalid(value))?;
    if ledger_in(list, LAST_TOMBSTONE) == Some(compacted.ledger)
        && let Some(value) = value_of(list, LAST_TOMBSTONE)
    {
        compacted.summary.last_tombstone = parse_message(&Vec::from_iter(value.split(':').skip(1)));
    }
    Ok(Some(compacted))
}

fn parse_position(ledger: &str, entry: &str) -> Option<Position> {
    Some(Position::new(ledger.parse().ok()?, entry.parse().ok()?))
}

fn parse_message(fields: &[&str]) -> Option<LastCompacted> {
    let [ledger, entry, index, time] = fields else {
        return None;
    };
    Some(LastCompacted {
        position: parse_position(ledger, entry)?,
        batch_index: index.parse::<i64>().ok()?.try_into().ok(),
        publish_time_ms: time.parse().ok()?,
    })
}

fn parse(value: &str) -> Option<CompactedLedger> {
    let fields: Vec<&str> = value.split(':').collect();
    let [
        id,
        VERSION,
        blocks,
        entries,
        bytes,
        ledger,
        entry,
        last @ ..,
    ] = &fields[..]
    else {
        return None;
    };
    let last = match last {
        [] => None,
        fields => Some(parse_message(fields)?),
    };
    Some(CompactedLedger {
        ledger: id.parse().ok()?,
        summary: CompactedSummary {
            horizon: parse_position(ledger, entry)?,
            blocks: blocks.parse().ok()?,
            entries: entries.parse().ok()?,
            bytes: bytes.parse().ok()?,
            last,
            last_tombstone: None,
        },
    })
}

/// The ledger that a property names, in any version.
pub(crate) fn ledger_in(list: &LedgerList, property: &str) -> Option<i64> {
    value_of(list, property)?.split(':').next()?.parse().ok()
}

/// The compacted ledger and the one that is being written.
pub(crate) fn ledgers_in(list: &LedgerList) -> impl Iterator<Item = i64> {
    let named = [COMPACTED, COMPACTING].map(|property| ledger_in(list, property));
    named.into_iter().flatten()
}

pub(crate) fn set(list: &mut LedgerList, property: &str, value: Option<String>) {
    list.properties.retain(|(key, _)| key != property);
    let pair = value.map(|value| (property.to_owned(), value));
    list.properties.extend(pair);
}

pub(crate) fn value_of<'a>(list: &'a LedgerList, property: &str) -> Option<&'a str> {
    let found = list.properties.iter().find(|(key, _)| key == property);
    found.map(|(_, value)| value.as_str())
}

#[cfg(test)]
mod tests;
