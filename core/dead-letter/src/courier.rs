//! The courier of a shard. To topics it is a session that has a producer for each entry that it carries.
//!
//! ```text
//!   Finding ─▶ Joining ─▶ (ReadingSchema ─▶ BringingSchema) ─▶ Publishing ─▶ Forwarded
//!      any refusal, any loss of the producer on the way ─────────────────▶ Forwarded with an error
//! ```

use crate::copies::{Copy, Sender, bytes_apart, copies, metadata_of};
use crate::errand::{Errand, Stage};
use crate::session_of;
use bytes::Bytes;
use hulse_events::{
    AddProducer, Forward, Forwarded, NotForwarded, Publish, Refusal, RefusalCode, SchemaAsk,
    SchemaFound, SessionLetter, StoredEntry, ToTopic, TopicLetter, schema_home,
};
use hulse_model::hash::java_string_hash;
use hulse_model::{Now, RequestId, ShardId, TopicName};
use hulse_pulsar_wire::proto::MessageMetadata;
use std::collections::BTreeMap;

/// Errands at a time. Who comes with more is told to try again.
const ERRANDS_MAX: usize = 1000;

/// What they may take together, bytes.
pub const BYTES_MAX: usize = 64 * 1024 * 1024;

/// What a courier is told.
#[derive(Debug)]
pub enum CourierInput {
    /// A topic of its shard gives something up.
    Forward(TopicName, Forward),
    /// A topic of its shard is about to close: what was not sent yet stays there.
    Recall(TopicName),
    /// A topic, or a registry of schemas, wrote to it.
    LetterCame(SessionLetter),
}

/// What a courier says.
#[derive(Debug)]
pub enum CourierEffect {
    /// Hand this to the topic's shard.
    Letter(ToTopic),
    /// Tell the topic that gave something up.
    Answer(TopicName, Forwarded),
}

/// All errands of a shard.
#[derive(Debug)]
pub struct Courier {
    shard: ShardId,
    /// By the id of their producers, which is that of their requests, too.
    errands: BTreeMap<RequestId, Errand>,
    bytes: usize,
    last_id: RequestId,
}

impl Courier {
    /// Of this shard.
    #[must_use]
    pub fn new(shard: ShardId) -> Courier {
        Courier {
            shard,
            errands: BTreeMap::new(),
            bytes: 0,
            last_id: 0,
        }
    }

    /// Errands under way, and the bytes they carry. To be asked when nothing is under way; then there are none.
    #[must_use]
    pub fn left_over(&self) -> usize {
        self.errands.len() + self.bytes
    }

    /// Takes one input; what follows is added to `effects`, in order.
    pub fn handle(&mut self, now: Now, input: CourierInput, effects: &mut Vec<CourierEffect>) {
        match input {
            CourierInput::Forward(from, forward) => self.begin(now, from, forward, effects),
            CourierInput::Recall(from) => self.carry_back(&from, effects),
            CourierInput::LetterCame(letter) => self.letter_came(now, letter, effects),
        }
    }

    fn begin(
        &mut self,
        now: Now,
        from: TopicName,
        mut forward: Forward,
        effects: &mut Vec<CourierEffect>,
    ) {
        let bytes = weight(&forward, &from);
        let is_full = self.bytes + bytes > BYTES_MAX && !self.errands.is_empty();
        if self.errands.len() >= ERRANDS_MAX || is_full {
            let answer = Forwarded {
                ticket: forward.ticket,
                result: Err(NotForwarded::Busy),
            };
            return effects.push(CourierEffect::Answer(from, answer));
        }
        // An entry may share its memory with everything that was read with it.
        forward.entry.body = Bytes::copy_from_slice(&forward.entry.body);
        self.last_id += 1;
        let id = self.last_id;
        let errand = Errand {
            name: format!("{from}-{}-{}-{id}-DLQ", forward.subscription, now.wall.0),
            to: forward.target.clone(),
            from,
            forward,
            first_sequence_id: 0,
            stage: Stage::Finding,
            bytes,
        };
        let letter = TopicLetter::FindTopic {
            request_id: id,
            may_create: true,
        };
        effects.push(self.letter(&errand.to, letter));
        self.bytes += bytes;
        self.errands.insert(id, errand);
    }

