//! The warnings as users see them: selected by topic or namespace, and summed over brokers and partitions.

use crate::facade::BrokerFacade;
use hulse_model::TopicName;
use hulse_warnings::Record;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// Whose warnings a request is for.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Scope {
    All,
    Namespace(String),
    /// With its partitions, unless it is one.
    Topic(TopicName),
}

/// One element of the response of `/hulse/warnings`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ListedWarning {
    code: String,
    topic: String,
    subscription: Option<String>,
    client: Option<ListedClient>,
    count: u64,
    /// In Unix milliseconds.
    first_seen: u64,
    last_seen: u64,
    text: String,
    advice: String,
}

#[derive(Debug, Serialize, Deserialize)]
struct ListedClient {
    name: String,
    version: String,
    address: String,
}

impl Scope {
    /// The name under which a topic's warnings are listed, if they are.
    fn name_of<'a>(&self, topic: &'a TopicName) -> Option<&'a str> {
        match self {
            Scope::Topic(wanted) if wanted == topic => Some(topic.as_str()),
            Scope::Topic(wanted) => Some(topic.base()).filter(|base| *base == wanted.as_str()),
            Scope::Namespace(name) if name != topic.namespace().as_str() => None,
            Scope::Namespace(_) | Scope::All => Some(topic.base()),
        }
    }
}

impl ListedWarning {
    fn new(topic: &str, record: &Record) -> ListedWarning {
        let warning = record.warning();
        let effect = warning.code.definition().effect;
        ListedWarning {
            code: warning.code.name().to_owned(),
            topic: topic.to_owned(),
            subscription: warning.subscription.clone(),
            client: warning.client.clone().map(|client| ListedClient {
                name: client.name,
                version: client.version,
                address: client.address,
            }),
            count: warning.count,
            first_seen: record.first_seen().0,
            last_seen: record.last_seen().0,
            text: match &warning.detail {
                Some(detail) => format!("{} ({detail}).", effect.trim_end_matches('.')),
                None => effect.to_owned(),
            },
            advice: warning.advice(),
        }
    }

    pub fn code(&self) -> &str {
        &self.code
    }

    /// Keeps the texts of the later one.
    fn add(&mut self, mut other: ListedWarning) {
        if other.last_seen > self.last_seen {
            std::mem::swap(self, &mut other);
        }
        self.count = self.count.saturating_add(other.count);
        self.first_seen = self.first_seen.min(other.first_seen);
    }
}

/// The warnings that this broker has seen.
pub(crate) fn local(broker: &BrokerFacade, scope: &Scope) -> Vec<ListedWarning> {
    // The texts are made after the lock is released, because shards wait for it.
    let mut selected = Vec::new();
    for (topic, record) in broker.warning_log().lock().records(broker.now().instant) {
        if let Some(name) = scope.name_of(topic) {
            selected.push((name.to_owned(), record.clone()));
        }
    }
    let listed = selected.iter();
    merge(listed.map(|(topic, record)| ListedWarning::new(topic, record)))
}

/// Sums those with the same code, topic, subscription and client name. The latest come first.
pub(crate) fn merge(warnings: impl IntoIterator<Item = ListedWarning>) -> Vec<ListedWarning> {
    let mut merged = BTreeMap::new();
    for warning in warnings {
        let client_name = warning.client.as_ref().map(|client| client.name.clone());
        let key = (
            warning.topic.clone(),
            warning.code.clone(),
            warning.subscription.clone(),
            client_name,
        );
        match merged.entry(key) {
            Entry::Vacant(place) => _ = place.insert(warning),
            Entry::Occupied(mut earlier) => earlier.get_mut().add(warning),
        }
    }
    let mut all = Vec::from_iter(merged.into_values());
    all.sort_by_key(|warning| Reverse(warning.last_seen));
    all
}
