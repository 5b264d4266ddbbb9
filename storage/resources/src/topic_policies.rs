//! Topic-level policies, in the namespace format so that one parser reads both. A partitioned topic has them for
//! all its partitions.
//!
//! ```text
//! {"local": {field: value, …}, "global": {field: value, …}}
//! ```
//! Pulsar copies the global ones to the other clusters of a topic; here they apply where no local policy is set.
//! The node also has the topic's [`Hold`]s.

use crate::hold::Hold;
use crate::paths;
use crate::policies::put_field;
use crate::topics::parent_of;
use crate::view::{Halt, Outcome, ResourceErrorKind, View, Write, change, reject};
use bytes::Bytes;
use hulse_model::{Domain, NamespaceName, TopicName};
use serde_json::{Map, Value, json};

/// Maximum size of a topic's stored policies. Every shard holds the policies of all topics in
/// memory.
pub const BYTES_MAX: usize = 64 * 1024;

const READS_AT_ONCE: usize = 1000;

/// Merges a topic's local policies over its global ones.
pub(crate) fn effective(stored: &Value) -> Value {
    let scoped = |scope: &str| stored.get(scope).and_then(Value::as_object);
    let mut all: Map<String, Value> = scoped("global").cloned().unwrap_or_default();
    for (field, value) in scoped("local").into_iter().flatten() {
        match (all.get_mut(field), value) {
            (Some(Value::Object(entries)), Value::Object(own)) => entries.extend(own.clone()),
            _ => drop(all.insert(field.clone(), value.clone())),
        }
    }
    Value::Object(all)
}

/// A topic's policies by scope, without its holds, or null if it has none.
pub fn get(view: &mut View, topic: &TopicName) -> Result<Value, Halt> {
    let stored = view.json(&paths::topic_policies(topic))?;
    let mut stored = stored.map_or(Value::Null, |(stored, _)| stored);
    for hold in Hold::ALL {
        if hold.is_in(&stored) {
            put_field(&mut stored, hold.field(), Value::Null);
        }
    }
    if stored == json!({}) {
        return Ok(Value::Null);
    }
    Ok(stored)
}

/// Fails if a takeover holds the topic, or for `None` any topic of the namespace.
pub fn check_not_held(
    view: &mut View,
    namespace: &NamespaceName,
    topic: Option<&TopicName>,
) -> Result<(), Halt> {
    let nodes = match topic {
        Some(topic) => vec![paths::topic_policies(
            &parent_of(topic).unwrap_or_else(|| topic.clone()),
        )],
        None => {
            let parent = paths::topic_policies_of(namespace, Domain::Persistent);
            Vec::from_iter(
                view.children(&parent)?
                    .iter()
                    .map(|leaf| format!("{parent}/{leaf}")),
            )
        }
    };
    for batch in nodes.chunks(READS_AT_ONCE) {
        for (path, node) in batch
            .iter()
            .zip(Vec::from_iter(batch.iter().map(|path| view.node(path))))
        {
            if node?.is_some_and(|(value, _)| {
                serde_json::from_slice(&value).is_ok_and(|stored| Hold::Takeover.is_in(&stored))
            }) {
                let topic =
                    paths::topic_of_policies(path).map_or(path.clone(), |it| it.to_string());
                let text = format!(
                    "{topic} is inherited from Apache Pulsar, and keeps all data until 'hulse takeover finish'"
                );
                return reject(ResourceErrorKind::Precondition, text);
            }
        }
    }
    Ok(())
}

/// Sets a field, or one entry of a field that is a map; null removes it.
pub fn set(
    view: &mut View,
    topic: &TopicName,
    is_global: bool,
    (field, key): (&str, Option<&str>),
    value: &Value,
) -> Result<Outcome, Halt> {
    let path = paths::topic_policies(topic);
    let (mut stored, version) = match view.json(&path)? {
        Some((stored, version)) => (stored, Some(version)),
        None if value.is_null() => return change(Vec::new()),
        None => (json!({"local": {}, "global": {}}), None),
    };
    let scope = if is_global { "global" } else { "local" };
    let mut scoped = stored.get(scope).cloned().unwrap_or_else(|| json!({}));
    let value = match key {
        None => value.clone(),
        Some(key) => {
            let mut entries = scoped.get(field).cloned().unwrap_or_else(|| json!({}));
            put_field(&mut entries, key, value.clone());
            entries
        }
    };
    put_field(&mut scoped, field, value);
    put_field(&mut stored, scope, scoped);
    let stored = stored.to_string();
    if stored.len() > BYTES_MAX {
        let text = format!(
            "The policies of {topic} would have {} bytes; the limit is {BYTES_MAX}",
            stored.len()
        );
        return reject(ResourceErrorKind::Precondition, text);
    }
    let stored = Bytes::from(stored);
    let write = match version {
        Some(version) => Write::update(path, version, stored),
        None => Write::new(path, stored),
    };
    let only_if = vec![crate::topic_state::check_open(view, topic)?];
    change(vec![Write { only_if, ..write }])
}

/// Deletes the policies, and keeps any hold.
pub fn delete(view: &mut View, topic: &TopicName) -> Result<Outcome, Halt> {
    let path = paths::topic_policies(topic);
    let Some((value, version)) = view.node(&path)? else {
        return change(Vec::new());
    };
    let stored = serde_json::from_slice(&value).unwrap_or(Value::Null);
    let holds =
        Map::from_iter(Hold::all_in(&stored).map(|hold| (hold.field().into(), true.into())));
    if holds.is_empty() {
        return change(vec![Write::delete(path, version)]);
    }
    let value = Value::from(holds).to_string().into();
    change(vec![Write::update(path, version, value)])
}

/// Deletes the policies of a topic that is being deleted, with its holds.
pub fn delete_with_hold(view: &mut View, topic: &TopicName) -> Result<Outcome, Halt> {
    let path = paths::topic_policies(topic);
    match view.node(&path)? {
        Some((_, version)) => change(vec![Write::delete(path, version)]),
        None => change(Vec::new()),
    }
}

/// The writes that delete all topic-level policies in a namespace.
pub(crate) fn delete_all(view: &mut View, namespace: &NamespaceName) -> Result<Vec<Write>, Halt> {
    let mut writes = Vec::new();
    for domain in [Domain::Persistent, Domain::NonPersistent] {
        let parent = paths::topic_policies_of(namespace, domain);
        for leaf in view.children(&parent)? {
            let path = format!("{parent}/{leaf}");
            if let Some((_, version)) = view.node(&path)? {
                writes.push(Write::delete(path, version));
            }
        }
    }
    Ok(writes)
}

#[cfg(test)]
mod tests;
