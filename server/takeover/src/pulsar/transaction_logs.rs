//! The logs of Pulsar's transaction coordinators, and of the acks that a subscription has in transactions.
//!
//! An entry is one protobuf record, or `0x0e01`, a version of two bytes and a message of many.

use crate::context::Pass;
use crate::log::{Log, Nodes};
use anyhow::{Context, Result};
use bytes::Bytes;
use hulse_cursor::{Cursor, PositionSet};
use hulse_events::transactions::TxnId;
use hulse_managed_ledger::formats::ledger_list::LedgerList;
use hulse_model::{AckSet, Position};
use prost::Message;
use std::collections::{BTreeMap, BTreeSet};

/// A coordinator's log is this and its id, in `pulsar/system`.
pub(crate) const COORDINATOR_PREFIX: &str = "__transaction_log_";

/// A subscription's log is its topic, `-`, its name and this.
pub(crate) const PENDING_ACK_SUFFIX: &str = "__transaction_pending_ack";

/// The list property with a coordinator's last sequence number.
const LAST_SEQUENCE: &str = "max_local_txn_id";

const BATCH_MAGIC: [u8; 2] = [0x0e, 0x01];

/// Values of `TransactionMetadataOp`, `TxnStatus`, `PendingAckOp` and `AckType`.
const NEW: i32 = 0;
const UPDATE: i32 = 3;
const FINAL_STATUSES: [i32; 2] = [2, 4];
const ACK: i32 = 1;
const COMMIT: i32 = 2;
const CUMULATIVE: i32 = 1;

#[derive(Message)]
struct Batch {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    records: Vec<Bytes>,
}

#[derive(Message)]
struct TransactionMetadataEntry {
    #[prost(int32, tag = "1")]
    operation: i32,
    #[prost(uint64, tag = "2")]
    sequence: u64,
    #[prost(uint64, tag = "3")]
    coordinator: u64,
    #[prost(int32, tag = "5")]
    new_status: i32,
    #[prost(int64, optional, tag = "11")]
    last_sequence: Option<i64>,
}

#[derive(Message)]
struct PendingAckMetadataEntry {
    #[prost(int32, tag = "1")]
    operation: i32,
    #[prost(int32, tag = "2")]
    ack_type: i32,
    #[prost(uint64, tag = "3")]
    sequence: u64,
    #[prost(uint64, tag = "4")]
    coordinator: u64,
    #[prost(message, repeated, tag = "5")]
    acks: Vec<PendingAckMetadata>,
}

#[derive(Message)]
struct PendingAckMetadata {
    #[prost(uint64, tag = "1")]
    ledger: u64,
    #[prost(uint64, tag = "2")]
    entry: u64,
    #[prost(int64, repeated, packed = "false", tag = "3")]
    remaining: Vec<i64>,
}

/// Where the log's cursor is. Later records that it has acknowledged are replayed too, with the same result.
fn start(log: &Log) -> Position {
    log.cursors
        .values()
        .map(Cursor::mark_delete)
        .min()
        .unwrap_or(Position::EARLIEST)
}

/// Visits the records after a position.
async fn replay<R: Message + Default>(
    pass: &Pass<'_>,
    log: &Log,
    after: Position,
    mut visit: impl FnMut(R),
) -> Result<()> {
    log.scan(pass, after, Position::LATEST, async |entry| {
        let damaged = || format!("entry {} is damaged", entry.position);
        let records = match entry.body.strip_prefix(&BATCH_MAGIC) {
            Some(rest) => {
                Batch::decode(rest.get(2..).with_context(damaged)?)
                    .with_context(damaged)?
                    .records
            }
            None => vec![entry.body.clone()],
        };
        for record in records {
            visit(R::decode(record).with_context(damaged)?);
        }
        Ok(())
    })
    .await
}

/// The unfinished transactions of a coordinator, and its next sequence number.
pub(crate) async fn read_coordinator(pass: &Pass<'_>, log: &Log) -> Result<(Vec<TxnId>, u64)> {
    let stored = log
        .list
        .properties
        .iter()
        .find(|(key, _)| key == LAST_SEQUENCE);
    let mut last: i64 = stored
        .map_or(Ok(-1), |(_, value)| value.parse())
        .context(LAST_SEQUENCE)?;
    let mut open = BTreeSet::new();
    // The last record has the last sequence number, even if the cursor has passed it.
    replay(
        pass,
        log,
        start(log).min(log.ranges().end().before()),
        |it: TransactionMetadataEntry| {
            last = last.max(it.last_sequence.unwrap_or(-1));
            let id = TxnId {
                coordinator: it.coordinator,
                sequence: it.sequence,
            };
            match it.operation {
                NEW => _ = open.insert(id),
                UPDATE if FINAL_STATUSES.contains(&it.new_status) => _ = open.remove(&id),
                _ => {}
            }
        },
    )
    .await?;
    Ok((
        open.into_iter().collect(),
        u64::try_from(last.saturating_add(1)).unwrap_or(0),
    ))
}

/// The nodes of a coordinator's log, so that it uses no sequence number before `next_sequence`.
pub(crate) fn coordinator_nodes(next_sequence: u64) -> Nodes {
    let properties = vec![(
        LAST_SEQUENCE.to_owned(),
        (next_sequence.cast_signed() - 1).to_string(),
    )];
    Nodes {
        list: Some(
            LedgerList {
                properties,
                ..LedgerList::default()
            }
            .encode(),
        ),
        ..Nodes::default()
    }
}

/// Adds the acks of committed transactions, which a killed broker may have stored only in this log.
pub(crate) async fn with_committed_acks(
    pass: &Pass<'_>,
    log: &Log,
    cursor: Cursor,
) -> Result<Cursor> {
    let (mut pending, mut up_to, mut acks) =
        (BTreeMap::<_, Vec<_>>::new(), Position::EARLIEST, Vec::new());
    replay(pass, log, start(log), |record: PendingAckMetadataEntry| {
        let id = (record.coordinator, record.sequence);
        if record.operation == ACK {
            return pending.entry(id).or_default().push(record);
        }
        for held in pending
            .remove(&id)
            .into_iter()
            .flatten()
            .filter(|_| record.operation == COMMIT)
        {
            for ack in held.acks {
                let position = Position::from_wire(ack.ledger, ack.entry);
                up_to = if held.ack_type == CUMULATIVE {
                    up_to.max(position.before())
                } else {
                    up_to
                };
                acks.push((position, AckSet::from_wire(&ack.remaining)));
            }
        }
    })
    .await?;
    Ok(cursor.with_acks(up_to, &PositionSet::default(), acks))
}
