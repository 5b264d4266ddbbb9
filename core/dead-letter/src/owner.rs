//! Tells which subscription a dead letter belongs to.
//!
//! A broker records that where no application can change it. For the dead letters of libraries and of
//! earlier releases there are only the properties, the name of the topic, and that of the producer.

use crate::contents::{Contents, Message};
use bytes::Bytes;
use hulse_model::{AckSet, TopicName};
use hulse_pulsar_wire::peek::ONLY_FOR_PREFIX;

pub(crate) const REAL_TOPIC: &str = "REAL_TOPIC";
pub(crate) const REAL_SUBSCRIPTION: &str = "REAL_SUBSCRIPTION";

/// What a dead letter says about where it came from.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Owner {
    /// Without a partition.
    topic: TopicName,
    subscription: Subscription,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Subscription {
    Named(String),
    /// `SUBSCRIPTION-CONSUMER`, from a producer's name. Both can contain hyphens.
    WithConsumer(String),
    /// Python and C++ give no hint, unless their topic has the default name.
    Unknown,
}

/// The subscription that asks for its dead letters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Addressee {
    /// Its topic, with all partitions.
    pub topic: TopicName,
    /// Its name.
    pub subscription: String,
    /// See [`hulse_events::dead_letter::RedriveRequest::longer_names`].
    pub longer_names: Vec<String>,
}

/// The messages of an entry that are some subscription's dead letters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Part {
    /// None.
    Nothing,
    /// All, and they cannot be taken one by one.
    Whole,
    /// These of a batch.
    Messages(AckSet),
}

impl Owner {
    /// The owner of a message in `dead_letter_topic`, if it is a dead letter.
    pub(crate) fn of(
        contents: &Contents,
        message: &Message,
        dead_letter_topic: &TopicName,
    ) -> Option<Owner> {
        let source = source_of(contents, message)?;
        let topic = TopicName::parse(source.base()).ok()?;
        let stated = match &contents.origin {
            Some(origin) => Some(origin.subscription.as_str()),
            None => message.fields.property(REAL_SUBSCRIPTION),
        };
        let by_topic = in_default_name(dead_letter_topic, &source);
        let by_producer = in_producer_name(contents.metadata.producer_name(), &source);
        let subscription = match (stated, by_topic, by_producer) {
            (Some(name), _, _) | (None, Some(name), None) => Subscription::Named(name.to_owned()),
            (None, Some(name), Some(text)) if begins_with(text, name) => {
                Subscription::Named(name.to_owned())
            }
            (None, _, Some(text)) => Subscription::WithConsumer(text.to_owned()),
            (None, None, None) => Subscription::Unknown,
        };
        Some(Owner {
            topic,
            subscription,
        })
    }

    /// The topic, without a partition.
    #[must_use]
    pub fn topic(&self) -> &TopicName {
        &self.topic
    }

    /// The subscription, if there can be only one.
    #[must_use]
    pub fn subscription(&self) -> Option<&str> {
        match &self.subscription {
            Subscription::Named(name) => Some(name),
            Subscription::WithConsumer(text) => {
                let (name, consumer) = text.split_once('-')?;
                (!consumer.contains('-')).then_some(name)
            }
            Subscription::Unknown => None,
        }
    }

    /// Whether a redrive for `addressee` returns the dead letter. One that names no subscription goes to
    /// any that asks, because the operator has then named its dead-letter topic.
    #[must_use]
    pub fn is(&self, addressee: &Addressee) -> bool {
        if self.topic.base() != addressee.topic.base() {
            return false;
        }
        match &self.subscription {
            Subscription::Named(name) => *name == addressee.subscription,
            Subscription::WithConsumer(text) => {
                let mut others = addressee.longer_names.iter();
                begins_with(text, &addressee.subscription)
                    && !others.any(|other| text != other && begins_with(text, other))
            }
            Subscription::Unknown => true,
        }
    }
}

/// The topic or partition that a message has been moved from, if it is a dead letter.
pub(crate) fn source_of(contents: &Contents, message: &Message) -> Option<TopicName> {
    let mut clusters = contents.metadata.replicate_to.iter();
    // A redrive has returned it, with whatever properties it had at first.
    if clusters.any(|name| name.starts_with(ONLY_FOR_PREFIX)) {
        return None;
    }
    let name = match &contents.origin {
        Some(origin) => &origin.topic,
        None => message.fields.property(REAL_TOPIC)?,
    };
    TopicName::parse(name).ok()
}

/// The topic from which a broker or a library has moved this entry's first message.
#[must_use]
pub fn moved_from(entry: &Bytes) -> Option<TopicName> {
    let contents = Contents::parse(entry)?;
    source_of(&contents, contents.messages.first()?)
}

/// The messages of an entry in `dead_letter_topic` that are the dead letters of `addressee`.
#[must_use]
pub fn part_of(entry: &Bytes, dead_letter_topic: &TopicName, addressee: &Addressee) -> Part {
    let Some(contents) = Contents::parse(entry) else {
        return Part::Nothing;
    };
    let mut own = AckSet::full(contents.messages.len() as u32);
    for (index, message) in (0..).zip(&contents.messages) {
        let owner = Owner::of(&contents, message, dead_letter_topic);
        if !owner.is_some_and(|owner| owner.is(addressee)) {
            own.clear(index);
        }
    }
    if own.is_empty() {
        Part::Nothing
    } else if contents.messages.len() == 1 {
        Part::Whole
    } else {
        Part::Messages(own)
    }
}

/// Whether `text` is `name`, or begins with that and a hyphen.
fn begins_with(text: &str, name: &str) -> bool {
    text.strip_prefix(name)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
}

/// Expectation: libraries call a dead-letter topic `TOPIC-SUBSCRIPTION-DLQ`. Java, Python and C++ have
/// one for each partition.
fn in_default_name<'a>(dead_letter_topic: &'a TopicName, source: &TopicName) -> Option<&'a str> {
    let name = dead_letter_topic.base().strip_suffix("-DLQ")?;
    [source.as_str(), source.base()]
        .into_iter()
        .find_map(|topic| name.strip_prefix(topic)?.strip_prefix('-'))
}

/// Expectation: Go calls its producer `TOPIC-SUBSCRIPTION-CONSUMER-RANDOM-DLQ`. The topic is spelt as
/// the application has, and is empty for a consumer of several.
fn in_producer_name<'a>(producer: &'a str, source: &TopicName) -> Option<&'a str> {
    let (name, _random) = producer.strip_suffix("-DLQ")?.rsplit_once('-')?;
    let spellings = [source.as_str(), source.base()]
        .into_iter()
        .flat_map(|full| {
            let without_domain = full.split_once("://").map_or(full, |(_, rest)| rest);
            let local = full.rsplit('/').next().unwrap_or(full);
            [full, without_domain, local]
        });
    spellings
        .chain([""])
        .find_map(|topic| name.strip_prefix(topic)?.strip_prefix('-'))
}

#[cfg(test)]
mod tests;
