//! The ledgers that topics, subscriptions and schemas refer to.

use crate::reconcile::is_coordinator;
use bytes::Bytes;
use hulse_auto_recovery::ledger::{BATCH_LEDGERS, StoredLedger};
use hulse_auto_recovery::{Error, Store};
use hulse_events::cursor_role::{CursorRole, OnRestore};
use hulse_managed_ledger::formats::cursor_node::CursorNode;
use hulse_managed_ledger::formats::label::{Birth, Contents, Label, cluster_tag};
use hulse_managed_ledger::formats::ledger_list::LedgerList;
use hulse_model::name::url_encode;
use hulse_model::paths::{CLUSTER_MARKER, CLUSTERS, MANAGED_LEDGERS, TAKEOVER};
use hulse_schema_registry::formats::Locator;
use std::collections::BTreeSet;
use std::ops::Range;

/// What a key describes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Topic,
    Cursor,
    Schema,
}

/// A key of Pulsar's metadata that refers to ledgers.
pub struct Reference {
    kind: Kind,
    path: String,
    /// The ledgers that must exist.
    required: Vec<i64>,
    all: Vec<i64>,
    /// For a topic: when it was created, and its latest ledger of entries and compacted one.
    created_ms: u64,
    latest: [Option<i64>; 2],
    compacting: Option<i64>,
    /// Those that it has deleted without a confirmed entry. Bookies may still have unconfirmed ones.
    empty: Vec<i64>,
    /// For a partition: see [`LedgerList::partitions`].
    partitions: u32,
    /// The key's version in the store, if it was read from there.
    version: Option<i64>,
}

impl Reference {
    fn parse(kind: Kind, path: &str, value: &Bytes) -> Option<Reference> {
        let (mut created_ms, mut latest, mut compacting) = (0, [None; 2], None);
        let (mut empty, mut partitions) = (Vec::new(), 0);
        let (required, mut all) = match kind {
            Kind::Topic => {
                let list = LedgerList::decode(value).ok()?;
                (created_ms, latest) = (
                    list.created_ms,
                    [list.highest_ledger(), list.compacted_ledger()],
                );
                compacting = list.compacting_ledger();
                empty.clone_from(&list.empty_ledgers);
                partitions = list.partitions();
                (list.required_ledgers(), list.all_ledgers())
            }
            Kind::Cursor => match CursorNode::decode(value).ok()? {
                CursorNode::InLedger {
                    ledger, previous, ..
                } => (vec![ledger], previous),
                CursorNode::Inline { previous, .. } => (Vec::new(), previous),
                CursorNode::Removed { ledgers } => (Vec::new(), ledgers),
            },
            Kind::Schema => {
                let locations = Locator::decode(value).ok()?.locations;
                (locations.iter().map(|it| it.ledger).collect(), Vec::new())
            }
        };
        all.extend(&required);
        Some(Reference {
            kind,
            path: path.to_owned(),
            required,
            all,
            created_ms,
            latest,
            compacting,
            empty,
            partitions,
            version: None,
        })
    }

    /// Whether a ledger whose label has this creation time belongs to this topic.
    fn is_log_of(&self, created_ms: u64, is_current: bool) -> bool {
        // A topic gets its creation time when it is first loaded. A takeover creates a coordinator's topic
        // anew, and the commits in the new one decide entries of topics that are still the same.
        // A broker that runs through the restore creates a newer topic again, without its ledgers.
        let is_recreated = self.latest[0].is_none() && created_ms < self.created_ms;
        let may_differ = self.created_ms == 0 || is_coordinator(&self.path) || is_recreated;
        self.created_ms == created_ms || may_differ && is_current
    }

    /// Whether a ledger can follow the topic's latest one of entries, and its compacted one.
    fn is_followed_by(&self, ledger: i64) -> [bool; 2] {
        // The topic may be about to delete one whose entries were never confirmed. But a compaction
        // that was running may have ended, and its input may have been trimmed.
        let is_known = self.all.contains(&ledger) || self.empty.contains(&ledger);
        let is_new = !is_known || self.compacting == Some(ledger);
        self.latest.map(|latest| Some(ledger) > latest && is_new)
    }

    /// Whether a complete compacted ledger that follows the topic's own cannot be a view that was deleted before
    /// the backup. Such a deletion leaves no view, and writes the list after that ledger's `birth`.
    fn has_not_deleted_view(&self, birth: Birth) -> bool {
        let [_, compacted] = self.latest;
        compacted.is_some()
            || self
                .version
                .is_some_and(|version| version <= birth.list_version)
    }

