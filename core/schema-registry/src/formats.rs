//! Stored formats, identical to Pulsar's: a locator in the metadata, and each version as the one entry of a ledger.
//!
//! ```text
//! /schemas/<tenant>/<namespace>/<url-encoded local name>  SchemaLocator: the newest version, and each version's position
//! ledger N, entry 0                                       SchemaEntry: a SchemaInfo, and the versions before it
//! ```
//!
//! After a forced deletion, the locator starts with a tombstone whose version is not 0.

use crate::schema_type::EXTERNAL;
use bytes::Bytes;
use hulse_events::{SchemaData, VersionedSchema};
use prost::Message;
use sha2::{Digest, Sha256};

/// Why stored bytes could not be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a readable {0}: {1}")]
pub struct FormatError(&'static str, String);

#[derive(Clone, PartialEq, Message)]
struct PositionInfo {
    #[prost(int64, optional, tag = "1")]
    ledger_id: Option<i64>,
    #[prost(int64, optional, tag = "2")]
    entry_id: Option<i64>,
}

#[derive(Clone, PartialEq, Message)]
struct IndexEntry {
    #[prost(int64, optional, tag = "1")]
    version: Option<i64>,
    #[prost(message, optional, tag = "2")]
    position: Option<PositionInfo>,
    #[prost(bytes = "bytes", optional, tag = "3")]
    hash: Option<Bytes>,
}

#[derive(Clone, PartialEq, Message)]
struct SchemaLocator {
    #[prost(message, optional, tag = "1")]
    info: Option<IndexEntry>,
    #[prost(message, repeated, tag = "2")]
    index: Vec<IndexEntry>,
}

#[derive(Clone, PartialEq, Message)]
struct SchemaEntry {
    #[prost(bytes = "bytes", optional, tag = "2")]
    schema_data: Option<Bytes>,
    #[prost(message, repeated, tag = "5")]
    index: Vec<IndexEntry>,
}

#[derive(Clone, PartialEq, Message)]
struct KeyValuePair {
    #[prost(string, optional, tag = "1")]
    key: Option<String>,
    #[prost(string, optional, tag = "2")]
    value: Option<String>,
}

#[derive(Clone, PartialEq, Message)]
struct SchemaInfo {
    #[prost(string, optional, tag = "1")]
    schema_id: Option<String>,
    #[prost(string, optional, tag = "2")]
    user: Option<String>,
    /// The protocol's schema type plus one.
    #[prost(int32, optional, tag = "3")]
    kind: Option<i32>,
    #[prost(bytes = "bytes", optional, tag = "4")]
    schema: Option<Bytes>,
    #[prost(int64, optional, tag = "5")]
    timestamp: Option<i64>,
    #[prost(bool, optional, tag = "6")]
    deleted: Option<bool>,
    #[prost(message, repeated, tag = "7")]
    props: Vec<KeyValuePair>,
}

/// Where one version is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionLocation {
    /// The schema version, starting at 0.
    pub version: i64,
    /// The ledger id.
    pub ledger: i64,
    /// The entry id.
    pub entry: i64,
    /// SHA-256 of the definition.
    pub hash: Bytes,
}

/// The index of a topic's schema versions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Locator {
    /// The location of each version, oldest first.
    pub locations: Vec<VersionLocation>,
}

/// A version as it is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredSchema {
    /// The schema, or `None` for a tombstone that deletes all earlier versions.
    pub schema: Option<SchemaData>,
    /// When it was stored, milliseconds since 1970.
    pub stored_ms: i64,
}

impl VersionLocation {
    /// The location of a new version: entry 0 of `ledger`.
    #[must_use]
    pub fn new(version: i64, ledger: i64, schema: &SchemaData) -> VersionLocation {
        VersionLocation {
            version,
            ledger,
            entry: 0,
            hash: Bytes::copy_from_slice(&Sha256::digest(&schema.data)),
        }
    }

    fn from_index_entry(entry: &IndexEntry) -> Option<VersionLocation> {
        let position = entry.position.as_ref()?;
        Some(VersionLocation {
            version: entry.version?,
            ledger: position.ledger_id?,
            entry: position.entry_id?,
            hash: entry.hash.clone().unwrap_or_default(),
        })
    }

    fn to_index_entry(&self) -> IndexEntry {
        IndexEntry {
            version: Some(self.version),
            position: Some(PositionInfo {
                ledger_id: Some(self.ledger),
                entry_id: Some(self.entry),
            }),
            hash: Some(self.hash.clone()),
        }
    }
}

impl Locator {
    /// Reads a stored locator.
    pub fn decode(value: &Bytes) -> Result<Locator, FormatError> {
        let stored = SchemaLocator::decode(value.clone())
            .map_err(|error| FormatError("SchemaLocator", error.to_string()))?;
        let locations = stored
            .index
            .iter()
            .map(VersionLocation::from_index_entry)
            .collect::<Option<Vec<_>>>();
        match locations {
            Some(locations) if !locations.is_empty() => Ok(Locator { locations }),
            Some(_) => Err(FormatError(
                "SchemaLocator",
                "it lists no version".to_owned(),
            )),
            None => Err(FormatError(
                "SchemaLocator",
                "a version lacks its number or position".to_owned(),
            )),
        }
    }

