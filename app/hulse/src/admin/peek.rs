//! `hulse topics peek` and `hulse subscriptions peek`.

mod schemas;

use super::api::Api;
use super::error::unless;
use super::report::{Report, cell, items};
use super::target::{Topic, topic_path};
use super::{AdminError, Result};
use crate::exact_json::{self, Exact};
use crate::exit;
use base64::prelude::{BASE64_STANDARD, Engine};
use clap::{Args, value_parser};
use hulse_model::{MessageId, TopicName};
use jiff::Timestamp;
use schemas::Schemas;
use serde_json::{Value, json};

/// The most of a value that a table shows.
const VALUE_CHARACTERS_MAX: usize = 200;

#[derive(Args, Clone, Copy)]
pub struct Count {
    /// How many messages, up to 100
    #[arg(short = 'n', long = "messages", value_name = "N", default_value_t = 10, value_parser = value_parser!(u8).range(1..=100))]
    count: u8,
}

/// A message in the form of `consume --json`, except that `value` is not decoded.
struct Peeked {
    fields: Value,
    decoded: Option<Exact>,
}

impl Peeked {
    fn to_json(&self) -> exact_json::Object {
        let mut all = exact_json::fields(&self.fields);
        all.extend((self.decoded.clone()).map(|it| ("decodedValue".to_owned(), it)));
        all
    }
}

/// The latest messages of all partitions, oldest first.
pub fn topic(api: &Api, topic: &Topic, count: Count) -> Result<Report> {
    read(api, &topic.parts(), "?backward=true&", count)
}

/// The next messages of a subscription, whose name is encoded, on these partitions.
pub fn subscription(api: &Api, parts: &[TopicName], name: &str, count: Count) -> Result<Report> {
    read(api, parts, &format!("/subscription/{name}?"), count)
}

fn read(api: &Api, parts: &[TopicName], route: &str, Count { count }: Count) -> Result<Report> {
    let (is_backward, count, mut all) =
        (route.contains("backward"), usize::from(count), Vec::new());
    let mut schemas = Schemas::new(api);
    for part in parts {
        let (mut start, mut found) = (Some(String::new()), Vec::new());
        while let Some(query) = start.take().filter(|_| found.len() < count) {
            let path = format!("{}{route}count={count}{query}", topic_path(part)?);
            // A partition may not have been created yet.
            let page =
                unless(exit::NOT_FOUND, api.get_extension("peek", &path))?.unwrap_or_default();
            for entry in items(&page["entries"]) {
                let at = if is_backward { 0 } else { found.len() };
                found.splice(at..at, messages(part, entry, &mut schemas)?);
            }
            start = page["next"].as_str().map(|it| format!("&start={it}"));
        }
        all.extend(found);
        if parts.len() > 1 {
            all.sort_by_key(|(time, _)| *time);
        }
        let excess = all.len().saturating_sub(count);
        all.drain(if is_backward {
            0..excess
        } else {
            all.len() - excess..all.len()
        });
    }
    Ok(report(all.into_iter().map(|(_, it)| it).collect()))
}

fn report(messages: Vec<Peeked>) -> Report {
    let json = Vec::from_iter(messages.iter().map(Peeked::to_json));
    let report = Report::of_text(exact_json::of(&json).to_string());
    if messages.is_empty() {
        return report.text("there is no message");
    }
    for message in messages.iter().map(|it| &it.fields) {
        if let Some(error) = message["error"].as_str() {
            tracing::warn!("showing {} as it is: {error}", cell(&message["id"]));
        }
    }
    let row = |message: &Peeked| {
        let fields = ["id", "publishTime", "deliverAt", "key"];
        let [id, published, due, key] = fields.map(|field| cell(&message.fields[field]));
        [id, published, due, key, shown_value(message)]
    };
    let rows = messages.iter().map(row);
    if messages.iter().any(|it| !it.fields["deliverAt"].is_null()) {
        return report.table(["ID", "PUBLISHED", "DUE", "KEY", "VALUE"], rows);
    }
    let rows = rows.map(|[id, published, _, key, value]| [id, published, key, value]);
    report.table(["ID", "PUBLISHED", "KEY", "VALUE"], rows)
}

/// An entry's messages with their times.
fn messages(topic: &TopicName, entry: &Value, schemas: &mut Schemas) -> Result<Vec<(i64, Peeked)>> {
    let id = MessageId::parse(entry["id"].as_str().unwrap_or_default());
    let id = id.map_err(|cause| AdminError::new(exit::FAILED, cause))?;
    if let Some(cause) = entry["error"].as_str() {
        tracing::warn!("entry {id} is not shown whole: {cause}");
    }
    let is_hidden = !entry["markerType"].is_null()
        || entry["txnState"] == "aborted"
        || entry["chunkId"].as_u64() > Some(0);
    let time = |millis: &Value| {
        Some(
            Timestamp::from_millisecond(millis.as_i64()?)
                .ok()?
                .to_string(),
        )
    };
    let all = (0..)
        .zip(items(&entry["messages"]))
        .filter(|_| !is_hidden)
        .map(|(index, it)| {
            let index = (!entry["batchSize"].is_null()).then_some(index);
            let id = MessageId {
                partition: topic.partition(),
                index,
                ..id
            };
            let mut json = json!({
                "id": id.to_string(),
                "topic": topic,
                "key": it["key"],
                "properties": it["properties"],
                "publishTime": time(&entry["publishTime"]),
                "eventTime": time(&it["eventTime"]),
                "deliverAt": time(&entry["deliverAt"]),
                "producer": entry["producer"],
                "size": it["size"],
            });
            let mut decoded = None;
            let payload = it["payload"]
                .as_str()
                .and_then(|it| BASE64_STANDARD.decode(it).ok());
            if entry["chunks"].as_u64() > Some(1)
                || payload
                    .as_ref()
                    .is_some_and(|payload| it["size"] != payload.len())
            {
                json["truncated"] = true.into();
            } else if entry["encrypted"] != true
                && let Some(version) = entry["schemaVersion"].as_i64()
            {
                match schemas.decode(topic, version, it) {
                    Ok(value) => decoded = value,
                    Err(error) => json["error"] = error.into(),
                }
            }
            match payload.map(String::from_utf8).transpose() {
                Ok(text) => json["value"] = json!(text),
                Err(_) => json["valueBase64"] = it["payload"].clone(),
            }
            (
                entry["publishTime"].as_i64().unwrap_or(0),
                Peeked {
                    fields: json,
                    decoded,
                },
            )
        });
    Ok(all.collect())
}

fn shown_value(Peeked { fields, decoded }: &Peeked) -> String {
    let text = match (decoded, fields.get("value")) {
        (Some(decoded), _) => match serde_json::from_str::<String>(decoded.get()) {
            Ok(text) => cell(&text.into()),
            Err(_) => decoded.to_string(),
        },
        (None, Some(text)) => cell(text),
        (None, None) => return format!("({} bytes that are not text)", fields["size"]),
    };
    match text.char_indices().nth(VALUE_CHARACTERS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}
