//! Properties of partitioned topics. Those of other topics are kept with their logs.

use crate::paths;
use crate::topics::require_partitioned;
use crate::view::{Halt, Outcome, View, Write, change};
use bytes::Bytes;
use hulse_model::TopicName;
use serde_json::{Map, Value, json};

const FIELD: &str = "properties";

/// The properties, if any were ever set.
pub fn properties(view: &mut View, topic: &TopicName) -> Result<Option<Map<String, Value>>, Halt> {
    let found = require_partitioned(view, topic)?;
    Ok(found.record.get(FIELD).and_then(Value::as_object).cloned())
}

/// Sets properties; `None` removes one.
pub fn change_properties(
    view: &mut View,
    topic: &TopicName,
    changes: &[(String, Option<String>)],
) -> Result<Outcome, Halt> {
    let mut found = require_partitioned(view, topic)?;
    let stored = found.record.get(FIELD).and_then(Value::as_object);
    if stored.is_none() && changes.iter().all(|(_, value)| value.is_none()) {
        return change(Vec::new());
    }
    let mut stored = stored.cloned().unwrap_or_default();
    for (key, value) in changes {
        match value {
            Some(value) => stored.insert(key.clone(), json!(value)),
            None => stored.remove(key),
        };
    }
    crate::policies::put_field(&mut found.record, FIELD, Value::Object(stored));
    change(vec![Write::update(
        paths::partitioned(topic),
        found.version,
        Bytes::from(found.record.to_string()),
    )])
}
