//! `GET /admin/v2/broker-stats/topics`: the figures of all topics, by namespace, bundle and domain. What Pulsar Manager shows
//! of tenants, namespaces and topics comes of it.
//!
//! Of a hundred thousand topics it is some fifty megabytes, so it is written while it is read. Of all of them only the names
//! are held, which are shared with their desks.

use super::figures::{consumer_json, kind_name, producer_json, sum_of};
use crate::house::House;
use crate::http::Pages;
use crate::http::answer::Answer;
use crate::http::namespaces::bundles::{Bundles, bundles_of};
use crate::http::pieces::{Cut, Pieces, Writer};
use hulse_model::{Domain, NamespaceName, TopicName, WallTime};
use hulse_shard::{ShardAnswer, ShardAsk, TopicFigures};
use hulse_topic::SubscriptionStats;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::io::ErrorKind::TimedOut;
use std::sync::Arc;

/// Topics of a bundle that are asked for at a time.
const ASKED_AT_ONCE: usize = 200;

/// Names that are sorted before others have a turn.
const SORTED_AT_ONCE: usize = 1000;

/// A topic in the order of the page: its bundle, whether it is non-persistent, its name.
type Place = (usize, bool, TopicName);

impl Pages {
    pub(crate) async fn stats_of_all(&self) -> Answer {
        let room = match self.metrics.enter().await {
            Ok(room) => room,
            Err(answer) => return answer,
        };
        let (mut writer, pieces) = Pieces::new();
        let house = Arc::clone(&self.house);
        tokio::spawn(async move {
            let written = write_all(&house, &mut writer).await;
            writer.end(written).await;
            drop(room);
        });
        Answer::pieces(pieces)
    }
}

async fn write_all(house: &House, writer: &mut Writer) -> Result<(), Cut> {
    writer.write("{").await?;
    for (at, (namespace, topics)) in known(house).await?.into_iter().enumerate() {
        let bundles = bundles_of(house, &namespace).await;
        open(writer, at == 0, namespace.as_str()).await?;
        let places = sorted(topics, &bundles).await;
        for (at, places) in places.chunk_by(|a, b| a.0 == b.0).enumerate() {
            let bundle = places.first().map_or(0, |place| place.0);
            open(writer, at == 0, &bundles.name(bundle)).await?;
            let kept = places.partition_point(|(_, only_passes, _)| !only_passes);
            let (kept, passing) = places.split_at(kept);
            open(writer, true, "persistent").await?;
            write_topics(house, writer, kept).await?;
            if !passing.is_empty() {
                open(writer, false, "non-persistent").await?;
                write_topics(house, writer, passing).await?;
            }
            writer.write("}").await?;
        }
        writer.write("}").await?;
    }
    writer.write("}").await
}

/// Begins an object.
async fn open(writer: &mut Writer, is_first: bool, name: &str) -> Result<(), Cut> {
    let comma = if is_first { "" } else { "," };
    writer.write(&format!("{comma}{}:{{", json!(name))).await
}

/// The names of all topics, sorted, by namespace.
pub(crate) async fn known(house: &House) -> Result<BTreeMap<NamespaceName, Vec<TopicName>>, Cut> {
    let mut all: BTreeMap<NamespaceName, Vec<TopicName>> = BTreeMap::new();
    for desk in &house.desks {
        let mut last = None;
        loop {
            let ask = |id| ShardAsk::Known { id, last };
            let Some(ShardAnswer::Known { topics, .. }) = house.asks.ask(desk, ask).await else {
                return Err(Cut::Broken(TimedOut));
            };
            last = topics.last().cloned();
            if last.is_none() {
                break;
            }
            for topic in topics {
                match all.get_mut(topic.namespace()) {
                    Some(of_namespace) => of_namespace.push(topic),
                    None => {
                        all.insert(topic.namespace().clone(), vec![topic]);
                    }
                }
            }
        }
    }
    Ok(all)
}

async fn sorted(topics: Vec<TopicName>, bundles: &Bundles) -> Vec<Place> {
    let mut places = Vec::with_capacity(topics.len());
    for some in topics.chunks(SORTED_AT_ONCE) {
        places.extend(some.iter().map(|topic| {
            let only_passes = topic.domain() == Domain::NonPersistent;
            (bundles.of(topic), only_passes, topic.clone())
        }));
        tokio::task::yield_now().await;
    }
    places.sort_by_key(|(bundle, only_passes, _)| (*bundle, *only_passes));
    places
}

/// The topics of an object that is begun, and its end.
async fn write_topics(house: &House, writer: &mut Writer, places: &[Place]) -> Result<(), Cut> {
    let mut comma = "";
    for some in places.chunks(ASKED_AT_ONCE) {
        for (number, desk) in house.desks.iter().enumerate() {
            let of_desk = some.iter().map(|(_, _, topic)| topic);
            let of_desk = of_desk.filter(|topic| house.shard_of(topic) == number);
            let mut left: Vec<TopicName> = of_desk.cloned().collect();
            while !left.is_empty() {
                let topics = left.clone();
                let ask = |id| ShardAsk::FiguresOf { id, topics };
                let answer = house.asks.ask(desk, ask).await;
                let Some(ShardAnswer::Figures { topics, .. }) = answer else {
                    return Err(Cut::Broken(TimedOut));
                };
                let last = topics.last().map(|last| &last.topic);
                let told = left.iter().position(|topic| Some(topic) == last);
                left.drain(..told.map_or(left.len(), |at| at + 1));
                let now = house.now().wall;
                for figures in &topics {
                    let (name, json) = (json!(figures.topic.as_str()), topic_json(figures, now));
                    writer.write(&format!("{comma}{name}:{json}")).await?;
                    comma = ",";
                }
            }
        }
    }
    writer.write("}").await
}

fn topic_json(figures: &TopicFigures, now: WallTime) -> Value {
    let stats = &figures.stats;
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
