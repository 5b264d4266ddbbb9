//! Reads and writes a topic in Apache Pulsar's formats.

pub(crate) mod buffer;
pub(crate) mod cursor;
mod sequences;
pub(crate) mod system_topic;
pub(crate) mod transaction_logs;

use crate::change_log::{Plan, Step};
use crate::compacted::Compacted;
use crate::context::{Pass, Target};
use crate::log::{Log, Nodes};
use crate::report::FindingKind;
use anyhow::{Context, Error, Result, bail, ensure};
use bytes::Bytes;
use hulse_cursor::{Cursor, EntryRanges, PositionSet, Run};
use hulse_events::compaction::COMPACTION_SUBSCRIPTION;
use hulse_events::cursor_role::{CursorRole, DEDUPLICATION_CURSOR};
use hulse_events::replication::remote_of_cursor;
use hulse_managed_ledger::Settings;
use hulse_managed_ledger::formats::compressed;
use hulse_managed_ledger::formats::ledger_list::LedgerList;
use hulse_managed_ledger::formats::proto::ManagedLedgerInfo;
use hulse_managed_ledger::offload::{Driver, Location};
use hulse_model::Position;
use hulse_model::name::{url_decode, url_encode};
use prost::Message;
use std::sync::Arc;

/// The list property with the index of the last message.
const INDEX: &str = "index";
const DAMAGED_LIST: &str = "its ledger list is damaged";
const SHADOW_SOURCE: &str = "PULSAR.SHADOW_SOURCE";

/// The property of `__compaction` that names the compacted ledger.
const COMPACTED_LEDGER: &str = "CompactedTopicLedger";

/// Text properties of a cursor that are the broker's. Each bucket of delayed messages has one, with its ledger.
const INTERNAL_PREFIX: &str = "#pulsar.internal.";
const BUCKET_PREFIX: &str = "#pulsar.internal.delayed.bucket";

/// Reads a topic, without its transactions.
pub(crate) async fn read(
    pass: &Pass<'_>,
    topic: &str,
    nodes: &Nodes,
    settings: &Arc<Settings>,
) -> Result<Log> {
    let mut log = Log::open(pass, topic, read_list(nodes, settings)?, settings).await?;
    if let Some(at) = log.list.properties.iter().position(|(key, _)| key == INDEX)
        && pass.broker().entry_metadata.has_index
    {
        let index: i64 = log
            .list
            .properties
            .remove(at)
            .1
            .parse()
            .context("its property index")?;
        log.list.next_index = Some(u64::try_from(index.saturating_add(1)).unwrap_or(0));
    }
    if pass.broker().entry_metadata.has_index {
        log.list.next_index = log.list.next_index.max(log.index_after_last(pass).await?);
    }
    for (leaf, value) in &nodes.cursors {
        let name = url_decode(leaf).with_context(|| format!("invalid cursor name {leaf}"))?;
        let added = add_cursor(pass, topic, &mut log, &name, value).await;
        added.with_context(|| format!("the cursor {name}"))?;
    }
    Ok(log)
}

fn read_list(nodes: &Nodes, settings: &Settings) -> Result<LedgerList> {
    let body = compressed::body(&nodes.list.clone().unwrap_or_default()).context(DAMAGED_LIST)?;
    let mut info = ManagedLedgerInfo::decode(body).context(DAMAGED_LIST)?;
    for listed in &mut info.ledger_info {
        let ledger = listed.ledger_id();
        listed.offload_context.take_if(|it| {
            !it.complete() && it.driver_metadata.is_none() && it.offload_segment.is_empty()
        });
        let Some(context) = &listed.offload_context else {
            continue;
        };
        let driver = context.driver_metadata.as_ref().map_or("", |it| it.name());
        ensure!(
            context.offload_segment.is_empty(),
            "ledger {ledger} is offloaded in streaming segments, which Hulse cannot read"
        );
        ensure!(
            Driver::from_name(driver).is_some_and(|it| it != Driver::Directory),
            "ledger {ledger} is offloaded with the driver {driver:?}, whose files Hulse cannot read"
        );
    }
    let mut list = LedgerList::from_message(info, true).context(DAMAGED_LIST)?;
    if let Some((_, source)) = list.properties.iter().find(|(key, _)| key == SHADOW_SOURCE) {
        bail!("it is a shadow topic of {source}, and Hulse has none");
    }
    // Of a copy's location, Pulsar uses only the bucket. The rest is as the configuration and policies say now.
    for listed in &mut list.ledgers {
        let Some(copy) = &mut listed.copy else {
            continue;
        };
        let current = settings.offload.target().map_err(Error::msg);
        let current = current.with_context(|| format!("ledger {} is offloaded", listed.ledger))?;
        copy.location = Location {
            bucket: std::mem::take(&mut copy.location.bucket),
            ..current
        };
    }
    Ok(list)
}

