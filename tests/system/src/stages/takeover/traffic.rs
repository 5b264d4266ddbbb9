//! One round of seeded random work on every feature, on whichever broker runs.

use super::model::{Kind, Model, NEVER_MS, Sent, Topic, id_text, now_ms, payload};
use super::policies;
use super::servers::Servers;
use crate::support::eventually;
use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use futures_util::future::try_join_all;
use hulse_client::{Batching, Client, Compression, Transaction};
use hulse_model::paths::ledgers::ledger_path;
use serde_json::json;
use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(120);
const KEYS: usize = 12;

/// A name that must be encoded in a path.
const SHARED: &str = "shared holes é";
const CUMULATIVE: &str = "cumulative";
const IN_TRANSACTIONS: &str = "shared-in-transactions";

/// Leaves the remote cluster stopped, so that the replicator has a backlog.
pub fn run(servers: &mut Servers<'_>, model: &mut Model, rng: &mut Rng) -> Result<()> {
    policies::change(servers, model.round, rng)?;
    let remote = servers
        .remote
        .as_ref()
        .context("no remote cluster")?
        .endpoints();
    let (client, remote) = servers.runtime.block_on(async {
        tokio::try_join!(Client::connect(servers.url()), Client::connect(&remote.url))
    })?;
    let round = model.round;
    let is_active =
        |topic: &&mut Topic| !matches!(topic.kind, Kind::Terminated(last) if last < round);
    let work = model
        .topics
        .iter_mut()
        .filter(is_active)
        .zip(std::iter::repeat_with(|| rng.fork()))
        .map(async |(topic, mut rng)| {
            let producers = if topic.kind == Kind::Inbound {
                &remote
            } else {
                &client
            };
            let name = topic.name.clone();
            send_and_ack(topic, [&client, producers], &mut rng)
                .await
                .context(name)
        });
    servers.runtime.block_on(try_join_all(work))?;
    for topic in model.topics.iter_mut().filter(is_active) {
        maintain(servers, topic, round, &client, rng).with_context(|| topic.name.clone())?;
    }
    model.round += 1;
    model.routes = policies::answers(servers, model)?;
    model.verify(servers)?;
    servers.runtime.block_on(remote.close());
    servers.remote.as_mut().context("no remote cluster")?.kill();
    servers.runtime.block_on(async {
        for topic in model
            .topics
            .iter_mut()
            .filter(|it| it.kind == Kind::Outbound)
        {
            send(topic, &client, None, 25, rng).await?;
        }
        client.close().await;
        Ok(())
    })
}

async fn send_and_ack(
    topic: &mut Topic,
    [client, producers]: [&Client; 2],
    rng: &mut Rng,
) -> Result<()> {
    let subscriptions = match topic.kind {
        Kind::Compacted => &[][..],
        Kind::Transactional => &[SHARED, CUMULATIVE, IN_TRANSACTIONS],
        Kind::Delayed | Kind::Chunked => &[SHARED, "idle"],
        _ => &[SHARED, CUMULATIVE],
    };
    for name in subscriptions.iter().filter(|_| topic.messages.is_empty()) {
        topic.subscribe(client, name).await?.close().await?;
        topic
            .backlogs
            .insert((*name).to_owned(), Default::default());
    }
    for _ in 0..4 {
        if topic.kind == Kind::Transactional {
            let [first, second] = [
                client.transaction(TRANSACTION_TIMEOUT).await?,
                client.transaction(TRANSACTION_TIMEOUT).await?,
            ];
            let producer = client.producer(&topic.name).create().await?;
            producer
                .message("aborted")
                .transaction(&first)
                .send()
                .await?;
            send(topic, client, Some(&second), rng.usize(1..12), rng).await?;
            producer
                .message("aborted too")
                .transaction(&first)
                .send()
                .await?;
            if rng.bool() {
                second.commit().await?;
                first.abort().await?;
            } else {
                first.abort().await?;
                second.commit().await?;
            }
            producer.close().await?;
        }
        send(topic, producers, None, rng.usize(8..30), rng).await?;
    }
    for &name in subscriptions.iter().filter(|it| **it != "idle") {
        let consumer = topic.subscribe(client, name).await?;
        let mut received = topic.receive(&consumer, name).await?;
        received.retain(|(number, _)| number + 1 < topic.messages.len());
        let backlog = topic
            .backlogs
            .get_mut(name)
            .context("no such subscription")?;
        if name == CUMULATIVE {
            let (last, message) = &received[rng.usize(received.len() / 2..received.len())];
            consumer.ack_cumulative(message)?;
            backlog.retain(|it| it > last);
        }
        // The oldest are all acknowledged, so that ledgers can be trimmed.
        let oldest = received.len() / 3;
        let chosen = Vec::from_iter(
            (0..)
                .zip(&received)
                .filter(|(at, _)| name != CUMULATIVE && (*at < oldest || rng.bool()))
                .map(|it| it.1),
        );
        for group in chosen.chunks(10) {
            let transaction = match name {
                IN_TRANSACTIONS => Some(client.transaction(TRANSACTION_TIMEOUT).await?),
                _ => None,
            };
            for (_, message) in group {
                match &transaction {
                    Some(transaction) => consumer.ack_in(message, transaction).await?,
                    None => consumer.ack(message)?,
                }
            }
            if let Some(transaction) = transaction {
                transaction.commit().await?;
            }
            backlog.retain(|it| group.iter().all(|(number, _)| number != it));
        }
        if name == IN_TRANSACTIONS
            && let Some((_, message)) = received.iter().rfind(|(it, _)| backlog.contains(it))
        {
            let transaction = client.transaction(TRANSACTION_TIMEOUT).await?;
            consumer.ack_in(message, &transaction).await?;
            transaction.abort().await?;
        }
        consumer.flush().await?;
        consumer.close().await?;
    }
    Ok(())
}

