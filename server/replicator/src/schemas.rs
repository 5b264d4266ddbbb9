//! Translates schema versions: each cluster numbers the schemas of a topic itself.

use bytes::Bytes;
use hulse_events::SchemaData;
use hulse_model::{Domain, Instant, TopicName};
use hulse_pulsar_wire::proto::{KeyValue, Schema};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a source must deny a version. A cluster takes less to notice that its metadata was restored.
const DENIAL_TIME: Duration = Duration::from_secs(10);

/// After this time from its first denial, a topic's denials are doubted again.
const DENIAL_MEMORY: Duration = Duration::from_secs(300);

/// Decides when a schema version counts as deleted, so that its messages are copied without one.
///
/// A broker that keeps running through a restore of its metadata denies the newer versions, and still delivers
/// their messages for a moment. So a denial ends the attempt, and counts only if later attempts, which get the
/// message anew, are denied too.
#[derive(Default)]
pub(crate) struct SchemaDenials {
    first_by_topic: BTreeMap<TopicName, Instant>,
}

impl SchemaDenials {
    /// Notes a denial. An error is the reason to end the attempt.
    pub fn confirm(&mut self, source: &TopicName, now: Instant) -> Result<(), String> {
        // No later attempt would get the message.
        if source.domain() == Domain::NonPersistent {
            return Ok(());
        }
        self.first_by_topic
            .retain(|_, first| now.since(*first) < DENIAL_MEMORY);
        let first = self.first_by_topic.entry(source.clone()).or_insert(now);
        if now.since(*first) < DENIAL_TIME {
            return Err(format!(
                "the schema of a message does not exist; after {} s it is copied without one",
                DENIAL_TIME.as_secs()
            ));
        }
        Ok(())
    }
}

/// The target's version for each source version that has been registered there.
#[derive(Default)]
pub(crate) struct SchemaVersions {
    /// `None` if the source no longer has the schema.
    known: BTreeMap<Vec<u8>, Option<Bytes>>,
    /// The source version that is being registered.
    requested: Option<Vec<u8>>,
}

impl SchemaVersions {
    /// The version to write. An error is the version that must be registered first, which counts
    /// as requested from now on.
    pub fn translate(&mut self, version: Option<&[u8]>) -> Result<Option<Bytes>, i64> {
        let Some(version) = version else {
            return Ok(None);
        };
        // Java clients send an empty version for raw bytes.
        let Ok(number) = version.try_into().map(i64::from_be_bytes) else {
            return Ok(Some(Bytes::copy_from_slice(version)));
        };
        self.known.get(version).cloned().ok_or_else(|| {
            self.requested = Some(version.to_vec());
            number
        })
    }

    pub fn is_waiting(&self) -> bool {
        self.requested.is_some()
    }

    /// Forgets the registered versions.
    pub fn forget(&mut self) {
        self.known.clear();
    }

    /// Forgets which versions the source lacks. Call when more messages arrive: a producer with a version
    /// of a deleted topic can precede the schema that gets this number in the new topic.
    pub fn forget_missing(&mut self) {
        self.known.retain(|_, version| version.is_some());
    }

    /// Forgets the requested version, so that it is requested again.
    pub fn cancel(&mut self) {
        self.requested = None;
    }

    /// Records the target's version for the requested one.
    pub fn resolve(&mut self, version: Option<Bytes>) {
        if let Some(requested) = self.requested.take() {
            // A copy, because the version may be a slice of a large read buffer.
            let version = version.map(|it| Bytes::copy_from_slice(&it));
            self.known.insert(requested, version);
        }
    }
}

pub(crate) fn version_bytes(version: i64) -> Bytes {
    Bytes::copy_from_slice(&version.to_be_bytes())
}

pub(crate) fn to_wire(topic: &TopicName, schema: SchemaData) -> Schema {
    let pair = |(key, value)| KeyValue {
        key: Some(key),
        value: Some(value),
    };
    Schema {
        name: Some(topic.local().to_owned()),
        schema_data: Some(schema.data),
        r#type: Some(schema.kind),
        properties: schema.properties.into_iter().map(pair).collect(),
    }
}

pub(crate) fn from_wire(schema: Schema) -> SchemaData {
    let pair = |it: KeyValue| (it.key.unwrap_or_default(), it.value.unwrap_or_default());
    SchemaData {
        kind: schema.r#type.unwrap_or_default(),
        data: schema.schema_data.unwrap_or_default(),
        properties: schema.properties.into_iter().map(pair).collect(),
    }
}

#[cfg(test)]
mod tests;
