//! Pulsar's system topics: tables whose rows are Avro records, of which the last per key counts.

use crate::change_log::Plan;
use crate::context::Pass;
use crate::ledgers::{Writer, Written};
use crate::log::Log;
use crate::schemas;
use anyhow::{Context, Result, ensure};
use apache_avro::Schema;
use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::writer::datum::GenericDatumWriter;
use bytes::Bytes;
use hulse_events::StoredEntry;
use hulse_model::hash::java_string_hash;
use hulse_model::{Position, TopicName, paths};
use hulse_pulsar_wire::batch::BatchIter;
use hulse_pulsar_wire::compression::decompress;
use hulse_pulsar_wire::entry::{EntryHeaders, encode_entry};
use hulse_pulsar_wire::proto::{CompressionType, MessageMetadata};
use prost::Message;
use serde_json::Value;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// Visits the rows of a system topic or its partition in order: each key, and its value or null.
pub(crate) async fn read(
    pass: &Pass<'_>,
    topic: &TopicName,
    log: &Log,
    mut visit: impl FnMut(&str, Value) -> Result<()>,
) -> Result<()> {
    let mut schemas: BTreeMap<Option<Bytes>, Schema> = BTreeMap::new();
    let mut on_entry = async |entry: StoredEntry| {
        let position = entry.position;
        let decoded = async {
            let (version, rows) = rows_of(&entry.body)?;
            for (key, payload) in rows {
                if payload.is_empty() {
                    visit(&key, Value::Null)?;
                    continue;
                }
                let schema = match schemas.entry(version.clone()) {
                    Entry::Occupied(known) => known.into_mut(),
                    Entry::Vacant(new) => new.insert(Schema::parse_str(
                        &schemas::definition(pass, topic, version.as_deref()).await?,
                    )?),
                };
                visit(&key, decode(schema, &payload)?)?;
            }
            anyhow::Ok(())
        };
        decoded.await.with_context(|| format!("entry {position}"))
    };
    if let Some(compacted) = &log.compacted {
        compacted.scan(pass, &mut on_entry).await?;
    }
    log.scan(
        pass,
        log.compacted.map_or(Position::EARLIEST, |it| it.horizon),
        Position::LATEST,
        on_entry,
    )
    .await
}

fn decode(schema: &Schema, mut payload: &[u8]) -> Result<Value> {
    let value = GenericDatumReader::builder(schema)
        .build()?
        .read_value(&mut payload)?;
    ensure!(payload.is_empty(), "it does not fit its schema");
    Ok(value.try_into()?)
}

/// The key and the payload of a message.
type Row = (String, Bytes);

/// The schema version of an entry, and its messages.
fn rows_of(entry: &[u8]) -> Result<(Option<Bytes>, Vec<Row>)> {
    let headers = EntryHeaders::parse(entry)?;
    ensure!(
        headers.verify_checksum().is_ok(),
        "it does not match its checksum"
    );
    let metadata = MessageMetadata::decode(headers.metadata)?;
    let payload = Bytes::from(match metadata.compression() {
        CompressionType::None => headers.payload.to_vec(),
        codec => decompress(
            codec,
            headers.payload,
            metadata.uncompressed_size() as usize,
        )?,
    });
    let mut rows = Vec::new();
    match metadata.num_messages_in_batch {
        _ if metadata.marker_type.is_some() => {}
        None => rows.push((metadata.partition_key().to_owned(), payload)),
        Some(count) => {
            for message in BatchIter::new(payload, count.unsigned_abs()) {
                let message = message?;
                rows.extend(
                    (!message.metadata.compacted_out())
                        .then(|| (message.metadata.partition_key().to_owned(), message.payload)),
                );
            }
        }
    }
    Ok((metadata.schema_version.filter(|it| !it.is_empty()), rows))
}

/// Writes rows to a new ledger of a system topic, or of each of its partitions.
pub(crate) struct Appender {
    topic: TopicName,
    definition: &'static str,
    schema: Schema,
    /// Known from the first row on: the schema's version, and the partitions.
    target: Option<(Bytes, Vec<TopicName>)>,
    writers: BTreeMap<TopicName, Writer>,
    plan: Plan,
}

impl Appender {
    pub fn new(topic: TopicName, definition: &'static str) -> Result<Appender> {
        let schema = Schema::parse_str(definition)?;
        Ok(Appender {
            topic,
            definition,
            schema,
            target: None,
            writers: BTreeMap::new(),
            plan: Plan::default(),
        })
    }

    /// Adds a row, or for null deletes it. Returns the value as a reader gets it.
    pub async fn add(&mut self, pass: &Pass<'_>, key: &str, value: Value) -> Result<Value> {
        let (version, logs) = match &self.target {
            Some(known) => known,
            None => {
                let version =
                    schemas::register(pass, &self.topic, self.definition, &mut self.plan).await?;
                let stored = pass
                    .cluster
                    .metadata
                    .get(&paths::partitioned(&self.topic))
                    .await?;
                let stored: Option<Value> = stored
                    .map(|(value, _)| serde_json::from_slice(&value))
                    .transpose()?;
                let logs =
                    match stored.and_then(|it| u32::try_from(it["partitions"].as_u64()?).ok()) {
                        Some(count @ 1..) => self.topic.partitions(count).collect(),
                        _ => vec![self.topic.clone()],
                    };
                self.target.insert((version, logs))
            }
        };
        let (payload, read_back) = match value {
            Value::Null => (Vec::new(), Value::Null),
            value => {
                let record = apache_avro::types::Value::try_from(value)?.resolve(&self.schema)?;
                let payload = GenericDatumWriter::builder(&self.schema)
                    .build()?
                    .write_value_to_vec(record)?;
                let read_back = decode(&self.schema, &payload)?;
                (payload, read_back)
            }
        };
        ensure!(
            payload.len() < pass.entry_bytes_max() - 64 * 1024,
            "it needs a message of {} bytes in {}",
            payload.len(),
            self.topic
        );
        let metadata = MessageMetadata {
            producer_name: Some("hulse.takeover".to_owned()),
            sequence_id: Some(0),
            publish_time: Some(pass.now.0),
            partition_key: Some(key.to_owned()),
            replicate_to: vec![pass.broker().cluster.clone()],
            schema_version: Some(version.clone()),
            null_value: payload.is_empty().then_some(true),
            uncompressed_size: Some(payload.len() as u32),
            ..MessageMetadata::default()
        };
        let writer = match self
            .writers
            .entry(logs[java_string_hash(key) as usize % logs.len()].clone())
        {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(pass.create_ledger(None, true).await?),
        };
        writer.append(encode_entry(&metadata, &payload)).await?;
        Ok(read_back)
    }

    /// The change of the schema, and the new ledger of each log.
    pub async fn close(self) -> Result<(Plan, BTreeMap<TopicName, Written>)> {
        let mut ledgers = BTreeMap::new();
        for (topic, writer) in self.writers {
            ledgers.insert(topic, writer.close().await?);
        }
        Ok((self.plan, ledgers))
    }
}
