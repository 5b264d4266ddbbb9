//! Formats received messages as lines of text or of JSON.

use crate::escape::{escape, escape_json};
use crate::exact_json::{self, Exact};
use crate::topic_schema::Decoder;
use base64::prelude::{BASE64_STANDARD, Engine};
use clap::Args;
use hulse_client::MessageId;
use jiff::Timestamp;
use serde_json::{Value, json};

pub type Message = hulse_client::Message<Decoder>;

/// How to print messages.
#[derive(Args, Default)]
pub struct Format {
    /// Print the message id, key and properties before each message
    #[arg(short, long)]
    long: bool,
    /// Print each payload as JSON, decoded by the schema that it was written with
    #[arg(short, long)]
    decode: bool,
    /// Print one JSON object per message, with its id, key, properties and decoded value
    #[arg(long, conflicts_with = "long")]
    json: bool,
    #[arg(skip)]
    is_pulsar_client: bool,
}

impl Format {
    /// The output of Apache Pulsar's `pulsar-client consume`.
    pub fn of_pulsar_client() -> Format {
        Format {
            is_pulsar_client: true,
            ..Format::default()
        }
    }

    pub fn is_pulsar_client(&self) -> bool {
        self.is_pulsar_client
    }

    /// The line that follows the last message, if any.
    pub fn summary(&self, count: u64) -> Option<String> {
        (self.is_pulsar_client).then(|| format!("{count} messages successfully consumed"))
    }

    pub fn decoder(&self) -> Decoder {
        Decoder::new(self.decode || self.json)
    }

    /// Formats a message, with its line terminator. Control characters are escaped everywhere but in
    /// a payload that is not decoded.
    pub fn line(&self, message: &Message) -> Vec<u8> {
        let value = (self.decode || self.json).then(|| message.value());
        let value = value.transpose().map(Option::flatten);
        if self.json {
            return (escape_json(object(message, value).get()) + "\n").into();
        }
        let prefix = if self.long {
            prefix(message)
        } else if self.is_pulsar_client {
            pulsar_prefix(message)
        } else {
            String::new()
        };
        let decoded = value.unwrap_or_else(|error| {
            tracing::warn!("printing {} as it is: {error}", id(message.id()));
            None
        });
        let decoded = decoded.map(|it| escape_json(it.get()));
        let payload = decoded
            .as_ref()
            .map_or(&message.payload()[..], String::as_bytes);
        [prefix.as_bytes(), payload, b"\n"].concat()
    }
}

fn prefix(message: &Message) -> String {
    let mut line = id(message.id());
    if let Some(key) = message.key() {
        line.push_str(&format!(" key={key}"));
    }
    for (key, value) in message.properties() {
        line.push_str(&format!(" {key}={value}"));
    }
    escape(&line) + "\t"
}

fn pulsar_prefix(message: &Message) -> String {
    let millis = |time| Timestamp::try_from(time).map_or(0, Timestamp::as_millisecond);
    let properties = message.properties().map(|(key, it)| format!("{key}={it}"));
    let fields = format!(
        "publishTime:[{}], eventTime:[{}], key:[{}], properties:[{}], content:",
        millis(message.publish_time()),
        message.event_time().map_or(0, millis),
        message.key().unwrap_or("null"),
        Vec::from_iter(properties).join(", "),
    );
    format!("----- got message -----\n{}", escape(&fields))
}

fn object(message: &Message, value: hulse_client::Result<Option<Exact>>) -> Exact {
    let time = |time| Timestamp::try_from(time).ok().map(|it| it.to_string());
    let mut object = json!({
        "id": id(message.id()),
        "topic": message.topic(),
        "key": message.key(),
        "properties": Value::from_iter(message.properties()),
        "publishTime": time(message.publish_time()),
        "eventTime": message.event_time().and_then(time),
        "producer": message.producer_name(),
        "redeliveryCount": message.redelivery_count(),
    });
    if let Some(key) = message.ordering_key() {
        object["orderingKeyBase64"] = BASE64_STANDARD.encode(key).into();
    }
    let value = value.unwrap_or_else(|error| {
        object["error"] = error.to_string().into();
        None
    });
    let text = || Some(exact_json::of(&str::from_utf8(message.payload()).ok()?));
    let (name, value) = match value.or_else(text) {
        Some(value) => ("value", value),
        None => (
            "valueBase64",
            exact_json::of(&BASE64_STANDARD.encode(message.payload())),
        ),
    };
    let mut fields = exact_json::fields(&object);
    fields.insert(name.to_owned(), value);
    exact_json::of(&fields)
}

/// An id in the form that the other commands take.
pub fn id(id: MessageId) -> String {
    let id = hulse_model::MessageId {
        position: hulse_model::Position::new(id.ledger(), id.entry()),
        partition: id.partition(),
        index: id.batch_index(),
    };
    id.to_string()
}
