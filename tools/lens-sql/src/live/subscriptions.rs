//! The tables `subscription_cursor`, `subscription_pending` and `consumers`.

use super::api::{AdminApi, get_each, get_json, json_of, topic_path};
use super::log::{Log, parse_position};
use crate::database::TableWriter;
use crate::{Database, SqlError, Table};
use hulse_model::name::{url_decode, url_encode};
use hulse_model::{Position, TopicName};
use rusqlite::params;
use serde_json::Value;
use std::collections::BTreeMap;

pub const CURSORS: Table = Table {
    name: "subscription_cursor",
    columns: "topic TEXT, name TEXT, type TEXT, durable INTEGER, mark_delete_position TEXT, \
              read_position TEXT, acked_ranges TEXT, backlog INTEGER, unacked INTEGER, \
              delayed INTEGER, consumers INTEGER",
};

pub const PENDING: Table = Table {
    name: "subscription_pending",
    columns: "topic TEXT, name TEXT, message_id TEXT, ledger_id INTEGER, entry_id INTEGER, \
              consumer_name TEXT",
};

pub const CONSUMERS: Table = Table {
    name: "consumers",
    columns: "topic TEXT, subscription TEXT, consumer_name TEXT, address TEXT, \
              client_version TEXT, connected_since TEXT, permits INTEGER, unacked INTEGER, \
              blocked INTEGER, messages_out INTEGER, bytes_out INTEGER, metadata TEXT",
};

/// Fills those of the three tables that are needed.
pub struct Writer<'a> {
    api: &'a dyn AdminApi,
    cursors: Option<TableWriter<'a>>,
    pending: Option<TableWriter<'a>>,
    consumers: Option<TableWriter<'a>>,
    entries: u64,
    entries_max: u64,
}

impl<'a> Writer<'a> {
    pub fn new(
        database: &'a Database,
        tables: &[Table],
        api: &'a dyn AdminApi,
        entries_max: u64,
    ) -> Result<Writer<'a>, SqlError> {
        let writer = |table| {
            tables
                .contains(&table)
                .then(|| database.writer(table))
                .transpose()
        };
        Ok(Writer {
            api,
            cursors: writer(CURSORS)?,
            pending: writer(PENDING)?,
            consumers: writer(CONSUMERS)?,
            entries: 0,
            entries_max,
        })
    }

    pub fn push_topic(
        &mut self,
        topic: &TopicName,
        stats: &Value,
        internal: &Value,
        log: &Log,
    ) -> Result<(), SqlError> {
        let all = internal["cursors"].as_object().into_iter().flatten();
        let decoded: BTreeMap<String, &Value> = all
            .filter_map(|(name, it)| Some((url_decode(name)?, it)))
            .collect();
        for (name, subscription) in stats["subscriptions"].as_object().into_iter().flatten() {
            // Pulsar encodes the name of a durable cursor only.
            let cursor = decoded
                .get(name)
                .copied()
                .or_else(|| internal.get("cursors")?.get(name))
                .unwrap_or(&Value::Null);
            let consumers = subscription["consumers"]
                .as_array()
                .map_or(&[][..], Vec::as_slice);
            if let Some(writer) = &mut self.cursors {
                writer.push(params![
                    topic.as_str(),
                    name,
                    subscription["type"].as_str().filter(|kind| *kind != "None"),
                    subscription["durable"].as_bool(),
                    cursor["markDeletePosition"].as_str(),
                    cursor["readPosition"].as_str(),
                    cursor["individuallyDeletedMessages"].as_str(),
                    subscription["msgBacklog"].as_i64(),
                    subscription["unackedMessages"].as_i64(),
                    subscription["msgDelayed"].as_i64(),
                    (consumers.len() as u64).cast_signed(),
                ])?;
            }
            if let Some(writer) = &mut self.consumers {
                for consumer in consumers {
                    push_consumer(writer, topic, name, consumer)?;
                }
            }
            // What a consumer leaves unacknowledged is no longer pending, but due for redelivery.
            if !consumers.is_empty() {
                let only = consumers.first().filter(|_| consumers.len() == 1);
                let active = subscription["activeConsumerName"].as_str();
                let receiver = active.or(only.and_then(|only| only["consumerName"].as_str()));
                self.push_pending(topic, name, receiver, read_and_unacknowledged(cursor, log))?;
            }
        }
        Ok(())
    }

    fn push_pending(
        &mut self,
        topic: &TopicName,
        name: &str,
        receiver: Option<&str>,
        mut positions: impl Iterator<Item = Position> + Clone,
    ) -> Result<(), SqlError> {
        let (Some(writer), Some(first)) = (&mut self.pending, positions.clone().next()) else {
            return Ok(());
        };
        self.entries += positions.clone().count() as u64;
        if self.entries > self.entries_max {
            return Err(SqlError::NeedsTopic(self.entries_max, "pending entries"));
        }
        let mut push = |at: Position, consumer: Option<&str>| {
            writer.push(params![
                topic.as_str(),
                name,
                at.to_string(),
                at.ledger,
                at.entry,
                consumer
            ])
        };
        let why = format!(
            "/hulse/why/{}?subscription={}",
            topic_path(topic),
            url_encode(name)
        );
        let path_of = |at: &Position| format!("{why}&message={at}");
        // Pulsar does not tell whether an entry that it has read is with a consumer.
        if get_json(self.api, &path_of(&first))?.is_none() {
            return positions.try_for_each(|at| push(at, receiver));
        }
        get_each(self.api, positions, path_of, |at, path, response| {
            let reasons = json_of(path, &response)?.unwrap_or_default();
            let mut reasons = reasons.as_array().into_iter().flatten();
            match reasons.find(|reason| reason["reason"] == "delivered") {
                Some(reason) => push(at, consumer_named_in(reason).or(receiver)),
                None => Ok(()),
            }
        })
    }
}

