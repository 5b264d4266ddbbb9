//! Gives the topics that are newer than a backup their keys again, from the labels of their ledgers.
//!
//! A new topic starts as a log without ledgers, and then gets them as the backup's topics do (`roll_forward`).
//! A topic that was deleted and created again replaces the backup's topic of its name.

use crate::reconcile::{self, is_coordinator, schema_id, update};
use crate::references::{Kind, References};
use bytes::Bytes;
use hulse_auto_recovery::restore::{Loss, Lost, Survey};
use hulse_auto_recovery::{Error, Store};
use hulse_dead_letter::moved_from;
use hulse_events::cursor_role::{CursorRole, OnRestore};
use hulse_events::dead_letter::{DEAD_LETTERS_PROPERTY, is_dead_letter_or_retry_topic};
use hulse_events::topic_state::TopicState;
use hulse_events::transactions::coordinator_of;
use hulse_managed_ledger::formats::label::{Contents, Label};
use hulse_managed_ledger::formats::ledger_list::LedgerList;
use hulse_metadata_store::Expect;
use hulse_model::{TopicName, deleted_topics, paths};
use hulse_resources::permissions;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The topic that a label names, and the path of its log.
fn topic_of(pulsar: &Store, label: &Label) -> Option<(TopicName, String)> {
    let log = format!("{}/{}", paths::MANAGED_LEDGERS, label.log);
    Some((paths::topic_of_log(&log)?, pulsar.pulsar_path(&log)))
}

/// Whether a ledger with this label may belong to a topic that is newer than the backup.
pub fn is_candidate(pulsar: &Store, references: &References, ledger: i64, label: &Label) -> bool {
    let Some((topic, path)) = topic_of(pulsar, label) else {
        return false;
    };
    if references.is_foreign(label) || references.precedes_conversion(ledger) {
        return false;
    }
    if let Contents::Cursor(name) = &label.contents
        && CursorRole::of(name).on_restore() != OnRestore::RollForwardOrCreate
    {
        return false;
    }
    match references.created_ms(&path) {
        None if coordinator_of(&topic).is_some() => true,
        None => references.is_own(label) || references.has_sibling(&path),
        Some(_) if is_coordinator(&path) => false,
        Some(created_ms) => references.is_own(label) && label.birth.log_created_ms > created_ms,
    }
}

/// What the ledgers of one topic say about it. A name can have had several topics.
struct Incarnation {
    topic: TopicName,
    created_ms: u64,
    /// Its first ledger that is left.
    ledger: i64,
    /// The partition count of its partitioned topic, or 0.
    partitions: u32,
    has_dead_letters: bool,
    /// A label names this cluster. Older releases wrote none that does.
    is_own: bool,
}

impl Incarnation {
    fn list(&self) -> Bytes {
        let mut list = LedgerList {
            created_ms: self.created_ms,
            ..LedgerList::default()
        };
        list.set_partitions(self.partitions);
        if self.has_dead_letters {
            list.properties
                .push((DEAD_LETTERS_PROPERTY.to_owned(), "true".to_owned()));
        }
        list.encode()
    }

    /// Clusters can share bookies, so an older release's topic is taken only if the backup's topics
    /// depend on it: for their dead letters, or for the outcomes of their transactions.
    fn may_be_kept(&self) -> bool {
        let is_needed = self.has_dead_letters && self.topic.partition().is_none();
        self.is_own || is_needed || coordinator_of(&self.topic).is_some()
    }
}

/// The logs that a restore adds to the backup, and those that they replace.
#[derive(Default)]
pub struct NewTopics {
    /// By the path of the log.
    added: BTreeMap<String, Incarnation>,
    /// The keys of the replaced logs and their cursors, children first, with their ledgers.
    replaced: Vec<(String, BTreeSet<i64>)>,
    restarted_schemas: BTreeSet<String>,
    /// The topics of which a log is replaced, each with the partitions that it keeps of the backup.
    recreated: BTreeMap<TopicName, Vec<String>>,
    /// Those of them that now have fewer partitions than in the backup.
    shrunk: BTreeSet<TopicName>,
}

