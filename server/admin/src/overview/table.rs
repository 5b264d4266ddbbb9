//! Rows that add up by their names, of which only the first are kept.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Rows with a count of all, including those that were left out.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Table {
    /// It counts a row twice whose parts were left out at different times.
    pub count: usize,
    /// In the order of the last [`Table::keep_first`].
    pub rows: Vec<Row>,
}

/// A topic, a subscription, a connection or a producer.
#[derive(Debug, Serialize, Deserialize)]
pub struct Row {
    /// Its names.
    #[serde(flatten)]
    pub key: Key,
    /// Its numbers.
    #[serde(flatten)]
    pub figures: Figures,
}

/// The names of a row. Those that do not apply are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
#[expect(missing_docs, reason = "the field names are self-explanatory")]
pub struct Key {
    #[serde(skip_serializing_if = "String::is_empty")]
    pub topic: String,
    /// Of the subscription or producer.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub name: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub address: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub client: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub broker: String,
}

/// The numbers of a row. Rates are messages per second, and throughputs bytes per second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[expect(missing_docs, reason = "the field names are self-explanatory")]
pub struct Figures {
    pub rate_in: f64,
    pub rate_out: f64,
    pub throughput_in: f64,
    pub throughput_out: f64,
    pub ack_rate: f64,
    /// Unacknowledged messages.
    pub lag: u64,
    pub oldest_age_millis: Option<u64>,
    pub storage_bytes: u64,
    pub producers: u64,
    pub consumers: u64,
    /// Whether the subscription, or one of the topic's, is stalled in any partition.
    pub stalled: bool,
    /// The waiting dead letters that came from here.
    pub dead_letters: u64,
    pub dead_letter_rate: f64,
    pub oldest_dead_letter_age_millis: Option<u64>,
    /// Only between brokers: this is not the only subscription that dead letters of its topic can come from.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub shares_topic: bool,
}

/// The order of rows: by name, or from the largest number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[expect(missing_docs, reason = "the variants name fields")]
pub enum Sort {
    Name,
    /// In and out together.
    Rate,
    RateIn,
    RateOut,
    AckRate,
    Lag,
    OldestAgeMillis,
    StorageBytes,
    Producers,
    Consumers,
}

impl Key {
    /// Whether one of the names contains this text in lower case.
    pub fn matches(&self, filter: &str) -> bool {
        let names = [
            &self.topic,
            &self.name,
            &self.address,
            &self.client,
            &self.broker,
        ];
        filter.is_empty() || names.iter().any(|it| it.to_lowercase().contains(filter))
    }
}

impl Figures {
    /// Adds another part of the same row.
    pub fn add(&mut self, other: &Figures) {
        self.rate_in += other.rate_in;
        self.rate_out += other.rate_out;
        self.throughput_in += other.throughput_in;
        self.throughput_out += other.throughput_out;
        self.ack_rate += other.ack_rate;
        self.lag += other.lag;
        self.oldest_age_millis = self.oldest_age_millis.max(other.oldest_age_millis);
        self.storage_bytes += other.storage_bytes;
        self.producers += other.producers;
        self.consumers += other.consumers;
        self.stalled |= other.stalled;
        self.dead_letters += other.dead_letters;
        self.dead_letter_rate += other.dead_letter_rate;
        self.oldest_dead_letter_age_millis = self
            .oldest_dead_letter_age_millis
            .max(other.oldest_dead_letter_age_millis);
        self.shares_topic |= other.shares_topic;
    }

    fn rank(&self, sort: Sort) -> f64 {
        match sort {
            Sort::Name => 0.0,
            Sort::Rate => self.rate_in + self.rate_out,
            Sort::RateIn => self.rate_in,
            Sort::RateOut => self.rate_out,
            Sort::AckRate => self.ack_rate,
            Sort::Lag => self.lag as f64,
            Sort::OldestAgeMillis => self.oldest_age_millis.unwrap_or(0) as f64,
            Sort::StorageBytes => self.storage_bytes as f64,
            Sort::Producers => self.producers as f64,
            Sort::Consumers => self.consumers as f64,
        }
    }
}

impl Table {
    /// Adds a row, or a part of one.
    pub fn push(&mut self, key: Key, figures: Figures) {
        self.count += 1;
        self.rows.push(Row { key, figures });
    }

    /// Adds another broker's rows. The clients of a partitioned topic are on each of its brokers, so a
    /// row has the most that one of them counts.
    pub(super) fn append(&mut self, mut other: Table) {
        let mut known = BTreeMap::<&Key, Figures>::new();
        for row in &self.rows {
            known.entry(&row.key).or_default().add(&row.figures);
        }
        for Row { key, figures } in &mut other.rows {
            let known = known.get(key).copied().unwrap_or_default();
            figures.producers = figures.producers.saturating_sub(known.producers);
            figures.consumers = figures.consumers.saturating_sub(known.consumers);
        }
        self.count += other.count;
        self.rows.extend(other.rows);
    }

    /// Adds up the parts of each row, sorts the rows, and keeps the first `limit`.
    pub fn keep_first(&mut self, sort: Sort, limit: usize) {
        let parts = self.rows.len();
        self.rows.sort_by(|a, b| a.key.cmp(&b.key));
        self.rows.dedup_by(|part, row| {
            let is_same = part.key == row.key;
            if is_same {
                row.figures.add(&part.figures);
            }
            is_same
        });
        self.count -= parts - self.rows.len();
        (self.rows).sort_by(|a, b| b.figures.rank(sort).total_cmp(&a.figures.rank(sort)));
        self.rows.truncate(limit);
    }
}

#[cfg(test)]
mod tests;
