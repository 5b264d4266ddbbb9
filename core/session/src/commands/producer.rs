//! PRODUCER. Response: PRODUCER_SUCCESS (twice if the producer is queued for exclusive access), or
//! ERROR.

use super::schema::{self, SchemaCheck};
use super::{check_length, non_empty, pairs, parse_topic, size_of_pairs};
use crate::authorization::{Action, Resource};
use crate::error_responses;
use crate::handles::{HandleState, Producer};
use crate::pending::PendingRequest;
use crate::session::{Context, Phase, Session};
use crate::shutdown;
use hulse_collections::SmallQueue;
use hulse_events::{AccessMode, AddProducer, BrokerError, ErrorCode, TopicCommand};
use hulse_model::TopicName;
use hulse_model::name::NAME_BYTES_MAX;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{
    CommandProducer, CommandProducerSuccess, KeyValue, ProducerAccessMode,
};

/// Bounds the memory used by a producer's metadata. Pulsar has no such limit.
const METADATA_BYTES_MAX: usize = 64 * 1024;

/// The property that marks the dead-letter producer of another broker in the cluster. It is `false` if
/// that returns dead letters to their topic.
pub const DEAD_LETTER_PRODUCER_PROPERTY: &str = "hulse.dead-letters";

pub(crate) fn handle(session: &mut Session, ctx: &mut Context<'_>, mut command: CommandProducer) {
    let allowed = validate(session, &command);
    let topic = match allowed {
        Ok(topic) => topic,
        Err(error) => {
            let response = error_responses::for_command(&Cmd::Producer(command), error);
            return session.reject(ctx, response);
        }
    };
    let (producer_id, request_id) = (command.producer_id(), command.request_id());
    if let Some(producer) = session.producers.get(producer_id)
        && producer.state == HandleState::Ready
    {
        let response = success(request_id, producer, -1, true);
        return session.send(ctx, response);
    }
    let op_id = session.add_pending(PendingRequest::Producer {
        request_id,
        producer_id,
        is_queued: false,
    });
    let producer = Producer {
        topic: topic.clone(),
        name: String::new(),
        topic_epoch: None,
        schema_version: None,
        state: HandleState::Pending(op_id),
        is_detached: false,
        metadata_bytes: size_of_pairs(&command.metadata),
        unreported_drops: 0,
        sends: SmallQueue::default(),
    };
    let discarded = session.producers.insert(producer_id, producer);
    session.backpressure.publishes.decrease(discarded);
    let schema = schema::from_wire(command.schema.take());
    let add = Box::new(add_producer(session, command, op_id));
    let is_check_required = session.settings.schema_validation_enforced && !add.is_schema_checked;
    if schema.is_some() || is_check_required {
        let check = SchemaCheck::Producer(topic, add, schema);
        return schema::begin_check(session, ctx, op_id, check);
    }
    session.send_to_topic(ctx, &topic, TopicCommand::AddProducer(add));
}

/// Runs the checks that need no topic state and returns the topic name.
fn validate(session: &Session, command: &CommandProducer) -> Result<TopicName, BrokerError> {
    let topic = parse_topic(command.topic())?;
    session.authorize(Action::OpenProducer, Resource::Topic(&topic))?;
    if carries_dead_letters(session, command) {
        session.authorize(Action::ForwardDeadLetters, Resource::Topic(&topic))?;
    }
    if !command.initial_subscription_name().is_empty() {
        let resource = Resource::Subscription(&topic, command.initial_subscription_name());
        session.authorize(Action::Subscribe, resource)?;
    }
    check_length(
        "producer's name",
        command.producer_name().len(),
        NAME_BYTES_MAX,
    )?;
    check_length(
        "initial subscription's name",
        command.initial_subscription_name().len(),
        NAME_BYTES_MAX,
    )?;
    check_length(
        "producer's metadata",
        size_of_pairs(&command.metadata),
        METADATA_BYTES_MAX,
    )?;
    if session.phase == Phase::ShuttingDown {
        return Err(shutdown::shutting_down_error());
    }
    let id = command.producer_id();
    match session.producers.get(id) {
        Some(producer) => check_id_reuse(id, producer, &topic)?,
        None if session.producers.len() >= session.settings.handles_max => {
            let text = format!(
                "This connection has {} producers already",
                session.producers.len()
            );
            return Err(BrokerError::new(ErrorCode::ProducerBusy, text));
        }
        None => {}
    }
    let total_bytes = session.producers.metadata_bytes + size_of_pairs(&command.metadata);
    if total_bytes > session.settings.handles_metadata_bytes_max {
        let text = "The metadata of this connection's producers takes too much memory already";
        return Err(BrokerError::new(ErrorCode::ProducerBusy, text));
    }
    Ok(topic)
}

