//! The steps of a takeover.

use super::{Namespace, TOPICS_AT_ONCE, Walk, is_log_of, namespaces_below};
use crate::change_log::{Plan, Step};
use crate::hulse::{self, Coordinators};
use crate::log::{Log, Nodes};
use crate::policies::{self, EVENTS, SCOPES, Table};
use crate::pulsar::buffer::{INDEXES, SEGMENTS, SNAPSHOTS, Snapshots};
use crate::pulsar::transaction_logs::{self, COORDINATOR_PREFIX, PENDING_ACK_SUFFIX};
use crate::pulsar::{self, system_topic};
use crate::report::FindingKind;
use crate::{dead_letters, schemas, settings};
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use hulse_events::replication::Remotes;
use hulse_events::transactions::{COORDINATOR_TOPIC, coordinator_of, coordinator_topic};
use hulse_model::name::url_encode;
use hulse_model::{Domain, TopicName, paths};
use hulse_resources::TOPIC_POLICIES_BYTES_MAX;
use hulse_resources::hold::Hold;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

const SYSTEM_LOGS: &str = "/managed-ledgers/pulsar/system/persistent";

/// The topics in `pulsar/system` of Pulsar's extensible load manager.
const LOAD_MANAGER_PREFIX: &str = "loadbalancer-";

/// The root of Pulsar 5's scalable topics.
const SCALABLE_TOPICS: &str = "/topics";

/// Converts the coordinators, and refuses scalable topics and the settings that Hulse lacks.
pub(super) async fn begin(walk: &Walk<'_>) -> Result<()> {
    let pass = walk.pass;
    settings::refuse_essential(pass);
    for namespace in namespaces_below(walk.store(), SCALABLE_TOPICS).await? {
        for name in walk
            .store()
            .children(&format!("{SCALABLE_TOPICS}/{namespace}"))
            .await?
        {
            pass.refuse(
                format_args!("topic://{namespace}/{name}"),
                "Hulse cannot take over a scalable topic",
            );
        }
    }
    let mut ids = BTreeMap::new();
    for leaf in walk.store().children(SYSTEM_LOGS).await? {
        let path = format!("{SYSTEM_LOGS}/{leaf}");
        let of_topic = paths::topic_of_log(&path).and_then(|it| coordinator_of(&it));
        match leaf
            .strip_prefix(COORDINATOR_PREFIX)
            .and_then(|it| it.parse::<u64>().ok())
        {
            Some(id) => _ = ids.insert(id, Some(path)),
            None => of_topic
                .into_iter()
                .for_each(|id| _ = ids.entry(id).or_default()),
        }
    }
    for (id, path) in ids {
        let open = walk.attempt(format!("transaction coordinator {id}"), async |plan| {
            let (open, next_sequence) = match &path {
                Some(path) => {
                    transaction_logs::read_coordinator(
                        pass,
                        &pulsar::set_aside(pass, path, plan).await?,
                    )
                    .await?
                }
                None => (Vec::new(), 0),
            };
            let path = paths::log(
                &coordinator_topic(id).context("Hulse has no coordinator with so high an id")?,
            );
            let old = Nodes::read(walk.store(), &path).await?;
            let log =
                pulsar::read(pass, &path, &old, &Arc::new(pass.broker().ledgers.clone())).await?;
            plan.leave(
                log.list
                    .ledgers
                    .iter()
                    .map(|it| it.ledger)
                    .chain(log.leftovers),
            );
            old.replace(
                &Coordinators::nodes(pass, next_sequence).await?,
                &path,
                Step::First,
                plan,
            );
            Ok(open)
        });
        walk.refuse_open(open.await?.unwrap_or_default());
    }
    Ok(())
}

