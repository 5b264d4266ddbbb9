//! Intent records for topic deletions and partition increases, which take several writes. An intent
//! exists from before the first write until after the last, so brokers find interrupted operations
//! without scanning all topics.

use crate::paths;
use crate::topics;
use crate::view::{Halt, Outcome, View, Write, change, respond};
use bytes::Bytes;
use hulse_model::TopicName;
use hulse_model::name::url_decode;
use serde_json::{Value, json};

/// The intent of a deletion for inactivity.
pub(crate) const INACTIVE: &str = r#"{"inactive":true}"#;

/// Lists the topics with an intent whose operation is not running. It reads no partition record, so a
/// damaged one does not hold up the other topics.
pub(crate) fn list_unleased(view: &mut View) -> Result<Outcome, Halt> {
    let mut found = Vec::new();
    for leaf in view.children(paths::DELETIONS)? {
        let topic = url_decode(&leaf).and_then(|name| TopicName::parse(&name).ok());
        let Some(topic) = topic else { continue };
        // The lease is read first: a completed operation releases it after clearing its intent.
        if view.children(&paths::topic_leases(&topic))?.is_empty()
            && view.node(&paths::deletion(&topic))?.is_some()
        {
            found.push(json!({ "topic": topic.as_str() }));
        }
    }
    respond(found)
}

pub(crate) fn get(view: &mut View, topic: &TopicName) -> Result<Outcome, Halt> {
    let Some((value, _)) = view.node(&paths::deletion(topic))? else {
        return respond(Value::Null);
    };
    let record = view.json(&paths::partitioned(topic))?;
    let record = record.map(|(record, _)| record);
    let is_marked = record.as_ref().map(topics::is_marked);
    let target = target_partitions(view, topic)?;
    let partitions = record.and_then(|record| record.get("partitions")?.as_u64());
    let partitions = partitions.map(|partitions| partitions.max(target.into()));
    let mut intent =
        json!({"topic": topic.as_str(), "isMarked": is_marked, "partitions": partitions});
    if value == INACTIVE {
        crate::policies::put_field(&mut intent, "isInactive", true.into());
    }
    respond(intent)
}

/// The target count of an unfinished partition increase, or 0 if there is none.
pub(crate) fn target_partitions(view: &mut View, topic: &TopicName) -> Result<u32, Halt> {
    let intent = view.node(&paths::deletion(topic))?;
    let intent = intent.and_then(|(value, _)| serde_json::from_slice::<Value>(&value).ok());
    let target = intent.and_then(|intent| intent.get("partitions")?.as_u64());
    Ok(target
        .and_then(|target| u32::try_from(target).ok())
        .unwrap_or_default())
}

/// The write that records a topic's target partition count.
pub(crate) fn record_partitions(
    view: &mut View,
    topic: &TopicName,
    partitions: u32,
) -> Result<Write, Halt> {
    let path = paths::deletion(topic);
    let value = Bytes::from(json!({ "partitions": partitions }).to_string());
    Ok(match view.node(&path)? {
        Some((_, version)) => Write::update(path, version, value),
        None => Write::new(path, value),
    })
}

/// Responds with whether the intent is new.
pub(crate) fn record_deletion(
    view: &mut View,
    topic: &TopicName,
    value: &'static str,
) -> Result<Outcome, Halt> {
    let path = paths::deletion(topic);
    let is_new = view.node(&path)?.is_none();
    let writes = is_new.then(|| Write::new(path, value.into()));
    Ok(Outcome {
        response: json!(is_new),
        ..change(writes.into_iter().collect())?
    })
}

pub(crate) fn clear(view: &mut View, topic: &TopicName) -> Result<Outcome, Halt> {
    let path = paths::deletion(topic);
    match view.node(&path)? {
        Some((_, version)) => change(vec![Write::delete(path, version)]),
        None => respond(Value::Null),
    }
}
