//! Connects the shard's schema registry to sessions, the ledger store and the metadata store.
//!
//! Its storage requests have [`REGISTRY_LOG_NUMBER`] in the upper 32 bits of their op id.

use crate::dead_letters::route_event;
use crate::{Shard, ShardOutputs};
use hulse_events::{SchemaRequest, SessionEvent, ToSession};
use hulse_model::ledger::LedgerReply;
use hulse_model::metadata::MetadataReply;
use hulse_model::{Now, RequestId, SessionId, TopicName};
use hulse_schema_registry::Effect;

/// Above any real log's number ([`hulse_topic_log::LOG_NUMBER_MAX`]).
pub(crate) const REGISTRY_LOG_NUMBER: u64 = 0x7FFF_FFFF;
const _: () = assert!(REGISTRY_LOG_NUMBER > hulse_topic_log::LOG_NUMBER_MAX as u64);

impl Shard {
    pub(crate) fn handle_schema_request(
        &mut self,
        now: Now,
        owner: &TopicName,
        session: SessionId,
        request_id: RequestId,
        mut request: SchemaRequest,
        outputs: &mut ShardOutputs,
    ) {
        if let SchemaRequest::Check { strategy, .. } = &mut request {
            let settings = self.manager.settings_for(owner);
            *strategy = Some(match hulse_resources::is_system_topic(owner.local()) {
                true => settings.system_schema_strategy,
                false => strategy.unwrap_or(settings.schema_strategy),
            });
        }
        let mut effects = Vec::new();
        self.schemas
            .handle_request(now, owner, session, request_id, request, &mut effects);
        self.route_schema_effects(effects, outputs);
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

    fn route_schema_effects(&mut self, effects: Vec<Effect>, outputs: &mut ShardOutputs) {
        for effect in effects {
            match effect {
                Effect::Ledger(request) => outputs.ledger.push(request),
                Effect::Metadata(request) => outputs.metadata.push(request),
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
