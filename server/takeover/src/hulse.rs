//! Reads and writes a topic in Hulse's formats.

mod chunks;
mod coordinators;

pub(crate) use coordinators::Coordinators;

use crate::compacted::Compacted;
use crate::context::{Pass, Target};
use crate::log::{Log, Nodes};
use crate::pulsar;
use crate::report::FindingKind;
use anyhow::{Context, Error, Result, bail, ensure};
use bytes::Bytes;
use hulse_cursor::{Cursor, EntryRanges, PositionSet};
use hulse_events::cursor_role::{CHUNKS_CURSOR, DEDUPLICATION_CURSOR};
use hulse_events::dead_letter::DEAD_LETTERS_PROPERTY;
use hulse_events::replication::{EDGE_REMOTE, remote_of_cursor};
use hulse_events::transactions::CURSOR_NAME as TRANSACTIONS_CURSOR;
use hulse_events::{AckKind, CursorProperty, CursorRole, OnHandBack, SavedCursor};
use hulse_managed_ledger::Settings;
use hulse_managed_ledger::formats::compacted;
use hulse_managed_ledger::formats::cursor_node::{self, CursorNode};
use hulse_managed_ledger::formats::ledger_list::LedgerList;
use hulse_managed_ledger::record::{self, Kind, Part};
use hulse_model::name::{url_decode, url_encode};
use hulse_model::{Instant, Position};
use hulse_topic::{ResumePoint, Sequences, has_returned_messages};
use hulse_transactions::StoredBuffer;
use std::sync::Arc;

/// The prefix of the properties that Hulse's brokers keep for themselves.
const RESERVED: &str = "hulse.";

/// List properties that show work which only a broker can complete.
const UNFINISHED: [(&str, &str); 2] = [
    ("hulse.deleting", "its deletion"),
    ("hulse.restored", "its restore"),
];

/// Reads a topic. Transactions that a coordinator has decided are applied.
pub(crate) async fn read(
    pass: &Pass<'_>,
    topic: &str,
    nodes: &Nodes,
    settings: &Arc<Settings>,
    coordinators: &Coordinators,
) -> Result<Log> {
    let mut list =
        LedgerList::decode(&nodes.list.clone().unwrap_or_default()).context("its ledger list")?;
    for (property, work) in UNFINISHED {
        ensure!(
            list.properties.iter().all(|(key, _)| key != property),
            "{work} is unfinished: load it once with Hulse"
        );
    }
    let stored = compacted::decode(&list)?;
    let mut others = list.all_ledgers();
    others.retain(|id| {
        list.ledgers
            .binary_search_by_key(id, |it| it.ledger)
            .is_err()
    });
    others.extend(list.undeleted_local_copies());
    list.properties
        .retain(|(key, _)| !key.starts_with(RESERVED) || key == DEAD_LETTERS_PROPERTY);
    let obsolete = std::mem::take(&mut list.obsolete_copies).into_iter();
    // An upload that has not ended may have stored its objects.
    let unfinished = list.ledgers.iter().filter_map(|listed| {
        let copy = listed.copy.as_deref().filter(|it| !it.is_complete)?;
        Some((listed.ledger, copy.clone()))
    });
    for (ledger, copy) in obsolete.map(|it| (it.ledger, it.copy)).chain(unfinished) {
        let key = settings.offload.objects_of(ledger, &copy).data_key();
        pass.note(
            FindingKind::Warning,
            topic,
            format_args!("the obsolete object {key} and its index stay in the object store"),
        );
    }
    let was_open = list.ledgers.iter().any(|it| it.entries == 0);
    let mut log = Log::open(pass, topic, list, settings).await?;
    log.leftovers.extend(others);
    // A restore adds closed ledgers without raising the stored index.
    if pass.broker().entry_metadata.has_index || was_open && log.list.next_index.is_some() {
        log.list.next_index = log.list.next_index.max(log.index_after_last(pass).await?);
    }
    log.compacted = stored.map(|it| Compacted {
        format: Target::Hulse,
        ledger: it.ledger,
        entries: it.summary.blocks.into(),
        horizon: it.summary.horizon,
    });
    for (leaf, value) in &nodes.cursors {
        let name = url_decode(leaf).with_context(|| format!("invalid cursor name {leaf}"))?;
        let added = async {
            // A stray broker of Apache Pulsar has created the topic.
            if pulsar::cursor::is_pulsars(value) {
                return pulsar::add_cursor(pass, topic, &mut log, &name, value).await;
            }
            match read_cursor(pass, &name, value, &mut log.leftovers).await? {
                Some(saved) => add_cursor(pass, topic, &mut log, &saved, coordinators).await,
                None => Ok(()),
            }
        };
        added.await.with_context(|| format!("the cursor {name}"))?;
    }
    Ok(log)
}

