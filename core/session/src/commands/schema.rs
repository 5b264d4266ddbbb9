//! GET_SCHEMA, GET_OR_CREATE_SCHEMA, and the schemas in PRODUCER and SUBSCRIBE. The schema
//! responses also carry errors.
//!
//! A request with a schema takes three steps: open or create the topic, get the version from the
//! registry, and only then add the producer or consumer.

use super::{pairs, parse_topic};
use crate::authorization::{Action, Resource};
use crate::commands::{producer, subscribe};
use crate::error_responses;
use crate::handles::HandleState;
use crate::interface::SessionEffect;
use crate::pending::{OpId, PendingRequest};
use crate::session::{Context, Session};
use bytes::Bytes;
use hulse_events::dead_letter::is_dead_letter_or_retry_topic;
use hulse_events::{
    AddConsumer, AddProducer, BrokerError, CompatibilityStrategy, ErrorCode, SchemaData,
    SchemaPurpose, SchemaRequest, TopicCommand, VersionedSchema, schema_owner,
};
use hulse_model::{Instant, TopicName};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{
    CommandGetOrCreateSchema, CommandGetOrCreateSchemaResponse, CommandGetSchema,
    CommandGetSchemaResponse, KeyValue, Schema,
};
use hulse_schema_registry::NONE;
use hulse_warnings::Code;

/// A request waiting for its schema version.
#[derive(Debug)]
pub(crate) enum SchemaCheck {
    /// A producer without a schema (`None`) is rejected if the topic has one.
    Producer(TopicName, Box<AddProducer>, Option<SchemaData>),
    Consumer(TopicName, Box<AddConsumer>, SchemaData),
    /// GET_OR_CREATE_SCHEMA, for raw bytes if `None`.
    Create(TopicName, Option<SchemaData>),
}

impl SchemaCheck {
    fn topic(&self) -> &TopicName {
        match self {
            SchemaCheck::Producer(topic, ..)
            | SchemaCheck::Consumer(topic, ..)
            | SchemaCheck::Create(topic, _) => topic,
        }
    }

    fn schema(&self) -> Option<&SchemaData> {
        match self {
            SchemaCheck::Producer(_, _, schema) | SchemaCheck::Create(_, schema) => schema.as_ref(),
            SchemaCheck::Consumer(_, _, schema) => Some(schema),
        }
    }

    /// Approximate memory use.
    pub fn bytes(&self) -> u64 {
        self.schema().map_or(0, SchemaData::bytes)
    }
}

/// Converts a command's schema.
pub(crate) fn from_wire(schema: Option<Schema>) -> Option<SchemaData> {
    let schema = schema?;
    Some(SchemaData {
        kind: schema.r#type.unwrap_or_default(),
        data: schema.schema_data.unwrap_or_default(),
        properties: pairs(schema.properties),
    })
}

/// Parks the request and opens its topic.
pub(crate) fn begin_check(
    session: &mut Session,
    ctx: &mut Context<'_>,
    op_id: OpId,
    check: SchemaCheck,
) {
    let may_create = match &check {
        SchemaCheck::Producer(..) => true,
        SchemaCheck::Consumer(_, add, _) => add.force_topic_creation,
        SchemaCheck::Create(..) => false,
    };
    let topic = check.topic().clone();
    session.backpressure.publish_bytes.increase(check.bytes());
    session.schema_checks.insert(op_id, check);
    session.send_to_topic(
        ctx,
        &topic,
        TopicCommand::Prepare {
            request_id: op_id,
            may_create,
        },
    );
}

/// Starts the check that a policy requires for a producer without a schema, unless the producer was
/// closed meanwhile.
pub(crate) fn on_check_required(
    session: &mut Session,
    ctx: &mut Context<'_>,
    add: Box<AddProducer>,
) {
    let op_id = add.request_id;
    let producer = session.producers.get(add.producer_id);
    let Some(producer) = producer.filter(|producer| producer.state == HandleState::Pending(op_id))
    else {
        return session.counters.events_dropped += 1;
    };
    let check = SchemaCheck::Producer(producer.topic.clone(), add, None);
    begin_check(session, ctx, op_id, check);
}

