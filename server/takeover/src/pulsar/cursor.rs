//! Pulsar's cursors. The state is a `ManagedCursorInfo` in the node, or a `PositionInfo` in the last entry
//! of the ledger that the node names. Text properties are always in the node.

use crate::context::Pass;
use crate::report::FindingKind;
use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use hulse_cursor::cursor::BATCH_MESSAGES_MAX;
use hulse_cursor::{Cursor, EntryRanges, PositionSet, Run};
use hulse_managed_ledger::Settings;
use hulse_managed_ledger::formats::compressed;
use hulse_managed_ledger::formats::proto::{
    BatchedEntryDeletionIndexInfo, LongListMap, LongProperty, ManagedCursorInfo, MessageRange,
    NestedPositionInfo, PositionInfo, StringProperty,
};
use hulse_model::{AckSet, Position};
use prost::Message;

/// More ranges go to a ledger, as in Pulsar.
const NODE_RANGES_MAX: usize = 1000;
const NODE_BYTES_MAX: usize = 256 * 1024;

/// The default of `managedLedgerMaxUnackedRangesToPersist`.
const RANGES_KEPT: usize = 10_000;

/// With this setting, Pulsar 4.0 and later read acks as bitmaps. Without it, they ignore those.
const BITMAPS_SETTING: &str = "managedLedgerPersistIndividualAckAsLongArray";

/// Whether a cursor's node has Pulsar's format. Hulse stores no position in it.
pub(crate) fn is_pulsars(value: &Bytes) -> bool {
    let node = compressed::body(value)
        .ok()
        .and_then(|it| ManagedCursorInfo::decode(it).ok());
    node.is_some_and(|it| it.mark_delete_ledger_id.is_some() && it.hulse_snapshot.is_none())
}

/// Reads a cursor, and adds its ledger to `leftovers`. Its mark-delete position is as stored.
pub(super) async fn read(
    pass: &Pass<'_>,
    value: &Bytes,
    ranges: &EntryRanges,
    leftovers: &mut Vec<i64>,
) -> Result<Cursor> {
    let node =
        ManagedCursorInfo::decode(compressed::body(value)?).context("its node is damaged")?;
    ensure!(node.hulse_snapshot.is_none(), "it is in Hulse's format");
    let ledger = node.cursors_ledger_id.context("its node is damaged")?;
    let mut state = PositionInfo {
        ledger_id: node.mark_delete_ledger_id,
        entry_id: node.mark_delete_entry_id,
        individual_deleted_messages: node.individual_deleted_messages,
        properties: node.properties,
        batched_entry_deletion_index_info: node.batched_entry_deletion_index_info,
        individual_deleted_message_ranges: Vec::new(),
    };
    if ledger != -1 {
        leftovers.push(ledger);
        // Pulsar too goes back to the node's older state then.
        if !pass.is_given_up(ledger).await?
            && let (entries @ 1.., _) = pass.end_of(ledger).await?
        {
            let last = pass.cluster.ledgers.entry(ledger, entries - 1).await?;
            state = PositionInfo::decode(last)
                .with_context(|| format!("the last entry of ledger {ledger} is damaged"))?;
        }
    }
    let texts = node
        .cursor_properties
        .into_iter()
        .map(|it| it.name.zip(it.value));
    let cursor = texts
        .collect::<Option<Vec<_>>>()
        .and_then(|texts| Some(from_state(state, ranges)?.with_string_properties(&texts)));
    cursor.context("its state is incomplete")
}

fn from_state(state: PositionInfo, ranges: &EntryRanges) -> Option<Cursor> {
    let position =
        |it: Option<NestedPositionInfo>| Some(Position::new(it?.ledger_id?, it?.entry_id?));
    let mut acked = PositionSet::default();
    // A range excludes its lower end, and may span ledgers.
    for range in state.individual_deleted_messages {
        let (mut after, upper) = (
            position(range.lower_endpoint)?,
            position(range.upper_endpoint)?,
        );
        while let Some(first) = ranges.next_valid(after).filter(|it| *it <= upper) {
            after = upper.min(Position::new(first.ledger, ranges.last_of(first.ledger)?));
            acked.insert(Run {
                ledger: first.ledger,
                first: first.entry,
                last: after.entry,
            });
        }
    }
    for LongListMap { key, values } in state.individual_deleted_message_ranges {
        for (start, word) in (0..).step_by(64).zip(values) {
            let ledger = key?;
            (0..64)
                .filter(|bit| word >> bit & 1 != 0)
                .for_each(|bit| acked.insert_one(Position::new(ledger, start + bit)));
        }
    }
    // Despite its name, the set has the messages that are not acknowledged.
    let batch = |it: BatchedEntryDeletionIndexInfo| {
        let left = Some(AckSet::from_wire(&it.delete_set))
            .filter(|it| it.length() <= BATCH_MESSAGES_MAX.into());
        position(it.position).zip(left)
    };
    let partial: Vec<_> = state
        .batched_entry_deletion_index_info
        .into_iter()
        .map(batch)
        .collect::<Option<_>>()?;
    let mut cursor = Cursor::at(Position::new(state.ledger_id?, state.entry_id?)).with_acks(
        Position::EARLIEST,
        &acked,
        partial,
    );
    for property in state.properties {
        cursor.set_property(&property.name?, Some(property.value?));
    }
    Some(cursor)
}