/// The records of a cursor, or `None` for a tombstone. Adds its ledgers to `leftovers`.
async fn read_cursor(
    pass: &Pass<'_>,
    name: &str,
    value: &Bytes,
    leftovers: &mut Vec<i64>,
) -> Result<Option<SavedCursor>> {
    let saved = |snapshot, deltas| {
        Some(SavedCursor {
            name: name.to_owned(),
            snapshot,
            deltas,
            lost: None,
        })
    };
    let ledger = match CursorNode::decode(value)? {
        CursorNode::Removed { ledgers } => {
            leftovers.extend(ledgers);
            return Ok(None);
        }
        CursorNode::Inline { snapshot, previous } => {
            leftovers.extend(previous);
            return Ok(saved(snapshot, Vec::new()));
        }
        CursorNode::InLedger {
            ledger, previous, ..
        } => {
            leftovers.extend(previous.into_iter().chain([ledger]));
            ledger
        }
    };
    let (ledgers, mut last) = (&pass.cluster.ledgers, pass.end_of(ledger).await?.0 - 1);
    let base = loop {
        ensure!(
            last >= 0,
            "ledger {ledger} has no complete snapshot: load the topic once with Hulse"
        );
        match Part::decode(last, ledgers.entry(ledger, last).await?)
            .map_err(Error::msg)?
            .complete_base()
        {
            Ok(base) => break base,
            Err(earlier) => last = earlier,
        }
    };
    let mut entries = Vec::new();
    while base + entries.len() as i64 <= last {
        entries.extend(
            ledgers
                .read(ledger, None, base + entries.len() as i64, last)
                .await?,
        );
    }
    let state = record::assemble(base, entries).map_err(Error::msg)?;
    Ok(saved(state.snapshot, state.deltas))
}

async fn add_cursor(
    pass: &Pass<'_>,
    topic: &str,
    log: &mut Log,
    saved: &SavedCursor,
    coordinators: &Coordinators,
) -> Result<()> {
    let (name, ranges) = (saved.name.as_str(), log.ranges());
    let warn = |text: &str| {
        pass.note(
            FindingKind::Warning,
            topic,
            format_args!("the subscription {name}: {text}"),
        )
    };
    match CursorRole::of(name) {
        // Pulsar has no such index.
        CursorRole::Chunks => {}
        CursorRole::Redrive => warn(
            "Pulsar will return no more dead letters, and which have been returned is forgotten",
        ),
        CursorRole::Replicator if remote_of_cursor(name) == Some(EDGE_REMOTE) => {
            bail!("Pulsar has no edge link, and would drop its backlog")
        }
        CursorRole::Deduplication => {
            let (up_to, mut sequences) =
                Sequences::decode(&saved.snapshot, Instant(0)).map_err(Error::msg)?;
            // Hulse's brokers replay the later entries. Pulsar's would miss the positions of source clusters.
            if pass.target == Target::Hulse {
                log.sequences = Some((up_to, sequences));
                return Ok(());
            }
            log.scan(pass, up_to, Position::LATEST, async |entry| {
                sequences.replay(&entry.body, Instant(0));
                Ok(())
            })
            .await?;
            log.sequences = Some((ranges.last().unwrap_or(up_to), sequences));
        }
        CursorRole::Transactions => {
            let mut buffer = StoredBuffer::restore(saved, &ranges).map_err(Error::msg)?;
            log.scan(pass, buffer.last(), Position::LATEST, async |entry| {
                buffer.replay(&entry, &ranges);
                Ok(())
            })
            .await?;
            log.aborted = Some(buffer.into_aborted(|id| coordinators.is_committed(id), &ranges));
        }
        CursorRole::User | CursorRole::Replicator | CursorRole::Compaction => {
            let mut cursor = with_committed_acks(
                Cursor::restore(&saved.snapshot, &saved.deltas)?,
                &ranges,
                coordinators,
            );
            if has_returned_messages(&cursor) {
                bail!(
                    "an abort has returned messages to a consumer, and Pulsar would let its next cumulative \
                     ack take them: let a broker run until they are acknowledged or that consumer is closed"
                );
            }
            let mut names = Vec::from_iter(cursor.properties().keys().cloned());
            for property in CursorProperty::ALL {
                let mut keys = names.iter().chain(cursor.string_properties().keys());
                if !keys.any(|key| property.matches(key)) {
                    continue;
                }
                match property.on_hand_back() {
                    OnHandBack::Ignore => {}
                    OnHandBack::Warn(text) => warn(text),
                    OnHandBack::Refuse(reason) => bail!(reason),
                }
            }
            log.compacted_readers
                .extend(ResumePoint::of(&cursor).map(|it| (name.to_owned(), it.after)));
            names.retain(|it| it.starts_with(RESERVED));
            names.iter().for_each(|it| cursor.set_property(it, None));
            log.cursors.insert(name.to_owned(), cursor);
        }
    }
    Ok(())
}

