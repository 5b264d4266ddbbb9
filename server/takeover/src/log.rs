//! A topic's stored state in neither side's format, and the nodes that it comes from.

use crate::change_log::{Plan, Step};
use crate::compacted::Compacted;
use crate::context::{Mode, Pass};
use crate::ledgers::Written;
use crate::report::FindingKind;
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use hulse_cursor::{Cursor, EntryRanges, PositionSet};
use hulse_events::StoredEntry;
use hulse_managed_ledger::Settings;
use hulse_managed_ledger::formats::ledger_list::{LedgerList, ListedLedger};
use hulse_metadata_store::MetadataClient;
use hulse_model::{Position, paths};
use hulse_pulsar_wire::entry::{EntryHeaders, broker_entry_metadata};
use hulse_pulsar_wire::peek::{MetadataPeek, peek};
use hulse_topic::Sequences;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The values of a managed ledger's node and of its cursors' nodes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Nodes {
    pub list: Option<Bytes>,
    /// By the last part of the path.
    pub cursors: BTreeMap<String, Bytes>,
}

impl Nodes {
    pub async fn read(store: &MetadataClient, path: &str) -> Result<Nodes> {
        let (list, leaves) = tokio::try_join!(store.get(path), store.children(path))?;
        let values = store
            .get_all(
                leaves
                    .iter()
                    .map(|leaf| paths::cursor(path, leaf))
                    .collect(),
            )
            .await?;
        let cursors = leaves
            .into_iter()
            .zip(values)
            .filter_map(|(leaf, found)| Some((leaf, found?.0)));
        Ok(Nodes {
            list: list.map(|it| it.0),
            cursors: cursors.collect(),
        })
    }

    /// Plans the change to `new`. `step` is that of an existing list.
    pub fn replace(self, new: &Nodes, path: &str, step: Step, plan: &mut Plan) {
        for leaf in BTreeSet::from_iter(self.cursors.keys().chain(new.cursors.keys())) {
            let [old, new] = [&self, new].map(|it| it.cursors.get(leaf).cloned());
            plan.change(Step::Middle, paths::cursor(path, leaf), old, new);
        }
        plan.change(
            if self.list.is_none() {
                Step::First
            } else {
                step
            },
            path.to_owned(),
            self.list,
            new.list.clone(),
        );
    }
}

/// What a conversion must preserve of a topic.
#[derive(Debug)]
pub(crate) struct Log {
    pub settings: Arc<Settings>,
    /// Closed ledgers with entries, the end of a terminated topic, the user's properties and the next index.
    pub list: LedgerList,
    /// The subscriptions and replicators by name, without the brokers' own properties.
    pub cursors: BTreeMap<String, Cursor>,
    /// Where subscriptions are among the trimmed entries, which the compacted view may still have.
    pub compacted_readers: BTreeMap<String, Position>,
    /// The sequence ids of deduplication, and the last entry that they cover.
    pub sequences: Option<(Position, Sequences)>,
    pub compacted: Option<Compacted>,
    /// The aborted entries, if any transaction has used the topic. None is open.
    pub aborted: Option<PositionSet>,
    /// The ledgers that only the source's format needs.
    pub leftovers: Vec<i64>,
    /// The listed ledgers that are damaged, and that brokers may skip.
    missing: BTreeSet<i64>,
}

