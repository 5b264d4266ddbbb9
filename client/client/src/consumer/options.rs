//! The options of a consumer, and its builder.

use super::hooks::Hooks;
use super::{AckKind, Budget, Consumer, supervisor};
use crate::client::parse_topic;
use crate::schema::{Raw, Schema};
use crate::{Client, DeadLetter, Error, KeyReader, Message, MessageId, Position, Result, Staging};
use hulse_model::Domain;
use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

/// The prefetch budget of a consumer without staging.
const PREFETCH_BYTES: usize = 64 * 1024 * 1024;

/// How the consumers of a subscription divide the messages of each partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum SubscriptionType {
    /// There is only one consumer.
    #[default]
    Exclusive,
    /// Each message goes to any one consumer.
    Shared,
    /// One consumer receives all messages, and another takes over when it leaves.
    Failover,
    /// Messages with the same key go to the same consumer, in order.
    KeyShared,
}

/// Where a new subscription starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum InitialPosition {
    /// At the next message to be published.
    #[default]
    Latest,
    /// At the oldest message that is still stored.
    Earliest,
}

/// What happens to a message that cannot be decrypted or decompressed, or whose batch is malformed.
///
/// An entry with a wrong checksum or unreadable metadata is always logged and acknowledged, as in
/// the Java client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum OnUnreadable {
    /// Receiving returns an error with [`Error::message_id`], and the message is redelivered as
    /// after a nack.
    #[default]
    Fail,
    /// It is logged and acknowledged, with the rest of its batch.
    Discard,
    /// Like `Fail`, but after the redeliveries that the [`DeadLetter`] policy allows, its entry moves to the
    /// dead-letter topic as it has arrived: still encrypted or compressed, and with all its batch or chunks.
    DeadLetter,
}

#[derive(Clone)]
pub(crate) struct Options {
    pub subscription: String,
    pub topics: Vec<String>,
    pub pattern: Option<String>,
    pub subscription_type: SubscriptionType,
    /// Only a reader starts at other positions than the two ends.
    pub start: Position,
    pub is_reader: bool,
    pub creates_topics: bool,
    pub name: Option<String>,
    pub priority_level: u32,
    pub properties: Vec<(String, String)>,
    pub subscription_properties: Vec<(String, String)>,
    pub read_compacted: bool,
    pub is_replicated: bool,
    pub prefetch_messages: u32,
    pub prefetch_bytes: Option<usize>,
    pub staging: Option<Staging>,
    pub key_ranges: Option<Vec<RangeInclusive<u16>>>,
    pub ack_delay: Duration,
    pub ack_timeout: Option<Duration>,
    pub chunk_expiry: Option<Duration>,
    pub nack_backoff: (Duration, Duration),
    pub dead_letter: Option<DeadLetter>,
    pub keys: Option<Arc<dyn KeyReader>>,
    pub on_unreadable: OnUnreadable,
    pub hooks: Hooks,
    pub has_spans: bool,
    pub gateway: crate::gateway::ConsumerOptions,
}

impl Options {
    pub fn new(subscription: String) -> Options {
        Options {
            subscription,
            topics: Vec::new(),
            pattern: None,
            subscription_type: SubscriptionType::default(),
            start: Position::Latest,
            is_reader: false,
            creates_topics: true,
            name: None,
            priority_level: 0,
            properties: Vec::new(),
            subscription_properties: Vec::new(),
            read_compacted: false,
            is_replicated: false,
            prefetch_messages: 1000,
            prefetch_bytes: None,
            staging: None,
            key_ranges: None,
            ack_delay: Duration::from_millis(100),
            ack_timeout: None,
            chunk_expiry: Some(Duration::from_secs(3600)),
            nack_backoff: (Duration::from_secs(60), Duration::from_secs(60)),
            dead_letter: None,
            keys: None,
            on_unreadable: OnUnreadable::default(),
            hooks: Hooks::default(),
            has_spans: false,
            gateway: Default::default(),
        }
    }

    pub fn is_shared(&self) -> bool {
        matches!(
            self.subscription_type,
            SubscriptionType::Shared | SubscriptionType::KeyShared
        )
    }

