//! The schema registry of one shard: routes requests and storage replies to each topic's schema
//! history.
//!
//! Nothing is cached. Schemas are read on request, and requests for the same topic that arrive
//! meanwhile are served from the same read, in arrival order. On shared stores they cause another
//! read of the locator, because another broker may have changed it before they arrived.

use crate::evolution::Progress;
use crate::history::{PendingRequest, SchemaHistory};
use crate::metrics::{Metrics, NamespaceMetrics};
use hulse_events::{BrokerError, ErrorCode, SchemaRequest, VersionedSchema};
use hulse_model::ledger::{LedgerReply, LedgerRequest};
use hulse_model::metadata::{Expect, MetadataReply, MetadataRequest};
use hulse_model::name::url_encode;
use hulse_model::{NamespaceName, Now, OpId, RequestId, SessionId, TopicName};
use std::collections::BTreeMap;

/// An action for the registry's driver to perform.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Send a request to the ledger store.
    Ledger(LedgerRequest),
    /// Send a request to the metadata store.
    Metadata(MetadataRequest),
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
    has_shared_stores: bool,
    metrics: Metrics,
}

/// Storage calls in flight.
#[derive(Debug, Default)]
pub(crate) struct PendingCalls {
    next: OpId,
    /// The schema id of each call.
    owners: BTreeMap<OpId, String>,
    /// The schema id of each ledger being written.
    writers: BTreeMap<i64, String>,
}

/// The bits of an op id that count the registry's calls. The driver chooses the others.
const COUNTER_MASK: OpId = (1 << 31) - 1;

impl PendingCalls {
    fn next_op_id(&mut self) -> OpId {
        let op_id = self.next;
        // There are never 2^31 calls in flight, so an id is free again when the counter wraps.
        self.next = (op_id & !COUNTER_MASK) | ((op_id + 1) & COUNTER_MASK);
        op_id
    }

    fn begin(&mut self, owner: &str) -> OpId {
        let op_id = self.next_op_id();
        self.owners.insert(op_id, owner.to_owned());
        op_id
    }
}

/// The context for handling one input.
pub(crate) struct Context<'a> {
    pub now: Now,
    pub has_shared_stores: bool,
    pub calls: &'a mut PendingCalls,
    pub effects: &'a mut Vec<Effect>,
    metrics: &'a mut Metrics,
}

