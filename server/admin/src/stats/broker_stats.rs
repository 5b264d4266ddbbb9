//! `GET /admin/v2/broker-stats/topics`: stats of all topics by namespace, bundle and domain. Pulsar
//! Manager builds its tenant, namespace and topic views from this.
//!
//! The response is about 50 MB for 100,000 topics, so it is streamed. Only the topic names, which
//! are shared with the shards, are held throughout.

use super::topic_stats::{consumer_json, kind_name, producer_json, sum_of};
use crate::HttpApi;
use crate::namespaces::bundles::{Bundles, bundles_of};
use crate::response::HttpResponse;
use crate::streaming_body::{BodyWriter, StreamError, StreamingBody};
use hulse_broker::handle::BrokerContext;
use hulse_model::{Domain, NamespaceName, TopicName, WallTime};
use hulse_shard::{ShardRequest, ShardResponse, TopicStatsEntry};
use hulse_topic::SubscriptionStats;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::io::ErrorKind::TimedOut;
use std::sync::Arc;

const TOPICS_PER_REQUEST: usize = 200;

/// Topics assigned to bundles before yielding to other tasks.
const TOPICS_PER_YIELD: usize = 1000;

/// A topic's bundle, whether it is non-persistent, and its name.
type SortKey = (usize, bool, TopicName);

impl HttpApi {
    pub(crate) async fn all_topic_stats(&self) -> HttpResponse {
        let permit = match self.metrics.acquire().await {
            Ok(permit) => permit,
            Err(response) => return response,
        };
        let (mut writer, body) = StreamingBody::new();
        let broker = Arc::clone(&self.broker);
        tokio::spawn(async move {
            let written = write_all(&broker, &mut writer).await;
            writer.finish(written).await;
            drop(permit);
        });
        HttpResponse::stream(body)
    }
}

async fn write_all(broker: &BrokerContext, writer: &mut BodyWriter) -> Result<(), StreamError> {
    writer.write("{").await?;
    for (index, (namespace, topics)) in known_topics(broker).await?.into_iter().enumerate() {
        let bundles = bundles_of(broker, &namespace).await;
        begin_object(writer, index == 0, namespace.as_str()).await?;
        let keys = sorted(topics, &bundles).await;
        for (index, keys) in keys.chunk_by(|a, b| a.0 == b.0).enumerate() {
            let bundle = keys.first().map_or(0, |key| key.0);
            begin_object(writer, index == 0, &bundles.name(bundle)).await?;
            let persistent = keys.partition_point(|(_, is_non_persistent, _)| !is_non_persistent);
            let (persistent, non_persistent) = keys.split_at(persistent);
            begin_object(writer, true, "persistent").await?;
            write_topics(broker, writer, persistent).await?;
            if !non_persistent.is_empty() {
                begin_object(writer, false, "non-persistent").await?;
                write_topics(broker, writer, non_persistent).await?;
            }
            writer.write("}").await?;
        }
        writer.write("}").await?;
    }
    writer.write("}").await
}

async fn begin_object(
    writer: &mut BodyWriter,
    is_first: bool,
    name: &str,
) -> Result<(), StreamError> {
    let comma = if is_first { "" } else { "," };
    writer.write(&format!("{comma}{}:{{", json!(name))).await
}

/// The names of all topics, sorted, by namespace.
pub(crate) async fn known_topics(
    broker: &BrokerContext,
) -> Result<BTreeMap<NamespaceName, Vec<TopicName>>, StreamError> {
    let mut all: BTreeMap<NamespaceName, Vec<TopicName>> = BTreeMap::new();
    for inbox in &broker.inboxes {
        let mut last = None;
        loop {
            let request = |id| ShardRequest::KnownTopics { id, last };
            let Some(ShardResponse::KnownTopics { topics, .. }) =
                broker.shard_client.request(inbox, request).await
            else {
                return Err(StreamError::Failed(TimedOut));
            };
            last = topics.last().cloned();
            if last.is_none() {
                break;
            }
            for topic in topics {
                match all.get_mut(topic.namespace()) {
                    Some(namespace_topics) => namespace_topics.push(topic),
                    None => {
                        all.insert(topic.namespace().clone(), vec![topic]);
                    }
                }
            }
        }
    }
    Ok(all)
}

