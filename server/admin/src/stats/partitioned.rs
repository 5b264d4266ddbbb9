//! Aggregates the stats of a topic's partitions, largely as Pulsar does.

use serde_json::{Map, Number, Value, json};

/// The combined stats of the partitions added so far.
#[derive(Debug, Default)]
pub struct AggregatedStats {
    fields: Map<String, Value>,
}

impl AggregatedStats {
    /// Adds one partition's stats.
    pub fn add(&mut self, stats: &Value) {
        let Value::Object(stats) = stats else {
            return;
        };
        let age = |of: &Map<String, Value>| of.get(AGE).and_then(Value::as_i64);
        let is_older = age(stats) > age(&self.fields);
        add_fields(&mut self.fields, stats);
        // Report the subscription that has the oldest message.
        if is_older && let Some(name) = stats.get(OLDEST) {
            self.fields.insert(OLDEST.to_owned(), name.clone());
        }
    }

    /// The fields of the response, other than `partitions`.
    pub fn into_fields(mut self, metadata: Value) -> Map<String, Value> {
        self.fields.insert("metadata".to_owned(), metadata);
        self.fields
    }
}

const AGE: &str = "oldestBacklogMessageAgeSeconds";

const OLDEST: &str = "oldestBacklogMessageSubscriptionName";

/// Fields that are omitted from the aggregate.
const PER_PARTITION_FIELDS: [&str; 4] = [
    "activeConsumerName",
    "deduplicationStatus",
    "oldestTransaction",
    "ownerBroker",
];

/// Merges fields recursively.
fn add_fields(sum: &mut Map<String, Value>, more: &Map<String, Value>) {
    let more = more
        .iter()
        .filter(|(name, _)| !PER_PARTITION_FIELDS.contains(&name.as_str()));
    for (name, value) in more {
        add(name, sum.entry(name.clone()).or_insert(Value::Null), value);
    }
    // Average over messages, not over partitions.
    let number = |name: &str| sum.get(name).and_then(Value::as_f64).unwrap_or(0.0);
    let (bytes, messages) = (number("msgThroughputIn"), number("msgRateIn"));
    if let Some(average) = sum.get_mut("averageMsgSize") {
        *average = json!(if messages == 0.0 {
            0.0
        } else {
            bytes / messages
        });
    }
}

fn add(name: &str, sum: &mut Value, more: &Value) {
    match (sum, more) {
        (Value::Object(sum), Value::Object(more)) => add_fields(sum, more),
        (Value::Array(sum), Value::Array(more)) => match name {
            "consumers" => add_clients(sum, more, "consumerName"),
            "publishers" => add_clients(sum, more, "producerName"),
            "drainingHashes" => sum.extend(more.iter().cloned()),
            _ if sum.is_empty() => *sum = more.clone(),
            _ => {}
        },
        // A replicator is connected if it is on every partition.
        (Value::Bool(sum), Value::Bool(more)) if name == "connected" => *sum &= more,
        (Value::Bool(sum), Value::Bool(more)) => *sum |= more,
        (sum @ Value::Number(_), Value::Number(more)) => *sum = combine_numbers(name, sum, more),
        (sum @ Value::Null, Value::Object(_)) => {
            *sum = json!({});
            add(name, sum, more);
        }
        (sum @ Value::Null, Value::Array(_)) => {
            *sum = json!([]);
            add(name, sum, more);
        }
        (sum @ Value::Null, more) => *sum = more.clone(),
        // The subscription had no consumer on the earlier partitions.
        (sum, more) if name == "type" && *sum == "None" => *sum = more.clone(),
        _ => {}
    }
}

/// Merges each client's per-partition stats. As in Pulsar, clients are matched by list index,
/// except with `aggregatePublisherStatsByProducerName`.
fn add_clients(sum: &mut Vec<Value>, more: &[Value], name: &str) {
    let mut more: Vec<&Value> = more.iter().collect();
    more.sort_by_key(|client| client.get(name).and_then(Value::as_str));
    let is_named = |client: &Value| client["supportsPartialProducer"] == true;
    let mut unnamed = Vec::from_iter((0..sum.len()).rev().filter(|at| !is_named(&sum[*at])));
    for client in more {
        let at = match is_named(client) {
            true => sum
                .iter()
                .position(|it| is_named(it) && it[name] == client[name]),
            false => unnamed.pop(),
        };
        let at = at.unwrap_or(sum.len());
        if at == sum.len() {
            sum.push(Value::Null);
        }
        if let Some(sum) = sum.get_mut(at) {
            add("", sum, client);
        }
    }
}

/// Fields aggregated by maximum: ages, and values that are equal across partitions.
const MAX_FIELDS: [&str; 6] = [
    "avgMessagesPerEntry",
    "backlogQuotaLimitSize",
    "backlogQuotaLimitTime",
    AGE,
    "producerId",
    "replicationDelayInSeconds",
];

/// Sums counters, sizes and rates. For timestamps, takes the latest or the earliest.
fn combine_numbers(name: &str, one: &Value, other: &Number) -> Value {
    let (Some(one), Some(other)) = (one.as_i64(), other.as_i64()) else {
        return json!(one.as_f64().unwrap_or(0.0) + other.as_f64().unwrap_or(0.0));
    };
    let is_earliest = name.starts_with("earliest") || name == "topicCreationTimeStamp";
    json!(match name {
        _ if name.starts_with("last") || MAX_FIELDS.contains(&name) => one.max(other),
        // A value below 1 means no backlog or not requested.
        _ if is_earliest && one > 0 && other > 0 => one.min(other),
        _ if is_earliest => one.max(other),
        _ => one.saturating_add(other),
    })
}

#[cfg(test)]
mod tests;
