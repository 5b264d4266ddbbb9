//! Hulse's two additions to BookKeeper's protocol. Each is a read of a ledger id that no generator
//! reaches, so another bookie answers that it has no such ledger. The answer is an entry without a
//! digest.
//!
//! ```text
//! ledger    entry            payload of the answer
//! 2^63 - 1  0                the identity in the bookie's registration, as text
//! 2^63 - 2  first ledger id  for each of the next ledgers: 8 id, 8 last entry, 8 entry count,
//!                            8 fingerprint, 2 size of the label, the label
//! ```

use bytes::{Buf, BufMut, Bytes};

use crate::metadata::Fingerprint;
use crate::{EncodedEntry, EntryHeader, Request, Status};

/// The ledger id that asks which process this is. A client that asks checks the answer.
pub const IDENTITY_LEDGER: i64 = i64::MAX;
/// The ledger id that asks which ledgers the bookie has.
pub const INVENTORY_LEDGER: i64 = i64::MAX - 1;

/// A ledger on a bookie's disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeldLedger {
    /// The ledger id.
    pub id: i64,
    /// The highest entry on this bookie, or -1.
    pub last_entry: i64,
    /// The number of its entries on this bookie.
    pub entries: u64,
    /// From the ledger's metadata when the bookie first stored it.
    pub fingerprint: Fingerprint,
    /// Likewise; see [`label`](crate::metadata::label).
    pub label: Bytes,
}

fn request(ledger: i64, entry: i64) -> Request {
    Request::Read {
        ledger,
        entry,
        fence: None,
        high_priority: false,
    }
}

fn answer(ledger: i64, entry: i64, payload: Bytes) -> EncodedEntry {
    let header = EntryHeader {
        ledger,
        entry,
        last_confirmed: -1,
        length: payload.len() as u64,
    };
    EncodedEntry::from_parts(header, payload)
}

/// The first request of a connection.
#[must_use]
pub fn identity_request() -> Request {
    request(IDENTITY_LEDGER, 0)
}

/// The answer to [`identity_request`].
#[must_use]
pub fn encode_identity(identity: &str) -> EncodedEntry {
    let payload = Bytes::copy_from_slice(identity.as_bytes());
    answer(IDENTITY_LEDGER, 0, payload)
}

/// The identity in an answer, or `None` if the bookie has none.
#[must_use]
pub fn decode_identity(result: Result<Bytes, Status>) -> Option<String> {
    let entry = EncodedEntry::parse(result.ok()?)?;
    Some(String::from_utf8_lossy(entry.tail()).into_owned())
}

/// Asks for some ledgers from the id `first` on. An empty answer is the last.
#[must_use]
pub fn inventory_request(first: i64) -> Request {
    request(INVENTORY_LEDGER, first)
}

/// The answer to [`inventory_request`].
#[must_use]
pub fn encode_inventory(first: i64, ledgers: &[HeldLedger]) -> EncodedEntry {
    let mut payload = Vec::new();
    for ledger in ledgers {
        payload.put_i64(ledger.id);
        payload.put_i64(ledger.last_entry);
        payload.put_u64(ledger.entries);
        payload.put_i64(ledger.fingerprint.0);
        payload.put_u16(ledger.label.len() as u16);
        payload.put_slice(&ledger.label);
    }
    answer(INVENTORY_LEDGER, first, payload.into())
}

/// The ledgers in an answer, or `None` if the bookie cannot list them.
#[must_use]
pub fn decode_inventory(result: Result<Bytes, Status>) -> Option<Vec<HeldLedger>> {
    let mut payload = EncodedEntry::parse(result.ok()?)?.into_tail();
    let next = || {
        Some(HeldLedger {
            id: payload.try_get_i64().ok()?,
            last_entry: payload.try_get_i64().ok()?,
            entries: payload.try_get_u64().ok()?,
            fingerprint: Fingerprint(payload.try_get_i64().ok()?),
            label: {
                let size = usize::from(payload.try_get_u16().ok()?);
                payload.split_to(size.min(payload.len()))
            },
        })
    };
    Some(std::iter::from_fn(next).collect())
}