impl Log {
    /// Finds the end of each ledger that is listed as open, and checks that the others exist.
    pub async fn open(
        pass: &Pass<'_>,
        name: &str,
        mut list: LedgerList,
        settings: &Arc<Settings>,
    ) -> Result<Log> {
        let local = Vec::from_iter(
            list.ledgers
                .iter()
                .filter(|it| it.is_local() && !it.is_offloaded())
                .map(|it| it.ledger),
        );
        let mut missing = BTreeSet::new();
        for (ledger, stored) in local
            .iter()
            .zip(pass.cluster.ledgers.describe(&local).await?)
        {
            let at = list.ledgers.partition_point(|it| it.ledger < *ledger);
            let (listed, end) = (
                list.ledgers[at].entries,
                stored.as_ref().and_then(|it| it.size()),
            );
            let damage = match (stored, end) {
                (None, _) => "does not exist".to_owned(),
                (_, Some((entries, _))) if entries < listed => {
                    format!("has {entries} of its {listed} entries")
                }
                (Some(stored), _) if stored.members().is_none() => {
                    "has damaged metadata".to_owned()
                }
                _ if listed > 0 => continue,
                _ => {
                    let (entries, bytes) = match end {
                        Some(end) => end,
                        None => pass.end_of(*ledger).await?,
                    };
                    list.close(
                        *ledger,
                        entries,
                        bytes.cast_signed(),
                        pass.now.0.cast_signed(),
                    );
                    continue;
                }
            };
            ensure!(
                pass.broker().topics.skip_unreadable_entries,
                "ledger {ledger} {damage}. To go on without it, set autoSkipNonRecoverableData=true"
            );
            pass.note(
                FindingKind::Warning,
                name,
                format_args!("ledger {ledger} {damage}, so readers skip it"),
            );
            missing.insert(*ledger);
        }
        list.remember_highest();
        let empty = list
            .ledgers
            .extract_if(.., |it| it.entries == 0)
            .map(|it| it.ledger);
        Ok(Log {
            settings: Arc::clone(settings),
            leftovers: empty.filter(|it| !missing.contains(it)).collect(),
            missing,
            list,
            cursors: BTreeMap::new(),
            compacted_readers: BTreeMap::new(),
            sequences: None,
            compacted: None,
            aborted: None,
        })
    }

    pub fn ranges(&self) -> EntryRanges {
        self.ranges_without(&BTreeSet::new())
    }

    /// The entries that can be read.
    pub fn readable(&self) -> EntryRanges {
        self.ranges_without(&self.missing)
    }

    fn ranges_without(&self, ledgers: &BTreeSet<i64>) -> EntryRanges {
        let listed = self
            .list
            .ledgers
            .iter()
            .filter(|it| !ledgers.contains(&it.ledger));
        EntryRanges::new(listed.map(|it| (it.ledger, it.last_entry())).collect())
    }

    /// Adds a newer ledger.
    pub fn push(
        &mut self,
        Written {
            ledger,
            entries,
            bytes,
        }: Written,
        pass: &Pass<'_>,
    ) {
        self.list.ledgers.push(ListedLedger::open(ledger));
        self.list.close(
            ledger,
            entries,
            bytes.cast_signed(),
            pass.now.0.cast_signed(),
        );
    }

    /// One or more entries of a ledger, from `first` up to the entry id `last`.
    pub async fn read(
        &self,
        pass: &Pass<'_>,
        first: Position,
        last: i64,
    ) -> Result<Vec<StoredEntry>> {
        let at = self
            .list
            .ledgers
            .binary_search_by_key(&first.ledger, |it| it.ledger)
            .ok();
        let listed =
            &self.list.ledgers[at.with_context(|| format!("there is no entry {first}"))?];
        let copy = listed.complete_copy().filter(|it| it.is_local_deleted);
        let copy = copy.map(|it| self.settings.offload.objects_of(first.ledger, it));
        let bodies = pass
            .cluster
            .ledgers
            .read(
                first.ledger,
                copy,
                first.entry,
                last.min(listed.last_entry()),
            )
            .await?;
        let entry = |(entry, body)| StoredEntry {
            position: Position::new(first.ledger, entry),
            body,
        };
        Ok((first.entry..).zip(bodies).map(entry).collect())
    }

    pub async fn entry(&self, pass: &Pass<'_>, position: Position) -> Result<Bytes> {
        Ok(self
            .read(pass, position, position.entry)
            .await?
            .swap_remove(0)
            .body)
    }