fn consumer_named_in(reason: &Value) -> Option<&str> {
    let text = reason["text"].as_str()?.strip_prefix("consumer '")?;
    Some(text.rsplit_once("' has it")?.0)
}

fn push_consumer(
    writer: &mut TableWriter<'_>,
    topic: &TopicName,
    subscription: &str,
    consumer: &Value,
) -> Result<(), SqlError> {
    writer.push(params![
        topic.as_str(),
        subscription,
        consumer["consumerName"].as_str(),
        consumer["address"].as_str(),
        consumer["clientVersion"].as_str(),
        consumer["connectedSince"].as_str(),
        consumer["availablePermits"].as_i64(),
        consumer["unackedMessages"].as_i64(),
        consumer["blockedConsumerOnUnackedMsgs"].as_bool(),
        consumer["msgOutCounter"].as_i64(),
        consumer["bytesOutCounter"].as_i64(),
        consumer.get("metadata").map(Value::to_string),
    ])
}

/// The entries between the mark-delete position and the read position, without the acknowledged.
fn read_and_unacknowledged(cursor: &Value, log: &Log) -> impl Iterator<Item = Position> + Clone {
    let position = |name: &str| cursor[name].as_str().and_then(parse_position);
    let start = position("markDeletePosition").unwrap_or(Position::LATEST);
    let end = position("readPosition").unwrap_or(Position::EARLIEST);
    // As in `[(3:1..3:4],(3:6..3:7]]`: a range excludes its start and includes its end.
    let ranges = cursor["individuallyDeletedMessages"]
        .as_str()
        .unwrap_or_default()
        .split(',');
    let ranges = ranges.filter_map(|range| {
        let (after, last) = range.trim_matches(['[', '(', ']', ' ']).split_once("..")?;
        Some((parse_position(after)?, parse_position(last)?))
    });
    let acknowledged: BTreeMap<Position, Position> = ranges.collect();
    let read = log.after(start).take_while(move |at| *at < end);
    read.filter(move |at| {
        acknowledged
            .range(..at)
            .next_back()
            .is_none_or(|(_, last)| last < at)
    })
}