    fn letter_came(&mut self, now: Now, letter: SessionLetter, effects: &mut Vec<CourierEffect>) {
        match letter {
            SessionLetter::TopicFound {
                request_id,
                partitions,
            } => self.found(request_id, partitions, effects),
            SessionLetter::TopicToBeMade {
                request_id,
                partitions,
            } => {
                let text = format!(
                    "it does not exist, and its namespace wants it to have {partitions} partitions: create it"
                );
                self.end(request_id, Err(text), effects);
            }
            SessionLetter::ProducerReady {
                request_id,
                last_sequence_id,
                ready: true,
                ..
            } => self.joined(now, request_id, last_sequence_id, effects),
            SessionLetter::Schema { request_id, result } => {
                self.schema_came(now, request_id, result, effects);
            }
            SessionLetter::Stored { producer_id, .. } => self.stored(producer_id, effects),
            SessionLetter::TopicRefused {
                request_id: id,
                refusal,
            }
            | SessionLetter::ProducerRefused {
                request_id: id,
                refusal,
                ..
            }
            | SessionLetter::NotStored {
                producer_id: id,
                refusal,
                ..
            } => self.end(id, Err(refusal.message), effects),
            SessionLetter::Dropped { producer_id }
            | SessionLetter::CloseProducer { producer_id }
            | SessionLetter::UnloadedProducer { producer_id } => {
                let text = "it was closed before the message was stored".to_owned();
                self.end(producer_id, Err(text), effects);
            }
            SessionLetter::AreYouThere { topic, token } => {
                effects.push(self.letter(&topic, TopicLetter::StillHere { token }));
            }
            // Farewells, and what only those hear who ask for it.
            _ => {}
        }
    }

    /// Of several partitions each gets its share; what belongs together stays together.
    fn found(&mut self, id: RequestId, partitions: u32, effects: &mut Vec<CourierEffect>) {
        let Some(errand) = self.errands.get_mut(&id) else {
            return;
        };
        if partitions > 0 {
            let partition = share_of(&errand.forward.entry) % partitions;
            match errand.to.partition_name(partition) {
                Ok(to) => errand.to = to,
                Err(error) => return self.end(id, Err(error.to_string()), effects),
            }
        }
        errand.stage = Stage::Joining;
        let letter = TopicLetter::AddProducer(Box::new(AddProducer {
            name: Some(errand.name.clone()),
            user_provided_name: true,
            initial_subscription: errand.forward.initial_subscription.clone(),
            brings_dead_letters: true,
            client_version: "Hulse".to_owned(),
            address: "the broker itself".to_owned(),
            ..AddProducer::plain(id)
        }));
        let to = errand.to.clone();
        effects.push(self.letter(&to, letter));
    }

    fn joined(
        &mut self,
        now: Now,
        id: RequestId,
        last_sequence_id: i64,
        effects: &mut Vec<CourierEffect>,
    ) {
        let Some(errand) = self.errands.get_mut(&id) else {
            return;
        };
        errand.first_sequence_id = u64::try_from(last_sequence_id).map_or(0, |last| last + 1);
        let metadata = metadata_of(&errand.forward.entry.body);
        let version = metadata.and_then(|metadata| version_of(metadata.schema_version()));
        let home = schema_home(&errand.from).ok();
        let Some((version, home)) = version.zip(home) else {
            return self.publish(now, id, None, effects);
        };
        errand.stage = Stage::ReadingSchema;
        let version = Some(version);
        effects.push(self.ask(id, &home, SchemaAsk::Get { version }));
    }

    /// A version means something at one topic only: the target is told the schema, and says which version it is there. Where
    /// it has another schema already, the message goes without: consumers read it by their own.
    fn schema_came(
        &mut self,
        now: Now,
        id: RequestId,
        result: Result<Option<SchemaFound>, Refusal>,
        effects: &mut Vec<CourierEffect>,
    ) {
        let Some(errand) = self.errands.get_mut(&id) else {
            return;
        };
        let found = match result {
            Ok(found) => found,
            Err(refusal) if refusal.code == RefusalCode::IncompatibleSchema => None,
            Err(refusal) => return self.end(id, Err(refusal.message), effects),
        };
        match (errand.stage, found, schema_home(&errand.to)) {
            (Stage::ReadingSchema, Some(found), Ok(home)) => {
                errand.stage = Stage::BringingSchema;
                let ask = SchemaAsk::Put {
                    schema: found.schema,
                    may_register: true,
                };
                effects.push(self.ask(id, &home, ask));
            }
            (Stage::BringingSchema, found, _) => {
                let version =
                    found.map(|found| Bytes::copy_from_slice(&found.version.to_be_bytes()));
                self.publish(now, id, version, effects);
            }
            (Stage::ReadingSchema, ..) => self.publish(now, id, None, effects),
            _ => {}
        }
    }

