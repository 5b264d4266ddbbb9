//! A blocking client for the store under test.

use std::collections::BTreeMap;

use super::{OpIds, StoreUnderTest, body, length};
use crate::interface::{Entry, LedgerError, LedgerReply, LedgerRequest, OpId};

/// Steps to wait for a reply before failing the test.
const STEPS_MAX: usize = 10_000;

/// The entry id and result of an append.
pub(super) type AppendResult = (i64, Result<(), LedgerError>);

pub(super) struct Client {
    store: Box<dyn StoreUnderTest>,
    op_ids: OpIds,
    replies: BTreeMap<OpId, LedgerReply>,
    /// The append replies of each ledger, in arrival order.
    pub(super) appended: BTreeMap<i64, Vec<AppendResult>>,
}

impl Client {
    pub(super) fn new(store: Box<dyn StoreUnderTest>) -> Client {
        Client {
            store,
            op_ids: OpIds::default(),
            replies: BTreeMap::new(),
            appended: BTreeMap::new(),
        }
    }

    pub(super) fn send(&mut self, request: impl FnOnce(OpId) -> LedgerRequest) -> OpId {
        let op_id = self.op_ids.allocate();
        self.store.submit(vec![request(op_id)]);
        op_id
    }

    pub(super) fn send_append(&mut self, ledger: i64, entry: i64) {
        self.store.submit(vec![append(ledger, entry)]);
    }

    pub(super) fn send_appends(&mut self, ledger: i64, entries: impl Iterator<Item = i64>) {
        self.store
            .submit(entries.map(|entry| append(ledger, entry)).collect());
    }

    pub(super) fn step(&mut self) {
        for reply in self.store.step() {
            let op_id = match &reply {
                LedgerReply::Appended {
                    ledger,
                    entry,
                    result,
                } => {
                    let replies = self.appended.entry(*ledger).or_default();
                    replies.push((*entry, result.clone()));
                    continue;
                }
                LedgerReply::Created { op_id, .. }
                | LedgerReply::Recovered { op_id, .. }
                | LedgerReply::Read { op_id, .. }
                | LedgerReply::Sealed { op_id, .. }
                | LedgerReply::Deleted { op_id, .. } => *op_id,
            };
            self.op_ids.complete(op_id);
            self.replies.insert(op_id, reply);
        }
    }

    /// Starts a new process on the same store.
    pub(super) fn restart(&mut self) {
        self.store.restart();
        self.op_ids.pending.clear();
        self.replies.clear();
    }

    pub(super) fn wait(&mut self, op_id: OpId) -> LedgerReply {
        for _ in 0..STEPS_MAX {
            if let Some(reply) = self.replies.remove(&op_id) {
                return reply;
            }
            self.step();
        }
        panic!("no reply to request {op_id}");
    }

    /// Waits for `count` append replies from a ledger.
    pub(super) fn wait_appended(&mut self, ledger: i64, count: usize) -> Vec<AppendResult> {
        for _ in 0..STEPS_MAX {
            let replies = self.appended.get(&ledger).map_or(0, Vec::len);
            assert!(
                replies <= count,
                "duplicate append reply for ledger {ledger}"
            );
            if replies == count {
                return self.appended.get(&ledger).cloned().unwrap_or_default();
            }
            self.step();
        }
        panic!("missing append replies for ledger {ledger}");
    }

    pub(super) fn try_create(&mut self) -> Result<i64, LedgerError> {
        let custom = vec![("component".to_owned(), b"suite".to_vec())];
        let op_id = self.send(|op_id| LedgerRequest::Create {
            op_id,
            quorum: None,
            custom,
        });
        match self.wait(op_id) {
            LedgerReply::Created { result, .. } => result,
            other => panic!("unexpected reply to Create: {other:?}"),
        }
    }

    pub(super) fn create(&mut self) -> i64 {
        self.try_create().expect("a ledger can be created")
    }

    /// A new ledger with entries `0..count`, all confirmed.
    pub(super) fn filled(&mut self, count: i64) -> i64 {
        let ledger = self.create();
        self.send_appends(ledger, 0..count);
        let expected: Vec<_> = (0..count).map(|entry| (entry, Ok(()))).collect();
        assert_eq!(self.wait_appended(ledger, count as usize), expected);
        ledger
    }

    pub(super) fn append(&mut self, ledger: i64, entry: i64) -> Result<(), LedgerError> {
        let before = self.appended.get(&ledger).map_or(0, Vec::len);
        self.send_append(ledger, entry);
        let replies = self.wait_appended(ledger, before + 1);
        let (replied_entry, result) = replies.last().cloned().expect("the reply has arrived");
        assert_eq!(replied_entry, entry, "the reply is for another entry");
        result
    }

    pub(super) fn read(
        &mut self,
        ledger: i64,
        first: i64,
        last: i64,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, LedgerError> {
        let op_id = self.send(|op_id| LedgerRequest::Read {
            op_id,
            ledger,
            first,
            last,
            bytes_max,
        });
        match self.wait(op_id) {
            LedgerReply::Read {
                ledger: of,
                first: from,
                result,
                ..
            } if (of, from) == (ledger, first) => result,
            other => panic!("unexpected reply {other:?} to Read of {ledger}:{first}"),
        }
    }

    pub(super) fn recover(&mut self, ledger: i64) -> Result<(i64, u64), LedgerError> {
        let op_id = self.send(|op_id| LedgerRequest::Recover { op_id, ledger });
        match self.wait(op_id) {
            LedgerReply::Recovered {
                ledger: of, result, ..
            } if of == ledger => result,
            other => panic!("unexpected reply {other:?} to Recover of {ledger}"),
        }
    }

    pub(super) fn seal(&mut self, ledger: i64, last_entry: i64) -> Result<(), LedgerError> {
        let length = length(ledger, last_entry);
        let op_id = self.send(|op_id| LedgerRequest::Seal {
            op_id,
            ledger,
            last_entry,
            length,
        });
        match self.wait(op_id) {
            LedgerReply::Sealed {
                ledger: of, result, ..
            } if of == ledger => result,
            other => panic!("unexpected reply {other:?} to Seal of {ledger}"),
        }
    }

    pub(super) fn delete(&mut self, ledger: i64) -> Result<(), LedgerError> {
        let op_id = self.send(|op_id| LedgerRequest::Delete { op_id, ledger });
        match self.wait(op_id) {
            LedgerReply::Deleted {
                ledger: of, result, ..
            } if of == ledger => result,
            other => panic!("unexpected reply {other:?} to Delete of {ledger}"),
        }
    }
}

fn append(ledger: i64, entry: i64) -> LedgerRequest {
    LedgerRequest::Append {
        ledger,
        entry,
        last_confirmed: entry - 1,
        length: length(ledger, entry),
        body: body(ledger, entry),
    }
}
