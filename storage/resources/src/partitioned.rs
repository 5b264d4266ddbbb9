//! Properties of partitioned topics. Those of other topics are kept with their logs.

use crate::paths;
use crate::topics::expect_partitioned;
use crate::view::{Halt, Verdict, View, Write, answer, change};
use bytes::Bytes;
use hulse_model::TopicName;
use serde_json::{Value, json};

const FIELD: &str = "properties";

pub(crate) fn properties(view: &mut View, topic: &TopicName) -> Result<Verdict, Halt> {
    let found = expect_partitioned(view, topic)?;
    answer(found.record.get(FIELD).cloned().unwrap_or(Value::Null))
}

/// Keeps some, and forgets others (`None`).
pub(crate) fn change_properties(
    view: &mut View,
    topic: &TopicName,
    changes: &[(String, Option<String>)],
) -> Result<Verdict, Halt> {
    let mut found = expect_partitioned(view, topic)?;
    let kept = found.record.get(FIELD).and_then(Value::as_object);
    let mut kept = kept.cloned().unwrap_or_default();
    for (key, value) in changes {
        match value {
            Some(value) => kept.insert(key.clone(), json!(value)),
            None => kept.remove(key),
        };
    }
    crate::policies::put_field(&mut found.record, FIELD, Value::Object(kept));
    change(vec![Write::over(
        paths::partitioned(topic),
        found.version,
        Bytes::from(found.record.to_string()),
    )])
}