impl NewTopics {
    /// Finds the topics, and changes `references` to what they will be after [`NewTopics::apply`].
    pub fn find(pulsar: &Store, references: &mut References, survey: &Survey) -> NewTopics {
        let mut added = BTreeMap::new();
        for (path, mut incarnations) in incarnations(pulsar, references, survey) {
            // A log gets its creation time when it is first loaded, so the first of these may be the backup's.
            if references.created_ms(&path) == Some(0) {
                incarnations.pop_first();
            }
            if let Some((_, latest)) = incarnations.pop_last()
                && latest.may_be_kept()
            {
                added.insert(path, latest);
            }
        }
        let mut outdated = outdated_forms(pulsar, references, &added);
        added.retain(|path, _| !outdated.contains(path));
        let shrunk = shrunk_topics(references, &added);
        for topic in &shrunk {
            outdated.extend(partition_logs(pulsar, references, topic));
        }
        let mut replaced: Vec<(String, _)> = Vec::new();
        for path in outdated.iter().chain(added.keys()) {
            replaced.extend(references.remove_topic(path));
        }
        let names_of =
            |paths: Vec<&str>| BTreeSet::from_iter(paths.into_iter().flat_map(schema_id));
        let of_replaced = names_of(replaced.iter().map(|(path, _)| path.as_str()).collect());
        let of_kept = names_of(
            references
                .of_kind(Kind::Topic)
                .map(|(path, _)| path)
                .collect(),
        );
        let mut restarted_schemas = names_of(added.keys().map(String::as_str).collect());
        restarted_schemas.retain(|id| of_replaced.contains(id) || !of_kept.contains(id));
        let mut recreated = BTreeMap::new();
        for topic in replaced.iter().filter_map(|(path, _)| whole_topic_at(path)) {
            let logs = partition_logs(pulsar, references, &topic);
            let partitions = logs.iter().filter_map(|path| topic_at(path));
            recreated.insert(topic, partitions.map(|name| name.to_string()).collect());
        }
        for (path, new) in &added {
            references.add_topic(path, &new.list());
        }
        NewTopics {
            added,
            replaced,
            restarted_schemas,
            recreated,
            shrunk,
        }
    }

    /// The partitions that stay as in the backup, although another of their topic was created again. Nothing
    /// tells whether only that partition was deleted, as an inactive one is, or the whole topic.
    pub fn earlier_partitions(&self, new: &TopicName) -> &[String] {
        let whole = TopicName::parse(new.base()).ok();
        let partitions = whole.and_then(|whole| self.recreated.get(&whole));
        partitions.map_or(&[], Vec::as_slice)
    }

    /// Whether the backup's versions of this schema were deleted with an earlier topic of its name. That is
    /// not so for a topic that has only got more partitions.
    pub fn restarts_schema(&self, id: &str) -> bool {
        self.restarted_schemas.contains(id)
    }

    /// The topics and partitions, each with one of its ledgers.
    pub fn added(&self) -> impl Iterator<Item = (&TopicName, i64)> {
        self.added.values().map(|new| (&new.topic, new.ledger))
    }

    /// The keys of the backup that belong to deleted topics, whose names the new ones have.
    fn replaced_keys(&self) -> impl Iterator<Item = &str> {
        self.replaced.iter().map(|(path, _)| path.as_str())
    }

    /// The ledgers of those keys.
    pub fn replaced_ledgers(&self) -> impl Iterator<Item = Lost> {
        self.replaced.iter().flat_map(|(path, ledgers)| {
            ledgers.iter().map(|&ledger| Lost {
                ledger,
                label: path.clone(),
                loss: Loss::Deleted,
                entries: None,
            })
        })
    }

