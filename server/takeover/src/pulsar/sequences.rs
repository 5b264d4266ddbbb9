//! The state of deduplication, as the properties of Pulsar's cursor.
//!
//! Both brokers keep the last position of each source. Hulse also keeps the latest publish time up to there, which
//! tells it that a restored source uses positions again. Pulsar gets that time as one more producer, whose name
//! has the position. So it counts again only if Pulsar has not moved the position.

use hulse_events::replication::REPLICATOR_PREFIX;
use hulse_model::{Instant, WallTime};
use hulse_topic::Sequences;
use std::collections::BTreeMap;

/// A source's position is under its replicator's name and these.
const POSITION_SUFFIXES: [&str; 2] = ["_LID", "_EID"];
const TIME_SUFFIX: &str = "_TIME";
const TIME_PREFIX: &str = "hulse.source-time.";

/// The source and the suffix in `pulsar.repl.SOURCE`, optionally `-->` and this cluster, and a suffix.
fn source_of(name: &str) -> Option<(&str, &'static str)> {
    let name = name.strip_prefix(REPLICATOR_PREFIX)?;
    let (rest, suffix) = POSITION_SUFFIXES
        .into_iter()
        .find_map(|suffix| Some((name.strip_suffix(suffix)?, suffix)))?;
    let source = rest.split_once("-->").map_or(rest, |(source, _)| source);
    Some((source, suffix))
}

fn hulse_name(source: &str, suffix: &str) -> String {
    format!("{REPLICATOR_PREFIX}{source}{suffix}")
}

/// The property with a source's time, for its position in `ids`, which have Hulse's names.
fn time_property(source: &str, ids: &BTreeMap<String, i64>) -> Option<String> {
    let [ledger, entry] = POSITION_SUFFIXES.map(|suffix| ids.get(&hulse_name(source, suffix)));
    Some(format!("{TIME_PREFIX}{source}.{}:{}", ledger?, entry?))
}

pub(super) fn to_properties(sequences: &Sequences, cluster: &str) -> BTreeMap<String, i64> {
    let persisted = sequences.persisted();
    let ids = BTreeMap::from_iter(persisted.map(|(name, id)| (name.into_owned(), id)));
    let mut properties = BTreeMap::new();
    for (name, id) in &ids {
        let timed_source = name
            .strip_prefix(REPLICATOR_PREFIX)
            .and_then(|rest| rest.strip_suffix(TIME_SUFFIX));
        if let Some((source, suffix)) = source_of(name) {
            properties.insert(
                format!("{REPLICATOR_PREFIX}{source}-->{cluster}{suffix}"),
                *id,
            );
        } else if let Some(source) = timed_source {
            properties.extend(time_property(source, &ids).map(|name| (name, *id)));
        } else if !name.starts_with(TIME_PREFIX) {
            // A producer must not set a source's time by its choice of name.
            properties.insert(name.clone(), *id);
        }
    }
    properties
}

/// The position of each source. A Hulse source has one for each name of its replicator, and nothing tells which
/// is the latest. The lowest can repeat a message, whereas another could drop those of a restored source.
fn source_positions(properties: &BTreeMap<String, i64>) -> BTreeMap<&str, [i64; 2]> {
    let [ledger_suffix, entry_suffix] = POSITION_SUFFIXES;
    let mut positions = BTreeMap::new();
    for (name, ledger) in properties {
        if let Some((source, _)) = source_of(name)
            && let Some(replicator) = name.strip_suffix(ledger_suffix)
            && let Some(entry) = properties.get(&format!("{replicator}{entry_suffix}"))
        {
            let position = [*ledger, *entry];
            let lowest = positions.entry(source).or_insert(position);
            *lowest = position.min(*lowest);
        }
    }
    positions
}

pub(super) fn from_properties(properties: &BTreeMap<String, i64>, now: WallTime) -> Sequences {
    let mut ids = BTreeMap::new();
    for (name, id) in properties {
        if source_of(name).is_none() && !name.starts_with(TIME_PREFIX) {
            ids.insert(name.clone(), *id);
        }
    }
    for (source, position) in source_positions(properties) {
        for (suffix, id) in POSITION_SUFFIXES.into_iter().zip(position) {
            ids.insert(hulse_name(source, suffix), id);
        }
    }
    for (source, _) in properties.keys().filter_map(|name| source_of(name)) {
        let kept = time_property(source, &ids).and_then(|name| properties.get(&name));
        // What Pulsar has received has been published by now.
        let time = kept.copied().unwrap_or(now.0.cast_signed());
        ids.insert(hulse_name(source, TIME_SUFFIX), time);
    }
    let mut sequences = Sequences::default();
    for (name, id) in ids {
        sequences.restore(&name, id, Instant(0));
    }
    sequences
}

#[cfg(test)]
mod tests;