    /// Visits the entries after `after`, up to `until`.
    pub async fn scan(
        &self,
        pass: &Pass<'_>,
        mut after: Position,
        until: Position,
        mut visit: impl AsyncFnMut(StoredEntry) -> Result<()>,
    ) -> Result<()> {
        let ranges = self.readable();
        while let Some(first) = ranges.next_valid(after).filter(|it| *it <= until) {
            let last = if first.ledger == until.ledger {
                until.entry
            } else {
                i64::MAX
            };
            for entry in self.read(pass, first, last).await? {
                after = entry.position;
                visit(entry).await?;
            }
        }
        Ok(())
    }

    /// The index that follows that of the last entry, if it has one.
    pub async fn index_after_last(&self, pass: &Pass<'_>) -> Result<Option<u64>> {
        let Some(last) = self.readable().last() else {
            return Ok(None);
        };
        Ok(broker_entry_metadata(&self.entry(pass, last).await?)
            .index
            .map(|it| it.saturating_add(1)))
    }

    /// Reads an entry of each ledger in a check. Otherwise, only shows that the object store can be reached.
    pub async fn probe(&self, pass: &Pass<'_>) -> Result<()> {
        let skips_local = pass.mode != Mode::Check || pass.broker().topics.skip_unreadable_entries;
        let all = self
            .list
            .ledgers
            .iter()
            .filter(|it| !it.is_local() || !skips_local);
        for listed in all.take(if pass.mode == Mode::Check {
            usize::MAX
        } else {
            usize::from(pass.mode == Mode::Survey)
        }) {
            // An object is read from the start of a block.
            let entry = if listed.is_local() {
                listed.last_entry()
            } else {
                0
            };
            self.entry(pass, Position::new(listed.ledger, entry))
                .await?;
        }
        Ok(())
    }

    /// Fails unless a log that was read back has the same state.
    pub fn compare(&self, other: &Log) -> Result<()> {
        let differs = |what: &str| format!("{what} changed in the conversion");
        let ledgers = |log: &Log| {
            Vec::from_iter(
                log.list
                    .ledgers
                    .iter()
                    .filter(|it| it.entries > 0)
                    .map(|it| {
                        (
                            it.ledger,
                            it.entries,
                            it.size,
                            it.closed_at_ms,
                            it.complete_copy().map(|it| (it.id, it.is_local_deleted)),
                        )
                    }),
            )
        };
        ensure!(ledgers(self) == ledgers(other), differs("the ledger list"));
        let rest = |log: &Log| {
            (
                log.list.terminated,
                log.list.next_index,
                BTreeMap::from_iter(log.list.properties.clone()),
            )
        };
        ensure!(
            rest(self) == rest(other),
            differs("the end, the index or a property")
        );
        ensure!(
            self.cursors.keys().eq(other.cursors.keys()),
            differs("the list of subscriptions")
        );
        let ranges = self.ranges();
        for ((name, own), other) in self.cursors.iter().zip(other.cursors.values()) {
            let is_same = own.holes(&ranges).eq(other.holes(&ranges))
                && own
                    .partially_acked(Position::EARLIEST)
                    .eq(other.partially_acked(Position::EARLIEST))
                && (own.properties(), own.string_properties())
                    == (other.properties(), other.string_properties());
            ensure!(is_same, differs(&format!("the subscription {name}")));
        }
        let horizon = |log: &Log| log.compacted.as_ref().map(|it| it.horizon);
        ensure!(
            horizon(self) == horizon(other),
            differs("the compaction horizon")
        );
        // A source cluster's time is not stored by Pulsar.
        let sequences = |log: &Log| {
            log.sequences.as_ref().map(|(_, all)| {
                Vec::from_iter(
                    all.persisted()
                        .filter(|(name, _)| !name.ends_with("_TIME"))
                        .map(|(name, id)| (name.into_owned(), id)),
                )
            })
        };
        ensure!(
            sequences(self) == sequences(other),
            differs("a sequence id")
        );
        Ok(())
    }
}

/// The metadata of a message.
pub(crate) fn metadata_of(entry: &StoredEntry) -> Result<MetadataPeek<'_>> {
    let parsed = EntryHeaders::parse(&entry.body)
        .ok()
        .and_then(|it| peek(it.metadata).ok());
    parsed.with_context(|| format!("entry {} is damaged", entry.position))
}