/// Sets brokers' heartbeat topics aside, and refuses V1 names. Returns whether the name is a namespace's.
pub(super) async fn sort_out(walk: &Walk<'_>, name: &str) -> Result<bool> {
    let (store, logs) = (walk.store(), format!("{}/{name}", paths::MANAGED_LEDGERS));
    let is_of_broker = |namespace: &str| {
        let has_port = namespace
            .rsplit_once(':')
            .is_some_and(|(_, port)| port.parse::<u16>().is_ok());
        has_port
            && ["pulsar/", "sla-monitor/"]
                .iter()
                .any(|it| namespace.starts_with(it))
    };
    let v1_namespaces = store
        .children(&format!("{}/{name}", paths::POLICIES))
        .await?;
    for namespace in v1_namespaces
        .iter()
        .map(|it| format!("{name}/{it}"))
        .filter(|it| !is_of_broker(it))
    {
        walk.pass.refuse(
            namespace,
            "it has a V1 name, with a cluster in it, and Hulse has none",
        );
    }
    for child in store.children(&logs).await? {
        let is_domain = [Domain::Persistent, Domain::NonPersistent]
            .iter()
            .any(|it| it.as_str() == child);
        let namespace = if is_domain {
            name.to_owned()
        } else {
            format!("{name}/{child}")
        };
        if is_domain && (child != Domain::Persistent.as_str() || !is_of_broker(name)) {
            continue;
        }
        let parent = format!("{}/{namespace}/persistent", paths::MANAGED_LEDGERS);
        for leaf in store.children(&parent).await? {
            let (topic, path) = (
                format!("persistent://{namespace}/{leaf}"),
                format!("{parent}/{leaf}"),
            );
            match is_of_broker(&namespace) {
                true => {
                    _ = walk
                        .attempt(topic, async |plan| {
                            pulsar::set_aside(walk.pass, &path, plan).await.map(drop)
                        })
                        .await?
                }
                false => walk.pass.refuse(
                    topic,
                    "it has a V1 name, with a cluster in it, and Hulse has none",
                ),
            }
        }
    }
    Ok(v1_namespaces.is_empty() && !is_of_broker(name))
}

pub(super) async fn namespace(walk: &Walk<'_>, namespace: &Namespace) -> Result<()> {
    let pass = walk.pass;
    let Some(table) = read_policies(walk, namespace).await? else {
        return Ok(());
    };
    let mut snapshots = Snapshots::default();
    for name in [SNAPSHOTS, INDEXES, SEGMENTS] {
        for topic in namespace.logs_of(name) {
            walk.attempt(&topic, async |plan| {
                let log = pulsar::set_aside(pass, &paths::log(&topic), plan).await?;
                system_topic::read(pass, &topic, &log, |key, row| {
                    snapshots.add(name, key, &row)
                })
                .await
            })
            .await?;
        }
        let topic = namespace.topic(name)?;
        walk.attempt(&topic, async |plan| {
            schemas::set_aside(pass, &topic, plan).await
        })
        .await?;
    }
    let is_system = namespace.name.as_str() == "pulsar/system";
    let convert = async |topic: TopicName| {
        let (local, path) = (topic.local(), paths::log(&topic));
        let is_done = [SNAPSHOTS, INDEXES, SEGMENTS]
            .iter()
            .any(|it| is_log_of(&topic, it))
            || is_system
                && (local.starts_with(COORDINATOR_PREFIX) || coordinator_of(&topic).is_some());
        let work = async |plan: &mut Plan| match local {
            _ if is_done => Ok(()),
            _ if is_pulsars_own(&topic) => pulsar::set_aside(pass, &path, plan).await.map(drop),
            _ => convert_topic(walk, namespace, &topic, (&table, &snapshots), plan).await,
        };
        walk.attempt(&topic, work).await.map(drop)
    };
    stream::iter(namespace.topics(pass))
        .map(convert)
        .buffer_unordered(TOPICS_AT_ONCE)
        .try_collect::<()>()
        .await?;
    write_policies(walk, namespace, &table).await
}

