//! Visits everything that a conversion concerns: the coordinators, then each namespace with its topics.

mod to_hulse;
mod to_pulsar;

use crate::change_log::{ChangeLogWriter, Plan};
use crate::context::{Mode, Pass, Takeover, Target};
use crate::hulse::Coordinators;
use crate::ledgers::Writer;
use crate::log::Log;
use crate::report::Summary;
use crate::{expiry, policies, schemas};
use anyhow::{Context, Error, Result, ensure};
use futures_util::{StreamExt, TryStreamExt, stream};
use hulse_events::Policies;
use hulse_events::compaction::COMPACTION_SUBSCRIPTION;
use hulse_events::transactions::TxnId;
use hulse_managed_ledger::formats::ledger_list::LedgerList;
use hulse_metadata_store::MetadataClient;
use hulse_model::name::url_decode;
use hulse_model::{NamespaceName, TopicName, paths};
use hulse_resources::{enforced, is_system_topic};
use hulse_topic::TopicSettings;
use serde_json::Value;
use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::Arc;
use tokio::sync::Mutex;

const NAMESPACES_AT_ONCE: usize = 8;
const TOPICS_AT_ONCE: usize = 64;

/// A running broker may delete a ledger between two reads of a check.
const CHECK_ATTEMPTS: usize = 3;

/// A pass with its change log.
struct Walk<'a> {
    pass: &'a Pass<'a>,
    change_log: Mutex<ChangeLogWriter>,
    /// Those of a Hulse cluster that is handed back.
    coordinators: Coordinators,
}

/// A namespace with its parsed policies.
struct Namespace {
    name: NamespaceName,
    policies: Policies,
    /// The sorted, URL-encoded local names of its logs.
    leaves: Vec<String>,
}

/// Writes the change log of a pass to `writer`, and returns its ledger. It is incomplete after a refusal.
pub(crate) async fn run(pass: &Pass<'_>, writer: Writer, summary: &mut Summary) -> Result<i64> {
    let mut walk = Walk {
        pass,
        change_log: Mutex::new(ChangeLogWriter::new(writer)),
        coordinators: Coordinators::default(),
    };
    match pass.target {
        Target::Hulse => to_hulse::begin(&walk).await?,
        Target::Pulsar => walk.coordinators = to_pulsar::begin(&walk).await?,
    }
    let mut namespaces = BTreeSet::new();
    for root in [paths::MANAGED_LEDGERS, paths::POLICIES] {
        namespaces.extend(namespaces_below(walk.store(), root).await?);
    }
    let all = stream::iter(namespaces).map(|it| walk.namespace(it));
    all.buffer_unordered(NAMESPACES_AT_ONCE)
        .try_collect::<()>()
        .await?;
    let counts = &pass.counts;
    (summary.topics, summary.subscriptions, summary.refusals) = (
        counts.topics.get(),
        counts.subscriptions.get(),
        counts.refusals.get(),
    );
    walk.change_log.into_inner().close().await
}

/// The `tenant/namespace` of each node that is two levels below `root`.
pub(crate) async fn namespaces_below(store: &MetadataClient, root: &str) -> Result<Vec<String>> {
    let mut all = Vec::new();
    for tenant in store.children(root).await? {
        all.extend(
            store
                .children(&format!("{root}/{tenant}"))
                .await?
                .iter()
                .map(|it| format!("{tenant}/{it}")),
        );
    }
    Ok(all)
}

/// Fails if Apache Pulsar could open any topic, as after a broker has created one during the takeover.
pub(crate) async fn check_all_converted(cluster: &Takeover) -> Result<()> {
    let store = &cluster.metadata;
    for namespace in namespaces_below(store, paths::MANAGED_LEDGERS).await? {
        let parent = format!("{}/{namespace}/persistent", paths::MANAGED_LEDGERS);
        for leaves in store.children(&parent).await?.chunks(TOPICS_AT_ONCE) {
            let found = store
                .get_all(
                    leaves
                        .iter()
                        .map(|leaf| format!("{parent}/{leaf}"))
                        .collect(),
                )
                .await?;
            for (leaf, found) in leaves.iter().zip(found) {
                ensure!(
                    found
                        .is_none_or(|(value, _)| LedgerList::decode(&value)
                            .is_ok_and(|it| it.excludes_pulsar)),
                    "{parent}/{leaf} was created by a broker of Apache Pulsar meanwhile: stop it, run 'hulse takeover undo', and begin again"
                );
            }
        }
    }
    Ok(())
}

