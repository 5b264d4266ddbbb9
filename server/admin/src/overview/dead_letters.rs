//! Adds waiting dead letters to the rows that they came from. A dead-letter topic counts them, and may be on
//! another broker than its source, so this happens after the brokers' parts are merged.

use super::{Figures, Key, Overview, Problem, Row, Selection, Table};
use hulse_model::TopicName;
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::collections::BTreeMap;

/// The parts that a broker keeps whenever it has collected twice as many.
const PARTS_KEPT: usize = 10_000;

/// The dead letters of one subscription in one partition of a dead-letter topic.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct DeadLetterPart {
    pub dead_letter_topic: TopicName,
    /// Its name is empty if the dead letters name no subscription.
    pub source: Key,
    pub waiting: u64,
    pub rate: f64,
    pub oldest_age_millis: Option<u64>,
}

impl DeadLetterPart {
    fn figures(&self) -> Figures {
        Figures {
            dead_letters: self.waiting,
            dead_letter_rate: self.rate,
            oldest_dead_letter_age_millis: self.oldest_age_millis,
            ..Figures::default()
        }
    }
}

impl Overview {
    /// Collects a part of this broker. The smallest ones are dropped if there are very many.
    pub(super) fn push_dead_letters(&mut self, part: DeadLetterPart) {
        let parts = &mut self.dead_letter_parts;
        parts.push(part);
        if parts.len() >= 2 * PARTS_KEPT {
            parts.sort_by(|a, b| most_first(&a.figures(), &b.figures()));
            parts.truncate(PARTS_KEPT);
        }
    }

    /// Turns the parts of all brokers into figures, a table and a problem. Only the dead-letter topics
    /// that are visible to the caller count.
    pub(crate) fn attribute_dead_letters(
        &mut self,
        selection: &Selection,
        is_visible: impl Fn(&TopicName) -> bool,
    ) {
        // Each row must be whole, or its dead letters would count once for each broker.
        self.keep_first(selection, usize::MAX);
        let only_subscriptions = take_only_subscriptions(&mut self.subscriptions);
        let mut by_subscription = BTreeMap::<Key, Figures>::new();
        let mut by_topic = BTreeMap::<String, Figures>::new();
        for part in std::mem::take(&mut self.dead_letter_parts) {
            if !is_visible(&part.dead_letter_topic) {
                continue;
            }
            let figures = part.figures();
            let mut source = part.source;
            if source.name.is_empty()
                && let Some(Some(name)) = only_subscriptions.get(&source.topic)
            {
                source.name.clone_from(name);
            }
            self.total.add(&figures);
            let of_topic = by_topic.entry(source.topic.clone()).or_default();
            of_topic.add(&figures);
            by_subscription.entry(source).or_default().add(&figures);
        }
        for row in &mut self.topics.rows {
            if let Some(figures) = by_topic.get(&row.key.topic) {
                row.figures.add(figures);
            }
        }
        for table in [&mut self.subscriptions, &mut self.stalled] {
            for row in &mut table.rows {
                if let Some(figures) = by_subscription.get(&row.key) {
                    row.figures.add(figures);
                }
            }
        }
        let mut rows: Vec<Row> = by_subscription
            .into_iter()
            .map(|(key, figures)| Row { key, figures })
            .collect();
        rows.sort_by(|a, b| most_first(&a.figures, &b.figures));
        self.problems.extend(problem(&rows));
        rows.retain(|row| row.key.matches(&selection.filter));
        self.dead_letters = Table {
            count: rows.len(),
            rows,
        };
    }
}

fn most_first(a: &Figures, b: &Figures) -> Ordering {
    let by_rate = b.dead_letter_rate.total_cmp(&a.dead_letter_rate);
    b.dead_letters.cmp(&a.dead_letters).then(by_rate)
}

/// By topic, the name of its only subscription, or `None` if its partitions disagree. Clears the marks.
fn take_only_subscriptions(subscriptions: &mut Table) -> BTreeMap<String, Option<String>> {
    let mut names = BTreeMap::new();
    for Row { key, figures } in &mut subscriptions.rows {
        let shares_topic = std::mem::take(&mut figures.shares_topic);
        if !shares_topic {
            names
                .entry(key.topic.clone())
                .and_modify(|name| *name = None)
                .or_insert_with(|| Some(key.name.clone()));
        }
    }
    names
}

/// `rows` begins with the one that has the most.
fn problem(rows: &[Row]) -> Option<Problem> {
    let Row { key, figures } = rows.first()?;
    let waiting: u64 = rows.iter().map(|row| row.figures.dead_letters).sum();
    let count = match waiting {
        0 => return None,
        1 => "1 dead letter waits".to_owned(),
        _ => format!("{waiting} dead letters wait"),
    };
    let source = if key.name.is_empty() {
        key.topic.clone()
    } else {
        format!("subscription '{}' of {}", key.name, key.topic)
    };
    let text = if figures.dead_letters == waiting {
        format!("{count}, from {source}")
    } else {
        format!("{count}, {} of them from {source}", figures.dead_letters)
    };
    Some(Problem::new("dead-letters", false, text))
}

#[cfg(test)]
mod tests;