/// The topic policies of a namespace. As in Pulsar 5, the system topic has them if it exists.
async fn read_policies(walk: &Walk<'_>, namespace: &Namespace) -> Result<Option<Table>> {
    let (pass, mut table) = (walk.pass, Table::new());
    for topic in namespace.logs_of(EVENTS) {
        let read = walk.attempt(&topic, async |_| {
            let nodes = Nodes::read(walk.store(), &paths::log(&topic)).await?;
            let log = pulsar::read(
                pass,
                topic.as_str(),
                &nodes,
                &walk.settings(namespace, &json!({}))?.1,
            )
            .await?;
            system_topic::read(pass, &topic, &log, |key, row| {
                policies::apply_event(&mut table, key, &row)
            })
            .await
        });
        if read.await?.is_none() {
            return Ok(None);
        }
    }
    for scope in SCOPES
        .into_iter()
        .filter(|_| namespace.logs_of(EVENTS).next().is_none())
    {
        for domain in [Domain::Persistent, Domain::NonPersistent] {
            let names = format!("{}/{}", namespace.name, domain.as_str());
            let parent = format!("{}/{scope}/{names}", policies::NODES);
            for leaf in walk.store().children(&parent).await? {
                let (path, topic) = (
                    format!("{parent}/{leaf}"),
                    paths::topic_of(&format!("{names}/{leaf}")),
                );
                walk.attempt(
                    topic.as_ref().map_or(path.as_str(), TopicName::as_str),
                    async |_| {
                        let value = walk
                            .store()
                            .get(&path)
                            .await?
                            .map(|(value, _)| serde_json::from_slice::<Value>(&value));
                        let value = value
                            .transpose()
                            .context("its policies are damaged")?
                            .unwrap_or_default();
                        policies::set(
                            &mut table,
                            topic
                                .clone()
                                .context("Hulse does not accept this name of a topic")?,
                            scope,
                            &value,
                        )
                    },
                )
                .await?;
            }
        }
    }
    Ok(Some(table))
}

/// Plans a node for each topic that has policies, or that is inherited and so held.
async fn write_policies(walk: &Walk<'_>, namespace: &Namespace, table: &Table) -> Result<()> {
    let partitioned = walk
        .store()
        .children(&paths::partitioned_of(&namespace.name, Domain::Persistent))
        .await?;
    let parent = paths::logs_of(&namespace.name);
    let named = |leaf: &String| paths::topic_of_log(&format!("{parent}/{leaf}"));
    let has = |leaves: &[String], topic: &TopicName| {
        topic.domain() == Domain::Persistent
            && leaves.binary_search(&url_encode(topic.local())).is_ok()
    };
    // A partition without a partitioned topic also has its policies under the common name.
    let mut orphans = Vec::from_iter(
        namespace
            .leaves
            .iter()
            .filter_map(named)
            .filter(|it| it.partition().is_some())
            .flat_map(|it| TopicName::parse(it.base()))
            .filter(|it| !has(&partitioned, it) && !has(&namespace.leaves, it)),
    );
    orphans.sort();
    orphans.dedup();
    let plain = namespace
        .leaves
        .iter()
        .filter_map(named)
        .filter(|it| it.partition().is_none() && !has(&partitioned, it));
    let exists = |topic: &TopicName| {
        has(&partitioned, topic)
            || has(&namespace.leaves, topic)
            || orphans.binary_search(topic).is_ok()
    };
    let others = table.keys().filter(|it| !exists(it)).cloned();
    let write = async |topic: TopicName| {
        let is_held = exists(&topic) && !is_pulsars_own(&topic);
        let work = async |plan: &mut Plan| {
            let value = policy_node(walk, namespace, &topic, table, is_held)?;
            plan.change(Step::Middle, paths::topic_policies(&topic), None, value);
            Ok(())
        };
        walk.attempt(&topic, work).await.map(drop)
    };
    let all = plain
        .chain(partitioned.iter().filter_map(named))
        .chain(orphans.iter().cloned())
        .chain(others);
    stream::iter(all)
        .map(write)
        .buffer_unordered(TOPICS_AT_ONCE)
        .try_collect()
        .await
}

/// The value of a topic's policy node, if it needs one.
fn policy_node(
    walk: &Walk<'_>,
    namespace: &Namespace,
    topic: &TopicName,
    table: &Table,
    is_held: bool,
) -> Result<Option<Bytes>> {
    let mut stored = policies::to_stored(table.get(topic), walk.cluster_name())?;
    for scope in SCOPES {
        policies::check(walk.pass, topic, &stored[scope])?;
    }
    let is_replicated =
        matches!(&namespace.policies.replication, Some(Remotes::Known(all)) if !all.is_empty());
    if is_replicated
        && stored["global"]
            .as_object()
            .is_some_and(|it| !it.is_empty())
    {
        let text = "its global policies apply here, but Hulse exchanges no later changes with other clusters";
        walk.pass.note(FindingKind::Warning, topic, text);
    }
    if is_held {
        stored[Hold::Takeover.field()] = true.into();
    }
    let value = stored.to_string();
    ensure!(
        value.len() <= TOPIC_POLICIES_BYTES_MAX,
        "its policies have {} bytes, and Hulse's limit is {TOPIC_POLICIES_BYTES_MAX}",
        value.len()
    );
    Ok((stored != json!({})).then(|| value.into()))
}