    /// Whether the topic has listed a later ledger of entries, after which it cannot list this one.
    pub fn has_passed(&self, ledger: i64) -> bool {
        let [latest_of_entries, _] = self.latest;
        Some(ledger) < latest_of_entries
    }

    async fn read(pulsar: &Store, kind: Kind, path: &str) -> Result<Option<Reference>, Error> {
        let found = pulsar.get(path).await?;
        Ok(found.and_then(|(value, _)| Reference::parse(kind, path, &value)))
    }
}

/// All references of a cluster.
pub struct References {
    /// Sorted by path.
    all: Vec<Reference>,
    /// The change log of the last conversion, until `hulse takeover finish`.
    change_log: Option<i64>,
    /// The key of a topic or cursor could not be decoded, and may refer to any ledger.
    has_unreadable: bool,
    /// What the labels of this cluster's ledgers call it.
    cluster: Option<u32>,
}

/// The name of the cluster whose brokers use the store. The first of them records it.
async fn cluster_name(pulsar: &Store) -> Result<Option<String>, Error> {
    let marker = pulsar.get(&pulsar.pulsar_path(CLUSTER_MARKER)).await?;
    let marker = marker.and_then(|(value, _)| serde_json::from_slice(&value).ok());
    let marker: serde_json::Value = marker.unwrap_or_default();
    if let Some(name) = marker["cluster"].as_str() {
        return Ok(Some(name.to_owned()));
    }
    let mut known = pulsar.children(&pulsar.pulsar_path(CLUSTERS)).await?;
    Ok(if known.len() == 1 { known.pop() } else { None })
}

/// The latest change log that the state of a takeover names.
fn last_change_log(state: &[u8]) -> Option<i64> {
    let state: serde_json::Value = serde_json::from_slice(state).ok()?;
    let earlier = state["earlierJournals"].as_array().into_iter().flatten();
    let all = earlier.chain([&state["journal"]]);
    all.filter_map(serde_json::Value::as_i64).max()
}

impl References {
    /// Reads them from Pulsar's store.
    pub async fn read(pulsar: &Store) -> Result<References, Error> {
        let topics = below(pulsar, vec![pulsar.pulsar_path(MANAGED_LEDGERS)], 4).await?;
        let cursors = below(pulsar, topics.clone(), 1).await?;
        let schemas = below(pulsar, vec![pulsar.pulsar_path("/schemas")], 3).await?;
        let (mut references, mut has_unreadable) = (Vec::new(), false);
        for (kind, paths) in [
            (Kind::Topic, topics),
            (Kind::Cursor, cursors),
            (Kind::Schema, schemas),
        ] {
            for batch in paths.chunks(BATCH_LEDGERS) {
                let found = batch.iter().zip(pulsar.get_all(batch.to_vec()).await?);
                for (path, found) in found {
                    let Some((value, stat)) = found else { continue };
                    let version = Some(stat.version);
                    match Reference::parse(kind, path, &value) {
                        Some(reference) => references.push(Reference {
                            version,
                            ..reference
                        }),
                        None => has_unreadable |= kind != Kind::Schema,
                    }
                }
            }
        }
        references.sort_unstable_by(|a, b| a.path.cmp(&b.path));
        let takeover = pulsar.get(&pulsar.pulsar_path(TAKEOVER)).await?;
        let change_log = takeover.and_then(|(state, _)| last_change_log(&state));
        Ok(References {
            all: references,
            change_log,
            has_unreadable,
            cluster: cluster_name(pulsar).await?.as_deref().map(cluster_tag),
        })
    }

    /// Whether a label says that a broker of this cluster has created its ledger.
    pub fn is_own(&self, label: &Label) -> bool {
        self.cluster.is_some() && label.birth.cluster == self.cluster
    }

    /// Whether it says that one of another cluster has. Both are false if either cluster is unknown.
    pub fn is_foreign(&self, label: &Label) -> bool {
        self.cluster.is_some() && label.birth.cluster.is_some() && !self.is_own(label)
    }

    /// Whether this cluster is known to have another name.
    pub fn is_other_cluster(&self, name: &str) -> bool {
        self.cluster.is_some_and(|own| own != cluster_tag(name))
    }

