//! Turns the path and query of a handshake into the options of a consumer.

use crate::connections::CallerClient;
use crate::json::decode_id;
use crate::{Parameters, Refusal};
use hulse_broker::authorization::{Access, Denial};
use hulse_client::gateway::{ConsumerOptions, Demand};
use hulse_client::{
    ConsumerBuilder, DeadLetter, InitialPosition, OnUnreadable, Position, SubscriptionType,
};
use hulse_model::TopicName;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The default and the limit of `receiverQueueSize`, as in Pulsar.
const QUEUE_SIZE_MAX: u32 = 1000;

/// What is read ahead of a socket.
const PREFETCH_BYTES: usize = 512 * 1024;

/// An ack has no receipt, so the client cannot know of one that a broker's stop has lost.
const ACK_DELAY: Duration = Duration::from_millis(10);

/// The longest `topicsPattern`. The broker compiles it.
const PATTERN_BYTES_MAX: usize = 1024;

/// What a socket receives from.
pub enum Source {
    /// A subscription of one topic.
    Topic(TopicName, String),
    /// A subscription of the topics in the query.
    Topics(String),
    /// A topic, without a subscription.
    Reader(TopicName),
}

impl Source {
    pub(super) fn is_reader(&self) -> bool {
        matches!(self, Source::Reader(_))
    }

    pub(super) fn builder(
        &self,
        client: &CallerClient,
        query: &Parameters,
        demand: Arc<Demand>,
    ) -> Result<ConsumerBuilder, Refusal> {
        let account = Arc::clone(client.account());
        let actions = [
            ("FAIL", Some(OnUnreadable::Fail)),
            ("DISCARD", Some(OnUnreadable::Discard)),
            ("CONSUME", None),
        ];
        let action = query.choice("cryptoFailureAction", actions)?;
        let modes = [("Durable", false), ("NonDurable", !self.is_reader())];
        let options = ConsumerOptions {
            is_non_durable: query.choice("subscriptionMode", modes)?,
            keeps_encrypted: action.is_none(),
            meter: Some(account),
            demand: Some(demand),
        };
        let subscribe = |name, first| {
            subscription(
                client,
                options.clone().consumer(client, name),
                (first, name),
                query,
            )
        };
        let builder = match (self, query.text("topics"), query.text("topicsPattern")) {
            (Source::Reader(topic), ..) => options
                .clone()
                .reader(client, start(query)?)
                .topic(topic.as_str()),
            (Source::Topic(topic, name), ..) => {
                subscribe(name, Some(topic.as_str()))?.topic(topic.as_str())
            }
            (Source::Topics(name), Some(topics), None) => {
                subscribe(name, topics.split(',').next())?.topics(topics.split(','))
            }
            (Source::Topics(name), None, Some(pattern)) if pattern.len() <= PATTERN_BYTES_MAX => {
                subscribe(name, None)?.pattern(pattern)
            }
            (Source::Topics(_), ..) => {
                let text = format!(
                    "set either topics, or a topicsPattern of at most {PATTERN_BYTES_MAX} bytes"
                );
                return Err(Refusal::invalid(text));
            }
        };
        let builder = (builder.prefetch_messages(queue_size(query)?))
            .prefetch_bytes(PREFETCH_BYTES)
            .ack_delay(ACK_DELAY)
            .on_unreadable(action.unwrap_or_default());
        Ok(
            match query.text("consumerName").or(query.text("readerName")) {
                Some(name) => builder.name(name),
                None => builder,
            },
        )
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Source::Topic(topic, name) => write!(f, "subscription {name} of {topic}"),
            Source::Topics(name) => write!(f, "subscription {name}"),
            Source::Reader(topic) => topic.fmt(f),
        }
    }
}

pub(super) fn queue_size(query: &Parameters) -> Result<u32, Refusal> {
    Ok((query.number("receiverQueueSize")?)
        .map_or(QUEUE_SIZE_MAX, |it| it.clamp(1, QUEUE_SIZE_MAX)))
}

pub(super) fn ack_timeout(query: &Parameters) -> Result<Option<Duration>, Refusal> {
    Ok(query.millis("ackTimeoutMillis")?.filter(|it| !it.is_zero()))
}

fn start(query: &Parameters) -> Result<Position, Refusal> {
    let start = query.parse(
        "messageId",
        "earliest, latest or a message's id",
        |text| match text {
            "earliest" => Some(Position::Earliest),
            "latest" | "" => Some(Position::Latest),
            // A `+` that the client did not escape has become a space.
            _ => decode_id(&text.replace(' ', "+")).map(|id| match id.ledger() {
                ..0 => Position::Earliest,
                i64::MAX => Position::Latest,
                _ => Position::After(id),
            }),
        },
    );
    Ok(start?.unwrap_or(Position::Latest))
}

fn subscription(
    client: &CallerClient,
    builder: ConsumerBuilder,
    (first_topic, name): (Option<&str>, &str),
    query: &Parameters,
) -> Result<ConsumerBuilder, Refusal> {
    use SubscriptionType::{Exclusive, Failover, KeyShared, Shared};
    let types = [
        ("Exclusive", Exclusive),
        ("Shared", Shared),
        ("Failover", Failover),
        ("Key_Shared", KeyShared),
    ];
    let kind = query.choice("subscriptionType", types)?;
    let positions = [
        ("Latest", InitialPosition::Latest),
        ("Earliest", InitialPosition::Earliest),
    ];
    let mut builder = (builder.subscription_type(kind))
        .initial_position(query.choice("subscriptionInitialPosition", positions)?)
        .priority_level(query.number("priorityLevel")?.unwrap_or(0));
    if let Some(timeout) = ack_timeout(query)? {
        builder = builder.ack_timeout(timeout);
    }
    if let Some(delay) = query.millis("negativeAckRedeliveryDelay")? {
        builder = builder.nack_backoff(delay, delay);
    }
    let (count, topic) = match (
        query.number("maxRedeliverCount")?,
        query.text("deadLetterTopic"),
    ) {
        (Some(0), _) | (None, Some(_)) => {
            return Err(Refusal::invalid(
                "Invalid query params: maxRedeliverCount must be above 0",
            ));
        }
        (Some(count), topic) if matches!(kind, Shared | KeyShared) => (count, topic),
        // The other types count no redeliveries, and Pulsar accepts the parameter.
        _ => return Ok(builder),
    };
    let default = || Some(format!("{}-{name}-DLQ", first_topic?));
    let Some(topic) = topic.map(str::to_owned).or_else(default) else {
        return Ok(builder.dead_letter(DeadLetter::after(count)));
    };
    // The dead-letter producer would be refused too, but the client would not learn of it.
    let access = Access::Produce(&TopicName::parse(&topic).map_err(Refusal::invalid)?);
    match (client.gateway().broker.authorization).check(&client.caller().principal, access) {
        Ok(()) => Ok(builder.dead_letter(DeadLetter::after(count).topic(topic))),
        Err(Denial::Forbidden(reason)) => Err(Refusal::new(403, reason)),
        Err(Denial::Unavailable(reason)) => Err(Refusal::new(503, reason)),
    }
}
