//! Ledger creation: allocates a unique id, then writes the ledger metadata.
//!
//! Ids are reserved in blocks from a counter in the metadata store. The counter is advanced before
//! any id is used, so ids are never reused after a crash. The rest of a block is discarded on
//! restart.

use std::collections::VecDeque;

use bytes::Bytes;
use hulse_bookkeeper_wire::DigestType;
use hulse_ledger_store::{LedgerError, LedgerReply, OpId};
use hulse_metadata_store::{Expect, KeyKind, MetadataError, MetadataRequest, Stat};

use super::{LocalEffect, LocalLedgerStore, PendingOp, Writer, ledger_error};
use crate::metadata;
use crate::paths::ledger_path;
use hulse_model::ledger::Quorum;
use hulse_model::paths::NEXT_LEDGER_ID;

/// Number of ids reserved at a time.
const ID_BLOCK_SIZE: i64 = 1000;

const ONE_COPY: Quorum = Quorum {
    ensemble: 1,
    write: 1,
    ack: 1,
};

type CustomMetadata = Vec<(String, Vec<u8>)>;

/// Reserved ids and the requests waiting for one.
#[derive(Debug, Default)]
pub(super) struct IdAllocator {
    /// The first id reserved by this process. Ledgers with this or a higher id were created by it.
    pub(super) first: Option<i64>,
    next: i64,
    end: i64,
    waiting: VecDeque<(OpId, CustomMetadata)>,
}

impl LocalLedgerStore {
    pub(super) fn create(
        &mut self,
        op_id: OpId,
        custom: CustomMetadata,
        effects: &mut Vec<LocalEffect>,
    ) {
        let is_reserving = !self.ids.waiting.is_empty();
        self.ids.waiting.push_back((op_id, custom));
        if self.ids.next < self.ids.end {
            self.assign_ids(effects);
        } else if !is_reserving {
            self.read_counter(effects);
        }
    }

    fn read_counter(&mut self, effects: &mut Vec<LocalEffect>) {
        let op_id = self.register_op(PendingOp::ReadCounter);
        effects.push(LocalEffect::Metadata(MetadataRequest::Get {
            op_id,
            path: NEXT_LEDGER_ID.into(),
        }));
    }

    pub(super) fn on_counter_read(
        &mut self,
        result: Result<Option<(Bytes, Stat)>, MetadataError>,
        effects: &mut Vec<LocalEffect>,
    ) {
        let (from, expect) = match result {
            Ok(None) => (1, Expect::Absent),
            Ok(Some((value, stat))) => match parse_counter(&value) {
                Some(next) => (next, Expect::Version(stat.version)),
                None => {
                    let text = format!("{NEXT_LEDGER_ID} does not hold a valid ledger id");
                    return self.fail_waiting(&LedgerError::Io(text), effects);
                }
            },
            Err(error) => return self.fail_waiting(&ledger_error(error), effects),
        };
        let to = from + ID_BLOCK_SIZE;
        let op_id = self.register_op(PendingOp::AdvanceCounter { from, to });
        effects.push(LocalEffect::Metadata(MetadataRequest::Put {
            op_id,
            path: NEXT_LEDGER_ID.into(),
            value: Bytes::from(to.to_string()),
            expect,
            kind: KeyKind::Persistent,
        }));
    }

    pub(super) fn on_counter_advanced(
        &mut self,
        from: i64,
        to: i64,
        result: Result<(), MetadataError>,
        effects: &mut Vec<LocalEffect>,
    ) {
        match result {
            Ok(()) => {
                self.ids.first.get_or_insert(from);
                self.ids.next = from;
                self.ids.end = to;
                self.assign_ids(effects);
            }
            Err(MetadataError::BadVersion(..)) => self.read_counter(effects),
            // If the write took effect anyway, this block of ids is skipped.
            Err(error) => self.fail_waiting(&ledger_error(error), effects),
        }
    }

    fn assign_ids(&mut self, effects: &mut Vec<LocalEffect>) {
        while self.ids.next < self.ids.end {
            let Some((caller, custom)) = self.ids.waiting.pop_front() else {
                return;
            };
            let ledger = self.ids.next;
            self.ids.next += 1;
            let ensemble = vec![self.bookie_id.clone()];
            let open = metadata::open_ledger(ONE_COPY, ensemble, DigestType::Crc32c, &[], custom);
            let key = metadata::encode(&open);
            let op_id = self.register_op(PendingOp::WriteKey {
                caller,
                ledger,
                key: key.clone(),
            });
            effects.push(LocalEffect::Metadata(MetadataRequest::Put {
                op_id,
                path: ledger_path(ledger),
                value: key,
                expect: Expect::Absent,
                kind: KeyKind::Persistent,
            }));
        }
        if !self.ids.waiting.is_empty() {
            self.read_counter(effects);
        }
    }

    pub(super) fn on_key_written(
        &mut self,
        caller: OpId,
        ledger: i64,
        key: Bytes,
        result: Result<i64, MetadataError>,
        effects: &mut Vec<LocalEffect>,
    ) {
        let result = match result {
            Ok(version) => {
                let writer = Writer {
                    key,
                    version,
                    last_confirmed: -1,
                    sealing: false,
                };
                self.writers.insert(ledger, writer);
                Ok(ledger)
            }
            // This may leak the metadata of an empty ledger.
            Err(error) => Err(ledger_error(error)),
        };
        effects.push(LocalEffect::Reply(LedgerReply::Created {
            op_id: caller,
            result,
        }));
    }

    fn fail_waiting(&mut self, error: &LedgerError, effects: &mut Vec<LocalEffect>) {
        for (op_id, _) in self.ids.waiting.drain(..) {
            let result = Err(error.clone());
            effects.push(LocalEffect::Reply(LedgerReply::Created { op_id, result }));
        }
    }
}

/// Parses the ledger id counter. `None` if it is malformed or out of range.
#[must_use]
pub fn parse_counter(value: &[u8]) -> Option<i64> {
    let next: i64 = std::str::from_utf8(value).ok()?.trim().parse().ok()?;
    (1..i64::MAX - ID_BLOCK_SIZE)
        .contains(&next)
        .then_some(next)
}
