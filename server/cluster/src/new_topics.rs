//! Keeps the topics that are newer than a backup, if the backup's topics depend on them. A dead-letter topic
//! has their messages, whose acks the restore keeps. A coordinator has the outcomes of their transactions.

use crate::references::References;
use hulse_auto_recovery::restore::Survey;
use hulse_auto_recovery::{Error, Store};
use hulse_dead_letter::moved_from;
use hulse_events::dead_letter::{DEAD_LETTERS_PROPERTY, is_dead_letter_or_retry_topic};
use hulse_events::transactions::coordinator_of;
use hulse_managed_ledger::formats::label::{Contents, Label};
use hulse_managed_ledger::formats::ledger_list::LedgerList;
use hulse_metadata_store::Expect;
use hulse_model::{TopicName, deleted_topics, paths};
use std::collections::BTreeSet;

/// The topic of a ledger and its creation time, if a restore could add it. The namespace and the
/// partition count of any other topic may be unknown.
pub fn candidate(pulsar: &Store, references: &References, label: &str) -> Option<(TopicName, u64)> {
    let label = Label::parse(label)?;
    let log = format!("{}/{}", paths::MANAGED_LEDGERS, label.log);
    let (topic, path) = (paths::topic_of_log(&log)?, pulsar.pulsar_path(&log));
    let is_plain = label.contents == Contents::Entries
        && topic.partition().is_none()
        && !references.has(&format!("{path}-partition-0"))
        && references.has_sibling(&path);
    let is_possible = is_plain || coordinator_of(&topic).is_some();
    (is_possible && !references.has(&path)).then_some((topic, label.birth.log_created_ms))
}

/// Adds these topics without ledgers. They then get theirs as the backup's topics do.
pub async fn keep(
    pulsar: &Store,
    references: &mut References,
    survey: &Survey,
    is_dry_run: bool,
) -> Result<(), Error> {
    // Of several topics with one name, the latest.
    for salvage in survey.salvage.values().rev() {
        let Some((topic, created_ms)) = candidate(pulsar, references, &salvage.label) else {
            continue;
        };
        let mut list = LedgerList {
            created_ms,
            ..LedgerList::default()
        };
        if is_dead_letter_or_retry_topic(&topic) || moved_from(&salvage.body).is_some() {
            list.properties
                .push((DEAD_LETTERS_PROPERTY.to_owned(), "true".to_owned()));
        } else if coordinator_of(&topic).is_none() {
            continue;
        }
        let (path, value) = (pulsar.pulsar_path(&paths::log(&topic)), list.encode());
        references.add_topic(&path, &value);
        if !is_dry_run {
            pulsar.write(&path, value, Expect::Absent).await?;
        }
    }
    Ok(())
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