    /// Can be repeated with a new search after a failure.
    pub async fn apply(&self, [store, pulsar]: [&Store; 2]) -> Result<(), Error> {
        let ledgers = self.replaced_ledgers().map(|lost| lost.ledger);
        reconcile::note_droppable(store, ledgers).await?;
        for (topic, _) in self.added() {
            forget_earlier_topic(pulsar, topic).await?;
        }
        for topic in self.recreated.keys() {
            forget_settings(pulsar, topic).await?;
        }
        for topic in &self.shrunk {
            let count = pulsar.pulsar_path(&paths::partitioned(topic));
            update(pulsar, &count, |_| None).await?;
        }
        for path in self.replaced_keys() {
            update(pulsar, path, |_| None).await?;
        }
        for (path, new) in &self.added {
            pulsar.write(path, new.list(), Expect::Absent).await?;
        }
        Ok(())
    }
}

/// The backup may have caught the earlier topic of a name in the middle of its deletion, which brokers would
/// complete on the new one. An unpartitioned topic also must not inherit a partition count.
async fn forget_earlier_topic(pulsar: &Store, new: &TopicName) -> Result<(), Error> {
    let is_deletion = |value: &Bytes| {
        let state = serde_json::from_slice::<TopicState>(value);
        state.is_ok_and(|state| state.deletion.is_some())
    };
    let state = pulsar.pulsar_path(&paths::topic_state(new));
    update(pulsar, &state, |value| {
        (!is_deletion(&value)).then_some(value)
    })
    .await?;

    let Ok(whole) = TopicName::parse(new.base()) else {
        return Ok(());
    };
    let change = |value: Bytes| {
        new.partition()?;
        match serde_json::from_slice::<Value>(&value) {
            Ok(mut record) if record["deleted"] == true => {
                record["deleted"] = false.into();
                Some(record.to_string().into())
            }
            _ => Some(value),
        }
    };
    update(
        pulsar,
        &pulsar.pulsar_path(&paths::partitioned(&whole)),
        change,
    )
    .await
}

/// Removes the policies and grants of a deleted topic, so that they do not act on the next one of its name.
async fn forget_settings(pulsar: &Store, topic: &TopicName) -> Result<(), Error> {
    let policies = pulsar.pulsar_path(&paths::topic_policies(topic));
    update(pulsar, &policies, |_| None).await?;
    let namespace = pulsar.pulsar_path(&paths::policies(topic.namespace()));
    update(pulsar, &namespace, |stored| {
        Some(permissions::without_topic(&stored, topic).unwrap_or(stored))
    })
    .await
}

/// The topic or partition whose log has this key.
fn topic_at(path: &str) -> Option<TopicName> {
    paths::topic_of_log(&path[path.find(paths::MANAGED_LEDGERS)?..])
}

fn whole_topic_at(path: &str) -> Option<TopicName> {
    TopicName::parse(topic_at(path)?.base()).ok()
}

/// The keys of the logs of a topic's partitions.
fn partition_logs(pulsar: &Store, references: &References, topic: &TopicName) -> Vec<String> {
    let prefix = format!("{}-partition-", pulsar.pulsar_path(&paths::log(topic)));
    let is_partition = |path: &&str| path[prefix.len()..].parse::<u32>().is_ok();
    let logs = references.starting_with(&prefix).filter(is_partition);
    logs.map(str::to_owned).collect()
}

/// The topics of which a partition was created again with a lower partition count than it had in the
/// backup. A count never falls, so the whole topic was deleted in between.
fn shrunk_topics(
    references: &References,
    added: &BTreeMap<String, Incarnation>,
) -> BTreeSet<TopicName> {
    let mut shrunk = BTreeSet::new();
    for (path, new) in added {
        if new.partitions > 0
            && references.partitions(path) > new.partitions
            && let Some(topic) = whole_topic_at(path)
        {
            shrunk.insert(topic);
        }
    }
    shrunk
}