pub(crate) async fn add_cursor(
    pass: &Pass<'_>,
    topic: &str,
    log: &mut Log,
    name: &str,
    value: &Bytes,
) -> Result<()> {
    let ranges = log.ranges();
    let mut cursor = cursor::read(pass, value, &ranges, &mut log.leftovers).await?;
    let mark_delete = cursor.mark_delete();
    // A list that is cut off between two ledgers still decodes.
    if mark_delete.ledger > log.list.highest_ledger().unwrap_or(-1) {
        let exists = pass.cluster.ledgers.describe(&[mark_delete.ledger]).await?[0].is_some();
        ensure!(
            !exists,
            "it is at {mark_delete}, which the topic's ledger list lacks: the list is truncated"
        );
    }
    if name == DEDUPLICATION_CURSOR {
        let sequences = sequences::from_properties(cursor.properties(), pass.now);
        log.sequences = Some((mark_delete, sequences));
        return Ok(());
    }
    if let Some(&ledger) = cursor
        .properties()
        .get(COMPACTED_LEDGER)
        .filter(|_| name == COMPACTION_SUBSCRIPTION)
    {
        cursor.set_property(COMPACTED_LEDGER, None);
        if pass
            .is_given_up(ledger)
            .await
            .context("its compacted view")?
        {
            let text = format!(
                "ledger {ledger} does not exist, so the compacted view is lost with the keys that only it had"
            );
            pass.note(FindingKind::Warning, topic, text);
            // The entries that are left must stay until they are compacted again.
            cursor = Cursor::at(ranges.start());
        } else {
            let (entries, _) = pass.end_of(ledger).await.context("its compacted ledger")?;
            let horizon = ranges.at_or_before(mark_delete).unwrap_or(mark_delete);
            log.compacted = Some(Compacted {
                format: Target::Pulsar,
                ledger,
                entries,
                horizon,
            });
            log.leftovers.push(ledger);
        }
    }
    let internal = cursor
        .string_properties()
        .iter()
        .filter(|(key, _)| key.starts_with(INTERNAL_PREFIX));
    let internal = Vec::from_iter(internal.map(|(key, value)| (key.clone(), value.clone())));
    let buckets = Vec::from_iter(
        internal
            .iter()
            .filter(|(key, _)| key.starts_with(BUCKET_PREFIX))
            .flat_map(|(_, it)| it.parse::<i64>()),
    );
    if !buckets.is_empty() {
        let text = "its first consumer reads the backlog to find the delayed messages";
        pass.note(
            FindingKind::Warning,
            topic,
            format_args!("the subscription {name}: {text}"),
        );
    }
    log.leftovers.extend(buckets);
    internal
        .iter()
        .for_each(|(key, _)| cursor.set_string_property(key, None));
    cursor.clamp(&ranges);
    if ranges.first().is_none_or(|first| mark_delete < first)
        && CursorRole::of(name) == CursorRole::User
    {
        // Before a ledger's first entry, Pulsar starts a consumer at the beginning of the compacted view.
        let after = if mark_delete.entry == -1 {
            Position::EARLIEST
        } else {
            mark_delete
        };
        log.compacted_readers.insert(name.to_owned(), after);
    }
    log.cursors.insert(name.to_owned(), cursor);
    Ok(())
}

/// Plans the removal of a log that only Pulsar's brokers use.
pub(crate) async fn set_aside(pass: &Pass<'_>, path: &str, plan: &mut Plan) -> Result<Log> {
    let nodes = Nodes::read(&pass.cluster.metadata, path).await?;
    let log = read(pass, path, &nodes, &Arc::new(pass.broker().ledgers.clone())).await?;
    plan.leave(
        log.list
            .ledgers
            .iter()
            .map(|it| it.ledger)
            .chain(log.leftovers.iter().copied()),
    );
    nodes.replace(&Nodes::default(), path, Step::Last, plan);
    Ok(log)
}

/// Changes what Pulsar cannot store, or would lose.
pub(crate) async fn adapt(pass: &Pass<'_>, log: &mut Log) -> Result<()> {
    let current = log.settings.offload.target().ok();
    for listed in &mut log.list.ledgers {
        let (ledger, Some(copy)) = (listed.ledger, &listed.copy) else {
            continue;
        };
        let found = log.settings.offload.objects_of(ledger, copy).copy.location;
        let obstacle = match &current {
            _ if !copy.is_complete => "is being offloaded",
            _ if found.driver == Driver::Directory => {
                "is offloaded to a directory, in a format that Pulsar cannot read"
            }
            Some(it) if (it.driver, &it.endpoint) == (found.driver, &found.endpoint) => continue,
            _ => {
                "is offloaded to another store than its policies name now, and Pulsar would not find it"
            }
        };
        ensure!(listed.is_local(), "ledger {ledger} {obstacle}");
        listed.copy = None;
    }
    log.list
        .next_index
        .take_if(|_| !pass.broker().entry_metadata.has_index);
    if log.list.next_index.is_some() {
        log.list.properties.retain(|(key, _)| key != INDEX);
    }
    let ranges = log.ranges();
    if let Some(compacted) = &mut log.compacted {
        compacted.horizon = ranges
            .at_or_before(compacted.horizon)
            .unwrap_or(compacted.horizon);
        let mut cursor = Cursor::at(compacted.horizon);
        cursor.clamp(&ranges);
        log.cursors
            .insert(COMPACTION_SUBSCRIPTION.to_owned(), cursor);
    }
    // Pulsar opens the last ledger on the bookies, and drops it from the list if it is not there. It
    // drops an empty one too, and adds none to a terminated topic, which needs one.
    let (last, is_terminated) = (log.list.ledgers.last(), log.list.terminated.is_some());
    if last.map_or(is_terminated, |it| it.copy.is_some()) {
        let mut writer = pass.create_ledger(log.settings.quorum, true).await?;
        if is_terminated {
            writer.append(hulse_transactions::abort_marker()).await?;
        }
        let written = writer.close().await?;
        log.push(written, pass);
        if let Some(end) = &mut log.list.terminated {
            *end = Position::new(written.ledger, 0);
            let mut marker = PositionSet::default();
            marker.insert_one(*end);
            for (name, cursor) in &mut log.cursors {
                if name != COMPACTION_SUBSCRIPTION {
                    *cursor = cursor.clone().with_acks(Position::EARLIEST, &marker, []);
                }
            }
        }
    }
    Ok(())
}