/// Sends messages with a new producer. The last is never delayed or a tombstone.
async fn send(
    topic: &mut Topic,
    client: &Client,
    transaction: Option<&Transaction>,
    count: usize,
    rng: &mut Rng,
) -> Result<()> {
    let is_batched = !matches!(topic.kind, Kind::Chunked | Kind::Delayed) && rng.bool();
    let batching = is_batched.then(|| {
        Batching::new()
            .max_messages(rng.u32(2..6))
            .max_delay(Duration::from_millis(20))
    });
    let compression = [Compression::None, Compression::Lz4, Compression::Zstd][rng.usize(..3)];
    let mut builder = client.producer(&topic.name).batching(batching);
    builder = match topic.kind {
        Kind::Chunked => builder.chunking(true).max_chunk_bytes(400),
        Kind::Deduplicated => builder.name("checkout"),
        _ => builder.compression(compression),
    };
    let producer = builder.create().await?;
    if topic.kind == Kind::Deduplicated {
        let last = topic.messages.len().checked_sub(1).map(|it| it as u64);
        ensure!(
            producer.last_sequence_id() == last,
            "the last sequence id is {:?}, not {last:?}",
            producer.last_sequence_id()
        );
        if let Some(last) = last {
            producer
                .message("a duplicate")
                .sequence_id(last)
                .send()
                .await?;
        }
    }
    let mut pending = Vec::new();
    for (number, is_last) in (topic.messages.len()..).zip((0..count).rev().map(|it| it == 0)) {
        let sent = Sent {
            id: None,
            key: (topic.kind == Kind::Compacted).then(|| {
                if number % 5 == 0 {
                    format!("once-{number}")
                } else {
                    format!("key-{}", rng.usize(..KEYS))
                }
            }),
            bytes: if topic.kind == Kind::Chunked {
                rng.usize(100..1500)
            } else {
                rng.usize(10..40)
            },
            due_ms: [Some(NEVER_MS), Some(now_ms() + 2500), None][rng.usize(..3)]
                .filter(|_| topic.kind == Kind::Delayed && !is_last),
        };
        let sent = Sent {
            bytes: if number % 5 > 0 && sent.key.is_some() && !is_last && rng.u8(..8) == 0 {
                0
            } else {
                sent.bytes
            },
            ..sent
        };
        let mut message = producer.message(payload(number, sent.bytes));
        if let Some(key) = &sent.key {
            message = message.key(key);
        }
        if let Some(due_ms) = sent.due_ms {
            message = message.deliver_at(UNIX_EPOCH + Duration::from_millis(due_ms));
        }
        if let Some(transaction) = transaction {
            message = message.transaction(transaction);
        }
        if topic.kind == Kind::Deduplicated {
            message = message.sequence_id(number as u64);
        }
        pending.push((number, sent, message.enqueue().await?));
    }
    for (number, sent, receipt) in pending {
        let id = id_text(receipt.await?);
        let id = (topic.kind != Kind::Inbound).then_some(id);
        topic.messages.push(Sent { id, ..sent });
        topic
            .backlogs
            .values_mut()
            .chain(&mut topic.history)
            .for_each(|it| _ = it.insert(number));
    }
    Ok(producer.close().await?)
}

