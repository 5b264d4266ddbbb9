//! All schemas of a shard: who asked about which topic, and which answer of storage is whose.
//!
//! Nothing is remembered between questions: what is stored is read when somebody asks, and questions about one topic
//! that come meanwhile are answered from the same reading, in the order they came.

use crate::history::{PendingRequest, SchemaHistory};
use hulse_events::{BrokerError, SchemaRequest, VersionedSchema};
use hulse_managed_ledger::{CallId, StorageCall, StorageReply};
use hulse_model::name::url_encode;
use hulse_model::{Now, RequestId, SessionId, TopicName};
use std::collections::BTreeMap;

/// What the registry wants done.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Ask storage.
    Call(StorageCall),
    /// Answer a session.
    Respond {
        /// Which.
        session: SessionId,
        /// Echoed.
        request_id: RequestId,
        /// The version asked for or given; `None`: there is none.
        result: Result<Option<VersionedSchema>, BrokerError>,
    },
    /// Answer a session that asked for all versions.
    RespondAll {
        /// Which.
        session: SessionId,
        /// Echoed.
        request_id: RequestId,
        /// Oldest first.
        result: Result<Vec<VersionedSchema>, BrokerError>,
    },
}

/// The machine.
#[derive(Debug, Default)]
pub struct Registry {
    /// Of topics somebody asks about now.
    histories: BTreeMap<String, SchemaHistory>,
    pub(crate) calls: PendingCalls,
}

/// Calls under way.
#[derive(Debug, Default)]
pub(crate) struct PendingCalls {
    next: CallId,
    /// Whose.
    owners: BTreeMap<CallId, String>,
    /// Who writes to a ledger.
    writers: BTreeMap<i64, String>,
}

impl PendingCalls {
    fn call(
        &mut self,
        owner: Option<&str>,
        effects: &mut Vec<Effect>,
        build: impl FnOnce(CallId) -> StorageCall,
    ) -> CallId {
        let call_id = self.next;
        // Never 2^31 at once, so a number that comes round is free again.
        self.next = (call_id + 1) & (CallId::MAX >> 1);
        if let Some(owner) = owner {
            self.owners.insert(call_id, owner.to_owned());
        }
        effects.push(Effect::Call(build(call_id)));
        call_id
    }
}

/// One input being handled.
pub(crate) struct Context<'a> {
    pub now: Now,
    pub calls: &'a mut PendingCalls,
    pub effects: &'a mut Vec<Effect>,
}

impl Context<'_> {
    pub fn call(&mut self, owner: &str, build: impl FnOnce(CallId) -> StorageCall) -> CallId {
        self.calls.call(Some(owner), self.effects, build)
    }

    pub fn append(&mut self, owner: &str, ledger: i64, body: bytes::Bytes) {
        self.calls.writers.insert(ledger, owner.to_owned());
        self.effects.push(Effect::Call(StorageCall::Append {
            ledger,
            entry: 0,
            last_confirmed: -1,
            length: body.len() as u64,
            body,
        }));
    }

    /// Forgets a ledger that no locator names; nobody waits for the answer.
    pub fn delete_in_background(&mut self, ledger: i64) {
        self.calls
            .call(None, self.effects, |call_id| StorageCall::DeleteLedger {
                call_id,
                ledger,
            });
    }

    pub fn respond(
        &mut self,
        pending: &PendingRequest,
        result: Result<Option<VersionedSchema>, BrokerError>,
    ) {
        let (session, request_id) = (pending.session, pending.request_id);
        self.effects.push(match (&pending.request, result) {
            (SchemaRequest::All, Err(error)) => Effect::RespondAll {
                session,
                request_id,
                result: Err(error),
            },
            (_, result) => Effect::Respond {
                session,
                request_id,
                result,
            },
        });
    }

    pub fn respond_all(&mut self, pending: &PendingRequest, all: Vec<VersionedSchema>) {
        self.effects.push(Effect::RespondAll {
            session: pending.session,
            request_id: pending.request_id,
            result: Ok(all),
        });
    }
}

/// The name of a topic's schemas: `tenant/namespace/url-encoded local name`, the same for all its partitions. `home`
/// is what [`hulse_events::schema_owner`] makes of the topic.
#[must_use]
pub fn schema_id(base_topic: &TopicName) -> String {
    format!(
        "{}/{}",
        base_topic.namespace(),
        url_encode(base_topic.local())
    )
}

impl Registry {
    /// Nobody has asked anything.
    #[must_use]
    pub fn new() -> Registry {
        Registry::default()
    }

    /// Nobody waits for an answer.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.histories.is_empty()
    }

    /// Whether this ledger is being written by the registry, so that the answer to an append is for it.
    #[must_use]
    pub fn is_writing(&self, ledger: i64) -> bool {
        self.calls.writers.contains_key(&ledger)
    }

    /// A session asks about the schemas of a topic.
    pub fn handle_request(
        &mut self,
        now: Now,
        base_topic: &TopicName,
        session: SessionId,
        request_id: RequestId,
        request: SchemaRequest,
        effects: &mut Vec<Effect>,
    ) {
        let id = schema_id(base_topic);
        let pending = PendingRequest {
            session,
            request_id,
            request,
        };
        let ctx = &mut Context {
            now,
            calls: &mut self.calls,
            effects,
        };
        if let SchemaRequest::Put { schema, .. } = &pending.request
            && let Err(error) = crate::schema_type::check(schema)
        {
            return ctx.respond(&pending, Err(error));
        }
        match self.histories.get_mut(&id) {
            Some(history) => history.enqueue(pending),
            None => {
                let history = SchemaHistory::open(id.clone(), pending, ctx);
                self.histories.insert(id, history);
            }
        }
    }

    /// Storage answered.
    pub fn handle_reply(&mut self, now: Now, reply: StorageReply, effects: &mut Vec<Effect>) {
        let owner = match (&reply, reply.call_id()) {
            (_, Some(call_id)) => self.calls.owners.remove(&call_id),
            (StorageReply::Appended { ledger, .. }, None) => self.calls.writers.remove(ledger),
            _ => None,
        };
        let Some(id) = owner else { return };
        let Some(history) = self.histories.get_mut(&id) else {
            return;
        };
        let ctx = &mut Context {
            now,
            calls: &mut self.calls,
            effects,
        };
        history.handle_reply(reply, ctx);
        if history.is_done() {
            self.histories.remove(&id);
        }
    }
}
