//! The steps of a hand-back.

use super::{Namespace, TOPICS_AT_ONCE, Walk, is_log_of};
use crate::change_log::{Plan, Step};
use crate::context::Pass;
use crate::dead_letters;
use crate::hulse::{self, Coordinators};
use crate::ledgers::Written;
use crate::log::{Log, Nodes};
use crate::policies::{self, EVENT_SCHEMA, EVENTS, SCOPES, Table};
use crate::pulsar;
use crate::pulsar::buffer::{self, SNAPSHOTS};
use crate::pulsar::system_topic::{self, Appender};
use crate::pulsar::transaction_logs::{COORDINATOR_PREFIX, coordinator_nodes};
use crate::report::FindingKind;
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use hulse_cursor::Cursor;
use hulse_events::CursorRole;
use hulse_events::compaction::COMPACTION_SUBSCRIPTION;
use hulse_events::transactions::coordinator_of;
use hulse_model::name::url_decode;
use hulse_model::{Domain, TopicName, paths};
use hulse_resources::hold::Hold;
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use tokio::sync::Mutex;

const SYSTEM_LOGS: &str = "/managed-ledgers/pulsar/system/persistent";

/// Converts the coordinators, and refuses unfinished work on topics.
pub(super) async fn begin(walk: &Walk<'_>) -> Result<Coordinators> {
    for leaf in walk.store().children(paths::DELETIONS).await? {
        walk.pass.refuse(
            url_decode(&leaf).unwrap_or(leaf),
            "its deletion or expansion is unfinished: let a broker of Hulse complete it",
        );
    }
    if walk.store().get(paths::RESTORE_HOLD).await?.is_some() {
        walk.pass.refuse(
            "the cluster",
            format_args!(
                "topics keep all data after a restore, and Pulsar would apply the backup's policies: run '{}'",
                Hold::Restore.command()
            ),
        );
    }
    let mut coordinators = Coordinators::default();
    for leaf in walk.store().children(SYSTEM_LOGS).await? {
        let topic = paths::topic_of_log(&format!("{SYSTEM_LOGS}/{leaf}"));
        let Some((id, topic)) = topic.as_ref().and_then(coordinator_of).zip(topic) else {
            continue;
        };
        let open = walk.attempt(format!("transaction coordinator {id}"), async |plan| {
            let (open, next_sequence) = coordinators.take(walk.pass, id, &topic, plan).await?;
            let name = format!("{COORDINATOR_PREFIX}{id}");
let path = format!("{SYSTEM_LOGS}/{name}");
ensure!(walk.store().get(&path).await?.is_none(), "a stray broker of Apache Pulsar has run it: delete persistent://pulsar/system/{name}");
Nodes::default().replace(&coordinator_nodes(next_sequence), &path, Step::First, plan);
            Ok(open)
        });
        walk.refuse_open(open.await?.unwrap_or_default());
    }
    Ok(coordinators)
}

pub(super) async fn namespace(walk: &Walk<'_>, namespace: &Namespace) -> Result<()> {
    let pass = walk.pass;
    let snapshots = Mutex::new(Appender::new(namespace.topic(SNAPSHOTS)?, buffer::SCHEMA)?);
    let is_table = |topic: &TopicName| is_log_of(topic, EVENTS) || is_log_of(topic, SNAPSHOTS);
    let convert = async |topic: TopicName| {
        walk.attempt(&topic, async |plan| {
            let log = convert_topic(walk, namespace, &topic, None, plan).await?;
            if let Some(aborted) = &log.aborted {
                let snapshot = buffer::snapshot(pass, topic.as_str(), &log, aborted).await?;
                let found = snapshots
                    .lock()
                    .await
                    .add(pass, topic.as_str(), snapshot.clone())
                    .await
                    .context("its aborted transactions")?;
                ensure!(
                    found == snapshot,
                    "the aborted transactions changed in the conversion"
                );
            }
            Ok(())
        })
        .await
        .map(drop)
    };
    let topics = namespace
        .topics(pass)
        .filter(|it| !is_table(it) && coordinator_of(it).is_none());
    stream::iter(topics)
        .map(convert)
        .buffer_unordered(TOPICS_AT_ONCE)
        .try_collect::<()>()
        .await?;
    let events = write_policies(walk, namespace).await?;
    for (name, appender) in [(SNAPSHOTS, snapshots.into_inner()), (EVENTS, events)] {
        let (schema, ledgers) = appender.close().await?;
        walk.record(schema).await?;
        for topic in BTreeSet::from_iter(namespace.logs_of(name).chain(ledgers.keys().cloned())) {
            walk.attempt(&topic, async |plan| {
                convert_topic(walk, namespace, &topic, ledgers.get(&topic), plan).await
            })
            .await?;
        }
    }
    Ok(())
}