    /// Whether they name all ledgers that topics and cursors need. A conversion keeps others for its undoing.
    pub fn are_conclusive(&self) -> bool {
        !self.has_unreadable && self.change_log.is_none()
    }

    /// Whether the key of a topic or cursor could not be decoded, and may refer to any ledger.
    pub fn has_unreadable(&self) -> bool {
        self.has_unreadable
    }

    /// The topic that has created a ledger with this label.
    pub fn topic_of(&self, pulsar: &Store, label: &Label) -> Option<&Reference> {
        let path = pulsar.pulsar_path(&format!("{MANAGED_LEDGERS}/{}", label.log));
        let created_ms = label.birth.log_created_ms;
        self.get(&path)
            .filter(|topic| created_ms > 0 && topic.created_ms == created_ms)
    }

    fn get(&self, path: &str) -> Option<&Reference> {
        self.all.get(
            self.all
                .binary_search_by(|it| it.path.as_str().cmp(path))
                .ok()?,
        )
    }

    pub fn has(&self, path: &str) -> bool {
        self.get(path).is_some()
    }

    /// When the log at `path` was created: 0 if it has not recorded that, and `None` if there is none.
    pub fn created_ms(&self, path: &str) -> Option<u64> {
        Some(self.get(path)?.created_ms)
    }

    /// The partition count that the log at `path` has recorded, or 0.
    pub fn partitions(&self, path: &str) -> u32 {
        self.get(path).map_or(0, |log| log.partitions)
    }

    /// Whether there is a log at `path` that has ever listed a ledger of entries.
    pub fn has_had_entries(&self, path: &str) -> bool {
        self.get(path).is_some_and(|log| log.latest[0].is_some())
    }

    /// Whether any key has the same parent.
    pub fn has_sibling(&self, path: &str) -> bool {
        let parent = path.trim_end_matches(|it| it != '/');
        let next = self.all.partition_point(|it| it.path.as_str() < parent);
        self.all
            .get(next)
            .is_some_and(|it| it.path.starts_with(parent))
    }

    pub fn add_topic(&mut self, path: &str, value: &Bytes) {
        let at = self.all.partition_point(|it| it.path.as_str() < path);
        self.all
            .splice(at..at, Reference::parse(Kind::Topic, path, value));
    }

    /// Forgets a log and its cursors. Returns their keys, the log's last, each with its ledgers.
    pub fn remove_topic(&mut self, path: &str) -> Vec<(String, BTreeSet<i64>)> {
        let cursors = self.range_below(path);
        let mut removed = Vec::from_iter(self.all.drain(cursors));
        if let Ok(at) = self.all.binary_search_by(|it| it.path.as_str().cmp(path)) {
            removed.push(self.all.remove(at));
        }
        Vec::from_iter(
            removed
                .into_iter()
                .map(|key| (key.path, BTreeSet::from_iter(key.all))),
        )
    }

    fn range_below(&self, parent: &str) -> Range<usize> {
        self.range_of(&format!("{parent}/"))
    }

    fn range_of(&self, prefix: &str) -> Range<usize> {
        let start = self.all.partition_point(|key| key.path.as_str() < prefix);
        let count = self.all[start..].partition_point(|key| key.path.starts_with(prefix));
        start..start + count
    }

    /// The keys that begin with `prefix`.
    pub fn starting_with(&self, prefix: &str) -> impl Iterator<Item = &str> {
        let keys = &self.all[self.range_of(prefix)];
        keys.iter().map(|key| key.path.as_str())
    }

    /// The keys of the cursors of the log at `path`.
    pub fn cursors_of(&self, path: &str) -> impl Iterator<Item = &str> {
        let cursors = &self.all[self.range_below(path)];
        cursors.iter().map(|cursor| cursor.path.as_str())
    }

