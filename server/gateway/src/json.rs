//! The JSON of a message to publish, which WebSocket and REST share.

use base64::Engine;
use base64::engine::{DecodePaddingMode, GeneralPurposeConfig};
use bytes::Bytes;
use hulse_client::MessageId;
use hulse_client::gateway::Draft;
use hulse_model::WallTime;
use hulse_model::number::truncated;
use hulse_pulsar_wire::proto::{KeyValue, MessageMetadata};
use serde::de::{Error, MapAccess, SeqAccess, Unexpected, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Deref;

/// Of one message. Each takes a hundred bytes and more, however short it is.
const PROPERTIES_MAX: usize = 10_000;
const CLUSTERS_MAX: usize = 1000;

/// Java's decoder is this lenient.
const BASE64_CONFIG: GeneralPurposeConfig = GeneralPurposeConfig::new()
    .with_decode_padding_mode(DecodePaddingMode::Indifferent)
    .with_decode_allow_trailing_bits(true);

#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
pub static BASE64: std::sync::LazyLock<base64::engine::Simd> =
    std::sync::LazyLock::new(|| base64::engine::Simd::standard(BASE64_CONFIG));

#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
pub static BASE64: base64::engine::GeneralPurpose =
    base64::engine::GeneralPurpose::new(&base64::alphabet::STANDARD, BASE64_CONFIG);

pub fn encode_id(id: MessageId) -> String {
    BASE64.encode(id.to_bytes())
}

pub fn decode_id(text: &str) -> Option<MessageId> {
    MessageId::from_bytes(&BASE64.decode(text).ok()?).ok()
}

/// Pulsar's `ProducerMessage`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", expecting = "a message object")]
pub struct NewMessage<'a> {
    #[serde(borrow)]
    pub payload: Option<Scalar<'a>>,
    pub context: Option<Scalar<'a>>,
    pub key: Option<Scalar<'a>>,
    pub sequence_id: Option<Scalar<'a>>,
    pub encryption_param: Option<Scalar<'a>>,
    pub compression_type: Option<Scalar<'a>>,
    pub uncompressed_message_size: Option<Scalar<'a>>,
    properties: Option<Properties<'a>>,
    event_time: Option<Scalar<'a>>,
    deliver_at: Option<Scalar<'a>>,
    deliver_after_ms: Option<Scalar<'a>>,
    replication_clusters: Option<Bounded<String, CLUSTERS_MAX>>,
    disable_replication: Option<bool>,
}

impl NewMessage<'_> {
    /// Whether Java's model has written it, which has 0 for every number that is not set.
    pub fn is_from_java(&self) -> bool {
        self.deliver_at.is_some()
            && self.deliver_after_ms.is_some()
            && self.disable_replication.is_some()
    }

    pub fn to_draft(
        &self,
        payload: Bytes,
        now: impl FnOnce() -> WallTime,
    ) -> Result<Draft, String> {
        let mut draft = Draft::new(payload);
        draft.metadata.partition_key = self.key.as_deref().map(str::to_owned);
        draft.metadata.properties = key_values(self.properties.iter().flat_map(|it| &it.0));
        let event_time = self.event_time.as_deref().filter(|it| !it.is_empty());
        draft.metadata.event_time = event_time.map(parse_time).transpose()?;
        draft.deliver_at = match positive("deliverAfterMs", &self.deliver_after_ms)? {
            Some(delay) => Some(now().0.saturating_add(delay)),
            None => positive("deliverAt", &self.deliver_at)?,
        };
        let replicate_to = match self.disable_replication {
            Some(true) => vec!["__local__".to_owned()],
            _ => self
                .replication_clusters
                .iter()
                .flat_map(|it| it.0.clone())
                .collect(),
        };
        draft.entry = (!replicate_to.is_empty()).then(|| {
            Box::new(MessageMetadata {
                replicate_to,
                ..MessageMetadata::default()
            })
        });
        Ok(draft)
    }
}

