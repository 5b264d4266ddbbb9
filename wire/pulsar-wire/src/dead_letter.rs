//! The parts of a dead letter's metadata that Pulsar's schema cannot express.
//!
//! A broker that moves a message records its [`Origin`] in a metadata field of Hulse's own. Libraries
//! skip that field, so an application can neither copy it to another message nor overwrite it.
//! Keys and properties are bytes here, because Go and C++ send some that are not UTF-8.

use crate::entry::{EntryError, EntryHeaders, assemble, length_prefixed};
use crate::proto::MessageMetadata;
use bytes::Bytes;
use prost::Message;

/// The number of the metadata field that has the [`Origin`].
pub(crate) const ORIGIN_FIELD: u32 = 1001;

/// Where a broker has taken a dead letter from.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Origin {
    /// The topic or partition.
    #[prost(string, tag = "1")]
    pub topic: String,
    /// The subscription.
    #[prost(string, tag = "2")]
    pub subscription: String,
    /// The message's id there.
    #[prost(string, tag = "3")]
    pub message_id: String,
    /// How many deliveries have failed.
    #[prost(uint32, tag = "4")]
    pub attempts: u32,
    /// The consumer at which the last one failed.
    #[prost(string, optional, tag = "5")]
    pub last_consumer: Option<String>,
    /// The message's own properties with names that dead letters use. A redrive puts them back.
    #[prost(message, repeated, tag = "6")]
    pub replaced: Vec<Property>,
}

impl Origin {
    /// The origin in an entry's encoded metadata, if a broker has recorded one.
    #[must_use]
    pub fn of(metadata: &[u8]) -> Option<Origin> {
        let encoded = EntryFields::decode(metadata).ok()?.origin?;
        if encoded.is_empty() {
            return None;
        }
        Origin::decode(encoded).ok()
    }

    /// A copy of an entry without an origin. All its other bytes but the checksum stay.
    pub fn remove(entry: &[u8]) -> Result<Bytes, EntryError> {
        let headers = EntryHeaders::parse(entry)?;
        // Of two occurrences of a field, protobuf takes the last.
        let empty = EntryFields {
            origin: Some(Bytes::new()),
            ..EntryFields::default()
        };
        let metadata = [headers.metadata, &empty.encode_to_vec()].concat();
        Ok(assemble(&metadata, headers.payload))
    }
}

/// A message's property, as its producer sent it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Property {
    /// Its name.
    #[prost(bytes = "bytes", required, tag = "1")]
    pub key: Bytes,
    /// Its value.
    #[prost(bytes = "bytes", required, tag = "2")]
    pub value: Bytes,
}

/// A message's properties and key, as its producer sent them. The field numbers are those of a batched message.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct UserFields {
    /// The properties, in their order.
    #[prost(message, repeated, tag = "1")]
    pub properties: Vec<Property>,
    /// The partition key.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub key: Option<Bytes>,
}

/// The same fields in an entry's metadata, and the origin.
#[derive(Clone, PartialEq, Eq, Message)]
struct EntryFields {
    #[prost(message, repeated, tag = "4")]
    properties: Vec<Property>,
    #[prost(bytes = "bytes", optional, tag = "6")]
    key: Option<Bytes>,
    #[prost(bytes = "bytes", optional, tag = "1001")]
    origin: Option<Bytes>,
}

impl UserFields {
    /// Reads them from an entry's encoded metadata.
    #[must_use]
    pub fn of_entry(metadata: &[u8]) -> Option<UserFields> {
        let EntryFields {
            properties, key, ..
        } = EntryFields::decode(metadata).ok()?;
        Some(UserFields { properties, key })
    }

    /// Reads those of the first message in an uncompressed batch, or in the rest of one.
    #[must_use]
    pub fn of_batched(batch: &[u8]) -> Option<UserFields> {
        let (metadata, _) = length_prefixed(batch)?;
        UserFields::decode(metadata).ok()
    }

    /// The value of a property, if it is text. Libraries take the last of several.
    #[must_use]
    pub fn property(&self, name: &str) -> Option<&str> {
        let found = self.properties.iter().rfind(|pair| pair.key == name)?;
        std::str::from_utf8(&found.value).ok()
    }
}

/// Encodes an entry whose properties and key are `fields`. `metadata` must have neither.
#[must_use]
pub fn encode_entry(
    metadata: &MessageMetadata,
    fields: UserFields,
    origin: Option<&Origin>,
    payload: &[u8],
) -> Bytes {
    let added = EntryFields {
        properties: fields.properties,
        key: fields.key,
        origin: origin.map(|origin| origin.encode_to_vec().into()),
    };
    let encoded = [metadata.encode_to_vec(), added.encode_to_vec()].concat();
    assemble(&encoded, payload)
}