    pub fn is_durable(&self) -> bool {
        !self.is_reader && !self.gateway.is_non_durable
    }

    /// Whether an entry with this redelivery count becomes a dead letter if it is unreadable.
    pub fn moves_unreadable(&self, redelivery_count: u32) -> bool {
        let is_last = |policy: &DeadLetter| redelivery_count >= policy.max_redeliveries;
        self.on_unreadable == OnUnreadable::DeadLetter
            && self.dead_letter.as_ref().is_some_and(is_last)
    }

    pub fn budget(&self) -> Budget {
        let default = self.staging.is_none().then_some(PREFETCH_BYTES);
        let bytes = self
            .prefetch_bytes
            .or(default)
            .filter(|it| *it != usize::MAX);
        Budget::new(bytes.map(|it| it as u64), self.staging.is_some())
    }

    pub fn nack_delay(&self, redelivery_count: u32) -> Duration {
        let (first, max) = self.nack_backoff;
        let factor = 2_u32.saturating_pow(redelivery_count);
        first.saturating_mul(factor).min(max)
    }

    pub(super) fn validate(&self) -> Result<()> {
        let mut is_persistent =
            (self.pattern.as_ref()).is_none_or(|it| !it.starts_with("non-persistent://"));
        for topic in &self.topics {
            is_persistent &= parse_topic(topic)?.domain() == Domain::Persistent;
        }
        let problem = if self.subscription.is_empty() {
            "the subscription name is empty"
        } else if self.topics.is_empty() && self.pattern.is_none() {
            "a consumer needs a topic or a pattern"
        } else if self.prefetch_messages == 0 || self.prefetch_bytes == Some(0) {
            "prefetch_messages and prefetch_bytes must be at least 1"
        } else if self.nack_backoff.0 > self.nack_backoff.1 {
            "the first nack delay exceeds the longest"
        } else if self.ack_timeout.is_some_and(|it| it.is_zero()) {
            "the ack timeout must be above zero"
        } else if self.key_ranges.is_some() && self.subscription_type != SubscriptionType::KeyShared
        {
            "key ranges need a Key_Shared subscription"
        } else if !self.key_ranges.as_deref().is_none_or(are_disjoint) {
            "there must be a key range, and none may be empty or overlap another"
        } else if self.read_compacted && self.is_shared() {
            "read_compacted needs an Exclusive or Failover subscription"
        } else if self.dead_letter.is_some() && !self.is_shared() {
            "dead letters need a Shared or Key_Shared subscription"
        } else if self.on_unreadable == OnUnreadable::DeadLetter && self.dead_letter.is_none() {
            "OnUnreadable::DeadLetter needs a consumer with a dead-letter policy"
        } else if self.staging.is_some() && !is_persistent {
            "staging needs persistent topics, or the messages of inactive partitions would be lost"
        } else {
            let staging = self.staging.as_ref().map_or(Ok(()), Staging::validate);
            return staging.map_err(Error::invalid);
        };
        Err(Error::invalid(problem))
    }
}

fn are_disjoint(ranges: &[RangeInclusive<u16>]) -> bool {
    let mut ranges = ranges.to_vec();
    ranges.sort_by_key(|range| *range.start());
    !ranges.is_empty()
        && ranges.iter().all(|range| !range.is_empty())
        && ranges
            .array_windows()
            .all(|[one, next]| one.end() < next.start())
}

/// The options of a [`Consumer`]; see [`Client::consumer`].
#[must_use]
pub struct ConsumerBuilder<S = Raw> {
    client: Client,
    pub(crate) options: Options,
    schema: S,
}

impl ConsumerBuilder {
    pub(crate) fn new(client: Client, subscription: String) -> ConsumerBuilder {
        ConsumerBuilder {
            options: Options {
                has_spans: client.has_spans(),
                ..Options::new(subscription)
            },
            client,
            schema: Raw,
        }
    }
}

impl<S: Schema> ConsumerBuilder<S> {
    /// The schema that decodes values. The broker checks it against the topic's. Default: [`Raw`].
    pub fn schema<T: Schema>(self, schema: T) -> ConsumerBuilder<T> {
        ConsumerBuilder {
            client: self.client,
            options: self.options,
            schema,
        }
    }

