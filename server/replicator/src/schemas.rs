//! Translates schema versions: each cluster numbers the schemas of a topic itself.

use bytes::Bytes;
use hulse_events::SchemaData;
use hulse_model::TopicName;
use hulse_pulsar_wire::proto::{KeyValue, Schema};
use std::collections::BTreeMap;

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