async fn sorted(topics: Vec<TopicName>, bundles: &Bundles) -> Vec<SortKey> {
    let mut keys = Vec::with_capacity(topics.len());
    for chunk in topics.chunks(TOPICS_PER_YIELD) {
        keys.extend(chunk.iter().map(|topic| {
            let is_non_persistent = topic.domain() == Domain::NonPersistent;
            (bundles.index_of(topic), is_non_persistent, topic.clone())
        }));
        tokio::task::yield_now().await;
    }
    keys.sort_by_key(|(bundle, is_non_persistent, _)| (*bundle, *is_non_persistent));
    keys
}

/// Writes topics into the open JSON object and closes it.
async fn write_topics(
    broker: &BrokerContext,
    writer: &mut BodyWriter,
    keys: &[SortKey],
) -> Result<(), StreamError> {
    let mut comma = "";
    for chunk in keys.chunks(TOPICS_PER_REQUEST) {
        for (number, inbox) in broker.inboxes.iter().enumerate() {
            let shard_topics = chunk.iter().map(|(_, _, topic)| topic);
            let shard_topics = shard_topics.filter(|topic| broker.shard_of(topic) == number);
            let mut remaining: Vec<TopicName> = shard_topics.cloned().collect();
            while !remaining.is_empty() {
                let topics = remaining.clone();
                let request = |id| ShardRequest::StatsOf { id, topics };
                let response = broker.shard_client.request(inbox, request).await;
                let Some(ShardResponse::Stats { topics, .. }) = response else {
                    return Err(StreamError::Failed(TimedOut));
                };
                let last = topics.last().map(|last| &last.topic);
                let last_returned = remaining.iter().position(|topic| Some(topic) == last);
                remaining.drain(..last_returned.map_or(remaining.len(), |index| index + 1));
                let now = broker.now().wall;
                for snapshot in &topics {
                    let (name, json) = (json!(snapshot.topic.as_str()), topic_json(snapshot, now));
                    writer.write(&format!("{comma}{name}:{json}")).await?;
                    comma = ",";
                }
            }
        }
    }
    writer.write("}").await
}

fn topic_json(snapshot: &TopicStatsEntry, now: WallTime) -> Value {
    let stats = &snapshot.stats;
    let publishers = stats.producers.iter();
    let publishers: Vec<Value> = publishers.map(|one| producer_json(one, now)).collect();
    let subscriptions = stats.subscriptions.iter();
    let subscriptions: Map<String, Value> = subscriptions
        .map(|one| (one.name.clone(), subscription_json(one, now)))
        .collect();
    let each: Vec<Value> = subscriptions.values().cloned().collect();
    let rates = [
        sum_of(&publishers, "msgRateIn"),
        sum_of(&publishers, "msgThroughputIn"),
    ];
    json!({
        "publishers": publishers,
        "replication": {},
        "subscriptions": subscriptions,
        "producerCount": stats.producers.len(),
        "averageMsgSize": if rates[0] == 0.0 { 0.0 } else { rates[1] / rates[0] },
        "msgRateIn": rates[0],
        "msgRateOut": sum_of(&each, "msgRateOut"),
        "msgInCount": stats.messages_in,
        "bytesInCount": stats.bytes_in,
        "msgOutCount": stats.messages_out,
        "bytesOutCount": stats.bytes_out,
        "msgThroughputIn": rates[1],
        "msgThroughputOut": sum_of(&each, "msgThroughputOut"),
        "storageSize": stats.bytes_stored,
        "backlogSize": stats.backlog.bytes,
        "pendingAddEntriesCount": stats.producers.iter().map(|one| one.pending).sum::<u64>(),
        "filteredEntriesCount": 0,
    })
}

fn subscription_json(subscription: &SubscriptionStats, now: WallTime) -> Value {
    let consumers = subscription.consumers.iter();
    let consumers: Vec<Value> = consumers.map(|one| consumer_json(one, now)).collect();
    let sum = |field| sum_of(&consumers, field);
    json!({
        "msgBacklog": subscription.backlog_entries,
        "msgRateExpired": 0.0,
        "msgRateOut": sum("msgRateOut"),
        "messageAckRate": sum("messageAckRate"),
        "msgThroughputOut": sum("msgThroughputOut"),
        "msgRateRedeliver": sum("msgRateRedeliver"),
        "type": subscription.kind.map_or("None", kind_name),
        "blockedSubscriptionOnUnackedMsgs": subscription.blocked_on_unacked,
        "unackedMessages": subscription.unacked_messages,
        "consumers": consumers,
    })
}
