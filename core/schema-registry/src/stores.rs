//! The calls that a schema history makes to the stores, one at a time, as `async` functions.

use crate::history::PendingRequest;
use crate::registry::Context;
use bytes::Bytes;
use hulse_model::OpId;
use hulse_model::ledger::{LedgerError, LedgerReply, LedgerRequest};
use hulse_model::metadata::{
    Condition, Expect, KeyKind, MetadataError, MetadataReply, MetadataRequest, Stat,
};
use hulse_procedure::Shared;

/// A reply of either store.
pub(crate) enum Reply {
    Ledger(LedgerReply),
    Metadata(MetadataReply),
}

/// What the registry shares with a running history.
#[derive(Default)]
pub(crate) struct Mailbox {
    /// The registry lends its context while it polls the history.
    pub context: Option<Context>,
    pub reply: Option<Reply>,
    /// The requests that the history has not seen yet.
    pub requests: Vec<PendingRequest>,
}

/// A history's handle to the stores and the registry.
pub(crate) struct Stores {
    schema_id: String,
    mailbox: Shared<Mailbox>,
}

impl Stores {
    pub fn new(schema_id: String, mailbox: Shared<Mailbox>) -> Stores {
        Stores { schema_id, mailbox }
    }

    /// Uses the context of the input that the registry is handling.
    pub fn with<R>(&self, action: impl FnOnce(&mut Context) -> R) -> R {
        match &mut self.mailbox.lock().context {
            Some(context) => action(context),
            None => unreachable!("a history runs only while the registry polls it"),
        }
    }

    pub fn take_new_requests(&self) -> Vec<PendingRequest> {
        std::mem::take(&mut self.mailbox.lock().requests)
    }

    /// Waits for the reply in which `result_of` finds a result.
    async fn reply<T>(&self, result_of: fn(Reply) -> Option<T>) -> T {
        loop {
            let reply = self.mailbox.wait_for(|mailbox| mailbox.reply.take()).await;
            if let Some(result) = result_of(reply) {
                return result;
            }
        }
    }

    fn call_ledger(&self, build: impl FnOnce(OpId) -> LedgerRequest) {
        self.with(|ctx| ctx.call_ledger(&self.schema_id, build));
    }

    fn call_metadata(
        &self,
        conditions: Vec<Condition>,
        build: impl FnOnce(OpId) -> MetadataRequest,
    ) {
        let build = |op_id| {
            if conditions.is_empty() {
                return build(op_id);
            }
            let change = Box::new(build(op_id));
            MetadataRequest::OnlyIf { conditions, change }
        };
        self.with(|ctx| ctx.call_metadata(&self.schema_id, build));
    }

    pub async fn get(&self, path: String) -> Result<Option<(Bytes, Stat)>, MetadataError> {
        self.call_metadata(Vec::new(), |op_id| MetadataRequest::Get { op_id, path });
        let reply = self.reply(|reply| match reply {
            Reply::Metadata(MetadataReply::Got { result, .. }) => Some(result),
            _ => None,
        });
        reply.await
    }

    pub async fn children(&self, path: String) -> Result<Vec<String>, MetadataError> {
        self.call_metadata(Vec::new(), |op_id| MetadataRequest::Children {
            op_id,
            path,
        });
        let reply = self.reply(|reply| match reply {
            Reply::Metadata(MetadataReply::Children { result, .. }) => Some(result),
            _ => None,
        });
        reply.await
    }

    /// Returns the node's new version.
    pub async fn put(
        &self,
        path: String,
        value: Bytes,
        kind: KeyKind,
        expect: Expect,
        conditions: Vec<Condition>,
    ) -> Result<i64, MetadataError> {
        self.call_metadata(conditions, |op_id| MetadataRequest::Put {
            op_id,
            path,
            value,
            expect,
            kind,
        });
        let reply = self.reply(|reply| match reply {
            Reply::Metadata(MetadataReply::Put { result, .. }) => Some(result),
            _ => None,
        });
        let (_, stat) = reply.await?;
        Ok(stat.version)
    }

    pub async fn delete(
        &self,
        path: String,
        expect: Expect,
        conditions: Vec<Condition>,
    ) -> Result<(), MetadataError> {
        self.call_metadata(conditions, |op_id| MetadataRequest::Delete {
            op_id,
            path,
            expect,
        });
        let reply = self.reply(|reply| match reply {
            Reply::Metadata(MetadataReply::Deleted { result, .. }) => Some(result),
            _ => None,
        });
        reply.await
    }

    /// Returns the entry's body, which is empty if the store has returned no entry.
    pub async fn read(&self, ledger: i64, entry: i64) -> Result<Bytes, LedgerError> {
        self.call_ledger(|op_id| LedgerRequest::Read {
            op_id,
            ledger,
            first: entry,
            last: entry,
            bytes_max: usize::MAX,
        });
        let reply = self.reply(|reply| match reply {
            Reply::Ledger(LedgerReply::Read { result, .. }) => Some(result),
            _ => None,
        });
        let first = reply.await?.into_iter().next();
        Ok(first.map(|entry| entry.body).unwrap_or_default())
    }

    /// Creates a ledger with Pulsar's label for a schema.
    pub async fn create(&self) -> Result<i64, LedgerError> {
        let custom = vec![
            ("application".to_owned(), b"pulsar".to_vec()),
            ("component".to_owned(), b"schema".to_vec()),
            (
                "pulsar/schemaId".to_owned(),
                self.schema_id.clone().into_bytes(),
            ),
        ];
        self.call_ledger(|op_id| LedgerRequest::Create {
            op_id,
            quorum: None,
            custom,
        });
        let reply = self.reply(|reply| match reply {
            Reply::Ledger(LedgerReply::Created { result, .. }) => Some(result),
            _ => None,
        });
        reply.await
    }

    /// Deletes a ledger, unless it is gone already.
    pub async fn delete_ledger(&self, ledger: i64) -> Result<(), LedgerError> {
        self.call_ledger(|op_id| LedgerRequest::Delete { op_id, ledger });
        let reply = self.reply(|reply| match reply {
            Reply::Ledger(LedgerReply::Deleted { result, .. }) => Some(result),
            _ => None,
        });
        match reply.await {
            Err(LedgerError::NoSuchLedger(_)) => Ok(()),
            result => result,
        }
    }

    /// Writes the only entry of a new ledger.
    pub async fn append_and_seal(&self, ledger: i64, body: Bytes) -> Result<(), LedgerError> {
        let length = body.len() as u64;
        self.with(|ctx| ctx.append(&self.schema_id, ledger, body));
        let appended = self.reply(|reply| match reply {
            Reply::Ledger(LedgerReply::Appended { result, .. }) => Some(result),
            _ => None,
        });
        appended.await?;

        self.call_ledger(|op_id| LedgerRequest::Seal {
            op_id,
            ledger,
            last_entry: 0,
            length,
        });
        let sealed = self.reply(|reply| match reply {
            Reply::Ledger(LedgerReply::Sealed { result, .. }) => Some(result),
            _ => None,
        });
        sealed.await
    }
}
