//! SUBSCRIBE. Response: SUCCESS or ERROR.

use super::schema::{self, SchemaCheck};
use super::{check_length, close_consumer, pairs, parse_topic, size_of_pairs};
use crate::authorization::{Action, Resource, authorize_dead_letter_policy};
use crate::handles::{Consumer, HandleState};
use crate::pending::PendingRequest;
use crate::session::{Context, Phase, Session};
use crate::shutdown;
use hulse_entry_filter::Filter;
use hulse_events::{
    AddConsumer, BrokerError, DEAD_LETTER_TOPIC, ErrorCode, InitialPosition, KeySharedPolicy,
    SubscriptionType, TopicCommand,
};
use hulse_model::name::{ENCODED_NAME_BYTES_MAX, NAME_BYTES_MAX, is_dots, url_encode};
use hulse_model::{AckSet, ConsumerId, Position, TopicName};
use hulse_pulsar_wire::proto::{
    CommandSubscribe, KeySharedMeta, KeySharedMode, KeyValue, MessageIdData, command_subscribe,
};
use hulse_schema_registry::AUTO_CONSUME;

pub(crate) fn handle(session: &mut Session, ctx: &mut Context<'_>, mut command: CommandSubscribe) {
    let (consumer_id, request_id) = (command.consumer_id(), command.request_id());
    let mut properties = pairs(command.subscription_properties.clone());
    let allowed = validate(session, &command).and_then(|topic| {
        let (provider, principal) = (&*session.authorization, &session.peer.principal);
        let subscription = (&topic, command.subscription());
        authorize_dead_letter_policy(provider, principal, subscription, &mut properties)?;
        Ok((topic, filter_of(&command)?))
    });
    let (topic, filter) = match allowed {
        Ok(allowed) => allowed,
        Err(error) => return refuse(session, ctx, consumer_id, request_id, error),
    };
    if let Some(consumer) = session.consumers.ready(consumer_id) {
        if !consumer.has_sent_flow {
            return session.send_success(ctx, request_id);
        }
        // Expectation: a library empties its queue before it subscribes again, and Go can do so on
        // a connection that works. So the consumer starts again, as after a reconnect.
        close_consumer::close_silently(session, ctx, consumer_id);
    }
    let op_id = session.add_pending(PendingRequest::Consumer {
        request_id,
        consumer_id,
    });
    session.consumers.insert(
        consumer_id,
        topic.clone(),
        command.subscription().to_owned(),
        metadata_bytes(&command),
        op_id,
    );
    let schema = schema::from_wire(command.schema.take());
    let mut add = Box::new(add_consumer(session, command, properties, filter, op_id));
    match schema {
        Some(schema) if schema.kind == AUTO_CONSUME => add.uses_auto_consume = true,
        Some(schema) => {
            let check = SchemaCheck::Consumer(topic, add, schema);
            return schema::begin_check(session, ctx, op_id, check);
        }
        None => {}
    }
    session.send_to_topic(ctx, &topic, TopicCommand::AddConsumer(add));
}

/// Runs the checks that need no topic state and returns the topic name.
fn validate(session: &Session, command: &CommandSubscribe) -> Result<TopicName, BrokerError> {
    let topic = parse_topic(command.topic())?;
    session.authorize(
        Action::Subscribe,
        Resource::Subscription(&topic, command.subscription()),
    )?;
    for pair in &command.subscription_properties {
        if pair.key() == DEAD_LETTER_TOPIC {
            parse_topic(pair.value())?;
        }
    }
    check_subscription_name(&topic, command.subscription())?;
    check_length(
        "consumer's name",
        command.consumer_name().len(),
        NAME_BYTES_MAX,
    )?;
    let metadata_max = session.settings.consumer_metadata_bytes_max;
    check_length(
        "consumer's metadata",
        text_length(&command.metadata),
        metadata_max,
    )?;
    if session.phase == Phase::ShuttingDown {
        return Err(shutdown::shutting_down_error());
    }
    let id = command.consumer_id();
    match session.consumers.get(id) {
        Some(consumer) => check_id_reuse(id, consumer, &topic, command.subscription())?,
        None if session.consumers.len() >= session.settings.handles_max => {
            let text = format!(
                "This connection has {} consumers already",
                session.consumers.len()
            );
            return Err(BrokerError::new(ErrorCode::ConsumerBusy, text));
        }
        None => {}
    }
    let total_bytes = session.consumers.metadata_bytes + metadata_bytes(command);
    if total_bytes > session.settings.handles_metadata_bytes_max {
        let text = "The metadata of this connection's consumers takes too much memory already";
        return Err(BrokerError::new(ErrorCode::ConsumerBusy, text));
    }
    Ok(topic)
}

