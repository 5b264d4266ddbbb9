//! The tables of a recording.

use crate::{Database, SqlError, Table};
use hulse_lens::analysis::{Analyzer, FindingKind, Observation};
use hulse_lens::describe::{command_json, command_name, entry_json};
use hulse_lens::recording::{NumberedLine, ReadError};
use hulse_model::TopicName;
use hulse_transcript::{Line, LineEvent};
use rusqlite::params;
use serde_json::Value;
use std::collections::BTreeMap;
use std::rc::Rc;

const FRAMES: Table = Table {
    name: "frames",
    columns: "line INTEGER PRIMARY KEY, time_ms INTEGER, connection INTEGER, sender TEXT, \
              command TEXT, topic TEXT, request_id INTEGER, producer_id INTEGER, \
              consumer_id INTEGER, sequence_id INTEGER, message_id TEXT, reply_to INTEGER, \
              latency_ms INTEGER, fields TEXT, checksum_valid INTEGER, metadata TEXT, entry BLOB",
};

const PERMITS: Table = Table {
    name: "permits",
    columns: "line INTEGER PRIMARY KEY, time_ms INTEGER, connection INTEGER, consumer_id INTEGER, \
              topic TEXT, subscription TEXT, command TEXT, change INTEGER, balance INTEGER",
};

/// All tables of a recording.
pub const TABLES: &[Table] = &[FRAMES, PERMITS];

/// Maximum number of producers, consumers and open requests whose topic is remembered.
const IDS_MAX: usize = 1_000_000;

/// Fills `tables` from a recording. If `topics` is not empty, only their frames are kept. Returns
/// warnings about what is incomplete.
///
/// # Errors
/// The recording cannot be read, or is too large.
pub fn load(
    database: &Database,
    tables: &[Table],
    recording: &mut dyn Iterator<Item = Result<NumberedLine, ReadError>>,
    topics: &[TopicName],
) -> Result<Vec<String>, SqlError> {
    let (mut frames, mut permits) = (database.writer(FRAMES)?, database.writer(PERMITS)?);
    let (mut analyzer, mut ids) = (Analyzer::default(), TopicsById::default());
    let mut warnings = Vec::new();
    for line in recording {
        let NumberedLine { number, line } = match line {
            Err(error @ ReadError::Truncated(_)) => {
                warnings.push(error.to_string());
                break;
            }
            line => line?,
        };
        let seen = analyzer.observe(number, &line);
        drop(analyzer.take_final_balances());
        let findings = analyzer.take_findings().into_iter();
        let limits = findings.filter(|finding| finding.kind == FindingKind::Incomplete);
        warnings.extend(limits.map(|finding| finding.text));
        let (sender, command, fields, entry) = match &line.event {
            LineEvent::Frame(sender, frame) => {
                let (name, fields) = (command_name(&frame.command), command_json(&frame.command));
                (sender, Some(name), fields, frame.payload.as_deref())
            }
            LineEvent::Bytes(sender, bytes) => (sender, None, Value::Null, Some(&**bytes)),
            LineEvent::Opened | LineEvent::Closed(_) => {
                ids.forget(line.connection);
                continue;
            }
        };
        let topic = ids.topic_of(&line, &fields, &seen)?;
        if !topics.is_empty() && !topic.as_deref().is_some_and(|it| is_selected(it, topics)) {
            continue;
        }
        let (number, time) = (number.cast_signed(), line.at_millis.cast_signed());
        if tables.contains(&FRAMES) {
            let id = |name: &str| integer(fields.get(name));
            let metadata = command.and(entry).map(entry_json);
            let metadata = metadata.as_ref().and_then(|entry| entry.get("metadata"));
            frames.push(params![
                number,
                time,
                line.connection,
                sender.name(),
                command,
                topic.as_deref(),
                id("request_id"),
                id("producer_id"),
                id("consumer_id"),
                id("sequence_id"),
                message_id(&fields),
                seen.request.map(|request| request.line.cast_signed()),
                seen.request.map(|request| request.millis.cast_signed()),
                command.map(|_| fields.to_string()),
                seen.is_checksum_valid,
                metadata.map(Value::to_string),
                entry,
            ])?;
        }
        if let Some(change) = seen.permits.filter(|_| tables.contains(&PERMITS)) {
            permits.push(params![
                number,
                time,
                line.connection,
                change.after.consumer_id.cast_signed(),
                topic.as_deref(),
                &*change.after.subscription,
                command,
                change.change,
                change.after.balance(),
            ])?;
        }
    }
    Ok(warnings)
}

/// SQLite's integers are signed, like those of the Java client.
fn integer(value: Option<&Value>) -> Option<i64> {
    value?.as_i64().or(value?.as_u64().map(u64::cast_signed))
}

/// The command's message id, or the first of several.
fn message_id(fields: &Value) -> Option<String> {
    let id = fields.get("message_id")?;
    let id = id.get(0).unwrap_or(id);
    let (ledger, entry) = (integer(id.get("ledgerId"))?, integer(id.get("entryId"))?);
    Some(format!("{ledger}:{entry}"))
}

/// A partitioned topic selects its partitions.
fn is_selected(topic: &str, selection: &[TopicName]) -> bool {
    let base = TopicName::parse(topic).ok();
    let base = base.as_ref().map(TopicName::base);
    selection
        .iter()
        .any(|it| it.as_str() == topic || Some(it.as_str()) == base)
}

/// Most frames name their topic only through a producer id, a consumer id or a request id.
#[derive(Default)]
struct TopicsById(BTreeMap<(u32, &'static str, i64), Rc<str>>);

impl TopicsById {
    fn topic_of(
        &mut self,
        line: &Line,
        fields: &Value,
        seen: &Observation,
    ) -> Result<Option<Rc<str>>, SqlError> {
        let ids = &mut self.0;
        let key = |name: &'static str| Some((line.connection, name, integer(fields.get(name))?));
        let owner = key("producer_id").or(key("consumer_id"));
        let topic = match fields.get("topic").and_then(Value::as_str) {
            Some(name) => {
                let full = TopicName::parse(name);
                let topic: Rc<str> = full.as_ref().map_or(name, TopicName::as_str).into();
                ids.extend(owner.map(|owner| (owner, Rc::clone(&topic))));
                Some(topic)
            }
            None => owner.and_then(|owner| ids.get(&owner).cloned()),
        };
        let topic = match (key("request_id"), topic) {
            (Some(request), topic) if seen.request.is_some() => ids.remove(&request).or(topic),
            (Some(request), Some(topic)) => {
                ids.insert(request, Rc::clone(&topic));
                Some(topic)
            }
            (_, topic) => topic,
        };
        match ids.len() > IDS_MAX {
            true => Err(SqlError::TooManyIds(IDS_MAX)),
            false => Ok(topic),
        }
    }

    fn forget(&mut self, connection: u32) {
        let ids = (connection, "", 0)..(connection, "~", 0);
        self.0.extract_if(ids, |_, _| true).for_each(drop);
    }
}

#[cfg(test)]
mod tests;
