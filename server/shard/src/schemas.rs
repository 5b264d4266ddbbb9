//! The registry of schemas beside the topics of a shard: its letters, and its share of the two stores.
//!
//! Its calls carry the tickets of a log that is never opened: [`REGISTRY`] in the upper half.

use crate::errands::post;
use crate::{Shard, ShardOutputs, Work};
use hulse_events::{SchemaAsk, SessionLetter, ToSession};
use hulse_ledger_store::LedgerReply;
use hulse_managed_ledger::Tag;
use hulse_metadata_store::MetadataReply;
use hulse_model::{Now, RequestId, SessionId, TopicName};
use hulse_schema_registry::Effect;
use hulse_topic_log::translate;

/// Asks for this shard itself.
const NOBODY: SessionId = SessionId(u64::MAX);

/// Higher than any log's ([`hulse_topic_log::NUMBER_MAX`]).
const REGISTRY: u64 = 0x7FFF_FFFF;
const _: () = assert!(REGISTRY > hulse_topic_log::NUMBER_MAX as u64);

impl Shard {
    pub(crate) fn schema_asked(
        &mut self,
        now: Now,
        home: &TopicName,
        session: SessionId,
        request_id: RequestId,
        ask: SchemaAsk,
        outputs: &mut ShardOutputs,
    ) {
        let mut effects = Vec::new();
        self.schemas
            .asked(now, home, session, request_id, ask, &mut effects);
        self.sort_schema_effects(effects, outputs);
    }

    /// A topic is deleted: its schemas go with it. Partitions share theirs, which go with the partitioned topic.
    pub(crate) fn forget_schemas(
        &mut self,
        now: Now,
        topic: TopicName,
        outputs: &mut ShardOutputs,
    ) {
        if topic.partition().is_none() {
            let last = self.schemas_going.last_key_value();
            let number = last.map_or(0, |(last, _)| last + 1);
            self.schemas_going.insert(number, topic.clone());
            let ask = SchemaAsk::Delete { forget: true };
            self.schema_asked(now, &topic, NOBODY, number, ask, outputs);
        }
    }

    /// Whether a reply of the ledger store is for the registry.
    pub(crate) fn is_of_schemas(&self, reply: &LedgerReply) -> bool {
        match (translate::ledger_ticket(reply), reply) {
            (Some(ticket), _) => ticket >> 32 == REGISTRY,
            (None, LedgerReply::Appended { ledger, .. }) => self.schemas.writes(*ledger),
            (None, _) => false,
        }
    }

    pub(crate) fn schema_ledger_answered(
        &mut self,
        now: Now,
        reply: LedgerReply,
        outputs: &mut ShardOutputs,
    ) {
        let tag = translate::ledger_ticket(&reply).unwrap_or(0) as Tag;
        let answer = translate::ledger_answer(reply, tag);
        let mut effects = Vec::new();
        self.schemas.answered(now, answer, &mut effects);
        self.sort_schema_effects(effects, outputs);
    }

    /// Takes a reply of the metadata store, if it is for the registry; gives it back if not.
    pub(crate) fn schema_metadata_answered(
        &mut self,
        now: Now,
        reply: MetadataReply,
        outputs: &mut ShardOutputs,
    ) -> Option<MetadataReply> {
        let ticket = translate::metadata_ticket(&reply).filter(|ticket| ticket >> 32 == REGISTRY);
        let Some(ticket) = ticket else {
            return Some(reply);
        };
        if let Some(answer) = translate::metadata_answer(reply, ticket as Tag) {
            let mut effects = Vec::new();
            self.schemas.answered(now, answer, &mut effects);
            self.sort_schema_effects(effects, outputs);
        }
        None
    }

    fn sort_schema_effects(&mut self, effects: Vec<Effect>, outputs: &mut ShardOutputs) {
        for effect in effects {
            match effect {
                Effect::Call(call) => {
                    match translate::request(call, |tag| REGISTRY << 32 | u64::from(tag)) {
                        hulse_topic_log::Effect::Ledger(request) => {
                            self.work.push_back(Work::Ledger(request))
                        }
                        hulse_topic_log::Effect::Metadata(request) => {
                            outputs.metadata.push(request)
                        }
                        hulse_topic_log::Effect::Reply(..) | hulse_topic_log::Effect::WakeAt(_) => {
                        }
                    }
                }
                Effect::Answer {
                    session: NOBODY,
                    request_id,
                    result,
                } => {
                    let topic = self.schemas_going.remove(&request_id);
                    if let (Some(topic), Err(refusal)) = (topic, result) {
                        let text =
                            format!("its schemas are not deleted with it: {}", refusal.message);
                        outputs.reports.push((topic, text));
                    }
                }
                Effect::Answer {
                    session,
                    request_id,
                    result,
                } => {
                    let letter = SessionLetter::Schema { request_id, result };
                    post(
                        self.place,
                        ToSession { session, letter },
                        &mut self.work,
                        outputs,
                    );
                }
                Effect::AnswerAll {
                    session,
                    request_id,
                    result,
                } => {
                    let letter = SessionLetter::Schemas { request_id, result };
                    post(
                        self.place,
                        ToSession { session, letter },
                        &mut self.work,
                        outputs,
                    );
                }
            }
        }
    }
}