    /// The key that a ledger continues, if that is a topic of the backup or one of its cursors.
    /// `is_current`: the ledger was not deleted before the backup.
    pub fn continued_by(
        &self,
        pulsar: &Store,
        ledger: i64,
        label: &Label,
        is_current: bool,
    ) -> Option<String> {
        if self.precedes_conversion(ledger) || self.is_foreign(label) {
            return None;
        }
        let path = pulsar.pulsar_path(&format!("{MANAGED_LEDGERS}/{}", label.log));
        let topic = self.get(&path)?;
        if !topic.is_log_of(label.birth.log_created_ms, is_current) {
            return None;
        }
        let [entries, compacted] = topic.is_followed_by(ledger);
        match &label.contents {
            Contents::Entries => entries.then_some(path),
            Contents::Compacted => {
                let is_newer = is_current || topic.has_not_deleted_view(label.birth);
                (compacted && is_newer).then_some(path)
            }
            Contents::Cursor(name) => {
                let path = format!("{path}/{}", url_encode(name));
                let is_later = match self.get(&path) {
                    Some(cursor) => {
                        cursor.all.iter().all(|it| *it < ledger)
                            && (is_current || !cursor.required.is_empty())
                    }
                    None => {
                        is_current
                            && CursorRole::of(name).on_restore() == OnRestore::RollForwardOrCreate
                    }
                };
                is_later.then_some(path)
            }
        }
    }

    /// A conversion keeps the ledgers that it has replaced until it is finished, and no key names them.
    pub fn precedes_conversion(&self, ledger: i64) -> bool {
        Some(ledger) < self.change_log
    }

    /// Whether a ledger is later than all with entries that the log of this persistence name has listed.
    pub fn is_newer_than_log(&self, pulsar: &Store, log: &str, ledger: i64) -> bool {
        let topic = self.get(&pulsar.pulsar_path(&format!("{MANAGED_LEDGERS}/{log}")));
        topic.is_some_and(|topic| {
            let [latest_of_entries, _] = topic.latest;
            Some(ledger) > latest_of_entries
        })
    }

    /// Whether the backup has the topic or cursor that a label names, and that had given the ledger up.
    pub fn has_replaced(&self, pulsar: &Store, ledger: i64, label: &str) -> bool {
        let Some(label) = Label::parse(label) else {
            return false;
        };
        let path = pulsar.pulsar_path(&format!("{MANAGED_LEDGERS}/{}", label.log));
        let is_same = |topic: &Reference| topic.created_ms == label.birth.log_created_ms;
        let has_owner = match &label.contents {
            Contents::Cursor(name) => self.has(&format!("{path}/{}", url_encode(name))),
            _ => true,
        };
        self.get(&path).is_some_and(is_same)
            && has_owner
            && self.continued_by(pulsar, ledger, &label, true).is_none()
    }

    /// The ledger of a cursor, or the compacted ledger of a topic.
    pub fn current_ledger(&self, path: &str) -> Option<i64> {
        let found = self.get(path)?;
        match found.kind {
            Kind::Cursor => found.required.first().copied(),
            _ => found.latest[1],
        }
    }

    /// Every ledger that is referred to.
    pub fn ledgers(&self) -> BTreeSet<i64> {
        self.all.iter().flat_map(|it| &it.all).copied().collect()
    }

    /// The required ledgers that have no metadata, each with the key that needs it. `listed` are the
    /// ledgers of a moment ago, in ascending order.
    pub async fn missing(
        &self,
        [store, pulsar]: [&Store; 2],
        listed: &[i64],
    ) -> Result<Vec<(i64, String)>, Error> {
        let mut missing = Vec::new();
        for Reference {
            kind,
            path,
            required,
            ..
        } in &self.all
        {
            for &ledger in required
                .iter()
                .filter(|id| listed.binary_search(id).is_err())
            {
                // A ledger is created before its reference and deleted after it.
                if StoredLedger::read(store, ledger).await?.is_none()
                    && let Some(now) = Reference::read(pulsar, *kind, path).await?
                    && now.required.contains(&ledger)
                {
                    missing.push((ledger, path.clone()));
                }
            }
        }
        Ok(missing)
    }

    /// The keys of one kind, each with the ledgers that it refers to.
    pub fn of_kind(&self, kind: Kind) -> impl Iterator<Item = (&str, &[i64])> {
        let all = self.all.iter().filter(move |it| it.kind == kind);
        all.map(|it| (&it.path[..], &it.all[..]))
    }
}

/// The paths that are `depth` levels below those of `level`.
pub async fn below(
    pulsar: &Store,
    mut level: Vec<String>,
    depth: usize,
) -> Result<Vec<String>, Error> {
    for _ in 0..depth {
        for parents in std::mem::take(&mut level).chunks(BATCH_LEDGERS) {
            for (parent, names) in parents.iter().zip(pulsar.children_of_all(parents).await?) {
                level.extend(names.iter().map(|name| format!("{parent}/{name}")));
            }
        }
    }
    Ok(level)
}

#[cfg(test)]
mod tests;