/// A topic's stored policies, without the hold.
async fn stored_policies(walk: &Walk<'_>, topic: &TopicName) -> Result<(Option<Bytes>, Value)> {
    let value = walk
        .store()
        .get(&paths::topic_policies(topic))
        .await?
        .map(|it| it.0);
    let stored: Option<Map<String, Value>> = value
        .as_deref()
        .map(serde_json::from_slice)
        .transpose()
        .context("its policies are damaged")?;
    let mut stored = stored.unwrap_or_default();
    stored.remove(Hold::Takeover.field());
    Ok((value, stored.into()))
}

/// Appends to `__change_events` what differs from Hulse's nodes, and plans the removal of those.
async fn write_policies(walk: &Walk<'_>, namespace: &Namespace) -> Result<Appender> {
    let (pass, cluster, mut known) = (walk.pass, walk.cluster_name(), Table::new());
    for topic in namespace.logs_of(EVENTS) {
        walk.attempt(&topic, async |_| {
            let nodes = Nodes::read(walk.store(), &paths::log(&topic)).await?;
            let log = hulse::read(
                pass,
                topic.as_str(),
                &nodes,
                &walk.settings(namespace, &json!({}))?.1,
                &walk.coordinators,
            )
            .await?;
            system_topic::read(pass, &topic, &log, |key, row| {
                policies::apply_event(&mut known, key, &row)
            })
            .await
        })
        .await?;
    }
    let events = Mutex::new(Appender::new(namespace.topic(EVENTS)?, EVENT_SCHEMA)?);
    let write = async |topic: TopicName| {
        let work = async |plan: &mut Plan| {
            let (old, stored) = stored_policies(walk, &topic).await?;
            let before = policies::to_stored(known.get(&topic), cluster).ok();
            for scope in SCOPES {
                let before = before.as_ref().map(|it| &it[scope]);
                write_scope(walk, &events, &topic, scope, &stored[scope], before).await?;
            }
            plan.change(Step::Middle, paths::topic_policies(&topic), old, None);
            Ok(())
        };
        walk.attempt(&topic, work).await.map(drop)
    };
    for domain in [Domain::Persistent, Domain::NonPersistent] {
        let parent = paths::topic_policies_of(&namespace.name, domain);
        let leaves = walk.store().children(&parent).await?;
        let is_stored = |topic: &TopicName| {
            leaves
                .binary_search(&hulse_model::name::url_encode(topic.local()))
                .is_ok()
        };
        let removed = known
            .keys()
            .filter(|it| it.domain() == domain && !is_stored(it))
            .cloned();
        let topics = leaves
            .iter()
            .filter_map(|leaf| paths::topic_of_policies(&format!("{parent}/{leaf}")));
        stream::iter(topics.chain(removed))
            .map(&write)
            .buffer_unordered(TOPICS_AT_ONCE)
            .try_collect::<()>()
            .await?;
    }
    // Pulsar 5 would otherwise go back to its own nodes, which are outdated.
    for scope in SCOPES
        .into_iter()
        .filter(|_| namespace.logs_of(EVENTS).next().is_none())
    {
        if !walk
            .store()
            .children(&format!("{}/{scope}/{}", policies::NODES, namespace.name))
            .await?
            .is_empty()
        {
            events
                .lock()
                .await
                .add(pass, namespace.topic(EVENTS)?.as_str(), Value::Null)
                .await?;
        }
    }
    Ok(events.into_inner())
}

