//! Schema registry requests and responses.
//!
//! Schemas are keyed by topic name without domain or partition suffix. Requests go to the shard of
//! [`schema_owner`], so all requests for a topic reach the same registry.

use bytes::Bytes;
use hulse_model::{Domain, NameError, TopicName};
use serde::{Deserialize, Serialize};

/// A schema as sent by a client.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaData {
    /// The protocol's `Schema.Type` value.
    pub kind: i32,
    /// Its definition; for AVRO and JSON an Avro schema in JSON.
    pub data: Bytes,
    /// Client-defined properties.
    pub properties: Vec<(String, String)>,
}

/// A request to the schema registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SchemaRequest {
    /// Returns the version of an equal schema.
    Put {
        /// The schema to find or register.
        schema: SchemaData,
        /// Whether to register the schema if the topic has none. Otherwise an equal one must exist.
        may_register: bool,
    },
    /// Returns a stored version.
    Get {
        /// `None`: the newest.
        version: Option<i64>,
    },
    /// Returns all non-deleted versions, oldest first. Response: `Schemas`.
    All,
    /// Deletes all versions by appending a tombstone. Returns the tombstone's version, without a
    /// definition.
    Delete {
        /// Removes the stored history instead of appending a tombstone. No version is returned.
        force: bool,
    },
    /// Removes the stored history of a deleted topic. The metadata store checks the conditions
    /// together with the removal; if one is not met, nothing is removed.
    Purge {
        /// A metadata path that must exist: the lease of the deletion.
        lease: String,
        /// Metadata paths that must not exist: those of a recreated topic.
        absent: Vec<String>,
    },
}

/// A version of a topic's schema.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionedSchema {
    /// The version, starting at 0.
    pub version: i64,
    /// The schema.
    pub schema: SchemaData,
    /// When it was stored, milliseconds since 1970.
    pub stored_ms: i64,
}

/// The topic whose shard handles schema requests for `topic`.
pub fn schema_owner(topic: &TopicName) -> Result<TopicName, NameError> {
    let base = TopicName::parse(topic.base())?;
    if base.domain() == Domain::Persistent {
        return Ok(base);
    }
    let namespace = base.namespace();
    TopicName::from_parts(
        Domain::Persistent,
        namespace.tenant(),
        namespace.local(),
        base.local(),
    )
}

impl SchemaData {
    /// Approximate memory use.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        let pairs = self.properties.iter();
        let pairs: usize = pairs.map(|(key, value)| key.len() + value.len()).sum();
        (self.data.len() + pairs) as u64
    }
}
