//! A message before it is queued.

use crate::schema::{Parts, Schema};
use crate::{Error, ErrorKind};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use hulse_pulsar_wire::Message as _;
use hulse_pulsar_wire::proto::{MessageMetadata, SingleMessageMetadata};

/// What a batch adds to a message's metadata: its length, payload size and sequence id.
const BATCHED_OVERHEAD: usize = 20;

/// A message to send, without its schema.
#[doc(hidden)]
pub struct Draft {
    pub metadata: SingleMessageMetadata,
    pub payload: Bytes,
    /// Milliseconds since 1970.
    pub deliver_at: Option<u64>,
    pub partition: Option<u32>,
    /// Fields that only an entry has. With them, the message is not batched.
    pub entry: Option<Box<MessageMetadata>>,
}

impl Draft {
    pub fn new(payload: Bytes) -> Draft {
        Draft {
            metadata: SingleMessageMetadata::default(),
            payload,
            deliver_at: None,
            partition: None,
            entry: None,
        }
    }

    /// An empty draft comes with the error.
    #[inline]
    pub(crate) fn of_value<S: Schema>(schema: &S, value: &S::Value) -> (Draft, Option<Error>) {
        let draft = match schema.uses_key() {
            true => schema.encode_parts(value).map(Draft::from_parts),
            false => schema.encode(value).map(Draft::new),
        };
        match draft {
            Ok(draft) => (draft, None),
            Err(error) => (
                Draft::new(Bytes::new()),
                Some(Error::new(ErrorKind::Schema, error)),
            ),
        }
    }

    pub(crate) fn set_key(&mut self, key: String) {
        (
            self.metadata.partition_key,
            self.metadata.partition_key_b64_encoded,
        ) = (Some(key), None);
    }

    pub(crate) fn set_key_bytes(&mut self, key: &[u8]) {
        self.metadata.partition_key = Some(STANDARD.encode(key));
        self.metadata.partition_key_b64_encoded = Some(true);
    }

    pub(super) fn has_key(&self) -> bool {
        self.metadata.partition_key.is_some() || self.metadata.ordering_key.is_some()
    }

    pub(super) fn size(&self) -> usize {
        self.payload.len() + self.metadata.encoded_len() + BATCHED_OVERHEAD
    }

    pub(super) fn can_be_batched(&self) -> bool {
        self.deliver_at.is_none() && self.entry.is_none()
    }

    fn from_parts(Parts { key, payload }: Parts) -> Draft {
        let metadata = SingleMessageMetadata {
            null_value: payload.is_none().then_some(true),
            null_partition_key: key.is_none().then_some(true),
            partition_key_b64_encoded: key.is_some().then_some(true),
            partition_key: key.map(|key| STANDARD.encode(key)),
            ..SingleMessageMetadata::default()
        };
        Draft {
            metadata,
            ..Draft::new(payload.unwrap_or_default())
        }
    }
}
