//! Brings the topics of a backup up to date with the ledgers that they have written since, which
//! [name them](Label). What is left is much like the state after a crash.

use crate::reconcile::{is_coordinator, update};
use crate::references::References;
use hulse_auto_recovery::ledger::StoredLedger;
use hulse_auto_recovery::restore::{Loss, Lost, Survey};
use hulse_auto_recovery::{Error, Store};
use hulse_events::cursor_role::{CursorRole, OnRestore};
use hulse_managed_ledger::formats::cursor_node::CursorNode;
use hulse_managed_ledger::formats::label::{Contents, Label};
use hulse_managed_ledger::formats::ledger_list::LedgerList;
use hulse_metadata_store::Expect;
use hulse_model::WallTime;
use hulse_model::paths::MANAGED_LEDGERS;
use std::collections::{BTreeMap, BTreeSet};

/// The newer ledgers to keep.
#[derive(Default)]
pub struct Plan {
    /// By key, in ascending order. Of a cursor's and of compacted ones, only the latest.
    ledgers: BTreeMap<(String, Contents), Vec<i64>>,
    /// The entry counts that later ledgers report.
    sealed: BTreeMap<i64, i64>,
    /// The persistence names of the logs of those that are newer than the backup.
    newer_sealed: BTreeMap<i64, String>,
    /// The same for those that a later ledger of entries reports as open, and so without their end.
    newer_open: BTreeMap<i64, String>,
    /// The ledgers that later ones report as empty, with their key. What bookies have of them was never
    /// confirmed.
    empty: BTreeSet<(String, i64)>,
    /// Ledgers that a kept one replaces, so that nothing is lost with them.
    replaced: BTreeSet<i64>,
    /// When each log was created, by its persistence name.
    created_ms: BTreeMap<String, u64>,
    /// The partition count that the ledgers of each log report, or 0.
    partitions: BTreeMap<String, u32>,
}

/// The key that a ledger continues, and its label.
pub fn target(
    pulsar: &Store,
    references: &References,
    (ledger, label): (i64, &str),
    is_current: bool,
) -> Option<(String, Label)> {
    let label = Label::parse(label)?;
    if let Contents::Cursor(name) = &label.contents
        && CursorRole::of(name).on_restore() == OnRestore::Rebuild
    {
        return None;
    }
    Some((
        references.continued_by(pulsar, ledger, &label, is_current)?,
        label,
    ))
}

impl Plan {
    pub fn new(pulsar: &Store, references: &References, survey: &Survey) -> Plan {
        let (mut plan, mut found) = (Plan::default(), Vec::new());
        let targets = Vec::from_iter(survey.salvage.iter().filter_map(|(&ledger, salvage)| {
            Some((
                ledger,
                salvage,
                target(pulsar, references, (ledger, &salvage.label), true)?,
            ))
        }));
        for (.., (path, label)) in &targets {
            let created_ms = label.birth.log_created_ms;
            let chosen = plan.created_ms.entry(label.log.clone());
            let chosen = chosen.or_insert(created_ms);
            let log = pulsar.pulsar_path(&format!("{MANAGED_LEDGERS}/{}", label.log));
            // Several logs may have had the name.
            if is_coordinator(path) {
                *chosen = created_ms;
            } else if references.has_had_entries(&log) {
                *chosen = created_ms.min(*chosen);
            } else {
                *chosen = created_ms.max(*chosen);
            }
        }
        for (ledger, salvage, (path, label)) in targets {
            let Label {
                log,
                contents,
                birth,
                empty_ledgers,
            } = label;
            if plan.created_ms[&log] != birth.log_created_ms {
                continue;
            }
            let partitions = plan.partitions.entry(log.clone()).or_default();
            *partitions = birth.partitions.max(*partitions);
            plan.sealed
                .extend(birth.last_sealed.map(|last| (last.ledger, last.entry + 1)));
            if let Some(open) = birth.open_ledger
                && contents == Contents::Entries
                && references.is_newer_than_log(pulsar, &log, open)
            {
                plan.newer_open.insert(open, log.clone());
            }
            if let Some(last) = birth.last_sealed
                && references.is_newer_than_log(pulsar, &log, last.ledger)
            {
                plan.newer_sealed.insert(last.ledger, log);
            }
            plan.empty
                .extend(empty_ledgers.iter().map(|id| (path.clone(), *id)));
            if contents != Contents::Compacted
                || LedgerList::default().replace_compacted(ledger, &salvage.body)
            {
                // A former owner may have created one later. Each restore raises the ids' upper half.
                let order =
                    (contents != Contents::Entries).then_some((ledger >> 32, birth.list_version));
                found.push(((path, contents), order, ledger));
            }
        }
        found.sort_unstable();
        for (key, _, ledger) in found {
            if plan.empty.contains(&(key.0.clone(), ledger)) {
                plan.replaced.insert(ledger);
                continue;
            }
            if key.1 != Contents::Entries {
                plan.replaced
                    .extend(plan.ledgers.remove(&key).into_iter().flatten());
                plan.replaced.extend(references.current_ledger(&key.0));
            }
            plan.ledgers.entry(key).or_default().push(ledger);
        }
        plan
    }

