//! The state and services that all operations share.

use std::collections::BTreeMap;

use bytes::Bytes;
use hulse_io::Rng;
use hulse_model::ledger::{LedgerError, LedgerReply, ReplicationStats};
use hulse_model::metadata::{Expect, KeyKind, MetadataError, MetadataRequest};
use hulse_model::paths::ledgers::ledger_path_under;
use hulse_model::{Now, OpId};

use crate::bookies::{BookieIndex, Bookies};
use crate::{Effect, Settings};

/// The operation that receives a metadata reply.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Caller {
    Discovery,
    Create(OpId),
    Writer(i64),
    Recovery(i64),
    /// A read of a ledger's metadata for the cache.
    Load(i64),
    Delete(OpId, i64),
    /// A read of a ledger's under-replication mark, to add this bookie.
    Damage(i64, BookieIndex),
    Restore,
    /// The reply is not needed.
    Ignored,
}

pub(crate) struct Context {
    pub(crate) now: Now,
    pub(crate) settings: Settings,
    pub(crate) rng: Box<dyn Rng>,
    pub(crate) bookies: Bookies,
    pub(crate) stats: ReplicationStats,
    /// The cost of the appends that have no reply yet.
    pub(crate) unconfirmed_bytes: usize,
    pub(crate) effects: Vec<Effect>,
    /// The ledger and the bookie of each bad copy that the current input has revealed.
    pub(crate) damaged: Vec<(i64, BookieIndex)>,
    callers: BTreeMap<OpId, Caller>,
    last_op_id: OpId,
}

impl Context {
    pub(crate) fn new(settings: Settings, rng: Box<dyn Rng>) -> Context {
        Context {
            now: Now::default(),
            settings,
            rng,
            bookies: Bookies::default(),
            stats: ReplicationStats::default(),
            unconfirmed_bytes: 0,
            effects: Vec::new(),
            damaged: Vec::new(),
            callers: BTreeMap::new(),
            last_op_id: 0,
        }
    }

    pub(crate) fn reply(&mut self, reply: LedgerReply) {
        match &reply {
            LedgerReply::Appended { result: Err(_), .. } => self.stats.add_errors += 1,
            LedgerReply::Read { result: Err(_), .. } => self.stats.read_errors += 1,
            _ => {}
        }
        self.effects.push(Effect::Reply(reply));
    }

    pub(crate) fn ledger_path(&self, ledger: i64) -> String {
        ledger_path_under(&self.settings.ledgers_root, ledger)
    }

    pub(crate) fn get(&mut self, caller: Caller, path: String) {
        self.call(caller, |op_id| MetadataRequest::Get { op_id, path });
    }

    pub(crate) fn children(&mut self, caller: Caller, path: String) {
        self.call(caller, |op_id| MetadataRequest::Children { op_id, path });
    }

    pub(crate) fn put(
        &mut self,
        caller: Caller,
        path: String,
        value: Bytes,
        expect: Expect,
        kind: KeyKind,
    ) {
        self.call(caller, |op_id| MetadataRequest::Put {
            op_id,
            path,
            value,
            expect,
            kind,
        });
    }

    pub(crate) fn delete(&mut self, caller: Caller, path: String) {
        let expect = Expect::Anything;
        self.call(caller, |op_id| MetadataRequest::Delete {
            op_id,
            path,
            expect,
        });
    }

    fn call(&mut self, caller: Caller, request: impl FnOnce(OpId) -> MetadataRequest) {
        self.last_op_id += 1;
        self.callers.insert(self.last_op_id, caller);
        self.effects
            .push(Effect::Metadata(request(self.last_op_id)));
    }

    pub(crate) fn take_caller(&mut self, op_id: OpId) -> Option<Caller> {
        self.callers.remove(&op_id)
    }
}

pub(crate) fn ledger_error(error: &MetadataError) -> LedgerError {
    match error {
        MetadataError::Timeout(_) => LedgerError::Timeout(error.to_string()),
        _ => LedgerError::Io(error.to_string()),
    }
}