/// The node of a cursor with this mark-delete position.
pub(super) async fn write(
    pass: &Pass<'_>,
    topic: &str,
    name: &str,
    cursor: &Cursor,
    at: Position,
    settings: &Settings,
) -> Result<Bytes> {
    let nested = |ledger, entry| {
        Some(NestedPositionInfo {
            ledger_id: Some(ledger),
            entry_id: Some(entry),
        })
    };
    let batches = cursor
        .partially_acked(Position::EARLIEST)
        .map(|(at, left)| BatchedEntryDeletionIndexInfo {
            position: nested(at.ledger, at.entry),
            delete_set: left.to_wire(),
        });
    let properties = cursor
        .properties()
        .iter()
        .map(|(name, value)| LongProperty {
            name: Some(name.clone()),
            value: Some(*value),
        });
    let mut state = PositionInfo {
        ledger_id: Some(at.ledger),
        entry_id: Some(at.entry),
        properties: properties.collect(),
        batched_entry_deletion_index_info: batches.collect(),
        ..PositionInfo::default()
    };
    let count = cursor.acked_runs().count();
    let range = |run: Run| MessageRange {
        lower_endpoint: nested(run.ledger, run.first - 1),
        upper_endpoint: nested(run.ledger, run.last),
    };
    // Every version of Pulsar reads ranges.
    state.individual_deleted_messages = cursor.acked_runs().map(range).collect();
    let reads_bitmaps = pass.setting(BITMAPS_SETTING) != Some("false");
    if state.encoded_len() > pass.entry_bytes_max() && reads_bitmaps {
        state.individual_deleted_messages.clear();
        state.individual_deleted_message_ranges = bitmaps(cursor);
        let text = format!(
            "the {count} ranges of acks of the subscription {name} fit only as bitmaps; Pulsar delivers their messages again unless it is 4.0 or later and has {BITMAPS_SETTING}=true"
        );
        pass.note(FindingKind::Warning, topic, text);
    }
    let kept = pass
        .setting("managedLedgerMaxUnackedRangesToPersist")
        .and_then(|it| it.parse().ok())
        .unwrap_or(RANGES_KEPT);
    if count > kept {
        let text = format!(
            "the subscription {name} has {count} ranges of acks, and Pulsar saves {kept} (managedLedgerMaxUnackedRangesToPersist)"
        );
        pass.note(FindingKind::Warning, topic, text);
    }
    let has_batches = !state.batched_entry_deletion_index_info.is_empty();
    if has_batches {
        pass.warn_once("some batches are partly acknowledged; Pulsar keeps that only with acknowledgmentAtBatchIndexLevelEnabled=true");
    }
    let texts = cursor
        .string_properties()
        .iter()
        .map(|(name, value)| StringProperty {
            name: Some(name.clone()),
            value: Some(value.clone()),
        });
    let mut node = ManagedCursorInfo {
        cursors_ledger_id: Some(-1),
        mark_delete_ledger_id: Some(at.ledger),
        mark_delete_entry_id: Some(at.entry),
        last_active: Some(pass.now.0.cast_signed()),
        cursor_properties: texts.collect(),
        ..ManagedCursorInfo::default()
    };
    // Pulsar 4.0 reads the acks within batches only from a ledger.
    if has_batches || count > NODE_RANGES_MAX || state.encoded_len() > NODE_BYTES_MAX {
        ensure!(
            state.encoded_len() <= pass.entry_bytes_max(),
            "its acks take {} bytes, more than Pulsar can store",
            state.encoded_len()
        );
        let mut writer = pass.create_ledger(settings.quorum, true).await?;
        writer.append(state.encode_to_vec().into()).await?;
        node.cursors_ledger_id = Some(writer.close().await?.ledger);
    } else {
        (node.individual_deleted_messages, node.properties) =
            (state.individual_deleted_messages, state.properties);
    }
    Ok(node.encode_to_vec().into())
}

/// For each ledger, words in which a set bit is an acknowledged entry.
fn bitmaps(cursor: &Cursor) -> Vec<LongListMap> {
    let bitmap = |(ledger, set): (&i64, &hulse_cursor::entry_set::EntrySet)| {
        let mut values = Vec::new();
        for entry in set
            .runs()
            .flat_map(|(first, last)| first as usize..=last as usize)
        {
            values.resize(values.len().max(entry / 64 + 1), 0);
            values[entry / 64] |= 1 << (entry % 64);
        }
        LongListMap {
            key: Some(*ledger),
            values,
        }
    };
    cursor
        .individually_acked()
        .ledgers()
        .iter()
        .map(bitmap)
        .collect()
}