/// Queries the registry once the topic is open.
pub(crate) fn on_prepared(
    session: &mut Session,
    ctx: &mut Context<'_>,
    (op_id, at): (OpId, Option<Instant>),
    is_unused: Result<bool, BrokerError>,
    may_register: bool,
    is_enforced: bool,
    strategy: Option<CompatibilityStrategy>,
) {
    let Some(check) = session.schema_checks.get_mut(&op_id) else {
        return session.counters.events_dropped += 1;
    };
    match check {
        SchemaCheck::Producer(_, add, _) => add.prepared_at = at,
        SchemaCheck::Consumer(_, add, _) => add.prepared_at = at,
        SchemaCheck::Create(..) => {}
    }
    let is_enforced = is_enforced || session.settings.schema_validation_enforced;
    if matches!(check, SchemaCheck::Create(_, None)) && !is_enforced {
        return respond_to_get_or_create(session, ctx, op_id, is_unused.map(|_| None));
    }
    let schema_topic = schema_owner(check.topic());
    let request = is_unused.map(|is_unused| match check.schema() {
        None => SchemaRequest::Get { version: None },
        Some(schema) => SchemaRequest::Check {
            schema: schema.clone(),
            purpose: match check {
                SchemaCheck::Consumer(..) => SchemaPurpose::Consume {
                    is_unused,
                    may_register,
                },
                _ if may_register => SchemaPurpose::Register,
                _ => SchemaPurpose::Find,
            },
            strategy,
        },
    });
    match (request, schema_topic) {
        (Ok(request), Ok(schema_topic)) => session.send_to_topic(
            ctx,
            &schema_topic,
            TopicCommand::Schema {
                request_id: op_id,
                request,
            },
        ),
        (Err(rejection), _) => on_rejected(session, ctx, op_id, rejection),
        (_, Err(error)) => {
            let rejection = BrokerError::new(ErrorCode::InvalidTopicName, error.to_string());
            on_rejected(session, ctx, op_id, rejection);
        }
    }
}

pub(crate) fn on_registry_response(
    session: &mut Session,
    ctx: &mut Context<'_>,
    op_id: OpId,
    result: Result<Option<VersionedSchema>, BrokerError>,
) {
    let Some(check) = session.take_schema_check(op_id) else {
        return respond_to_get(session, ctx, op_id, result);
    };
    let result = match (check.schema(), result) {
        (None, Ok(Some(_))) => Err(incompatible(
            "Producers cannot connect or send message without a schema to topics with a schema \
             when SchemaValidationEnforced is enabled",
        )),
        (_, result) => result,
    };
    let version = match result {
        Ok(found) => found.map(|found| found.version),
        Err(error) => {
            warn_of_refused_dead_letter(session, ctx, &check, &error);
            return on_rejected(session, ctx, op_id, error);
        }
    };
    match check {
        SchemaCheck::Producer(topic, mut add, _) => {
            add.is_schema_checked = true;
            if let Some(producer) = session.producers.get_mut(add.producer_id) {
                producer.schema_version = version;
            }
            session.send_to_topic(ctx, &topic, TopicCommand::AddProducer(add));
        }
        SchemaCheck::Consumer(topic, add, _) => {
            session.send_to_topic(ctx, &topic, TopicCommand::AddConsumer(add))
        }
        SchemaCheck::Create(..) => respond_to_get_or_create(session, ctx, op_id, Ok(version)),
    }
}

/// A library only logs that it cannot move a message, and tries again for ever.
fn warn_of_refused_dead_letter(
    session: &Session,
    ctx: &mut Context<'_>,
    check: &SchemaCheck,
    error: &BrokerError,
) {
    if error.code == ErrorCode::IncompatibleSchema
        && check.schema().is_some()
        && !matches!(check, SchemaCheck::Consumer(..))
        && is_dead_letter_or_retry_topic(check.topic())
    {
        let warning = Box::new(session.peer.warning(Code::DeadLetterSchema));
        let effect = SessionEffect::Warn(check.topic().clone(), warning);
        ctx.effects.push(effect);
    }
}

fn on_rejected(session: &mut Session, ctx: &mut Context<'_>, op_id: OpId, error: BrokerError) {
    match session.pending.get(op_id) {
        Some(PendingRequest::Producer { .. }) => producer::on_rejected(session, ctx, op_id, error),
        Some(PendingRequest::Consumer { .. }) => subscribe::on_rejected(session, ctx, op_id, error),
        _ => respond_to_get_or_create(session, ctx, op_id, Err(error)),
    }
}

fn incompatible(text: &str) -> BrokerError {
    BrokerError::new(ErrorCode::IncompatibleSchema, text)
}

/// Encodes a version for the wire; empty for `None`.
pub(crate) fn version_bytes(version: Option<i64>) -> Bytes {
    version.map_or(Bytes::new(), |version| {
        Bytes::copy_from_slice(&version.to_be_bytes())
    })
}

