//! One module per protocol command, handling the command and the topic events that respond to it.

pub(crate) mod connect;
pub(crate) mod ping;

pub(crate) mod lookup;
pub(crate) mod partitioned_metadata;

pub(crate) mod close_producer;
pub(crate) mod producer;
pub(crate) mod schema;
pub(crate) mod send;

pub(crate) mod ack;
pub(crate) mod close_consumer;
pub(crate) mod consumer_stats;
pub(crate) mod flow;
pub(crate) mod get_last_message_id;
mod markers;
pub(crate) mod message;
pub(crate) mod redeliver;
pub(crate) mod seek;
pub(crate) mod subscribe;
pub(crate) mod topic_migrated;
pub(crate) mod topics_of_namespace;
pub(crate) mod unsubscribe;
pub(crate) mod watch_topic_list;

pub(crate) mod scalable_topics;
pub(crate) mod transactions;
pub(crate) mod unsupported;

use crate::authentication;
use crate::authorization::{Action, Resource};
use crate::handles::Consumer;
use crate::session::{Context, Session};
use hulse_events::{BrokerError, ErrorCode};
use hulse_model::{NameError, TopicName};
use hulse_pulsar_wire::proto::base_command::Cmd;
use scalable_topics::WatchId;

/// Routes a command other than SEND and ACK to its handler.
pub(crate) fn dispatch(session: &mut Session, ctx: &mut Context<'_>, command: Cmd) {
    match command {
        Cmd::Connect(command) => connect::handle(session, ctx, command),
        Cmd::AuthResponse(command) => authentication::handle_response(session, ctx, command),
        Cmd::Ping(_) => ping::handle(session, ctx),
        Cmd::Pong(_) => {}
        Cmd::PartitionMetadata(command) => partitioned_metadata::handle(session, ctx, command),
        Cmd::LookupTopic(command) => lookup::handle(session, ctx, command),
        Cmd::Producer(command) => producer::handle(session, ctx, command),
        Cmd::CloseProducer(command) => close_producer::handle(session, ctx, command),
        Cmd::GetSchema(command) => schema::handle_get(session, ctx, command),
        Cmd::GetOrCreateSchema(command) => schema::handle_get_or_create(session, ctx, command),
        Cmd::Subscribe(command) => subscribe::handle(session, ctx, command),
        Cmd::Flow(command) => flow::handle(session, ctx, &command),
        Cmd::RedeliverUnacknowledgedMessages(command) => redeliver::handle(session, ctx, &command),
        Cmd::CloseConsumer(command) => close_consumer::handle(session, ctx, command),
        Cmd::Unsubscribe(command) => unsubscribe::handle(session, ctx, &command),
        Cmd::Seek(command) => seek::handle(session, ctx, &command),
        Cmd::GetLastMessageId(command) => get_last_message_id::handle(session, ctx, &command),
        Cmd::ConsumerStats(command) => consumer_stats::handle(session, ctx, &command),
        Cmd::GetTopicsOfNamespace(command) => topics_of_namespace::handle(session, ctx, command),
        Cmd::WatchTopicList(command) => watch_topic_list::handle(session, ctx, command),
        Cmd::WatchTopicListClose(command) => watch_topic_list::handle_close(session, ctx, &command),
        Cmd::ScalableTopicLookup(command) => scalable_topics::handle_lookup(session, ctx, &command),
        Cmd::ScalableTopicSubscribe(command) => {
            scalable_topics::handle_subscribe(session, ctx, &command)
        }
        Cmd::ScalableTopicClose(command) => {
            scalable_topics::close(session, ctx, WatchId::Layout(command.session_id()))
        }
        Cmd::ScalableTopicUnsubscribe(command) => {
            scalable_topics::close(session, ctx, WatchId::Consumer(command.consumer_id()));
            session.send_success(ctx, command.request_id());
        }
        Cmd::TcClientConnectRequest(_)
        | Cmd::NewTxn(_)
        | Cmd::AddPartitionToTxn(_)
        | Cmd::AddSubscriptionToTxn(_)
        | Cmd::EndTxn(_) => transactions::handle(session, ctx, command),
        other => unsupported::handle(session, ctx, &other),
    }
}

/// Parses a topic name, rejecting invalid and unsupported ones.
pub(crate) fn parse_topic(text: &str) -> Result<TopicName, BrokerError> {
    TopicName::parse(text).map_err(|error| {
        let code = match error {
            NameError::Scalable(..) => ErrorCode::NotAllowedError,
            _ => ErrorCode::InvalidTopicName,
        };
        BrokerError::new(code, error.to_string())
    })
}

/// Returns the consumer if it is ready and `action` is authorized.
pub(crate) fn authorized_consumer(
    session: &Session,
    action: Action,
    consumer_id: u64,
) -> Result<&Consumer, BrokerError> {
    let resource = session
        .consumers
        .get(consumer_id)
        .map_or(Resource::Broker, |consumer| {
            Resource::Subscription(&consumer.topic, &consumer.subscription)
        });
    session.authorize(action, resource)?;
    session.consumers.ready(consumer_id).ok_or_else(|| {
        // Pulsar's error code and message.
        BrokerError::new(ErrorCode::MetadataError, "Consumer not found")
    })
}

/// `Expectation:` the Go client sends empty strings where others omit the field.
pub(crate) fn non_empty(text: Option<String>) -> Option<String> {
    text.filter(|text| !text.is_empty())
}

/// Rejects oversized names and metadata, which the topic would have to keep.
pub(crate) fn check_length(what: &str, bytes: usize, max: usize) -> Result<(), BrokerError> {
    if bytes <= max {
        return Ok(());
    }
    let text = format!("The {what} has {bytes} bytes, at most {max} are allowed");
    Err(BrokerError::new(ErrorCode::MetadataError, text))
}

/// A client's key-value pairs.
pub(crate) fn pairs(from: Vec<hulse_pulsar_wire::proto::KeyValue>) -> Vec<(String, String)> {
    from.into_iter()
        .map(|pair| (pair.key.unwrap_or_default(), pair.value.unwrap_or_default()))
        .collect()
}

/// The memory used by key-value pairs, including per-pair overhead.
pub(crate) fn size_of_pairs(pairs: &[hulse_pulsar_wire::proto::KeyValue]) -> usize {
    const PAIR_BYTES: usize = size_of::<(String, String)>();
    let pair_len =
        |pair: &hulse_pulsar_wire::proto::KeyValue| pair.key().len() + pair.value().len();
    pairs.iter().map(|pair| pair_len(pair) + PAIR_BYTES).sum()
}

/// A number that Java clients and Pulsar treat as signed, unless it is negative.
fn non_negative(number: u64) -> Option<u64> {
    (number.cast_signed() >= 0).then_some(number)
}
