//! Whatever lies on the disk belongs to something: to be looked at when all is done. Of subscriptions and ledgers that are gone
//! nothing is left.

use super::House;
use super::asking::left_over;
use crate::plan::Plan;
use crate::violation::Violation;
use bytes::Bytes;
use hulse_bookie::paths::ledger_path;
use hulse_managed_ledger::forms::cursor_node::CursorNode;
use hulse_managed_ledger::forms::ledger_list::LedgerList;
use hulse_metadata_store::{MetadataReply, MetadataRequest};
use hulse_model::{Now, TopicName};
use std::collections::{BTreeMap, BTreeSet};

/// Where topics and their cursors are listed.
const TOPICS: &str = "/managed-ledgers/public/default/persistent";

/// Cursors that are no subscription's: what is stored once is known by one.
const OWN_CURSORS: &str = "pulsar.";

/// What may have left something on the disk.
#[derive(Clone, Copy, Debug)]
pub struct Past {
    /// How often the house was opened.
    pub crashes: u64,
    /// Others have filled the disk.
    pub disk_was_full: bool,
}

impl House {
    /// # Errors
    /// A cursor is kept though its subscription is gone, or a ledger that nothing names.
    pub fn everything_belongs(
        &mut self,
        plan: &Plan,
        now: Now,
        past: Past,
    ) -> Result<(), Violation> {
        let mut named = BTreeSet::new();
        for topic in &plan.topics {
            let path = format!("{TOPICS}/{}", topic.local());
            let list = self.node(&path, now);
            if let Some(list) = list.and_then(|value| LedgerList::decode(&value).ok()) {
                if list
                    .properties
                    .iter()
                    .any(|(key, _)| key == "hulse.deleting")
                {
                    return Err(left_over(topic.as_str(), "deletion that was begun", 1));
                }
                named.extend(ledgers_of(&list));
            }
            for cursor in self.names_below(&path, now) {
                self.expect_subscription(topic, &cursor, plan)?;
                let node = self.node(&format!("{path}/{cursor}"), now);
                match node.map(|value| CursorNode::decode(&value)) {
                    Some(Ok(CursorNode::InLedger { ledger, before, .. })) => {
                        named.extend(before);
                        named.insert(ledger);
                    }
                    Some(Ok(CursorNode::Removed { ledgers })) => named.extend(ledgers),
                    _ => {}
                }
            }
        }
        let all = self.bookie.ledgers().into_iter();
        let unnamed: Vec<i64> = all.filter(|ledger| !named.contains(ledger)).collect();
        let mut half_made: BTreeMap<Vec<u8>, u64> = BTreeMap::new();
        for ledger in unnamed {
            let key = self.node(&ledger_path(ledger), now);
            if key.is_none() && past.disk_was_full {
                // The start that was to drop it could not ask; the next one does.
                continue;
            }
            let cursor = key.and_then(|key| cursor_of(&key));
            let whose = cursor.as_deref().map(String::from_utf8_lossy);
            let whose = whose.unwrap_or_default().into_owned();
            let found = cursor.map(|cursor| half_made.entry(cursor).or_default());
            // One of a cursor that a crash finds half made is named by nothing.
            let is_half_made = found.is_some_and(|found| {
                *found += 1;
                *found <= past.crashes
            });
            if !is_half_made {
                let what = format!("ledger that nothing names, {ledger} {whose}");
                return Err(left_over("the disk", &what, 1));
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
        let awake = topics.find(|one| one.name() == topic);
        let is_there = awake.is_none_or(|topic| {
            let stats = topic.stats();
            !stats.is_open || stats.subscriptions.iter().any(|one| one.name == cursor)
        });
        let is_planned = plan.subscriptions_of(topic).any(|name| name == cursor);
        if cursor.starts_with(OWN_CURSORS) || (is_there && is_planned) {
            return Ok(());
        }
        let what = format!("cursors without a subscription, such as '{cursor}'");
        Err(left_over(topic.as_str(), &what, 1))
    }

    fn node(&mut self, path: &str, now: Now) -> Option<Bytes> {
        let path = path.to_owned();
        let get = MetadataRequest::Get { ticket: 0, path };
        match self.metadata.turn(now.wall, vec![get]).pop() {
            Some(MetadataReply::Got { result, .. }) => result.ok()?.map(|(value, _)| value),
            _ => None,
        }
    }

    fn names_below(&mut self, path: &str, now: Now) -> Vec<String> {
        let path = path.to_owned();
        let children = MetadataRequest::Children { ticket: 0, path };
        match self.metadata.turn(now.wall, vec![children]).pop() {
            Some(MetadataReply::Children { result, .. }) => result.unwrap_or_default(),
            _ => Vec::new(),
        }
    }
}

/// Whose records a ledger holds, if they are a cursor's: its key says so.
fn cursor_of(key: &Bytes) -> Option<Vec<u8>> {
    let custom = hulse_bookie::metadata::decode(key).ok()?.custom_metadata;
    let mut whose = custom.into_iter().filter(|one| {
        let key = one.key.as_deref();
        matches!(key, Some("pulsar/cursor" | "pulsar/managed-ledger"))
    });
    let (first, second) = (whose.next()?.value?, whose.next()?.value?);
    Some([first, second].concat())
}

/// Those with messages, and those that its properties name: of delayed messages, or on their way out.
fn ledgers_of(list: &LedgerList) -> Vec<i64> {
    let own = list.properties.iter();
    let own = own.filter(|(key, _)| key.starts_with("hulse."));
    let named = own.flat_map(|(_, value)| value.split_whitespace());
    let named = named.filter_map(|one| one.split(':').next()?.parse().ok());
    let listed = list.ledgers.iter().map(|one| one.ledger);
    listed.chain(named).collect()
}

#[cfg(test)]
#[path = "belongings_tests.rs"]
mod tests;