    fn publish(
        &mut self,
        now: Now,
        id: RequestId,
        schema_version: Option<Bytes>,
        effects: &mut Vec<CourierEffect>,
    ) {
        let Some(errand) = self.errands.get_mut(&id) else {
            return;
        };
        let sender = Sender {
            from: &errand.from,
            name: &errand.name,
            first_sequence_id: errand.first_sequence_id,
            schema_version,
            now: now.wall,
        };
        let copies = copies(&errand.forward, &sender);
        if copies.is_empty() {
            return self.end(id, Ok(()), effects);
        }
        errand.stage = Stage::Publishing { left: copies.len() };
        let to = errand.to.clone();
        for Copy {
            sequence_id,
            messages,
            entry,
        } in copies
        {
            let letter = TopicLetter::Publish(Publish {
                producer_id: id,
                sequence_id,
                highest_sequence_id: None,
                messages,
                entry,
                // A dead letter waits for nothing any more.
                deliver_at_ms: None,
            });
            effects.push(self.letter(&to, letter));
        }
    }

    fn stored(&mut self, id: RequestId, effects: &mut Vec<CourierEffect>) {
        let Some(errand) = self.errands.get_mut(&id) else {
            return;
        };
        match &mut errand.stage {
            Stage::Publishing { left } if *left > 1 => *left -= 1,
            _ => self.end(id, Ok(()), effects),
        }
    }

    /// It has arrived, or will not. Whatever the target still says of it is not for anybody.
    fn end(&mut self, id: RequestId, result: Result<(), String>, effects: &mut Vec<CourierEffect>) {
        let Some(errand) = self.errands.get(&id) else {
            return;
        };
        let to = &errand.to;
        let result = result.map_err(|text| NotForwarded::Refused(format!("{to}: {text}")));
        self.answer(id, result, effects);
    }

    /// Only receipts are waited for now.
    fn carry_back(&mut self, from: &TopicName, effects: &mut Vec<CourierEffect>) {
        let is_meant = |errand: &Errand| errand.from == *from && !errand.stage.is_sent();
        let all = self.errands.iter().filter(|(_, errand)| is_meant(errand));
        let ids: Vec<RequestId> = all.map(|(id, _)| *id).collect();
        for id in ids {
            self.answer(id, Err(NotForwarded::Busy), effects);
        }
    }

    fn answer(
        &mut self,
        id: RequestId,
        result: Result<(), NotForwarded>,
        effects: &mut Vec<CourierEffect>,
    ) {
        let Some(errand) = self.errands.remove(&id) else {
            return;
        };
        self.bytes -= errand.bytes;
        if errand.stage.has_producer() {
            let letter = TopicLetter::CloseProducer {
                request_id: id,
                producer_id: id,
            };
            effects.push(self.letter(&errand.to, letter));
        }
        let answer = Forwarded {
            ticket: errand.forward.ticket,
            result,
        };
        effects.push(CourierEffect::Answer(errand.from, answer));
    }

    fn ask(&self, request_id: RequestId, home: &TopicName, ask: SchemaAsk) -> CourierEffect {
        self.letter(home, TopicLetter::Schema { request_id, ask })
    }

    fn letter(&self, to: &TopicName, letter: TopicLetter) -> CourierEffect {
        CourierEffect::Letter(ToTopic {
            topic: to.clone(),
            session: session_of(self.shard),
            letter,
        })
    }
}

/// A number by which an entry finds its partition: the chunks of a message the same, and messages of a key.
fn share_of(entry: &StoredEntry) -> u32 {
    let metadata = metadata_of(&entry.body);
    let of_many = |metadata: MessageMetadata| metadata.uuid.or(metadata.partition_key);
    match metadata.and_then(of_many) {
        Some(text) => java_string_hash(&text),
        None => entry.position.entry as u32,
    }
}

/// What an entry takes on its way, bytes: of a batch what is made of it, too.
fn weight(forward: &Forward, from: &TopicName) -> usize {
    let metadata = metadata_of(&forward.entry.body);
    let made = metadata.and_then(|metadata| bytes_apart(&metadata, forward, from));
    forward.entry.body.len() + made.unwrap_or(0)
}

/// The version of a schema as messages carry it; others have none that a registry here gave.
fn version_of(bytes: &[u8]) -> Option<i64> {
    bytes.try_into().ok().map(i64::from_be_bytes)
}
