//! The tables of a live broker, read through its admin API.
//!
//! Messages are requested by id. A reader would add a subscription, and Pulsar's `peek` creates the
//! one that it names.

mod api;
mod log;
mod messages;
mod subscriptions;

pub use api::{AdminApi, Response};

use crate::{Database, SqlError, Table};
use api::{describe_failure, get_json, topic_path};
use hulse_model::name::url_encode;
use hulse_model::{Domain, TopicName};
use log::Log;
use messages::MESSAGES;
use serde_json::Value;
use std::collections::BTreeSet;
use subscriptions::{CONSUMERS, CURSORS, PENDING};

/// All tables of a broker.
pub const TABLES: &[Table] = &[MESSAGES, CURSORS, PENDING, CONSUMERS];

/// Maximum number of topics and partitions, unless they are selected.
const TOPICS_MAX: u64 = 1_000;

/// Maximum number of entries to request for a table, unless topics are selected.
const ENTRIES_MAX: u64 = 100_000;

/// Fills `tables` with the given topics, or with all if `topics` is empty.
///
/// # Errors
/// A request failed, or the tables are too large.
pub fn load(
    database: &Database,
    tables: &[Table],
    api: &dyn AdminApi,
    topics: &[TopicName],
) -> Result<(), SqlError> {
    if tables.is_empty() {
        return Ok(());
    }
    let (names, entries_max) = match topics {
        [] => (all_topics(api)?, ENTRIES_MAX),
        _ => (with_partitions(api, topics)?, u64::MAX),
    };
    let needs = |wanted: &[Table]| wanted.iter().any(|table| tables.contains(table));
    let (mut logs, mut entries) = (Vec::new(), 0_u64);
    let mut writer = subscriptions::Writer::new(database, tables, api, entries_max)?;
    for topic in &names {
        let get = |route: &str| {
            let found = get_json(api, &format!("/admin/v2/{}/{route}", topic_path(topic)))?;
            // A listed topic may have been deleted, and a partition may never have been used.
            match found.is_none() && topics.contains(topic) {
                true => Err(SqlError::Broker(format!("{topic} does not exist"))),
                false => Ok(found.unwrap_or_default()),
            }
        };
        let internal =
            match topic.domain() == Domain::Persistent && needs(&[MESSAGES, CURSORS, PENDING]) {
                true => get("internalStats")?,
                false => Value::Null,
            };
        let log = Log::from_internal_stats(&internal);
        if needs(&[CURSORS, PENDING, CONSUMERS]) {
            writer.push_topic(topic, &get("stats")?, &internal, &log)?;
        }
        if needs(&[MESSAGES]) {
            entries = entries.saturating_add(log.entries());
            if entries > entries_max {
                return Err(SqlError::NeedsTopic(entries_max, "stored entries"));
            }
            logs.push((topic, log));
        }
    }
    let mut writer = database.writer(MESSAGES)?;
    logs.iter()
        .try_for_each(|(topic, log)| messages::load(&mut writer, api, topic, log))
}

fn all_topics(api: &dyn AdminApi) -> Result<BTreeSet<TopicName>, SqlError> {
    let list = |path: String| {
        let response = api::get(api, &path)?;
        match (
            response.status,
            serde_json::from_slice::<Vec<String>>(&response.body),
        ) {
            (200, Ok(names)) => Ok(names),
            // Deleted since it was listed.
            (404, _) if path != "/admin/v2/tenants" => Ok(Vec::new()),
            (401 | 403, _) => Err(SqlError::Broker(format!(
                "{}; listing all topics needs a superuser, so authenticate as one or select topics \
                 with --topic",
                describe_failure(&path, &response)
            ))),
            _ => Err(SqlError::Broker(describe_failure(&path, &response))),
        }
    };
    let mut topics = BTreeSet::new();
    for tenant in list("/admin/v2/tenants".to_owned())? {
        for namespace in list(format!("/admin/v2/namespaces/{}", url_encode(&tenant)))? {
            for name in list(format!("/admin/v2/namespaces/{namespace}/topics?mode=ALL"))? {
                let topic = TopicName::parse(&name);
                topics.insert(topic.map_err(|error| SqlError::Broker(error.to_string()))?);
            }
            if topics.len() as u64 > TOPICS_MAX {
                return Err(SqlError::NeedsTopic(TOPICS_MAX, "topics"));
            }
        }
    }
    Ok(topics)
}

fn with_partitions(
    api: &dyn AdminApi,
    topics: &[TopicName],
) -> Result<BTreeSet<TopicName>, SqlError> {
    let mut all = BTreeSet::new();
    for topic in topics {
        let metadata = match topic.partition() {
            None => get_json(api, &format!("/admin/v2/{}/partitions", topic_path(topic)))?,
            Some(_) => None,
        };
        let count = metadata.and_then(|it| u32::try_from(it.get("partitions")?.as_u64()?).ok());
        match count {
            None | Some(0) => all.extend([topic.clone()]),
            Some(count) => all.extend(topic.partitions(count)),
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests;