/// The size as Pulsar computes it for `maxConsumerMetadataSize`: UTF-16 units, without per-pair
/// overhead.
fn text_length(pairs: &[KeyValue]) -> usize {
    let utf16_len = |text: &str| text.encode_utf16().count();
    pairs
        .iter()
        .map(|pair| utf16_len(pair.key()) + utf16_len(pair.value()))
        .sum()
}

/// The memory that the topic needs for the consumer's metadata, properties and hash ranges.
fn metadata_bytes(command: &CommandSubscribe) -> usize {
    let pairs = size_of_pairs(&command.metadata) + size_of_pairs(&command.subscription_properties);
    let ranges = command.key_shared_meta.as_ref();
    pairs + ranges.map_or(0, |meta| size_of_val(meta.hash_ranges.as_slice()))
}

/// Rejects names that cannot be part of a metadata path together with the topic name.
fn check_subscription_name(topic: &TopicName, name: &str) -> Result<(), BrokerError> {
    if name.is_empty() {
        // Pulsar uses this code for an invalid name.
        let text = "The subscription's name is empty";
        return Err(BrokerError::new(ErrorCode::ProducerBusy, text));
    }
    if is_dots(name) {
        let text = format!("The subscription's name is '{name}': '.' and '..' are not allowed");
        return Err(BrokerError::new(ErrorCode::NotAllowedError, text));
    }
    check_length("subscription's name", name.len(), NAME_BYTES_MAX)?;
    check_length(
        "subscription's name, URL-encoded and with its topic,",
        topic.persistence_name().len() + 1 + url_encode(name).len(),
        ENCODED_NAME_BYTES_MAX,
    )
}

/// Checks a SUBSCRIBE whose consumer id is already in use.
fn check_id_reuse(
    id: u64,
    consumer: &Consumer,
    topic: &TopicName,
    subscription: &str,
) -> Result<(), BrokerError> {
    let reject = |code, state: &str| {
        let text = format!(
            "Consumer {id} of {} is {state} on this connection",
            consumer.topic
        );
        Err(BrokerError::new(code, text))
    };
    let same = consumer.topic == *topic;
    match consumer.state {
        HandleState::Pending(_) => reject(ErrorCode::ServiceNotReady, "already being created"),
        HandleState::Ready if !same || consumer.subscription != subscription => {
            reject(ErrorCode::NotAllowedError, "already open")
        }
        // Deliveries from the two topics would be indistinguishable.
        HandleState::Closing(_) if !same => reject(ErrorCode::ServiceNotReady, "still closing"),
        HandleState::Ready | HandleState::Closing(_) => Ok(()),
    }
}

/// Parses the filter in the consumer's metadata. One in the subscription properties is only
/// validated; the topic stores it.
fn filter_of(command: &CommandSubscribe) -> Result<Option<Filter>, BrokerError> {
    let read = |pairs: &[KeyValue]| {
        let mut named = pairs
            .iter()
            .filter(|pair| pair.key() == hulse_entry_filter::PROPERTY);
        let text = named
            .next()
            .map(KeyValue::value)
            .filter(|text| !text.is_empty());
        let filter = text.map(Filter::parse).transpose();
        filter.map_err(|error| {
            let text = format!("{}: {error}", hulse_entry_filter::PROPERTY);
            BrokerError::new(ErrorCode::NotAllowedError, text)
        })
    };
    read(&command.subscription_properties)?;
    read(&command.metadata)
}

