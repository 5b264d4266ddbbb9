//! Connects the shard's schema registry to sessions, the ledger store and the metadata store.
//!
//! Its storage requests have [`REGISTRY_LOG_NUMBER`] in the upper 32 bits of their op id.

use crate::dead_letters::route_event;
use crate::leases::under_lease;
use crate::{Shard, ShardOutputs};
use hulse_events::{SchemaRequest, SessionEvent, ToSession};
use hulse_model::ledger::LedgerReply;
use hulse_model::metadata::{MetadataReply, MetadataRequest};
use hulse_model::{Now, RequestId, SessionId, TopicName, paths};
use hulse_schema_registry::{Effect, schema_id};

/// The session id of the shard's own requests.
const INTERNAL_SESSION: SessionId = SessionId(u64::MAX);

/// Above any real log's number ([`hulse_topic_log::LOG_NUMBER_MAX`]).
pub(crate) const REGISTRY_LOG_NUMBER: u64 = 0x7FFF_FFFF;
const _: () = assert!(REGISTRY_LOG_NUMBER > hulse_topic_log::LOG_NUMBER_MAX as u64);

/// The deletion of a deleted topic's schemas.
#[derive(Debug)]
pub(crate) struct SchemaDeletion {
    pub(crate) topic: TopicName,
    /// The lease that the topic was deleted under. Once that has ended, the topic may have been
    /// created again with new schemas.
    lease: Option<String>,
}

impl Shard {
    pub(crate) fn handle_schema_request(
        &mut self,
        now: Now,
        owner: &TopicName,
        session: SessionId,
        request_id: RequestId,
        request: SchemaRequest,
        outputs: &mut ShardOutputs,
    ) {
        let mut effects = Vec::new();
        self.schemas
            .handle_request(now, owner, session, request_id, request, &mut effects);
        self.route_schema_effects(effects, outputs);
    }

    /// Deletes a deleted topic's schemas. Partitions share theirs, which are deleted with the
    /// partitioned topic.
    pub(crate) fn delete_schemas(
        &mut self,
        now: Now,
        topic: TopicName,
        outputs: &mut ShardOutputs,
    ) {
        if topic.partition().is_none() {
            let last = self.schema_deletions.last_key_value();
            let number = last.map_or(0, |(last, _)| last + 1);
            let deletion = SchemaDeletion {
                topic: topic.clone(),
                lease: self.leases.of(&topic).map(|lease| lease.path.clone()),
            };
            self.schema_deletions.insert(number, deletion);
            let request = SchemaRequest::Delete { force: true };
            self.handle_schema_request(now, &topic, INTERNAL_SESSION, number, request, outputs);
        }
    }

    /// Whether a reply of the ledger store is for the registry.
    pub(crate) fn is_schema_reply(&self, reply: &LedgerReply) -> bool {
        match (reply.op_id(), reply) {
            (Some(op_id), _) => op_id >> 32 == REGISTRY_LOG_NUMBER,
            (None, LedgerReply::Appended { ledger, .. }) => self.schemas.is_writing(*ledger),
            (None, _) => false,
        }
    }

    pub(crate) fn handle_schema_ledger_reply(
        &mut self,
        now: Now,
        reply: LedgerReply,
        outputs: &mut ShardOutputs,
    ) {
        let mut effects = Vec::new();
        self.schemas.handle_ledger_reply(now, reply, &mut effects);
        self.route_schema_effects(effects, outputs);
    }

    /// Consumes a metadata reply if it is for the registry, and returns it otherwise.
    pub(crate) fn handle_schema_metadata_reply(
        &mut self,
        now: Now,
        reply: MetadataReply,
        outputs: &mut ShardOutputs,
    ) -> Option<MetadataReply> {
        if reply
            .op_id()
            .is_none_or(|op_id| op_id >> 32 != REGISTRY_LOG_NUMBER)
        {
            return Some(reply);
        }
        let mut effects = Vec::new();
        self.schemas.handle_metadata_reply(now, reply, &mut effects);
        self.route_schema_effects(effects, outputs);
        None
    }

    fn fence_schema_deletion(&self, request: MetadataRequest) -> MetadataRequest {
        let MetadataRequest::Delete { path, .. } = &request else {
            return request;
        };
        let mut deletions = self.schema_deletions.values();
        let deletion = deletions.find(|one| paths::schema(&schema_id(&one.topic)) == *path);
        match deletion.and_then(|deletion| deletion.lease.as_ref()) {
            Some(lease) => under_lease(lease, request),
            None => request,
        }
    }

    fn route_schema_effects(&mut self, effects: Vec<Effect>, outputs: &mut ShardOutputs) {
        for effect in effects {
            match effect {
                Effect::Ledger(request) => outputs.ledger.push(request),
                Effect::Metadata(request) => {
                    outputs.metadata.push(self.fence_schema_deletion(request))
                }
                Effect::Respond {
                    session: INTERNAL_SESSION,
                    request_id,
                    result,
                } => {
                    let deletion = self.schema_deletions.remove(&request_id);
                    if let (Some(SchemaDeletion { topic, .. }), Err(error)) = (deletion, result) {
                        let text = format!(
                            "failed to delete the schemas of the deleted topic: {}",
                            error.message
                        );
                        outputs.reports.push((topic, text));
                    }
                }
                Effect::Respond {
                    session,
                    request_id,
                    result,
                } => {
                    let event = SessionEvent::Schema { request_id, result };
                    route_event(
                        self.shard_index,
                        ToSession { session, event },
                        &mut self.work,
                        outputs,
                    );
                }
                Effect::RespondAll {
                    session,
                    request_id,
                    result,
                } => {
                    let event = SessionEvent::Schemas { request_id, result };
                    route_event(
                        self.shard_index,
                        ToSession { session, event },
                        &mut self.work,
                        outputs,
                    );
                }
            }
        }
    }
}