impl Walk<'_> {
    fn store(&self) -> &MetadataClient {
        &self.pass.cluster.metadata
    }

    fn cluster_name(&self) -> &str {
        &self.pass.broker().cluster
    }

    /// Does the work for one subject, and records its plan. An error becomes a refusal, and the walk goes on.
    async fn attempt<T>(
        &self,
        subject: impl Display,
        mut work: impl AsyncFnMut(&mut Plan) -> Result<T>,
    ) -> Result<Option<T>> {
        let mut attempts = 1..if self.pass.mode == Mode::Check {
            CHECK_ATTEMPTS
        } else {
            1
        };
        loop {
            let mut plan = Plan::default();
            match work(&mut plan).await {
                Ok(result) => return self.record(plan).await.map(|()| Some(result)),
                Err(_) if attempts.next().is_some() => {}
                Err(error) => {
                    self.pass.refuse(subject, error);
                    return Ok(None);
                }
            }
        }
    }

    async fn record(&self, plan: Plan) -> Result<()> {
        self.pass
            .counts
            .changes
            .update(|count| count + plan.change_count());
        self.change_log
            .lock()
            .await
            .add(plan)
            .await
            .context("the change log")
    }

    fn refuse_open(&self, transactions: Vec<TxnId>) {
        for id in transactions {
            self.pass.refuse(
                format_args!("transaction {id}"),
                "it is open: let a broker run until it has ended or timed out",
            );
        }
    }

    async fn namespace(&self, name: String) -> Result<()> {
        if self.pass.target == Target::Hulse && !to_hulse::sort_out(self, &name).await? {
            return Ok(());
        }
        let read = self.attempt(&name, async |_| {
            let name = NamespaceName::parse(&name)?;
            let stored = self
                .store()
                .get(&paths::policies(&name))
                .await?
                .unzip()
                .0
                .unwrap_or_default();
            let policies = enforced::policies(&stored, self.cluster_name(), &[])
                .map_err(Error::msg)
                .context("its policies are damaged")?;
            Ok((
                serde_json::from_slice(&stored).unwrap_or_default(),
                Namespace {
                    leaves: self.store().children(&paths::logs_of(&name)).await?,
                    name,
                    policies,
                },
            ))
        });
        let Some((stored, namespace)): Option<(Value, _)> = read.await? else {
            return Ok(());
        };
        if let Err(error) = policies::check(self.pass, &name, &stored) {
            self.pass.refuse(&name, error);
        }
        match self.pass.target {
            Target::Hulse => to_hulse::namespace(self, &namespace).await?,
            Target::Pulsar => to_pulsar::namespace(self, &namespace).await?,
        }
        let convert = async |leaf: String| {
            let local = url_decode(&leaf).unwrap_or_else(|| leaf.clone());
            // Those are read with their topics, and may already have a change.
            if is_system_topic(&local) {
                return Ok(());
            }
            let work = async |plan: &mut Plan| {
                schemas::convert(self.pass, &format!("{name}/{leaf}"))
                    .await
                    .map(|it| *plan = it)
            };
            self.attempt(format_args!("persistent://{name}/{local}"), work)
                .await
                .map(drop)
        };
        let leaves = self.store().children(&paths::schema(&name)).await?;
        stream::iter(leaves)
            .map(convert)
            .buffer_unordered(TOPICS_AT_ONCE)
            .try_collect()
            .await
    }

    /// The settings of a topic whose own policies have this stored value.
    fn settings(
        &self,
        namespace: &Namespace,
        stored: &Value,
    ) -> Result<(TopicSettings, Arc<hulse_managed_ledger::Settings>)> {
        let own = enforced::policies_of_topic(
            stored.to_string().as_bytes(),
            self.cluster_name(),
            self.pass.broker().topic_policies_enabled,
        );
        Ok(self
            .pass
            .settings_under([&namespace.policies, &own.map_err(Error::msg)?]))
    }

    /// The checks of a topic that both directions share.
    async fn examine(&self, topic: &TopicName, log: &Log, settings: &TopicSettings) -> Result<()> {
        log.probe(self.pass).await?;
        if self.pass.reports_expiry && !is_system_topic(topic.local()) {
            expiry::report(self.pass, topic, log, settings).await?;
        }
        Ok(())
    }

    fn count(&self, topic: &TopicName, log: &Log) {
        let counts = &self.pass.counts;
        if !is_system_topic(topic.local()) {
            let subscriptions = log
                .cursors
                .keys()
                .filter(|it| *it != COMPACTION_SUBSCRIPTION)
                .count();
            counts
                .subscriptions
                .update(|count| count + subscriptions as u64);
            counts.topics.update(|count| count + 1);
        }
        let step = if self.pass.is_converting() {
            "topics converted"
        } else {
            "topics checked"
        };
        self.pass.cluster.progress(step, counts.topics.get());
    }
}

impl Namespace {
    fn topic(&self, local: &str) -> Result<TopicName> {
        Ok(TopicName::parse(&format!(
            "persistent://{}/{local}",
            self.name
        ))?)
    }

    /// Its logs. One whose name is invalid is refused.
    fn topics<'a>(&'a self, pass: &'a Pass<'_>) -> impl Iterator<Item = TopicName> {
        self.leaves.iter().filter_map(|leaf| {
            let path = format!("{}/{leaf}", paths::logs_of(&self.name));
            let topic = paths::topic_of_log(&path).filter(|it| paths::log(it) == path);
            if topic.is_none() {
                pass.refuse(&path, "Hulse does not accept this name of a topic");
            }
            topic
        })
    }

    /// The log of a system topic, or its partitions.
    fn logs_of<'a>(&'a self, local: &'a str) -> impl Iterator<Item = TopicName> {
        let named = self.leaves.iter().filter(move |it| it.starts_with(local));
        named
            .flat_map(|it| self.topic(it))
            .filter(move |it| is_log_of(it, local))
    }
}

/// Whether this is the topic with that local name, or its partition.
fn is_log_of(topic: &TopicName, local: &str) -> bool {
    topic
        .base()
        .rsplit_once('/')
        .is_some_and(|(_, it)| it == local)
}
