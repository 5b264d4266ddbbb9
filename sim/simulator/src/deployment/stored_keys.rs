//! Decodes the keys of a metadata store that describe ledgers or refer to them.

use bytes::Bytes;
use hulse_bookkeeper_wire::metadata::{self, LedgerMetadataFormat, State};
use hulse_managed_ledger::formats::cursor_node::CursorNode;
use hulse_managed_ledger::formats::ledger_list::LedgerList;
use hulse_model::TopicName;
use hulse_model::ledger::Quorum;
use hulse_model::paths::ledgers::{PathKind, path_kind};
use hulse_model::paths::{self, MANAGED_LEDGERS, topic_of_log};
use hulse_reference_model::{Log, TOPICS, topic_name};
use hulse_schema_registry::formats::Locator;
use std::collections::BTreeSet;

/// Paths with their values.
pub type Keys = [(String, Bytes)];

/// A ledger's metadata.
pub struct Ledger {
    pub id: i64,
    metadata: LedgerMetadataFormat,
}

impl Ledger {
    pub fn decode(path: &str, value: &[u8]) -> Option<Ledger> {
        Some(Ledger {
            id: ledger_id(path)?,
            metadata: metadata::decode(value).ok()?,
        })
    }

    pub fn label(&self) -> String {
        metadata::label(&self.metadata)
    }

    pub fn quorum(&self) -> Quorum {
        metadata::quorum(&self.metadata)
    }

    /// The bookies of each fragment.
    pub fn ensembles(&self) -> Vec<&[String]> {
        let fragments = self.metadata.segment.iter();
        Vec::from_iter(fragments.map(|fragment| &fragment.ensemble_member[..]))
    }

    pub fn names(&self, bookie: &str) -> bool {
        let mut members = self.ensembles().into_iter().flatten();
        members.any(|member| member == bookie)
    }

    /// The id of the schema of which it holds a version.
    pub fn schema(&self) -> Option<&str> {
        self.property("pulsar/schemaId")
    }

    /// The key of the log or the schema for which it was created.
    pub fn owner(&self) -> Option<String> {
        if let Some(schema) = self.schema() {
            return Some(paths::schema(schema));
        }
        let log = match self.property("pulsar/compactedTopic") {
            Some(topic) => TopicName::parse(topic).ok()?.persistence_name(),
            None => self.property("pulsar/managed-ledger")?.to_owned(),
        };
        Some(format!("{MANAGED_LEDGERS}/{log}"))
    }

    pub fn is_in_recovery(&self) -> bool {
        self.metadata.state() == State::InRecovery
    }

    fn property(&self, key: &str) -> Option<&str> {
        let mut pairs = self.metadata.custom_metadata.iter();
        str::from_utf8(pairs.find(|pair| pair.key() == key)?.value()).ok()
    }
}

impl std::fmt::Display for Ledger {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "ledger {} ({})", self.id, self.label())
    }
}

pub(super) fn ledger_id(path: &str) -> Option<i64> {
    match path_kind(path) {
        PathKind::Ledger(id) => Some(id),
        _ => None,
    }
}

pub fn ledgers(keys: &Keys) -> impl Iterator<Item = Ledger> {
    keys.iter()
        .filter_map(|(path, value)| Ledger::decode(path, value))
}

/// The ledger list of each log, with its path.
pub fn lists(keys: &Keys) -> impl Iterator<Item = (&str, LedgerList)> {
    let logs = keys.iter().filter(|(path, _)| topic_of_log(path).is_some());
    logs.filter_map(|(path, value)| Some((path.as_str(), LedgerList::decode(value).ok()?)))
}

/// The ledgers that a ledger list, a cursor or a schema names.
pub fn listed_in(path: &str, value: &Bytes) -> Vec<i64> {
    if topic_of_log(path).is_some() {
        LedgerList::decode(value).map_or(Vec::new(), |list| list.all_ledgers())
    } else if path.starts_with(MANAGED_LEDGERS) {
        match CursorNode::decode(value) {
            Ok(CursorNode::Removed { ledgers }) => ledgers,
            Ok(CursorNode::Inline { previous, .. }) => previous,
            Ok(CursorNode::InLedger {
                ledger, previous, ..
            }) => [previous, vec![ledger]].concat(),
            Err(_) => Vec::new(),
        }
    } else if path.starts_with("/schemas/") {
        let versions = Locator::decode(value).unwrap_or_default().locations;
        Vec::from_iter(versions.iter().map(|version| version.ledger))
    } else {
        Vec::new()
    }
}

/// The ledgers that any of the keys names.
pub fn listed_ledgers(keys: &Keys) -> BTreeSet<i64> {
    BTreeSet::from_iter(keys.iter().flat_map(|(path, value)| listed_in(path, value)))
}

/// The model's log whose ledger list has this path.
pub fn log_at(site: usize, path: &str) -> Option<Log> {
    let full_name = topic_of_log(path)?.to_string();
    let name = full_name.strip_prefix("persistent://")?;
    let (name, partition) = match name.split_once("-partition-") {
        Some((name, index)) => (name, Some(index.parse().ok()?)),
        None => (name, None),
    };
    Some(Log {
        site,
        topic: topic_named(name)?,
        partition,
    })
}

/// The model's topic with this name, which is also the id of its schema.
pub fn topic_named(name: &str) -> Option<usize> {
    (0..TOPICS).find(|topic| topic_name(*topic) == name)
}
