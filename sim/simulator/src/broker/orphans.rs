//! Checks at the end of a run that no orphaned cursors or ledgers remain on disk.

use super::SimBroker;
use super::inspection::leak_violation;
use crate::checks::transactions::SUBSCRIPTIONS;
use crate::plan::Plan;
use crate::table_client::table_topic;
use crate::transfers;
use crate::violation::Violation;
use bytes::Bytes;
use hulse_bookie::paths::ledger_path;
use hulse_events::compaction::COMPACTION_SUBSCRIPTION;
use hulse_managed_ledger::formats::cursor_node::CursorNode;
use hulse_managed_ledger::formats::ledger_list::LedgerList;
use hulse_metadata_store::{MetadataReply, MetadataRequest};
use hulse_model::{Now, TopicName, paths};
use std::collections::{BTreeMap, BTreeSet};

/// The cursor of a coordinator, or of a topic's open and aborted entries.
const TRANSACTIONS_CURSOR: &str = "transaction.subscription";

/// Prefix of cursors without a subscription, such as the deduplication cursor.
const INTERNAL_CURSOR_PREFIX: &str = "pulsar.";

/// Past faults that may legitimately have left data on disk.
#[derive(Clone, Copy, Debug)]
pub struct FaultHistory {
    /// Number of broker starts.
    pub crashes: u64,
    /// Whether the disk was ever full or nearly full.
    pub disk_was_full: bool,
}

impl SimBroker {
    /// Checks for orphaned data.
    ///
    /// # Errors
    /// A cursor has no subscription, or a ledger is unreferenced.
    pub fn check_no_orphans(
        &mut self,
        plan: &Plan,
        now: Now,
        fault_history: FaultHistory,
    ) -> Result<(), Violation> {
        let mut referenced = BTreeSet::new();
        let others = Vec::from_iter(transfers::topics().chain([table_topic()]));
        for topic in plan.topics.iter().chain(&others) {
            let path = paths::log(topic);
            let list = self.read_node(&path, now);
            if let Some(list) = list.and_then(|value| LedgerList::decode(&value).ok()) {
                if list
                    .properties
                    .iter()
                    .any(|(key, _)| key == "hulse.deleting")
                {
                    return Err(leak_violation(topic.as_str(), "unfinished deletion", 1));
                }
                referenced.extend(ledgers_of(&list));
            }
            for cursor in self.list_children(&path, now) {
                self.expect_subscription(topic, &cursor, plan)?;
                let read_node = self.read_node(&format!("{path}/{cursor}"), now);
                match read_node.map(|value| CursorNode::decode(&value)) {
                    Some(Ok(CursorNode::InLedger {
                        ledger,
                        previous: before,
                        ..
                    })) => {
                        referenced.extend(before);
                        referenced.insert(ledger);
                    }
                    Some(Ok(CursorNode::Removed { ledgers })) => referenced.extend(ledgers),
                    _ => {}
                }
            }
        }
        let all = self.bookie.ledgers().into_iter();
        let unreferenced: Vec<i64> = all.filter(|ledger| !referenced.contains(ledger)).collect();
        let mut interrupted: BTreeMap<Vec<u8>, u64> = BTreeMap::new();
        for ledger in unreferenced {
            let key = self.read_node(&ledger_path(ledger), now);
            if key.is_none() && fault_history.disk_was_full {
                // The startup cleanup could not run on the full disk; the next start deletes the
                // ledger.
                continue;
            }
            let cursor = key.and_then(|key| cursor_of(&key));
            let owner = cursor.as_deref().map(String::from_utf8_lossy);
            let owner = owner.unwrap_or_default().into_owned();
            let found = cursor.map(|cursor| interrupted.entry(cursor).or_default());
            // Each crash may orphan one ledger per cursor by interrupting its creation.
            let is_interrupted = found.is_some_and(|found| {
                *found += 1;
                *found <= fault_history.crashes
            });
            if !is_interrupted {
                let what = format!("unreferenced ledger, {ledger} {owner}");
                return Err(leak_violation("the disk", &what, 1));
            }
        }
        Ok(())
    }

    fn expect_subscription(
        &self,
        topic: &TopicName,
        cursor: &str,
        plan: &Plan,
    ) -> Result<(), Violation> {
        let mut topics = self.topics();
        let loaded = topics.find(|item| item.name() == topic);
        let exists = loaded.is_none_or(|topic| {
            let stats = topic.stats();
            !stats.is_open || stats.subscriptions.iter().any(|item| item.name == cursor)
        });
        let has_transactions = transfers::topics().any(|it| it == *topic);
        let is_planned = plan.subscriptions_of(topic).any(|name| name == cursor)
            || (has_transactions && SUBSCRIPTIONS.iter().any(|(_, name)| *name == cursor))
            || (*topic == table_topic() && cursor == COMPACTION_SUBSCRIPTION);
        if cursor.starts_with(INTERNAL_CURSOR_PREFIX)
            || (has_transactions && cursor == TRANSACTIONS_CURSOR)
            || (exists && is_planned)
        {
            return Ok(());
        }
        let what = format!("cursors without a subscription, such as '{cursor}'");
        Err(leak_violation(topic.as_str(), &what, 1))
    }

    fn read_node(&mut self, path: &str, now: Now) -> Option<Bytes> {
        let path = path.to_owned();
        let get = MetadataRequest::Get { op_id: 0, path };
        match self.metadata.step(now.wall, vec![get]).pop() {
            Some(MetadataReply::Got { result, .. }) => result.ok()?.map(|(value, _)| value),
            _ => None,
        }
    }

    fn list_children(&mut self, path: &str, now: Now) -> Vec<String> {
        let path = path.to_owned();
        let children = MetadataRequest::Children { op_id: 0, path };
        match self.metadata.step(now.wall, vec![children]).pop() {
            Some(MetadataReply::Children { result, .. }) => result.unwrap_or_default(),
            _ => Vec::new(),
        }
    }
}

/// The cursor that owns a ledger, if any, according to the ledger's metadata.
fn cursor_of(key: &Bytes) -> Option<Vec<u8>> {
    let custom = hulse_bookie::metadata::decode(key).ok()?.custom_metadata;
    let mut owner = custom.into_iter().filter(|item| {
        let key = item.key.as_deref();
        matches!(key, Some("pulsar/cursor" | "pulsar/managed-ledger"))
    });
    let (first, second) = (owner.next()?.value?, owner.next()?.value?);
    Some([first, second].concat())
}

/// The data ledgers, plus those referenced by properties: delayed-delivery buckets, the compacted
/// ledger and ledgers pending deletion.
fn ledgers_of(list: &LedgerList) -> Vec<i64> {
    let own = list.properties.iter();
    let own = own.filter(|(key, _)| key.starts_with("hulse."));
    let referenced = own.flat_map(|(_, value)| value.split_whitespace());
    let referenced = referenced.filter_map(|item| item.split(':').next()?.parse().ok());
    let listed = list.ledgers.iter().map(|item| item.ledger);
    listed.chain(referenced).collect()
}

#[cfg(test)]
mod tests;
