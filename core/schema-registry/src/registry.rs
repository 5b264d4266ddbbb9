//! The schema registry of one shard: routes requests and storage replies to each topic's schema
//! history.
//!
//! Nothing is cached. Schemas are read on request, and requests for the same topic that arrive
//! meanwhile are served from the same read, in arrival order. On shared stores they cause another
//! read of the locator, because another broker may have changed it before they arrived.

use crate::evolution::Progress;
use crate::history::{self, PendingRequest};
use crate::metrics::{Metrics, NamespaceMetrics};
use crate::stores::{Mailbox, Reply};
use hulse_events::{BrokerError, ErrorCode, SchemaRequest, VersionedSchema};
use hulse_model::ledger::{LedgerError, LedgerReply, LedgerRequest};
use hulse_model::metadata::{Expect, MetadataReply, MetadataRequest};
use hulse_model::name::url_encode;
use hulse_model::{NamespaceName, Now, OpId, RequestId, SessionId, TopicName};
use hulse_procedure::Procedure;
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
    histories: BTreeMap<String, Procedure<Mailbox, ()>>,
    calls: PendingCalls,
    has_shared_stores: bool,
    metrics: Metrics,
}

/// Storage calls in flight.
#[derive(Debug, Default)]
struct PendingCalls {
    next: OpId,
    /// The schema id of each call.
    owners: BTreeMap<OpId, String>,
    /// The schema id of each ledger being written.
    writers: BTreeMap<i64, String>,
    /// The schema id and the ledger of each deletion in the background.
    deletions: BTreeMap<OpId, (String, i64)>,
    /// By schema id, the ledgers that failed calls have left, as on a full disk. The next change of that id's
    /// locator deletes those that it does not list.
    leftovers: BTreeMap<String, Vec<i64>>,
}

/// The leftovers of further schema ids are forgotten. They only take up space.
const IDS_WITH_LEFTOVERS_MAX: usize = 10_000;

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

    fn add_leftover(&mut self, owner: &str, ledger: i64) {
        if self.leftovers.len() < IDS_WITH_LEFTOVERS_MAX {
            let ledgers = self.leftovers.entry(owner.to_owned()).or_default();
            ledgers.push(ledger);
        }
    }
}

/// The context for handling one input.
pub(crate) struct Context {
    pub now: Now,
    pub has_shared_stores: bool,
    calls: PendingCalls,
    effects: Vec<Effect>,
    metrics: Metrics,
}

impl Context {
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

    /// Keeps a ledger for [`Context::take_leftovers`].
    pub fn add_leftover(&mut self, owner: &str, ledger: i64) {
        self.calls.add_leftover(owner, ledger);
    }

    pub fn take_leftovers(&mut self, owner: &str) -> Vec<i64> {
        self.calls.leftovers.remove(owner).unwrap_or_default()
    }

    /// Deletes an unreferenced ledger. If that fails, it becomes a leftover.
    pub fn delete_in_background(&mut self, owner: &str, ledger: i64) {
        let op_id = self.calls.next_op_id();
        (self.calls.deletions).insert(op_id, (owner.to_owned(), ledger));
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
        // What follows for a consumer depends on the topic.
        if let SchemaRequest::Check {
            schema, purpose, ..
        } = &pending.request
            && !matches!(purpose, hulse_events::SchemaPurpose::Consume { .. })
            && let Err(error) = crate::validate(schema)
        {
            let error = BrokerError::new(ErrorCode::IncompatibleSchema, error.to_string());
            let mut context = self.lend_context(now);
            context.respond(&pending, Err(error));
            return self.take_back(context, effects);
        }
        if let Some(history) = self.histories.get(&id) {
            return history.state().requests.push(pending);
        }
        let history = Procedure::new(Mailbox::default(), |mailbox| {
            history::serve(id.clone(), mailbox)
        });
        history.state().requests.push(pending);
        self.run(now, id, history, effects);
    }

    /// Handles a reply of the ledger store.
    pub fn handle_ledger_reply(&mut self, now: Now, reply: LedgerReply, effects: &mut Vec<Effect>) {
        if let LedgerReply::Deleted { op_id, result, .. } = &reply
            && let Some((owner, ledger)) = self.calls.deletions.remove(op_id)
        {
            if !matches!(result, Ok(()) | Err(LedgerError::NoSuchLedger(_))) {
                self.calls.add_leftover(&owner, ledger);
            }
            return;
        }
        let owner = match &reply {
            LedgerReply::Appended { ledger, .. } => self.calls.writers.remove(ledger),
            reply => reply.op_id().and_then(|id| self.calls.owners.remove(&id)),
        };
        self.resume(now, owner, Reply::Ledger(reply), effects);
    }

    /// Handles a reply of the metadata store.
    pub fn handle_metadata_reply(
        &mut self,
        now: Now,
        reply: MetadataReply,
        effects: &mut Vec<Effect>,
    ) {
        let owner = reply.op_id().and_then(|id| self.calls.owners.remove(&id));
        self.resume(now, owner, Reply::Metadata(reply), effects);
    }

    fn resume(&mut self, now: Now, owner: Option<String>, reply: Reply, effects: &mut Vec<Effect>) {
        if let Some((id, history)) = owner.and_then(|id| self.histories.remove_entry(&id)) {
            history.state().reply = Some(reply);
            self.run(now, id, history, effects);
        }
    }

    /// Runs a history up to its next call, and keeps it unless it has ended.
    fn run(
        &mut self,
        now: Now,
        id: String,
        mut history: Procedure<Mailbox, ()>,
        effects: &mut Vec<Effect>,
    ) {
        history.state().context = Some(self.lend_context(now));
        let has_ended = history.poll().is_ready();
        if let Some(context) = history.state().context.take() {
            self.take_back(context, effects);
        }
        if !has_ended {
            self.histories.insert(id, history);
        }
    }

    /// Moves the calls and metrics into a context, because a procedure cannot borrow them.
    fn lend_context(&mut self, now: Now) -> Context {
        Context {
            now,
            has_shared_stores: self.has_shared_stores,
            calls: std::mem::take(&mut self.calls),
            effects: Vec::new(),
            metrics: std::mem::take(&mut self.metrics),
        }
    }

    fn take_back(&mut self, context: Context, effects: &mut Vec<Effect>) {
        self.calls = context.calls;
        self.metrics = context.metrics;
        effects.extend(context.effects);
    }
}

#[cfg(test)]
mod tests;