/// The topics that the newer ledgers may belong to, by the path of their log and their creation time.
fn incarnations(
    pulsar: &Store,
    references: &References,
    survey: &Survey,
) -> BTreeMap<String, BTreeMap<u64, Incarnation>> {
    let mut all = BTreeMap::<_, BTreeMap<_, _>>::new();
    for (&ledger, salvage) in &survey.salvage {
        let Some(label) = Label::parse(&salvage.label) else {
            continue;
        };
        let Some((topic, path)) = topic_of(pulsar, &label) else {
            continue;
        };
        if !is_candidate(pulsar, references, ledger, &label) {
            continue;
        }
        let created_ms = label.birth.log_created_ms;
        let of_name = all.entry(path).or_default();
        let found = of_name.entry(created_ms).or_insert(Incarnation {
            has_dead_letters: is_dead_letter_or_retry_topic(&topic),
            topic,
            created_ms,
            ledger,
            partitions: label.birth.partitions,
            is_own: false,
        });
        found.is_own |= references.is_own(&label);
        found.has_dead_letters |=
            label.contents == Contents::Entries && moved_from(&salvage.body).is_some();
    }
    all
}

/// A name is a partitioned topic's or an unpartitioned one's. Where a new topic makes it both, returns the logs
/// of the form that was created first, and so has been deleted.
fn outdated_forms(
    pulsar: &Store,
    references: &References,
    added: &BTreeMap<String, Incarnation>,
) -> BTreeSet<String> {
    let created_ms = |path: &str| match added.get(path) {
        Some(new) => Some(new.created_ms),
        None => references.created_ms(path),
    };
    let names = BTreeSet::from_iter(added.values().map(|new| new.topic.base()));
    let mut outdated = BTreeSet::new();
    for whole in names.into_iter().flat_map(TopicName::parse) {
        let plain = pulsar.pulsar_path(&paths::log(&whole));
        // Without a creation time, nothing proves which came first.
        let Some(plain_created_ms @ 1..) = created_ms(&plain) else {
            continue;
        };
        let prefix = format!("{plain}-partition-");
        let of_backup = references.of_kind(Kind::Topic).map(|(path, _)| path);
        let logs = of_backup.chain(added.keys().map(String::as_str));
        let is_partition = |path: &&str| {
            let index = path.strip_prefix(&prefix);
            index.is_some_and(|index| index.parse::<u32>().is_ok())
        };
        let partitions = Vec::from_iter(logs.filter(is_partition));
        // A client can create a log with the name of a partition, next to an unpartitioned topic.
        let has_count = |path: &&str| match added.get(*path) {
            Some(new) => new.partitions > 0,
            None => references.partitions(path) > 0,
        };
        if !partitions.iter().any(has_count) {
            continue;
        }
        let latest = partitions.iter().filter_map(|path| created_ms(path)).max();
        if latest > Some(plain_created_ms) {
            outdated.insert(plain);
        } else {
            outdated.extend(partitions.into_iter().map(str::to_owned));
        }
    }
    outdated
}

/// Records the partitioned topics that the restore loses as deleted, so that their producers cannot create
/// partitions without them.
pub async fn record_lost_names(
    pulsar: &Store,
    references: &References,
    survey: &Survey,
) -> Result<(), Error> {
    let labels = survey
        .lost
        .iter()
        .filter_map(|lost| Label::parse(&lost.label));
    let logs = labels.map(|label| format!("{}/{}", paths::MANAGED_LEDGERS, label.log));
    for log in BTreeSet::from_iter(logs) {
        if let Some(topic) = paths::topic_of_log(&log)
            && topic.partition().is_some()
            && !references.has(&pulsar.pulsar_path(&log))
        {
            let path = pulsar.pulsar_path(&deleted_topics::path(&topic));
            let add = |value: &[u8]| deleted_topics::add(value, &topic).into();
            if pulsar
                .write(&path, add(&[]), Expect::Absent)
                .await?
                .is_none()
            {
                crate::reconcile::update(pulsar, &path, |value| Some(add(&value))).await?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