impl Context<'_> {
    pub fn call_ledger(&mut self, owner: &str, build: impl FnOnce(OpId) -> LedgerRequest) {
        self.effects
            .push(Effect::Ledger(build(self.calls.begin(owner))));
    }

    pub fn call_metadata(&mut self, owner: &str, build: impl FnOnce(OpId) -> MetadataRequest) {
        self.effects
            .push(Effect::Metadata(build(self.calls.begin(owner))));
    }

    pub fn append(&mut self, owner: &str, ledger: i64, body: bytes::Bytes) {
        self.calls.writers.insert(ledger, owner.to_owned());
        self.effects.push(Effect::Ledger(LedgerRequest::Append {
            ledger,
            entry: 0,
            last_confirmed: -1,
            length: body.len() as u64,
            body,
        }));
    }

    /// Deletes an unreferenced ledger and ignores the reply.
    pub fn delete_in_background(&mut self, ledger: i64) {
        let op_id = self.calls.next_op_id();
        self.effects
            .push(Effect::Ledger(LedgerRequest::Delete { op_id, ledger }));
    }

    /// Deletes a key and ignores the reply.
    pub fn delete_key_in_background(&mut self, path: String) {
        let (op_id, expect) = (self.calls.next_op_id(), Expect::Anything);
        self.effects.push(Effect::Metadata(MetadataRequest::Delete {
            op_id,
            path,
            expect,
        }));
    }

    pub fn count_verdict(&mut self, namespace: &NamespaceName, is_compatible: bool) {
        let metrics = self.metrics.of(namespace, self.now.instant);
        metrics.compatible += u64::from(is_compatible);
        metrics.incompatible += u64::from(!is_compatible);
    }

    fn count_response(&mut self, pending: &PendingRequest, error: Option<&BrokerError>) {
        let metrics = self.metrics.of(&pending.namespace, self.now.instant);
        let operation = match pending.request {
            SchemaRequest::Delete { .. } | SchemaRequest::Purge { .. } => &mut metrics.delete,
            _ if pending.is_write => &mut metrics.put,
            _ => &mut metrics.get,
        };
        match error {
            Some(error) if error.code != ErrorCode::IncompatibleSchema => operation.failed += 1,
            _ => operation.record(pending.arrived, self.now.instant),
        }
    }

    pub fn respond(
        &mut self,
        pending: &PendingRequest,
        result: Result<Option<VersionedSchema>, BrokerError>,
    ) {
        self.count_response(pending, result.as_ref().err());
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
        self.count_response(pending, None);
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
    /// Creates an idle registry. The op ids of its store requests count up from `first_op_id` in the
    /// lowest 31 bits, so the driver can route replies by the other bits.
    #[must_use]
    pub fn new(first_op_id: OpId) -> Registry {
        let mut registry = Registry::default();
        registry.calls.next = first_op_id;
        registry
    }

    /// Sets whether other brokers write to the same stores.
    #[must_use]
    pub fn with_shared_stores(self, has_shared_stores: bool) -> Registry {
        Registry {
            has_shared_stores,
            ..self
        }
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

    /// The metrics of the namespaces that had requests recently.
    pub fn metrics(&mut self, now: Now) -> Vec<(NamespaceName, NamespaceMetrics)> {
        self.metrics.snapshot(now.instant)
    }

    /// Handles a session's schema request. Without a strategy, `FULL` applies.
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
            needs_new_read: self.has_shared_stores,
            namespace: base_topic.namespace().clone(),
            arrived: now.instant,
            is_write: false,
            progress: Progress::default(),
        };
        let ctx = &mut Context {
            now,
            has_shared_stores: self.has_shared_stores,
            calls: &mut self.calls,
            metrics: &mut self.metrics,
            effects,
        };
        // What follows for a consumer depends on the topic.
        if let SchemaRequest::Check {
            schema, purpose, ..
        } = &pending.request
            && !matches!(purpose, hulse_events::SchemaPurpose::Consume { .. })
            && let Err(error) = crate::validate(schema)
        {
            let error = BrokerError::new(ErrorCode::IncompatibleSchema, error.to_string());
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

    /// Handles a reply of the ledger store.
    pub fn handle_ledger_reply(&mut self, now: Now, reply: LedgerReply, effects: &mut Vec<Effect>) {
        let owner = match &reply {
            LedgerReply::Appended { ledger, .. } => self.calls.writers.remove(ledger),
            reply => reply.op_id().and_then(|id| self.calls.owners.remove(&id)),
        };
        self.drive(now, owner, effects, |history, ctx| {
            history.handle_ledger_reply(reply, ctx)
        });
    }

    /// Handles a reply of the metadata store.
    pub fn handle_metadata_reply(
        &mut self,
        now: Now,
        reply: MetadataReply,
        effects: &mut Vec<Effect>,
    ) {
        let owner = reply.op_id().and_then(|id| self.calls.owners.remove(&id));
        self.drive(now, owner, effects, |history, ctx| {
            history.handle_metadata_reply(reply, ctx)
        });
    }

    fn drive(
        &mut self,
        now: Now,
        owner: Option<String>,
        effects: &mut Vec<Effect>,
        input: impl FnOnce(&mut SchemaHistory, &mut Context<'_>),
    ) {
        let Some(id) = owner else { return };
        let Some(history) = self.histories.get_mut(&id) else {
            return;
        };
        let ctx = &mut Context {
            now,
            has_shared_stores: self.has_shared_stores,
            calls: &mut self.calls,
            metrics: &mut self.metrics,
            effects,
        };
        input(history, ctx);
        if history.is_done() {
            self.histories.remove(&id);
        }
    }
}

#[cfg(test)]
mod tests;