fn with_committed_acks(
    mut cursor: Cursor,
    ranges: &EntryRanges,
    coordinators: &Coordinators,
) -> Cursor {
    cursor.clamp(ranges);
    for id in Vec::from_iter(
        cursor
            .pending_acks()
            .into_iter()
            .flat_map(|it| it.transactions()),
    ) {
        for (kind, hold) in cursor
            .release(id)
            .into_iter()
            .filter(|_| coordinators.is_committed(id))
        {
            let up_to = if kind == AckKind::Cumulative {
                hold.position.before()
            } else {
                Position::EARLIEST
            };
            cursor = cursor.with_acks(
                up_to,
                &PositionSet::default(),
                [(hold.position, hold.remaining)],
            );
        }
    }
    cursor.clamp(ranges);
    cursor
}

/// Writes a topic, so that Apache Pulsar cannot open it.
pub(crate) async fn write(pass: &Pass<'_>, log: &Log) -> Result<Nodes> {
    let mut list = LedgerList {
        excludes_pulsar: true,
        ..log.list.clone()
    };
    if let Some((key, _)) = list
        .properties
        .iter()
        .find(|(key, _)| key.starts_with(RESERVED) && key != DEAD_LETTERS_PROPERTY)
    {
        bail!("Hulse reserves the name of its property {key}");
    }
    let (mut ranges, mut view) = (log.ranges(), None);
    if let Some(source) = &log.compacted {
        let copy = source.convert(pass, log).await?;
        list.replace_compacted(copy.ledger, &compacted::last_entry(&copy));
        view = Some(copy);
        if ranges.is_empty() {
            ranges.on_stored(Position::new(
                source.horizon.ledger,
                source.horizon.entry.max(0),
            ));
            ranges.on_trimmed(Position::LATEST);
        }
    }
    let mut records = Vec::new();
    for (name, cursor) in &log.cursors {
        ensure!(
            CursorRole::of(name).exists_in_pulsar(),
            "Hulse reserves the name of its subscription {name}"
        );
        let mut cursor = cursor.clone();
        if let Some(after) = log.compacted_readers.get(name) {
            ResumePoint::after(*after).place(&mut cursor, &ranges, view.as_ref());
        }
        records.push((name.as_str(), cursor.snapshot_bytes()));
    }
    records.extend(
        log.sequences
            .iter()
            .map(|(up_to, all)| (DEDUPLICATION_CURSOR, all.encode(*up_to).into())),
    );
    records.extend(log.aborted.iter().map(|it| {
        (
            TRANSACTIONS_CURSOR,
            StoredBuffer::record(log.ranges().end(), it),
        )
    }));
    let chunks = chunks::index(pass, log).await.context("its last entries")?;
    records.extend(chunks.map(|it| (CHUNKS_CURSOR, it)));
    let mut nodes = Nodes {
        list: Some(list.encode()),
        ..Nodes::default()
    };
    for (name, snapshot) in records {
        nodes.cursors.insert(
            url_encode(name),
            write_cursor(pass, &log.settings, snapshot).await?,
        );
    }
    Ok(nodes)
}

/// The node of a cursor with this snapshot.
async fn write_cursor(pass: &Pass<'_>, settings: &Settings, snapshot: Bytes) -> Result<Bytes> {
    if snapshot.len() <= settings.node_snapshot_bytes_max {
        return Ok(CursorNode::Inline {
            snapshot,
            previous: Vec::new(),
        }
        .encode(pass.now));
    }
    let mut writer = pass.create_ledger(settings.quorum, true).await?;
    for entry in record::split(Kind::Snapshot, 0, &snapshot, settings.cursor_part_bytes_max) {
        writer.append(entry).await?;
    }
    Ok(CursorNode::InLedger {
        ledger: writer.close().await?.ledger,
        fallback: cursor_node::fallback_of(&snapshot, settings.node_snapshot_bytes_max),
        previous: Vec::new(),
    }
    .encode(pass.now))
}
