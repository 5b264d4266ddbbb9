//! The schema registry of one shard: routes requests and storage replies to each topic's schema
//! history.
//!
//! Nothing is cached. Schemas are read on request, and requests for the same topic that arrive
//! meanwhile are served from the same read, in arrival order.

use crate::history::{PendingRequest, SchemaHistory};
use hulse_events::{BrokerError, SchemaRequest, VersionedSchema};
use hulse_managed_ledger::{CallId, StorageCall, StorageReply};
use hulse_model::name::url_encode;
use hulse_model::{Now, RequestId, SessionId, TopicName};
use std::collections::BTreeMap;

/// An action for the registry's driver to perform.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Send a call to storage.
    Call(StorageCall),
    /// Respond to a session.
    Respond {
        /// The requesting session.
        session: SessionId,
        /// The id of the request.
        request_id: RequestId,
        /// The requested or assigned version, or `None` if there is none.
        result: Result<Option<VersionedSchema>, BrokerError>,
    },
    /// Respond to a request for all versions.
    RespondAll {
        /// The requesting session.
        session: SessionId,
        /// The id of the request.
        request_id: RequestId,
        /// The versions, oldest first.
        result: Result<Vec<VersionedSchema>, BrokerError>,
    },
}

/// The schema registry's state machine.
#[derive(Debug, Default)]
pub struct Registry {
    /// The topics with pending requests, by schema id.
    histories: BTreeMap<String, SchemaHistory>,
    pub(crate) calls: PendingCalls,
}

/// Storage calls in flight.
#[derive(Debug, Default)]
pub(crate) struct PendingCalls {
    next: CallId,
    /// The schema id of each call.
    owners: BTreeMap<CallId, String>,
    /// The schema id of each ledger being written.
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
        // There are never 2^31 calls in flight, so an id is free again when the counter wraps.
        self.next = (call_id + 1) & (CallId::MAX >> 1);
        if let Some(owner) = owner {
            self.owners.insert(call_id, owner.to_owned());
        }
        effects.push(Effect::Call(build(call_id)));
        call_id
    }
}

/// The context for handling one input.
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

    /// Deletes an unreferenced ledger and ignores the reply.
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

/// A topic's schema id: `tenant/namespace/url-encoded local name`, shared by all its partitions.
/// `base_topic` is the topic's persistent name without a partition suffix.
#[must_use]
pub fn schema_id(base_topic: &TopicName) -> String {
    format!(
        "{}/{}",
        base_topic.namespace(),
        url_encode(base_topic.local())
    )
}

impl Registry {
    /// Creates an idle registry.
    #[must_use]
    pub fn new() -> Registry {
        Registry::default()
    }

    /// Whether no request is pending.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.histories.is_empty()
    }

    /// Whether the registry is writing this ledger and should receive its append reply.
    #[must_use]
    pub fn is_writing(&self, ledger: i64) -> bool {
        self.calls.writers.contains_key(&ledger)
    }

    /// Handles a session's schema request.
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

    /// Handles a storage reply.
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
