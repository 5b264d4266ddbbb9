//! The overview of `hulse top` and the console: problems, resources, and the first rows of topics,
//! subscriptions and clients. Each broker samples its own, and one of them merges all.

mod dead_letters;
mod foreign_topics;
pub(crate) mod history;
mod sample;
mod table;

pub(crate) use sample::{STALLED_AFTER, full_disk, is_stalled, is_users, sample, unloadable};
pub use table::{Figures, Key, Row, Sort, Table};

use dead_letters::DeadLetterPart;
use hulse_model::TopicName;
use serde::{Deserialize, Serialize};

/// What an overview covers. A table is left empty unless it has an order.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Selection {
    /// Otherwise all, with the brokers' resources.
    pub namespace: Option<String>,
    pub topics: Option<Sort>,
    pub subscriptions: Option<Sort>,
    pub connections: Option<Sort>,
    pub producers: Option<Sort>,
    /// Text that one of a row's names must contain, in lower case.
    pub filter: String,
    pub stalled_after_seconds: u64,
}

/// The response of `/hulse/overview`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Overview {
    /// Those that block writes come first.
    pub problems: Vec<Problem>,
    /// The sums over all topics, whatever the filter.
    pub total: Figures,
    /// Empty for a namespace.
    pub brokers: Vec<Resources>,
    /// The stalled subscriptions, by lag. Without `subscriptions`, only their stalled partitions count.
    pub stalled: Table,
    /// The subscriptions whose dead letters wait or arrive, by how many wait. The rows have no other
    /// figures, and no name for the dead letters of an unknown subscription.
    pub dead_letters: Table,
    /// A partitioned topic is one row.
    pub topics: Table,
    /// Each over all partitions.
    pub subscriptions: Table,
    /// Those with a producer or a consumer.
    pub connections: Table,
    /// Each over all partitions.
    pub producers: Table,
    /// Only between brokers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    dead_letter_parts: Vec<DeadLetterPart>,
}

/// Something that needs an operator.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Problem {
    /// A name for scripts.
    pub kind: String,
    /// Whether publishing fails because of it.
    pub blocks_writes: bool,
    /// A sentence for people.
    pub message: String,
}

/// What a broker uses. A value is missing where it is unknown.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[expect(missing_docs, reason = "the field names are self-explanatory")]
pub struct Resources {
    pub id: String,
    pub version: String,
    pub uptime_seconds: Option<f64>,
    /// In percent of one core.
    pub cpu_percent: Option<f64>,
    pub memory_bytes: Option<u64>,
    pub memory_limit_bytes: Option<u64>,
    pub disk_free_bytes: Option<u64>,
    pub disk_total_bytes: Option<u64>,
    pub connections: u32,
    pub loaded_topics: usize,
    pub rate_in: f64,
    pub rate_out: f64,
}

impl Selection {
    fn covers(&self, topic: &TopicName) -> bool {
        let namespace = self.namespace.as_ref();
        namespace.is_none_or(|it| it == topic.namespace().as_str())
    }
}

impl Problem {
    pub(crate) fn new(kind: &str, blocks_writes: bool, message: String) -> Problem {
        Problem {
            kind: kind.to_owned(),
            blocks_writes,
            message,
        }
    }
}

impl Overview {
    /// Adds another broker's part.
    pub(crate) fn merge(&mut self, other: Overview) {
        self.problems.extend(other.problems);
        self.total.add(&other.total);
        self.brokers.extend(other.brokers);
        self.stalled.append(other.stalled);
        self.topics.append(other.topics);
        self.subscriptions.append(other.subscriptions);
        self.connections.append(other.connections);
        self.producers.append(other.producers);
        self.dead_letter_parts.extend(other.dead_letter_parts);
    }

    /// Sorts the tables, and cuts them to `limit` rows.
    pub(crate) fn keep_first(&mut self, selection: &Selection, limit: usize) {
        self.problems.sort_by_key(|it| !it.blocks_writes);
        self.dead_letters.rows.truncate(limit);
        self.complete_stalled();
        for (table, sort) in self.tables(selection) {
            table.keep_first(sort, limit);
        }
    }

    /// A stalled row has only the stalled partitions. Both tables must show the same for a subscription.
    fn complete_stalled(&mut self) {
        self.stalled.keep_first(Sort::Name, usize::MAX);
        self.subscriptions.keep_first(Sort::Name, usize::MAX);
        for whole in self
            .subscriptions
            .rows
            .iter()
            .filter(|it| it.figures.stalled)
        {
            let stalled = &mut self.stalled.rows;
            if let Ok(at) = stalled.binary_search_by(|it| it.key.cmp(&whole.key)) {
                stalled[at].figures = Figures {
                    shares_topic: false,
                    ..whole.figures
                };
            }
        }
    }

    fn tables(&mut self, selection: &Selection) -> impl Iterator<Item = (&mut Table, Sort)> {
        let all = [
            (&mut self.stalled, Some(Sort::Lag)),
            (&mut self.topics, selection.topics),
            (&mut self.subscriptions, selection.subscriptions),
            (&mut self.connections, selection.connections),
            (&mut self.producers, selection.producers),
        ];
        all.into_iter()
            .filter_map(|(table, sort)| Some((table, sort?)))
    }
}
