//! What a custom router sees of a message.

use super::Draft;
use bytes::Bytes;
use std::fmt;
use std::sync::Arc;

pub(super) type Router = Arc<dyn Fn(&RoutedMessage<'_>, u32) -> u32 + Send + Sync>;

/// A message that is being sent, as a [router](crate::ProducerBuilder::router) or a
/// [hook](crate::ProducerBuilder::after_send) sees it.
pub struct RoutedMessage<'a>(pub(super) &'a Draft);

impl RoutedMessage<'_> {
    /// The partition key.
    pub fn key(&self) -> Option<&str> {
        self.0.metadata.partition_key.as_deref()
    }

    /// The key that a Key_Shared subscription uses instead of the partition key.
    pub fn ordering_key(&self) -> Option<&[u8]> {
        self.0.metadata.ordering_key.as_deref()
    }

    /// The value of a property.
    pub fn property(&self, key: &str) -> Option<&str> {
        Some(self.properties().find(|(name, _)| *name == key)?.1)
    }

    /// The properties, as key and value.
    pub fn properties(&self) -> impl Iterator<Item = (&str, &str)> {
        let properties = self.0.metadata.properties.iter();
        properties.map(|pair| (pair.key(), pair.value()))
    }

    /// The encoded value, before compression and encryption.
    pub fn payload(&self) -> &Bytes {
        &self.0.payload
    }
}

impl fmt::Debug for RoutedMessage<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RoutedMessage")
            .field("key", &self.key())
            .field("bytes", &self.payload().len())
            .finish_non_exhaustive()
    }
}
