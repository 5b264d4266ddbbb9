//! What the records of a buffer and of a coordinator have in common: their cursor and first byte.

use bytes::{BufMut, Bytes, BytesMut};
use hulse_checkpoint::{OnDamage, Policy};
use hulse_cursor::CursorError;
use hulse_cursor::codec::Reader;
use hulse_events::SavedCursor;
use hulse_events::transactions::CURSOR_NAME;
use std::time::Duration;

/// The first byte of a record. No subscription's cursor starts with it, so versions without
/// transactions refuse the topic.
const VERSION: u8 = 0x41;

pub(crate) const POLICY: Policy = Policy {
    cursor: CURSOR_NAME,
    subject: "the state of transactions",
    retry_after: Duration::from_millis(500),
    unsaved_bytes_max: 8 * 1024 * 1024,
    // Without the entries, aborted messages could be delivered.
    on_damage: OnDamage::AwaitRepair,
};

/// The bytes of a record.
pub(crate) fn encode(body: impl FnOnce(&mut BytesMut)) -> Bytes {
    let mut out = BytesMut::with_capacity(256);
    out.put_u8(VERSION);
    body(&mut out);
    out.freeze()
}

/// Passes each record to `apply`, and returns why the latest are lost, if they are. Fails if a record
/// is of a newer version.
pub(crate) fn decode(
    saved: &SavedCursor,
    mut apply: impl FnMut(&mut Reader<'_>) -> Result<(), CursorError>,
) -> Result<Option<String>, String> {
    let mut records = std::iter::once(&saved.snapshot).chain(&saved.deltas);
    let applied = records.try_for_each(|record| {
        let mut reader = Reader::new(record);
        match reader.byte("version")? {
            VERSION => apply(&mut reader).and_then(|()| reader.end()),
            found => Err(CursorError::Version {
                found,
                known: VERSION,
            }),
        }
    });
    match applied {
        Err(error @ CursorError::Version { .. }) => {
            Err(format!("the state of its transactions: {error}"))
        }
        Err(error) if saved.lost.is_none() => Ok(Some(error.to_string())),
        _ => Ok(saved.lost.clone()),
    }
}