/// Appends one scope of a topic's policies, unless it is as `before`.
async fn write_scope(
    walk: &Walk<'_>,
    events: &Mutex<Appender>,
    topic: &TopicName,
    scope: &str,
    stored: &Value,
    before: Option<&Value>,
) -> Result<()> {
    let (pass, cluster) = (walk.pass, walk.cluster_name());
    policies::check(pass, topic, stored)?;
    let (key, event) = policies::to_event(topic, scope, stored, cluster);
    if before.is_some_and(|it| policies::to_event(topic, scope, it, cluster).1 == event) {
        return policies::compare(stored, &event, cluster);
    }
    ensure!(
        event.is_null() || pass.setting("systemTopicEnabled") != Some("false"),
        "Pulsar would ignore its policies: set systemTopicEnabled=true"
    );
    if !stored["subscription_expiration_time_minutes"].is_null() {
        let text =
            "Pulsar 4.0 ignores its subscription expiration time, and applies the namespace's";
        pass.note(FindingKind::Warning, topic, text);
    }
    let found = events.lock().await.add(pass, &key, event).await;
    policies::compare(
        stored,
        &found.context("Pulsar cannot store its policies")?,
        cluster,
    )
}

/// `rows` is a new ledger of a system topic.
async fn convert_topic(
    walk: &Walk<'_>,
    namespace: &Namespace,
    topic: &TopicName,
    rows: Option<&Written>,
    plan: &mut Plan,
) -> Result<Log> {
    let (pass, path) = (walk.pass, paths::log(topic));
    let (_, stored) = stored_policies(walk, &TopicName::parse(topic.base())?).await?;
    let (settings, log_settings) = walk.settings(namespace, &stored)?;
    let old = Nodes::read(walk.store(), &path).await?;
    let mut log = hulse::read(
        pass,
        topic.as_str(),
        &old,
        &log_settings,
        &walk.coordinators,
    )
    .await?;
    walk.examine(topic, &log, &settings).await?;
    if let Some(rows) = rows {
        log.push(*rows, pass);
        // It keeps the rows from being trimmed before they are compacted.
        let start = Cursor::at(log.ranges().start());
        log.cursors
            .entry(COMPACTION_SUBSCRIPTION.to_owned())
            .or_insert(start);
    }
    dead_letters::add_subscription(pass, topic, &mut log, &settings);
    refuse_reserved_names(pass, &log)?;
    pulsar::adapt(pass, &mut log).await?;
    let new = pulsar::write(pass, topic.as_str(), &log).await?;
    if pass.is_converting() {
        log.compare(&pulsar::read(pass, topic.as_str(), &new, &log_settings).await?)?;
    }
    walk.count(topic, &log);
    plan.leave(std::mem::take(&mut log.leftovers));
    old.replace(&new, &path, Step::Last, plan);
    Ok(log)
}

/// Pulsar takes every cursor whose name begins with its prefix for a replicator, and deletes it unless the
/// rest names a cluster.
fn refuse_reserved_names(pass: &Pass<'_>, log: &Log) -> Result<()> {
    let prefix = pass
        .setting("replicatorPrefix")
        .filter(|prefix| !prefix.is_empty());
    let prefix = prefix.unwrap_or("pulsar.repl");
    for name in log.cursors.keys() {
        ensure!(
            CursorRole::of(name) != CursorRole::User || !name.starts_with(prefix),
            "Pulsar would delete the subscription {name}, because its name begins with {prefix}: move its consumers to another one, and delete it"
        );
    }
    Ok(())
}