    /// Encodes the locator as Pulsar does.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let stored = SchemaLocator {
            info: self.locations.last().map(VersionLocation::to_index_entry),
            index: self
                .locations
                .iter()
                .map(VersionLocation::to_index_entry)
                .collect(),
        };
        stored.encode_to_vec().into()
    }

    /// The locator that ends with the version in `ledger`, whose entry is `value`.
    pub fn up_to(ledger: i64, value: &Bytes) -> Result<Locator, FormatError> {
        let schema = StoredSchema::decode(value)?.schema.unwrap_or_default();
        let index = SchemaEntry::decode(value.clone()).map_or(Vec::new(), |entry| entry.index);
        let listed = index.iter().filter_map(VersionLocation::from_index_entry);
        let (locations, itself): (Vec<_>, Vec<_>) =
            listed.partition(|location| location.ledger >= 0);
        let mut locator = Locator { locations };
        let version = match itself.first() {
            Some(itself) if locator.locations.is_empty() => itself.version,
            _ => locator.next_version(),
        };
        locator
            .locations
            .push(VersionLocation::new(version, ledger, &schema));
        Ok(locator)
    }

    /// Adds the versions of a later state of the same history. Returns `None` if `later` is no such state.
    /// Versions that a forced deletion has removed meanwhile stay listed, hidden by its tombstone.
    #[must_use]
    pub fn continued_by(&self, later: &Locator) -> Option<Locator> {
        let first = later.locations.first()?;
        let removed = self
            .locations
            .iter()
            .take_while(|own| own.version < first.version && own.ledger < first.ledger);
        let locations = Vec::from_iter(removed.chain(&later.locations).cloned());
        locations
            .starts_with(&self.locations)
            .then_some(Locator { locations })
    }

    /// Removes the versions whose ledgers are lost. Messages and clients may have their numbers, so
    /// the newest remaining version is listed once more after them.
    pub fn remove_lost(&mut self, is_lost: impl Fn(i64) -> bool) {
        let version = self.next_version();
        self.locations.retain(|it| !is_lost(it.ledger));
        if let Some(newest) = self.locations.last()
            && self.next_version() < version
        {
            self.locations.push(VersionLocation {
                version,
                ..newest.clone()
            });
        }
    }

    /// The number a new version gets.
    #[must_use]
    pub fn next_version(&self) -> i64 {
        self.locations
            .last()
            .map_or(0, |location| location.version.saturating_add(1))
    }
}

impl StoredSchema {
    /// Reads a stored version.
    pub fn decode(value: &Bytes) -> Result<StoredSchema, FormatError> {
        let unreadable = |error: prost::DecodeError| FormatError("SchemaEntry", error.to_string());
        let entry = SchemaEntry::decode(value.clone()).map_err(unreadable)?;
        let data = entry.schema_data.unwrap_or_default();
        let info = SchemaInfo::decode(data).map_err(unreadable)?;
        let kind = match info.kind.unwrap_or(1) {
            EXTERNAL => EXTERNAL,
            stored => stored.saturating_sub(1),
        };
        let pairs = info.props.into_iter();
        let schema = SchemaData {
            kind,
            // A slice would keep the whole entry, with its index, in memory.
            data: Bytes::copy_from_slice(&info.schema.unwrap_or_default()),
            properties: pairs
                .map(|pair| (pair.key.unwrap_or_default(), pair.value.unwrap_or_default()))
                .collect(),
        };
        Ok(StoredSchema {
            schema: (!info.deleted.unwrap_or(false)).then_some(schema),
            stored_ms: info.timestamp.unwrap_or(0),
        })
    }

    /// Encodes the entry of a new version as Pulsar does. A `schema` of `None` encodes a tombstone.
    #[must_use]
    pub fn encode(id: &str, schema: Option<&SchemaData>, now_ms: u64, before: &Locator) -> Bytes {
        Self::encode_entry(id, schema, now_ms, before.next_version(), &before.locations)
    }

    /// Encodes the tombstone of a forced deletion, which has no versions before it.
    pub(crate) fn encode_first_tombstone(id: &str, version: i64, now_ms: u64) -> Bytes {
        Self::encode_entry(id, None, now_ms, version, &[])
    }

    fn encode_entry(
        id: &str,
        schema: Option<&SchemaData>,
        now_ms: u64,
        version: i64,
        before: &[VersionLocation],
    ) -> Bytes {
        let deleted = schema.is_none();
        let schema = &schema.cloned().unwrap_or_default();
        let pairs = schema.properties.iter();
        let info = SchemaInfo {
            schema_id: Some(id.to_owned()),
            user: Some(String::new()),
            kind: Some(match schema.kind {
                // The stored numbers leave out AUTO_CONSUME.
                EXTERNAL => EXTERNAL,
                kind => kind.saturating_add(1),
            }),
            schema: Some(schema.data.clone()),
            timestamp: Some(i64::try_from(now_ms).unwrap_or(i64::MAX)),
            deleted: Some(deleted),
            props: pairs
                .map(|(key, value)| KeyValuePair {
                    key: Some(key.clone()),
                    value: Some(value.clone()),
                })
                .collect(),
        };
        let mut index: Vec<IndexEntry> =
            before.iter().map(VersionLocation::to_index_entry).collect();
        if index.is_empty() {
            // In Pulsar the first version's index holds the version itself, at position -1:-1.
            let itself = VersionLocation {
                entry: -1,
                ..VersionLocation::new(version, -1, schema)
            };
            index.push(itself.to_index_entry());
        }
        let entry = SchemaEntry {
            schema_data: Some(info.encode_to_vec().into()),
            index,
        };
        entry.encode_to_vec().into()
    }

    /// The schema as returned to callers, or `None` for a tombstone.
    #[must_use]
    pub fn to_versioned(&self, version: i64) -> Option<VersionedSchema> {
        Some(VersionedSchema {
            version,
            schema: self.schema.clone()?,
            stored_ms: self.stored_ms,
        })
    }
}