fn add_consumer(
    session: &Session,
    mut command: CommandSubscribe,
    properties: Vec<(String, String)>,
    filter: Option<Filter>,
    op_id: u64,
) -> AddConsumer {
    let subscription_type = match command.sub_type() {
        command_subscribe::SubType::Exclusive => SubscriptionType::Exclusive,
        command_subscribe::SubType::Shared => SubscriptionType::Shared,
        command_subscribe::SubType::Failover => SubscriptionType::Failover,
        command_subscribe::SubType::KeyShared => SubscriptionType::KeyShared,
    };
    let initial_position = match command.initial_position() {
        command_subscribe::InitialPosition::Latest => InitialPosition::Latest,
        command_subscribe::InitialPosition::Earliest => InitialPosition::Earliest,
    };
    let has_epochs = matches!(
        subscription_type,
        SubscriptionType::Exclusive | SubscriptionType::Failover
    );
    AddConsumer {
        request_id: op_id,
        consumer_id: command.consumer_id(),
        subscription_type,
        keys: key_shared_policy(subscription_type, command.key_shared_meta.take()),
        priority_level: command.priority_level(),
        durable: command.durable(),
        initial_position,
        start: command.start_message_id.as_ref().map(start),
        // Pulsar reads values from 2^63 as negative and ignores them.
        start_rollback_seconds: command
            .start_message_rollback_duration_sec
            .filter(|seconds| *seconds > 0 && i64::try_from(*seconds).is_ok()),
        force_topic_creation: command.force_topic_creation(),
        prepared_at: None,
        // -1 means no epoch.
        epoch: command
            .consumer_epoch
            .and_then(super::non_negative)
            .filter(|_| has_epochs),
        read_compacted: command.read_compacted(),
        is_replicated: command.replicate_subscription_state(),
        uses_auto_consume: false,
        drops_early_commands: session.peer.drops_early_commands(),
        returns_permits_for_acked: session.peer.returns_permits_for_acked(),
        chunk_habits: session.peer.chunk_habits(),
        subscription: command.subscription.unwrap_or_default(),
        name: command.consumer_name.unwrap_or_default(),
        metadata: pairs(command.metadata),
        properties,
        filter,
        client_version: session.peer.client_version.clone(),
        address: session.peer.address.clone(),
    }
}

/// Defaults to AUTO_SPLIT with ordered delivery. Discards hash ranges that the mode does not use.
fn key_shared_policy(kind: SubscriptionType, meta: Option<KeySharedMeta>) -> KeySharedPolicy {
    let meta = meta.unwrap_or_default();
    let is_sticky = meta.key_shared_mode() == KeySharedMode::Sticky;
    let has_ranges = match kind {
        SubscriptionType::KeyShared => is_sticky,
        SubscriptionType::Exclusive => true,
        SubscriptionType::Shared | SubscriptionType::Failover => false,
    };
    let ranges = meta.hash_ranges.iter().filter(|_| has_ranges);
    KeySharedPolicy {
        is_sticky,
        out_of_order: meta.allow_out_of_order_delivery(),
        hash_ranges: ranges.map(|range| (range.start(), range.end())).collect(),
    }
}

fn start(id: &MessageIdData) -> (Position, Option<AckSet>) {
    (
        Position::from_wire(id.ledger_id(), id.entry_id()),
        ack_set(id),
    )
}

/// The id's ack set, or `None` if the id refers to the whole entry.
pub(crate) fn ack_set(id: &MessageIdData) -> Option<AckSet> {
    (!id.ack_set.is_empty()).then(|| AckSet::from_wire(&id.ack_set))
}

pub(crate) fn on_added(session: &mut Session, ctx: &mut Context<'_>, op_id: u64) {
    let Some(PendingRequest::Consumer {
        request_id,
        consumer_id,
    }) = session.take_pending(op_id)
    else {
        return;
    };
    if let Some(consumer) = session.consumers.get_mut(consumer_id) {
        consumer.state = HandleState::Ready;
    }
    session.send_success(ctx, request_id);
}

pub(crate) fn on_rejected(
    session: &mut Session,
    ctx: &mut Context<'_>,
    op_id: u64,
    error: BrokerError,
) {
    let Some(PendingRequest::Consumer {
        request_id,
        consumer_id,
    }) = session.take_pending(op_id)
    else {
        return;
    };
    session.consumers.remove(consumer_id);
    refuse(session, ctx, consumer_id, request_id, error);
}

/// Answers a SUBSCRIBE with an error.
pub(crate) fn refuse(
    session: &mut Session,
    ctx: &mut Context<'_>,
    consumer_id: ConsumerId,
    request_id: u64,
    error: BrokerError,
) {
    let needs_close = session.peer.needs_close_after_refusal(error.code);
    session.send_error(ctx, request_id, error);
    if needs_close {
        close_consumer::send_close(session, ctx, consumer_id, None);
    }
}