/// Checks a PRODUCER whose id is already in use.
fn check_id_reuse(id: u64, producer: &Producer, topic: &TopicName) -> Result<(), BrokerError> {
    let reject = |code, state: &str| {
        let text = format!(
            "Producer {id} of {} is {state} on this connection",
            producer.topic
        );
        Err(BrokerError::new(code, text))
    };
    match producer.state {
        HandleState::Pending(_) => reject(ErrorCode::ServiceNotReady, "already being created"),
        HandleState::Ready if producer.topic != *topic => {
            reject(ErrorCode::NotAllowedError, "already open")
        }
        // Events from the two topics would be indistinguishable.
        HandleState::Closing(_) if producer.topic != *topic => {
            reject(ErrorCode::ServiceNotReady, "still closing")
        }
        HandleState::Ready | HandleState::Closing(_) => Ok(()),
    }
}

fn carries_dead_letters(session: &Session, command: &CommandProducer) -> bool {
    let is_marker = |pair: &KeyValue| pair.key() == DEAD_LETTER_PRODUCER_PROPERTY;
    session.settings.is_clustered && command.metadata.iter().any(is_marker)
}

fn add_producer(session: &Session, command: CommandProducer, op_id: u64) -> AddProducer {
    let access_mode = match command.producer_access_mode() {
        ProducerAccessMode::Shared => AccessMode::Shared,
        ProducerAccessMode::Exclusive => AccessMode::Exclusive,
        ProducerAccessMode::WaitForExclusive => AccessMode::WaitForExclusive,
        ProducerAccessMode::ExclusiveWithFencing => AccessMode::ExclusiveWithFencing,
    };
    // The other broker has registered the schemas of its dead letters with the topic.
    let carries_dead_letters = carries_dead_letters(session, &command);
    let epoch = super::non_negative(command.epoch()).unwrap_or(0);
    AddProducer {
        request_id: op_id,
        producer_id: command.producer_id(),
        user_provided_name: command.user_provided_producer_name(),
        epoch,
        access_mode,
        // `Expectation:` the Go client sends epoch 0 in Shared mode, where the epoch is
        // meaningless.
        topic_epoch: command
            .topic_epoch
            .map(|epoch| super::non_negative(epoch).unwrap_or(0))
            .filter(|_| access_mode != AccessMode::Shared),
        encrypted: command.encrypted(),
        is_schema_checked: carries_dead_letters,
        prepared_at: None,
        is_redrive: command
            .metadata
            .iter()
            .any(|it| (it.key(), it.value()) == (DEAD_LETTER_PRODUCER_PROPERTY, "false")),
        name: non_empty(command.producer_name),
        metadata: pairs(command.metadata),
        initial_subscription: non_empty(command.initial_subscription_name),
        carries_dead_letters,
        uses_source_positions: session.peer.uses_source_positions,
        may_double_a_send: epoch > 0 && session.peer.doubles_resends(),
        reorders_ids: session.peer.reorders_ids(),
        is_aggregated_by_name: session.settings.aggregates_by_producer_name
            && session.peer.supports_partial_producer,
        client_version: session.peer.client_version.clone(),
        address: session.peer.address.clone(),
    }
}

/// The fields of a `ProducerReady` event.
pub(crate) struct ProducerAdded {
    pub name: String,
    pub last_sequence_id: i64,
    pub topic_epoch: Option<u64>,
    pub ready: bool,
}

pub(crate) fn on_added(
    session: &mut Session,
    ctx: &mut Context<'_>,
    op_id: u64,
    added: ProducerAdded,
) {
    let pending = if added.ready {
        session.take_pending(op_id)
    } else {
        // A queued producer can wait forever, so it must not count toward backpressure.
        let first = session.pending.mark_queued(op_id);
        session
            .backpressure
            .requests
            .decrease(u64::from(first.is_some()));
        first
    };
    let Some(PendingRequest::Producer {
        request_id,
        producer_id,
        ..
    }) = pending
    else {
        return;
    };
    let Some(producer) = session.producers.get_mut(producer_id) else {
        return;
    };
    producer.name = added.name;
    producer.topic_epoch = added.topic_epoch;
    if added.ready {
        producer.state = HandleState::Ready;
    }
    let response = success(request_id, producer, added.last_sequence_id, added.ready);
    session.send(ctx, response);
}

pub(crate) fn on_rejected(
    session: &mut Session,
    ctx: &mut Context<'_>,
    op_id: u64,
    error: BrokerError,
) {
    let Some(PendingRequest::Producer {
        request_id,
        producer_id,
        ..
    }) = session.take_pending(op_id)
    else {
        return;
    };
    session.remove_producer(producer_id);
    session.send_error(ctx, request_id, error);
}

fn success(request_id: u64, producer: &Producer, last_sequence_id: i64, ready: bool) -> Cmd {
    Cmd::ProducerSuccess(CommandProducerSuccess {
        request_id: Some(request_id),
        producer_name: Some(producer.name.clone()),
        last_sequence_id: Some(last_sequence_id),
        schema_version: Some(schema::version_bytes(producer.schema_version)),
        topic_epoch: producer.topic_epoch,
        producer_ready: Some(ready),
    })
}