    /// Adds a topic, with all partitions that it has or gets, or a single partition.
    pub fn topic(mut self, topic: impl Into<String>) -> Self {
        self.options.topics.push(topic.into());
        self
    }

    /// Adds several topics.
    pub fn topics(mut self, topics: impl IntoIterator<Item = impl Into<String>>) -> Self {
        (self.options.topics).extend(topics.into_iter().map(Into::into));
        self
    }

    /// Adds the topics of one namespace whose names match a regular expression, as in
    /// `persistent://public/default/orders-.*` or `orders-.*`. Only the last part is a pattern, in
    /// the syntax of `java.util.regex`. Topics and partitions that appear later, also after a
    /// deletion, are read from their first message.
    ///
    /// It must match a topic's whole local name, without a partition suffix. `\Q…\E`, look-around,
    /// possessive quantifiers and back references work, and `\d`, `\w` and `(?i)` cover only ASCII.
    /// A pattern that is valid only in the syntax of the `regex` crate is read in that. Unicode
    /// blocks, graphemes and character names are an error. A topic for which backtracking exceeds
    /// its step limit is left out, with a warning.
    pub fn pattern(mut self, pattern: impl Into<String>) -> Self {
        self.options.pattern = Some(pattern.into());
        self
    }

    /// Default: [`SubscriptionType::Exclusive`].
    pub fn subscription_type(mut self, subscription_type: SubscriptionType) -> Self {
        self.options.subscription_type = subscription_type;
        self
    }

    /// Makes a Key_Shared consumer take the keys whose hash is in these ranges, as Java's
    /// `KeySharedPolicy.stickyHashRange` does. Every consumer of the subscription must name its own,
    /// and the messages of the remaining hashes wait. By default the broker divides the hashes.
    pub fn key_ranges(mut self, ranges: impl IntoIterator<Item = RangeInclusive<u16>>) -> Self {
        self.options.key_ranges = Some(ranges.into_iter().collect());
        self
    }

    /// Where the subscription starts if it is new. One that is missing at a reconnect, as on a topic that was
    /// created again, starts at the oldest message. Default: [`InitialPosition::Latest`].
    pub fn initial_position(mut self, position: InitialPosition) -> Self {
        self.options.start = match position {
            InitialPosition::Latest => Position::Latest,
            InitialPosition::Earliest => Position::Earliest,
        };
        self
    }

