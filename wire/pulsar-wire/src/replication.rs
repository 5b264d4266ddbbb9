//! What geo-replication adds to producer names, entries and receipts.

use crate::checksum::crc32c;
use crate::entry::EntryHeaders;
use crate::proto::MarkerType;
use crate::scan::Fields;
use bytes::{BufMut, Bytes, BytesMut};
use hulse_model::Position;
use prost::encoding::{WireType, encode_key, encode_varint};

/// The start of a replicator's producer name, `pulsar.repl.SOURCE-->TARGET`.
pub const REPLICATOR_PREFIX: &str = "pulsar.repl.";

/// The property in which a replicator sends an entry's position in its own cluster, as
/// `LEDGER:ENTRY`.
pub const SOURCE_POSITION_PROPERTY: &str = "__MSG_PROP_REPL_SOURCE_POSITION";

/// The property with which the edge link marks a chunk that has a sequence id of its own. Its value
/// is the producer's name, so that it means nothing when another producer copies it.
pub const OWN_SEQUENCE_ID_PROPERTY: &str = "hulse.own-sequence-id";

/// The field of MessageMetadata in which one Hulse broker tells another where an entry comes from.
/// It is no property, so that applications can neither see, set nor copy it. Field 1001 is a dead
/// letter's origin, which the same entry can have.
pub const STAMP_FIELD: u32 = 1002;

/// The bits of the edge link's sequence ids that hold the entry id.
const ENTRY_BITS: u32 = 28;

/// The highest sequence id in the receipt of a marker, if the other receipts carry source
/// positions.
pub const MARKER_RECEIPT: u64 = 1 << 63;

/// The cluster that a replicator sends from, or `None` if the name is not a replicator's.
pub fn source_cluster(producer_name: &str) -> Option<&str> {
    producer_name
        .strip_prefix(REPLICATOR_PREFIX)?
        .split("-->")
        .next()
}

/// Whether a marker type belongs to replicated subscriptions.
pub fn is_replication_marker(marker_type: i32) -> bool {
    let first = MarkerType::ReplicatedSubscriptionSnapshotRequest as i32;
    (first..=MarkerType::ReplicatedSubscriptionUpdate as i32).contains(&marker_type)
}

/// Where an entry was first published.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Origin<'a> {
    /// `replicated_from`; `None` if the entry was published in this cluster.
    pub cluster: Option<&'a str>,
    /// The ledger and entry id in that cluster.
    pub position: Option<(u64, u64)>,
}

/// Reads the origin from an encoded MessageMetadata, without allocating. Of several source
/// positions the last counts: a replicator appends its own, and the others were copied by an
/// application from a message that it consumed.
pub fn origin(metadata: &[u8]) -> Origin<'_> {
    let mut origin = Origin::default();
    for field in Fields::new(metadata).map_while(Result::ok) {
        match field.number {
            4 => origin.position = (field.bytes().ok().and_then(position_in)).or(origin.position),
            5 => origin.cluster = field.text().ok(),
            _ => {}
        }
    }
    origin
}

/// The last [`STAMP_FIELD`] of an encoded MessageMetadata.
pub fn stamp(metadata: &[u8]) -> Option<&[u8]> {
    let fields = Fields::new(metadata).map_while(Result::ok);
    fields
        .filter(|field| field.number == STAMP_FIELD)
        .last()?
        .bytes()
        .ok()
}

/// Appends a [`STAMP_FIELD`] to encoded metadata.
pub fn put_stamp(metadata: &mut BytesMut, stamp: &[u8]) {
    encode_key(STAMP_FIELD, WireType::LengthDelimited, metadata);
    encode_varint(stamp.len() as u64, metadata);
    metadata.put_slice(stamp);
}

/// A copy of an entry with a [`STAMP_FIELD`] and without broker entry metadata. `None` if the entry
/// is damaged, which a new checksum would hide.
pub fn with_stamp(entry: &[u8], stamp: &[u8]) -> Option<Bytes> {
    let headers = EntryHeaders::parse(entry).ok()?;
    headers.verify_checksum().ok()?;
    let mut field = BytesMut::new();
    put_stamp(&mut field, stamp);
    let mut out = BytesMut::with_capacity(entry.len() + field.len());
    out.put_bytes(0, 6);
    out.put_u32(u32::try_from(headers.metadata.len() + field.len()).ok()?);
    for part in [headers.metadata, &field, headers.payload] {
        out.put_slice(part);
    }
    let (mut checksum, covered) = out.split_at_mut(6);
    checksum.put_u16(0x0e01);
    checksum.put_u32(crc32c(covered));
    Some(out.freeze())
}

/// The edge link's sequence id for an entry, if its position fits one. It rises with the position,
/// so that a receiver can deduplicate without any state at the source.
pub fn edge_sequence_id(position: Position) -> Option<u64> {
    let fits = (0..1 << (63 - ENTRY_BITS)).contains(&position.ledger)
        && (0..1 << ENTRY_BITS).contains(&position.entry);
    fits.then(|| (position.ledger << ENTRY_BITS | position.entry).unsigned_abs())
}

/// Whether [`OWN_SEQUENCE_ID_PROPERTY`] names the producer of this encoded metadata.
pub fn has_own_sequence_id(metadata: &[u8]) -> bool {
    crate::lenient::message_metadata(metadata).is_ok_and(|metadata| {
        let mut properties = metadata.properties.iter();
        properties
            .any(|it| it.key() == OWN_SEQUENCE_ID_PROPERTY && it.value == metadata.producer_name)
    })
}

/// Whether a producer has the name that the edge link forwards with: `EDGE@NUMBER-HASH`.
#[must_use]
pub fn is_edge_link(producer_name: &str) -> bool {
    let parts = producer_name
        .rsplit_once('@')
        .and_then(|(_, rest)| rest.split_once('-'));
    parts.is_some_and(|(number, hash)| {
        number.parse::<u64>().is_ok() && hash.len() == 8 && u32::from_str_radix(hash, 16).is_ok()
    })
}

fn position_in(property: &[u8]) -> Option<(u64, u64)> {
    let part = |number| {
        let mut fields = Fields::new(property).map_while(Result::ok);
        fields.find(|field| field.number == number)
    };
    if part(1)?.bytes().ok()? != SOURCE_POSITION_PROPERTY.as_bytes() {
        return None;
    }
    let (ledger, entry) = part(2)?.text().ok()?.split_once(':')?;
    Some((ledger.parse().ok()?, entry.parse().ok()?))
}

#[cfg(test)]
mod tests;