/// Writes a topic that is adapted, without its transactions.
pub(crate) async fn write(pass: &Pass<'_>, topic: &str, log: &Log) -> Result<Nodes> {
    let mut list = log.list.clone();
    list.properties.extend(
        list.next_index
            .map(|next| (INDEX.to_owned(), (next.cast_signed() - 1).to_string())),
    );
    for listed in &mut list.ledgers {
        (listed.messages, listed.delayed_until_ms) = (None, None);
    }
    // Pulsar ignores this field. It tells a later takeover that the list is not truncated.
    list.highest_removed = log
        .cursors
        .values()
        .map(Cursor::mark_delete)
        .chain(log.sequences.iter().map(|it| it.0))
        .map(|it| it.ledger)
        .max();
    let ManagedLedgerInfo {
        ledger_info,
        terminated_position,
        hulse_highest_ledger_id,
        hulse_created,
        mut properties,
        ..
    } = list.to_message();
    properties.retain(|it| it.value.is_some());
    let info = ManagedLedgerInfo {
        ledger_info,
        terminated_position,
        hulse_highest_ledger_id,
        hulse_created,
        properties,
        ..ManagedLedgerInfo::default()
    };
    let (mut nodes, ranges) = (
        Nodes {
            list: Some(info.encode_to_vec().into()),
            ..Nodes::default()
        },
        log.ranges(),
    );
    for (name, cursor) in &log.cursors {
        let mut cursor = cursor.clone();
        let mut position = cursor.mark_delete();
        if let Some(compacted) = log
            .compacted
            .as_ref()
            .filter(|_| name == COMPACTION_SUBSCRIPTION)
        {
            cursor.set_property(
                COMPACTED_LEDGER,
                Some(compacted.convert(pass, log).await?.ledger),
            );
            position = compacted.horizon;
        } else if let Some(after) = log.compacted_readers.get(name) {
            // Pulsar would move a position before the first entry of a trimmed ledger to the next ledger.
            position = if after.entry < 0 {
                Position::new((after.ledger - 1).max(-1), i32::MAX.into())
            } else {
                *after
            };
            cursor = moved_back(&cursor, position, &ranges);
        }
        let leaf = if remote_of_cursor(name).is_some() {
            name.clone()
        } else {
            url_encode(name)
        };
        let written = cursor::write(pass, topic, name, &cursor, position, &log.settings).await;
        nodes
            .cursors
            .insert(leaf, written.with_context(|| format!("the cursor {name}"))?);
    }
    if let Some((up_to, sequences)) = &log.sequences {
        let mut cursor = Cursor::at(*up_to);
        for (name, value) in sequences::to_properties(sequences, &pass.broker().cluster) {
            cursor.set_property(&name, Some(value));
        }
        let node = cursor::write(
            pass,
            topic,
            DEDUPLICATION_CURSOR,
            &cursor,
            *up_to,
            &log.settings,
        )
        .await?;
        nodes.cursors.insert(DEDUPLICATION_CURSOR.to_owned(), node);
    }
    Ok(nodes)
}

/// The same acks with an earlier mark-delete position.
fn moved_back(cursor: &Cursor, position: Position, ranges: &EntryRanges) -> Cursor {
    let (mut acked, mut moved) = (cursor.individually_acked().clone(), cursor.clone());
    for run in Cursor::at(position)
        .holes(ranges)
        .take_while(|it| it.ledger <= cursor.mark_delete().ledger)
    {
        let last = Position::new(run.ledger, run.last)
            .min(cursor.mark_delete())
            .entry;
        if last >= run.first {
            acked.insert(Run { last, ..run });
        }
    }
    moved.reset(position);
    moved.with_acks(
        position,
        &acked,
        cursor
            .partially_acked(position)
            .map(|(at, left)| (at, left.clone())),
    )
}