/// Whether only Pulsar's brokers use the topic, so that it is set aside or replaced.
fn is_pulsars_own(topic: &TopicName) -> bool {
    let (local, is_system) = (topic.local(), topic.namespace().as_str() == "pulsar/system");
    [SNAPSHOTS, INDEXES, SEGMENTS]
        .iter()
        .any(|it| is_log_of(topic, it))
        || local.ends_with(PENDING_ACK_SUFFIX)
        || topic.base() == COORDINATOR_TOPIC
        || is_system
            && [COORDINATOR_PREFIX, LOAD_MANAGER_PREFIX]
                .iter()
                .any(|it| local.starts_with(it))
}

async fn convert_topic(
    walk: &Walk<'_>,
    namespace: &Namespace,
    topic: &TopicName,
    (table, snapshots): (&Table, &Snapshots),
    plan: &mut Plan,
) -> Result<()> {
    let (pass, path) = (walk.pass, paths::log(topic));
    // Policies that cannot be converted are refused under the topic's common name.
    let stored = policies::to_stored(
        table.get(&TopicName::parse(topic.base())?),
        walk.cluster_name(),
    );
    let (settings, log_settings) = walk.settings(namespace, &stored.unwrap_or(json!({})))?;
    let old = Nodes::read(walk.store(), &path).await?;
    if old.list.is_none() {
        return Ok(());
    }
    let mut log = pulsar::read(pass, topic.as_str(), &old, &log_settings).await?;
    add_committed_acks(walk, namespace, topic, &mut log).await?;
    log.aborted = snapshots
        .aborted_entries(pass, topic.as_str(), &log)
        .await?;
    dead_letters::remove_subscription(&mut log, &settings);
    let new = hulse::write(pass, &log).await?;
    // A topic with a full list takes no messages, and a little more would not fit into the metadata store.
    let bytes = new.list.as_ref().map_or(0, Bytes::len);
    let bytes_max = log_settings.list_bytes_max / 16 * 15;
    ensure!(
        bytes <= bytes_max,
        "the list of its {} ledgers takes {bytes} bytes, and Hulse needs it below {bytes_max}: let Pulsar trim the topic",
        log.list.ledgers.len()
    );
    if pass.is_converting() {
        let found = hulse::read(
            pass,
            topic.as_str(),
            &new,
            &log_settings,
            &walk.coordinators,
        )
        .await?;
        log.compare(&found)?;
        ensure!(
            log.aborted == found.aborted,
            "the aborted entries changed in the conversion"
        );
    }
    walk.examine(topic, &log, &settings).await?;
    walk.count(topic, &log);
    plan.leave(log.leftovers);
    old.replace(&new, &path, Step::First, plan);
    Ok(())
}

async fn add_committed_acks(
    walk: &Walk<'_>,
    namespace: &Namespace,
    topic: &TopicName,
    log: &mut Log,
) -> Result<()> {
    let ranges = log.ranges();
    for (name, cursor) in &mut log.cursors {
        // Pulsar 5 encodes the subscription's name.
        let mut leaves = vec![name.clone(), url_encode(name)];
        leaves.dedup();
        for leaf in leaves
            .iter()
            .map(|it| url_encode(&format!("{}-{it}{PENDING_ACK_SUFFIX}", topic.local())))
        {
            if namespace.leaves.binary_search(&leaf).is_ok() {
                let path = format!("{}/{leaf}", paths::logs_of(&namespace.name));
                let added = async {
                    let acks = pulsar::read(
                        walk.pass,
                        &path,
                        &Nodes::read(walk.store(), &path).await?,
                        &log.settings,
                    )
                    .await?;
                    transaction_logs::with_committed_acks(walk.pass, &acks, cursor.clone()).await
                };
                *cursor = added
                    .await
                    .with_context(|| format!("the pending acks of {name}"))?;
                cursor.clamp(&ranges);
            }
        }
    }
    Ok(())
}