    /// The persistence names of the logs that get ledgers, or whose cursors do, with their partition counts.
    pub fn logs(&self) -> impl Iterator<Item = (&str, u32)> {
        let logs = self.partitions.iter();
        logs.map(|(log, count)| (log.as_str(), *count))
    }

    /// The keys of those cursors of the log at `path`, each with its ledger.
    pub fn cursors_of(&self, path: &str) -> impl Iterator<Item = (&str, i64)> {
        let prefix = format!("{path}/");
        let later = self.ledgers.range((prefix.clone(), Contents::Entries)..);
        let keys = later.filter_map(|((key, _), ledgers)| Some((key.as_str(), *ledgers.last()?)));
        keys.take_while(move |(key, _)| key.starts_with(&prefix))
    }

    pub fn kept(&self) -> impl Iterator<Item = i64> {
        self.ledgers.values().flatten().copied()
    }

    /// The newer ledgers of which the bookies have fewer entries than a later ledger reports.
    pub fn holes(&self, survey: &Survey) -> Vec<Lost> {
        let mut holes = Vec::new();
        for (&ledger, log) in &self.newer_sealed {
            let salvage = survey.salvage.get(&ledger);
            let lost = self.sealed[&ledger] - salvage.map_or(0, |salvage| salvage.end.entries);
            let loss = match salvage {
                Some(_) => Loss::Shortened,
                // Every other bookie has collected it, so it was deleted.
                None if !survey.may_lack_newer => continue,
                None => Loss::Missing,
            };
            if lost > 0 {
                holes.push(Lost {
                    ledger,
                    label: format!("managed-ledger {log}"),
                    loss,
                    entries: Some(lost),
                });
            }
        }
        for (&ledger, log) in &self.newer_open {
            let is_known = survey.salvage.contains_key(&ledger)
                || self.sealed.contains_key(&ledger)
                || self.empty.iter().any(|(_, empty)| *empty == ledger);
            if survey.may_lack_newer && !is_known {
                holes.push(Lost {
                    ledger,
                    label: format!("managed-ledger {log}"),
                    loss: Loss::Missing,
                    entries: None,
                });
            }
        }
        holes
    }

    pub fn replaces(&self, ledger: i64) -> bool {
        self.replaced.contains(&ledger)
    }

    /// Whether the topic at `path` gets more entries.
    pub fn extends(&self, path: &str) -> bool {
        self.ledgers
            .contains_key(&(path.to_owned(), Contents::Entries))
    }

    /// Can be repeated with a new plan after a failure.
    pub async fn apply(
        &self,
        [store, pulsar]: [&Store; 2],
        survey: &Survey,
        now: WallTime,
    ) -> Result<(), Error> {
        let mut sizes = Vec::new();
        for (log, &created_ms) in &self.created_ms {
            let path = pulsar.pulsar_path(&format!("{MANAGED_LEDGERS}/{log}"));
            let change = |value| match LedgerList::decode(&value) {
                Ok(list)
                    if list.created_ms == 0
                        || list.highest_ledger().is_none() && !is_coordinator(&path) =>
                {
                    Some(LedgerList { created_ms, ..list }.encode())
                }
                _ => Some(value),
            };
            update(pulsar, &path, change).await?;
        }
        for ledger in self.kept() {
            survey.salvage[&ledger].keep(store).await?;
        }
        for (&ledger, &entries) in &self.sealed {
            let found = StoredLedger::read(store, ledger)
                .await?
                .and_then(|it| it.size());
            sizes.extend(
                found
                    .filter(|it| it.0 > entries)
                    .map(|(_, bytes)| (ledger, entries, bytes.cast_signed())),
            );
        }
        for ((path, contents), ledgers) in &self.ledgers {
            let last = ledgers[ledgers.len() - 1];
            if let Contents::Cursor(_) = contents {
                let node = |fallback, previous| {
                    CursorNode::InLedger {
                        ledger: last,
                        fallback,
                        previous,
                    }
                    .encode(now)
                };
                pulsar
                    .write(path, node(None, Vec::new()), Expect::Absent)
                    .await?;
                let change = |value| match CursorNode::decode(&value) {
                    Ok(CursorNode::Inline { snapshot, previous }) => {
                        Some(node(Some(snapshot), previous))
                    }
                    Ok(CursorNode::InLedger {
                        ledger,
                        fallback,
                        previous,
                    }) if ledger != last => Some(node(fallback, [previous, vec![ledger]].concat())),
                    _ => Some(value),
                };
                update(pulsar, path, change).await?;
                continue;
            }
            let change = |value| {
                let Ok(mut list) = LedgerList::decode(&value) else {
                    return Some(value);
                };
                match contents {
                    Contents::Entries => ledgers.iter().for_each(|it| list.add_newer(*it)),
                    _ => _ = list.replace_compacted(last, &survey.salvage[&last].body),
                }
                for (_, ledger) in self.empty.iter().filter(|(key, _)| key == path) {
                    list.drop_empty(*ledger);
                }
                for &(ledger, entries, bytes) in &sizes {
                    list.close(ledger, entries, bytes, now.0.cast_signed());
                }
                Some(list.encode())
            };
            update(pulsar, path, change).await?;
        }
        Ok(())
    }
}
