//! Gives the logs that had no entries at a backup their replicators' cursors again.
//!
//! A replicator that has never had a receipt has no ledger. A broker would create its cursor anew at the
//! latest position, and so never send the messages that the restore has kept. The cursor of a cluster that
//! a topic is not replicated to is deleted when the topic loads.

use crate::partitions::copy_of;
use crate::references::{Kind, References};
use crate::roll_forward::Plan;
use hulse_auto_recovery::{Error, Store};
use hulse_events::replication::REPLICATOR_PREFIX;
use hulse_metadata_store::Expect;
use hulse_model::name::url_encode;
use hulse_model::{NamespaceName, paths};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Call it before `plan` is applied. Can be repeated.
pub async fn create(pulsar: &Store, references: &References, plan: &Plan) -> Result<(), Error> {
    let mut new_logs = BTreeMap::<NamespaceName, Vec<String>>::new();
    for (name, _) in plan.logs() {
        let log = format!("{}/{name}", paths::MANAGED_LEDGERS);
        let path = pulsar.pulsar_path(&log);
        if plan.extends(&path)
            && !references.has_had_entries(&path)
            && let Some(topic) = paths::topic_of_log(&log)
        {
            let of_namespace = new_logs.entry(topic.namespace().clone()).or_default();
            of_namespace.push(path);
        }
    }
    for (namespace, logs) in new_logs {
        for cursor in replicators_in(pulsar, references, plan, &namespace).await? {
            for log in &logs {
                let path = format!("{log}/{cursor}");
                pulsar.write(&path, copy_of(None), Expect::Absent).await?;
            }
        }
    }
    Ok(())
}

/// The keys' names of the replicators that a namespace's policies ask for, or that any of its topics has.
async fn replicators_in(
    pulsar: &Store,
    references: &References,
    plan: &Plan,
    namespace: &NamespaceName,
) -> Result<BTreeSet<String>, Error> {
    let logs = pulsar.pulsar_path(&paths::logs_of(namespace));
    let prefix = format!("{logs}/");
    let stored = references.of_kind(Kind::Cursor).map(|(path, _)| path);
    let newer = plan.cursors_of(&logs).map(|(path, _)| path);
    let mut names = BTreeSet::new();
    for path in stored.chain(newer) {
        if let Some((_, name)) = path
            .strip_prefix(&prefix)
            .and_then(|rest| rest.split_once('/'))
            && name.starts_with(REPLICATOR_PREFIX)
        {
            names.insert(name.to_owned());
        }
    }
    let path = pulsar.pulsar_path(&paths::policies(namespace));
    if let Some((value, _)) = pulsar.get(&path).await? {
        let policies: Value = serde_json::from_slice(&value).unwrap_or_default();
        let clusters = policies["replication_clusters"].as_array();
        for cluster in clusters.into_iter().flatten().filter_map(Value::as_str) {
            if references.is_other_cluster(cluster) {
                names.insert(url_encode(&format!("{REPLICATOR_PREFIX}{cluster}")));
            }
        }
    }
    Ok(names)
}