/// What takes admin calls: compaction, offloading, termination and the check of the index.
fn maintain(
    servers: &Servers<'_>,
    topic: &mut Topic,
    round: u32,
    client: &Client,
    rng: &mut Rng,
) -> Result<()> {
    let path = topic.path();
    let call =
        |method, route: &str, body: &str| servers.call(method, &format!("{path}/{route}"), body);
    match topic.kind {
        Kind::Plain => check_indexes(servers, topic)?,
        Kind::Terminated(last) if last > round => {}
        Kind::Offloaded | Kind::Terminated(_) => {
            if topic.kind != Kind::Offloaded {
                call("POST", "terminate", "")?;
            }
            if servers.is_older() {
                return Ok(());
            }
            let last = call("GET", "lastMessageId", "")?;
            // Hulse can offload the last ledger too.
            let ledger = if servers.is_apache {
                last["ledgerId"].clone()
            } else {
                json!(i64::MAX)
            };
            call(
                "PUT",
                "offload",
                &json!({"ledgerId": ledger, "entryId": 0}).to_string(),
            )?;
            wait_for_success(servers, &format!("{}/offload", topic.path()))?;
            let ledgers = call("GET", "internal-info", "")?["ledgers"].take();
            let newest = ledgers
                .as_array()
                .into_iter()
                .flatten()
                .rfind(|it| it["isOffloaded"] == true);
            let node = ledger_path(
                newest
                    .and_then(|it| it["ledgerId"].as_i64())
                    .context("nothing is offloaded")?,
            );
            eventually(|| {
                call("POST", "trim", "")?;
                let is_local = servers
                    .runtime
                    .block_on(servers.store.get(&node))?
                    .is_some();
                ensure!(is_local == servers.is_held, "{node} exists: {is_local}");
                Ok(())
            })?;
        }
        Kind::Compacted => {
            compact(servers, &topic.path())?;
            if servers.has_route("trim") {
                call("POST", "trim", "")?;
            }
            let latest = BTreeMap::from_iter(
                topic
                    .messages
                    .iter()
                    .enumerate()
                    .map(|(number, it)| (&it.key, number)),
            );
            for view in topic.backlogs.values_mut().chain(&mut topic.history) {
                view.retain(|it| {
                    latest[&topic.messages[*it].key] == *it && topic.messages[*it].bytes > 0
                });
            }
            // Alone, a message is never a tombstone, which would have no number to be recognized by.
            for _ in 0..3 {
                servers
                    .runtime
                    .block_on(send(topic, client, None, 1, rng))?;
            }
            // It starts before the first entry that the log still has.
            if round == 0 {
                call(
                    "PUT",
                    "subscription/late",
                    r#"{"ledgerId": -1, "entryId": -1}"#,
                )?;
                topic
                    .backlogs
                    .extend(topic.history.clone().map(|it| ("late".to_owned(), it)));
            }
        }
        _ => {}
    }
    Ok(())
}

/// Checks that the index in the broker's entry metadata counts every message and marker, without a gap.
fn check_indexes(servers: &Servers<'_>, topic: &Topic) -> Result<()> {
    let mut last_numbers = BTreeMap::new();
    for (number, message) in topic.messages.iter().enumerate() {
        let id = message.id.as_deref().context("a message has no id")?;
        let [ledger, entry, _] = Vec::from_iter(id.split(':'))[..] else {
            anyhow::bail!("invalid message id {id}")
        };
        last_numbers.insert((ledger.parse::<i64>()?, entry.parse::<i64>()?), number);
    }
    let header = |ledger: i64, entry: i64, wanted: &str| -> Result<Option<String>> {
        let path = format!("/admin/v2/{}/ledger/{ledger}/entry/{entry}", topic.path());
        let headers = hulse_admin_compare::http::call(&servers.web(), "GET", &path, "")?.headers;
        let found = headers.into_iter().find(|(name, _)| name == wanted);
        Ok(found.map(|(_, value)| value))
    };
    let info = servers.call("GET", &format!("{}/internal-info", topic.path()), "")?;
    let ledgers = info["ledgers"].as_array().context("no ledger list")?;
    let mut markers = 0;
    for (at, listed) in ledgers.iter().enumerate() {
        let ledger = listed["ledgerId"].as_i64().context("no ledger id")?;
        let follows_trimmed = at == 0 && last_numbers.range(..(ledger, 0)).next().is_some();
        // The open ledger has no count.
        let with_messages = last_numbers.range((ledger, 0)..(ledger + 1, 0)).count();
        let entries = listed["entries"].as_i64().unwrap_or(with_messages as i64);
        for entry in 0..entries {
            let Some(number) = last_numbers.get(&(ledger, entry)) else {
                let marker = header(ledger, entry, "x-pulsar-marker-type")?;
                ensure!(marker.is_some(), "nobody sent {ledger}:{entry}");
                markers += 1;
                continue;
            };
            let index = header(ledger, entry, "x-pulsar-broker-entry-metadata-index")?;
            // Hulse's broker ends with a marker if the topic has a transaction buffer, as each has in
            // Pulsar 2.10 and 3.0 with segmented snapshots. Its ledger may be trimmed by now.
            if follows_trimmed && entry == 0 && index == Some((number + 1).to_string()) {
                markers = 1;
            }
            ensure!(
                index == Some((number + markers).to_string()),
                "{ledger}:{entry} has the index {index:?}, after message {number} and {markers} markers"
            );
        }
    }
    Ok(())
}

pub fn compact(servers: &Servers<'_>, topic: &str) -> Result<()> {
    eventually(|| servers.call("PUT", &format!("{topic}/compaction"), ""))?;
    wait_for_success(servers, &format!("{topic}/compaction"))
}

fn wait_for_success(servers: &Servers<'_>, path: &str) -> Result<()> {
    let status = eventually(|| {
        let status = servers.call("GET", path, "")?;
        ensure!(status["status"] != "RUNNING", "{path} still runs");
        Ok(status)
    })?;
    ensure!(status["status"] == "SUCCESS", "{path}: {status}");
    Ok(())
}
