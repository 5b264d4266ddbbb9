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

/// Which changes to a topic's schema are allowed: Pulsar's `SchemaCompatibilityStrategy`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum CompatibilityStrategy {
    /// No change.
    AlwaysIncompatible,
    /// Any change, even of the type.
    AlwaysCompatible,
    /// The new schema can read data written with the latest version.
    Backward,
    /// The latest version can read data written with the new schema.
    Forward,
    /// `Backward` and `Forward`.
    #[default]
    Full,
    /// `Backward` for all versions.
    BackwardTransitive,
    /// `Forward` for all versions.
    ForwardTransitive,
    /// `Full` for all versions.
    FullTransitive,
}

impl CompatibilityStrategy {
    /// Every strategy.
    pub const ALL: [CompatibilityStrategy; 8] = [
        Self::AlwaysIncompatible,
        Self::AlwaysCompatible,
        Self::Backward,
        Self::Forward,
        Self::Full,
        Self::BackwardTransitive,
        Self::ForwardTransitive,
        Self::FullTransitive,
    ];

    /// Pulsar's name, such as `FULL_TRANSITIVE`.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.names().0
    }

    /// Parses Pulsar's name. `None` for `UNDEFINED`.
    #[must_use]
    pub fn from_name(name: &str) -> Option<CompatibilityStrategy> {
        Self::ALL.into_iter().find(|one| one.name() == name)
    }

    /// Parses a value of the deprecated `schema_auto_update_compatibility_strategy` policy.
    #[must_use]
    pub fn from_auto_update_name(name: &str) -> Option<CompatibilityStrategy> {
        Self::ALL.into_iter().find(|one| one.names().1 == name)
    }

    fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::AlwaysIncompatible => ("ALWAYS_INCOMPATIBLE", "AutoUpdateDisabled"),
            Self::AlwaysCompatible => ("ALWAYS_COMPATIBLE", "AlwaysCompatible"),
            Self::Backward => ("BACKWARD", "Backward"),
            Self::Forward => ("FORWARD", "Forward"),
            Self::Full => ("FULL", "Full"),
            Self::BackwardTransitive => ("BACKWARD_TRANSITIVE", "BackwardTransitive"),
            Self::ForwardTransitive => ("FORWARD_TRANSITIVE", "ForwardTransitive"),
            Self::FullTransitive => ("FULL_TRANSITIVE", "FullTransitive"),
        }
    }
}

/// What a schema is checked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SchemaPurpose {
    /// Returns the version of an equal schema, or else registers a compatible one.
    Register,
    /// Returns the version of an equal schema, which must exist.
    Find,
    /// Checks that the schema could follow the stored versions. No version is returned.
    Test,
    /// Checks that a consumer can read the topic with the schema. No version is returned.
    Consume {
        /// The topic has no entries and no other clients, so the schema becomes its first.
        is_unused: bool,
        /// Whether clients may register a schema.
        may_register: bool,
    },
}

/// A request to the schema registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SchemaRequest {
    /// Compares a schema with the stored versions. A refusal is an `IncompatibleSchema` error.
    Check {
        /// The schema to compare.
        schema: SchemaData,
        /// What it is compared for.
        purpose: SchemaPurpose,
        /// `None`: the strategy of the topic that the request is addressed to.
        strategy: Option<CompatibilityStrategy>,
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
        /// Also removes the versions from storage, even unreadable ones. No version is returned.
        force: bool,
    },
    /// Removes the stored history of a deleted topic. The metadata store checks the conditions
    /// together with the removal; if one is not met, nothing is removed.
    Purge {
        /// A metadata path that must exist: the lease of the deletion.
        lease: String,
        /// Metadata paths that must not exist: those of a persistent topic that shares the schemas.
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