pub fn key_values<'a>(pairs: impl Iterator<Item = (&'a String, &'a Scalar<'a>)>) -> Vec<KeyValue> {
    let pairs = pairs.map(|(key, value)| KeyValue {
        key: Some(key.clone()),
        value: Some(value.to_string()),
    });
    pairs.collect()
}

fn parse_time(text: &str) -> Result<u64, String> {
    let iso = || {
        text.parse::<jiff::Timestamp>()
            .ok()?
            .as_millisecond()
            .try_into()
            .ok()
    };
    let invalid = "eventTime must be milliseconds since 1970, or a time like 2030-01-31T12:00:00Z";
    truncated(text)
        .or_else(iso)
        .ok_or_else(|| invalid.to_owned())
}

/// Drops a fraction, as Pulsar does.
pub fn number<T: TryFrom<i128>>(
    name: &str,
    value: &Option<Scalar<'_>>,
) -> Result<Option<T>, String> {
    let parse = |text| {
        truncated(text).ok_or_else(|| format!("{name} is not a number in its range: {text:.40}"))
    };
    value.as_deref().map(parse).transpose()
}

/// Expectation: Java clients write 0 for a number that is not set.
pub fn positive(name: &str, value: &Option<Scalar<'_>>) -> Result<Option<u64>, String> {
    Ok(number::<i64>(name, value)?
        .filter(|it| *it > 0)
        .map(i64::unsigned_abs))
}

/// An array that is refused as soon as it has too many items.
pub struct Bounded<T, const MAX: usize>(pub Vec<T>);

impl<'de, T: Deserialize<'de>, const MAX: usize> Deserialize<'de> for Bounded<T, MAX> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(Bounded(Vec::new()))
    }
}

impl<'de, T: Deserialize<'de>, const MAX: usize> Visitor<'de> for Bounded<T, MAX> {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<Self, A::Error> {
        while let Some(item) = items.next_element()? {
            if self.0.len() == MAX {
                return Err(Error::custom(format!("the array may have {MAX} items")));
            }
            self.0.push(item);
        }
        Ok(self)
    }
}

/// The same for a message's properties.
#[derive(Default)]
struct Properties<'a>(BTreeMap<String, Scalar<'a>>);

impl<'de: 'a, 'a> Deserialize<'de> for Properties<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Properties::default())
    }
}

impl<'de: 'a, 'a> Visitor<'de> for Properties<'a> {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a map")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut pairs: A) -> Result<Self, A::Error> {
        while let Some((key, value)) = pairs.next_entry()? {
            self.0.insert(key, value);
            if self.0.len() > PROPERTIES_MAX {
                return Err(Error::custom(format!(
                    "a message may have {PROPERTIES_MAX} properties"
                )));
            }
        }
        Ok(self)
    }
}

/// A string, or a number or boolean as it was written.
///
/// Expectation: Pulsar converts between them, and clients send `"context": 5`.
pub struct Scalar<'a>(Cow<'a, str>);

impl Deref for Scalar<'_> {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl<'de: 'a, 'a> Deserialize<'de> for Scalar<'a> {
    /// Takes the source text, because a parsed number would lose digits.
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Scalar<'a>, D::Error> {
        let source = <&RawValue>::deserialize(deserializer)?.get();
        let mismatch = |found| Error::invalid_type(found, &"a string or a number");
        match source.as_bytes() {
            [b'"', ..] if source.contains('\\') => serde_json::from_str(source)
                .map(|text: String| Scalar(text.into()))
                .map_err(Error::custom),
            [b'"', ..] => Ok(Scalar(source[1..source.len() - 1].into())),
            [b'{', ..] => Err(mismatch(Unexpected::Map)),
            [b'[', ..] => Err(mismatch(Unexpected::Seq)),
            b"null" => Err(mismatch(Unexpected::Unit)),
            _ => Ok(Scalar(source.into())),
        }
    }
}