    /// The consumer's name, which orders Failover consumers. Default: a random one.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.options.name = Some(name.into());
        self
    }

    /// The broker prefers consumers with a lower level. Default: 0.
    pub fn priority_level(mut self, level: u32) -> Self {
        self.options.priority_level = level;
        self
    }

    /// Adds a property, which the topic's statistics show and filters can use.
    pub fn property(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.options.properties.push((key.into(), value.into()));
        self
    }

    /// Adds a property of the subscription, which the broker stores if it creates the subscription.
    /// Filters can use it.
    pub fn subscription_property(
        mut self,
        key: impl Into<String>,
        value: impl Into<String>,
    ) -> Self {
        let (key, properties) = (key.into(), &mut self.options.subscription_properties);
        properties.retain(|(other, _)| *other != key);
        properties.push((key, value.into()));
        self
    }

    /// Whether to read only the latest message of each key from the compacted part of the topic.
    /// Default: false.
    pub fn read_compacted(mut self, read_compacted: bool) -> Self {
        self.options.read_compacted = read_compacted;
        self
    }

    /// Whether the topic's other clusters follow this subscription's position, so that a consumer
    /// can continue there. Default: false, which leaves an existing subscription as it is.
    pub fn replicate_subscription_state(mut self, is_replicated: bool) -> Self {
        self.options.is_replicated = is_replicated;
        self
    }

    /// The most messages to prefetch from each partition. Default: 1000.
    pub fn prefetch_messages(mut self, messages: u32) -> Self {
        self.options.prefetch_messages = messages;
        self
    }

    /// The memory for the messages that the consumer holds, of all partitions together: prefetched,
    /// decompressed, in assembly or waiting to become dead letters. Default: 64 MiB, or what
    /// [`staging`](Self::staging) allows. `usize::MAX` always prefetches
    /// [`prefetch_messages`](Self::prefetch_messages).
    ///
    /// The broker counts messages, so the client converts the budget by the size of recent ones.
    /// When they suddenly grow, it drops what exceeds the budget by a quarter and asks for it again
    /// later. A single message or batch is accepted whatever its size; see the
    /// [reference](crate::reference::memory).
    pub fn prefetch_bytes(mut self, bytes: usize) -> Self {
        self.options.prefetch_bytes = Some(bytes);
        self
    }

    /// Takes partitions in steps and sheds them under memory pressure, instead of taking all at
    /// once. The subscription is still created on every partition when subscribing, so that none
    /// loses messages before its turn.
    pub fn staging(mut self, staging: Staging) -> Self {
        self.options.staging = Some(staging);
        self
    }

    /// The longest time that an acknowledgement waits to be sent with others. Default: 100 ms.
    pub fn ack_delay(mut self, delay: Duration) -> Self {
        self.options.ack_delay = delay;
        self
    }

    /// Has a message redelivered that is not answered within this time after it was received. On an
    /// Exclusive or Failover subscription, all unacknowledged messages of its partition are. By
    /// default there is no timeout.
    pub fn ack_timeout(mut self, timeout: Duration) -> Self {
        self.options.ack_timeout = Some(timeout);
        self
    }

    /// When to acknowledge the chunks of a message that its producer has abandoned: once the consumer
    /// has waited this long for another, and has received a message of that partition that was
    /// published this much later. `None` leaves them in the backlog. Default: 1 hour.
    pub fn chunk_expiry(mut self, expiry: Option<Duration>) -> Self {
        self.options.chunk_expiry = expiry;
        self
    }

    /// The time from a nack to the redelivery. It starts at `first` and doubles with each
    /// redelivery up to `max`. Default: always 60 s.
    pub fn nack_backoff(mut self, first: Duration, max: Duration) -> Self {
        self.options.nack_backoff = (first, max);
        self
    }

    /// Moves messages that fail too often to another topic. Only for Shared and Key_Shared.
    pub fn dead_letter(mut self, dead_letter: DeadLetter) -> Self {
        self.options.dead_letter = Some(dead_letter);
        self
    }

    /// The source of the private keys for encrypted messages.
    pub fn decryption(mut self, keys: impl KeyReader + 'static) -> Self {
        self.options.keys = Some(Arc::new(keys));
        self
    }

    /// Default: [`OnUnreadable::Fail`].
    pub fn on_unreadable(mut self, action: OnUnreadable) -> Self {
        self.options.on_unreadable = action;
        self
    }

    /// Adds a function that sees each message just before the application does, on the task that
    /// receives it. A panic in it is logged.
    pub fn after_receive(mut self, hook: impl Fn(&Message) + Send + Sync + 'static) -> Self {
        self.options.hooks.after_receive.push(Arc::new(hook));
        self
    }

    /// Adds a function that gets the topic and id of each message that is acknowledged, is nacked or
    /// times out. That is before the broker has confirmed a plain ack, or committed one in a transaction.
    /// It must not block, and a panic in it is logged.
    pub fn after_ack(
        mut self,
        hook: impl Fn(&str, MessageId, AckKind) + Send + Sync + 'static,
    ) -> Self {
        self.options.hooks.after_ack.push(Arc::new(hook));
        self
    }

    /// Subscribes, or fails within the operation timeout. If the future is dropped, whatever it has opened is closed.
    pub async fn subscribe(self) -> Result<Consumer<S>> {
        self.options.validate()?;
        let wire_schema = self.schema.info().map(|info| info.to_wire());
        let needs_writer_schema = self.schema.needs_writer_schema();
        let subscription =
            supervisor::start(self.client, self.options, wire_schema, needs_writer_schema).await?;
        Ok(Consumer::new(subscription, self.schema))
    }
}

impl<S> fmt::Debug for ConsumerBuilder<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConsumerBuilder")
            .field("subscription", &self.options.subscription)
            .field("topics", &self.options.topics)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
