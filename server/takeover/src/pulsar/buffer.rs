//! Pulsar's transaction buffer. A topic's snapshot lists the transactions that were aborted up to a position,
//! and markers in the log end the later ones. Hulse keeps the aborted entries instead.

use crate::context::{Mode, Pass};
use crate::log::{Log, metadata_of};
use anyhow::{Context, Result, ensure};
use hulse_cursor::PositionSet;
use hulse_events::StoredEntry;
use hulse_events::transactions::TxnId;
use hulse_model::Position;
use hulse_pulsar_wire::proto::MarkerType;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The system topic with whole snapshots.
pub(crate) const SNAPSHOTS: &str = "__transaction_buffer_snapshot";
pub(crate) const SCHEMA: &str = include_str!("TransactionBufferSnapshot.avsc");

/// With `transactionBufferSegmentedSnapshotEnabled`, these two replace it.
pub(crate) const INDEXES: &str = "__transaction_buffer_snapshot_indexes";
pub(crate) const SEGMENTS: &str = "__transaction_buffer_snapshot_segments";

#[derive(Debug)]
struct Snapshot {
    /// The last entry that it covers.
    covered: Position,
    aborted: Vec<TxnId>,
}

/// The snapshots of a namespace, by topic.
#[derive(Debug, Default)]
pub(crate) struct Snapshots {
    whole: BTreeMap<String, Snapshot>,
    indexed: BTreeMap<String, Snapshot>,
    /// By topic and key.
    segments: BTreeMap<(String, String), Vec<TxnId>>,
}

impl Snapshots {
    /// Takes a row of the system topic with this name.
    pub fn add(&mut self, table: &str, key: &str, row: &Value) -> Result<()> {
        let invalid = || format!("the snapshot of {key} is incomplete");
        if table == SEGMENTS {
            self.segments
                .retain(|(_, known), _| known != key || !row.is_null());
            if let Some(topic) = row["topicName"].as_str() {
                self.segments.insert(
                    (topic.to_owned(), key.to_owned()),
                    ids(&row["aborts"]).with_context(invalid)?,
                );
            }
            return Ok(());
        }
        let (all, fields) = if table == INDEXES {
            (&mut self.indexed, &row["snapshot"])
        } else {
            (&mut self.whole, row)
        };
        if row.is_null() {
            all.remove(key);
            return Ok(());
        }
        let covered = fields["maxReadPositionLedgerId"]
            .as_i64()
            .zip(fields["maxReadPositionEntryId"].as_i64());
        let ((ledger, entry), aborted) =
            covered.zip(ids(&fields["aborts"])).with_context(invalid)?;
        all.insert(
            key.to_owned(),
            Snapshot {
                covered: Position::new(ledger, entry),
                aborted,
            },
        );
        Ok(())
    }

    /// The aborted entries of a topic, if transactions have used it. Its coordinators have none open.
    pub async fn aborted_entries(
        &self,
        pass: &Pass<'_>,
        topic: &str,
        log: &Log,
    ) -> Result<Option<PositionSet>> {
        // After a change of the setting, one of the two is outdated, and none is wrong.
        let both = Vec::from_iter(
            [&self.whole, &self.indexed]
                .into_iter()
                .filter_map(|it| it.get(topic)),
        );
        let Some(covered) = both.iter().map(|it| it.covered).max() else {
            return Ok(None);
        };
        let mut entries = PositionSet::default();
        if pass.mode == Mode::Survey {
            return Ok(Some(entries));
        }
        let segments = self
            .segments
            .range((topic.to_owned(), String::new())..)
            .take_while(|((it, _), _)| it == topic);
        let lists = both
            .iter()
            .map(|it| &it.aborted)
            .chain(segments.map(|(_, ids)| ids));
        let mut aborted = BTreeSet::from_iter(lists.flatten().copied());
        let _permit = pass.bulk_reads.acquire().await?;
        let mut open: BTreeMap<TxnId, PositionSet> = BTreeMap::new();
        log.scan(pass, covered, Position::LATEST, async |entry| {
            match transaction_of(&entry)? {
                Some((id, None)) => open.entry(id).or_default().insert_one(entry.position),
                Some((id, Some(marker))) => {
                    aborted.extend((marker == MarkerType::TxnAbort as i32).then_some(id));
                    entries.merge(
                        &open
                            .remove(&id)
                            .filter(|_| aborted.contains(&id))
                            .unwrap_or_default(),
                    );
                }
                None => {}
            }
            Ok(())
        })
        .await?;
        // Such entries came after their transaction had ended. Pulsar aborts them too.
        open.values().for_each(|it| entries.merge(it));
        if !aborted.is_empty() {
            log.scan(pass, Position::EARLIEST, covered, async |entry| {
                if matches!(transaction_of(&entry)?, Some((id, None)) if aborted.contains(&id)) {
                    entries.insert_one(entry.position);
                }
                Ok(())
            })
            .await?;
        }
        Ok(Some(entries))
    }
}

fn ids(list: &Value) -> Option<Vec<TxnId>> {
    let id = |it: &Value| {
        let bits = |whole: &str, segmented: &str| {
            Some(
                it.get(whole)
                    .or(it.get(segmented))?
                    .as_i64()?
                    .cast_unsigned(),
            )
        };
        Some(TxnId {
            coordinator: bits("txnIdMostBits", "mostSigBits")?,
            sequence: bits("txnIdLeastBits", "leastSigBits")?,
        })
    };
    list.as_array().into_iter().flatten().map(id).collect()
}

/// The transaction of an entry, and its type if it is a marker.
fn transaction_of(entry: &StoredEntry) -> Result<Option<(TxnId, Option<i32>)>> {
    let metadata = metadata_of(entry)?;
    Ok(
        TxnId::from_wire(metadata.txnid_most_bits, metadata.txnid_least_bits)
            .map(|id| (id, metadata.marker_type)),
    )
}

/// The snapshot of a topic with these aborted entries. It covers the whole log, which has no markers.
pub(crate) async fn snapshot(
    pass: &Pass<'_>,
    topic: &str,
    log: &Log,
    aborted: &PositionSet,
) -> Result<Value> {
    ensure!(
        aborted.is_empty() || pass.broker().topics.transactions.is_enabled,
        "Pulsar would deliver its aborted messages: set transactionCoordinatorEnabled=true"
    );
    let mut last_entries = BTreeMap::new();
    let _permit = pass.bulk_reads.acquire().await?;
    for run in aborted.runs().filter(|_| pass.mode != Mode::Survey) {
        log.scan(
            pass,
            Position::new(run.ledger, run.first - 1),
            Position::new(run.ledger, run.last),
            async |entry| {
                last_entries.extend(transaction_of(&entry)?.map(|(id, _)| (id, entry.position)));
                Ok(())
            },
        )
        .await?;
    }
    // Pulsar forgets them in this order, each when the ledger of its position is trimmed.
    let sorted = BTreeSet::from_iter(last_entries.into_iter().map(|(id, last)| (last, id)));
    let aborts = sorted.into_iter().map(|(last, id)| {
        json!({
            "txnIdMostBits": id.coordinator.cast_signed(),
            "txnIdLeastBits": id.sequence.cast_signed(),
            "ledgerId": last.ledger,
            "entryId": last.entry,
        })
    });
    let end = log.ranges().end();
    Ok(json!({
        "topicName": topic,
        "maxReadPositionLedgerId": end.ledger,
        "maxReadPositionEntryId": end.entry,
        "aborts": Vec::from_iter(aborts),
    }))
}