/// GET_SCHEMA.
pub(crate) fn handle_get(session: &mut Session, ctx: &mut Context<'_>, command: CommandGetSchema) {
    let parsed = parse_topic(command.topic()).and_then(|topic| {
        session.authorize(Action::ReadSchema, Resource::Topic(&topic))?;
        let version = command
            .schema_version
            .as_ref()
            .map(version_of)
            .transpose()?;
        let schema_topic = schema_owner(&topic)
            .map_err(|error| BrokerError::new(ErrorCode::InvalidTopicName, error.to_string()))?;
        Ok((schema_topic, version))
    });
    let (schema_topic, version) = match parsed {
        Ok(parsed) => parsed,
        Err(error) => {
            let response = error_responses::for_command(&Cmd::GetSchema(command), error);
            return session.reject(ctx, response);
        }
    };
    let op_id = session.add_pending(PendingRequest::Schema {
        request_id: command.request_id(),
        topic: command.topic().to_owned(),
        schema_topic: schema_topic.clone(),
    });
    session.send_to_topic(
        ctx,
        &schema_topic,
        TopicCommand::Schema {
            request_id: op_id,
            request: SchemaRequest::Get { version },
        },
    );
}

fn version_of(bytes: &Bytes) -> Result<i64, BrokerError> {
    if bytes.is_empty() {
        return Err(incompatible("Empty schema version"));
    }
    let first = bytes.first_chunk::<8>();
    first
        .map(|first| i64::from_be_bytes(*first))
        .ok_or_else(|| {
            let text = format!("The schema version has {} bytes, not 8", bytes.len());
            incompatible(&text)
        })
}

fn respond_to_get(
    session: &mut Session,
    ctx: &mut Context<'_>,
    op_id: OpId,
    result: Result<Option<VersionedSchema>, BrokerError>,
) {
    let Some(PendingRequest::Schema {
        request_id,
        topic,
        schema_topic,
    }) = session.take_pending(op_id)
    else {
        return;
    };
    let mut response = CommandGetSchemaResponse {
        request_id: Some(request_id),
        ..Default::default()
    };
    // `Expectation:` the Java client interprets TopicNotFound as "no schema" and reads raw bytes.
    let found = result.and_then(|found| {
        found.ok_or_else(|| {
            let text = format!("Topic not found or no-schema {topic}");
            BrokerError::new(ErrorCode::TopicNotFound, text)
        })
    });
    match found {
        Ok(found) => {
            response.schema_version = Some(version_bytes(Some(found.version)));
            response.schema = Some(to_wire(&schema_topic, found.schema));
        }
        Err(error) => {
            response.error_code = Some(error.code as i32);
            response.error_message = Some(error.message);
        }
    }
    session.send(ctx, Cmd::GetSchemaResponse(response));
}

fn to_wire(schema_topic: &TopicName, schema: SchemaData) -> Schema {
    let pairs = schema.properties.into_iter();
    Schema {
        name: Some(hulse_schema_registry::registry::schema_id(schema_topic)),
        schema_data: Some(schema.data),
        r#type: Some(schema.kind),
        properties: pairs
            .map(|(key, value)| KeyValue {
                key: Some(key),
                value: Some(value),
            })
            .collect(),
    }
}

/// GET_OR_CREATE_SCHEMA.
pub(crate) fn handle_get_or_create(
    session: &mut Session,
    ctx: &mut Context<'_>,
    mut command: CommandGetOrCreateSchema,
) {
    let allowed = parse_topic(command.topic()).and_then(|topic| {
        session.authorize(Action::WriteSchema, Resource::Topic(&topic))?;
        Ok(topic)
    });
    let topic = match allowed {
        Ok(topic) => topic,
        Err(error) => {
            let response = error_responses::for_command(&Cmd::GetOrCreateSchema(command), error);
            return session.reject(ctx, response);
        }
    };
    let request_id = command.request_id();
    // The Java client sends this type for raw bytes, and expects no version.
    let schema = from_wire(command.schema.take()).filter(|schema| schema.kind != NONE);
    let op_id = session.add_pending(PendingRequest::CreateSchema { request_id });
    begin_check(session, ctx, op_id, SchemaCheck::Create(topic, schema));
}

fn respond_to_get_or_create(
    session: &mut Session,
    ctx: &mut Context<'_>,
    op_id: OpId,
    result: Result<Option<i64>, BrokerError>,
) {
    let Some(PendingRequest::CreateSchema { request_id }) = session.take_pending(op_id) else {
        return;
    };
    let mut response = CommandGetOrCreateSchemaResponse {
        request_id: Some(request_id),
        ..Default::default()
    };
    match result {
        Ok(version) => response.schema_version = Some(version_bytes(version)),
        Err(error) => {
            response.error_code = Some(error.code as i32);
            response.error_message = Some(error.message);
        }
    }
    session.send(ctx, Cmd::GetOrCreateSchemaResponse(response));
}
