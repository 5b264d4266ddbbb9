//! A ledger's copy in an object store: Pulsar's `OffloadContext` in the ledger list. It holds no
//! credentials.

use super::FormatError;
use super::proto::managed_ledger_info::LedgerInfo;
use super::proto::{KeyValue, OffloadContext, OffloadDriverMetadata};

const BUCKET: &str = "bucket";
const REGION: &str = "region";
const ENDPOINT: &str = "serviceEndpoint";
const BROKER_ENDPOINT: &str = "hulse.brokerEndpoint";
const CREDENTIALS: &str = "hulse.credentials";
const OF_BROKER: &str = "broker";

/// A kind of object store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Driver {
    /// Amazon S3 or a compatible service.
    S3,
    /// Google Cloud Storage.
    Gcs,
    /// Azure Blob Storage.
    Azure,
    /// A directory of the broker's file system.
    Directory,
}

impl Driver {
    /// Parses Pulsar's name, in any case.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Driver> {
        let all = [Driver::S3, Driver::Gcs, Driver::Azure, Driver::Directory];
        let found = (all.into_iter()).find(|driver| driver.name().eq_ignore_ascii_case(name));
        found.or(name.eq_ignore_ascii_case("s3").then_some(Driver::S3))
    }

    /// Pulsar's name.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Driver::S3 => "aws-s3",
            Driver::Gcs => "google-cloud-storage",
            Driver::Azure => "azureblob",
            Driver::Directory => "filesystem",
        }
    }
}

/// Where objects are.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Location {
    /// The kind of store.
    pub driver: Driver,
    /// Empty for a directory.
    pub bucket: String,
    /// Empty for the store's default.
    pub region: String,
    /// `None`: the endpoint or directory in the broker's configuration. Only that one is ever sent
    /// the broker's credentials.
    pub endpoint: Option<String>,
    /// The broker's endpoint at the time of the upload, if the bucket may be a tenant's and stay
    /// there when the broker's store moves.
    pub broker_endpoint: Option<String>,
    /// The objects are known to be written with the broker's S3 credentials, not a policy's.
    pub is_written_as_broker: bool,
}

/// One attempt to offload a ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffloadedCopy {
    /// The UUID in the objects' keys.
    pub id: (u64, u64),
    /// Where the objects are.
    pub location: Location,
    /// Both objects are durable.
    pub is_complete: bool,
    /// The ledger store no longer has the ledger, or is about to delete it.
    pub is_local_deleted: bool,
    /// When the copy was completed, in Unix milliseconds. For an obsolete copy, the time after which
    /// a deletion is final.
    pub timestamp_ms: i64,
}

/// A copy whose objects are to be deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObsoleteCopy {
    /// The ledger id.
    pub ledger: i64,
    /// The copy.
    pub copy: OffloadedCopy,
    /// This owner has deleted the objects once. Not stored.
    pub(crate) was_deleted: bool,
}

impl OffloadedCopy {
    pub(super) fn decode(context: OffloadContext) -> Result<OffloadedCopy, FormatError> {
        let metadata = context.driver_metadata.unwrap_or_default();
        let property = |key: &str| {
            let mut all = metadata.properties.iter();
            all.find(|pair| pair.key() == key)?.value.clone()
        };
        let driver = Driver::from_name(metadata.name());
        let (Some(high), Some(low), Some(driver)) = (context.uid_msb, context.uid_lsb, driver)
        else {
            let text = "an offloaded ledger has no id or an unknown driver";
            return Err(FormatError::Invalid(text.to_owned()));
        };
        Ok(OffloadedCopy {
            id: (high.cast_unsigned(), low.cast_unsigned()),
            location: Location {
                driver,
                bucket: property(BUCKET).unwrap_or_default(),
                region: property(REGION).unwrap_or_default(),
                endpoint: property(ENDPOINT),
                broker_endpoint: property(BROKER_ENDPOINT),
                is_written_as_broker: property(CREDENTIALS).as_deref() == Some(OF_BROKER),
            },
            is_complete: context.complete.unwrap_or(false),
            is_local_deleted: context.bookkeeper_deleted.unwrap_or(false),
            timestamp_ms: context.timestamp.unwrap_or(0),
        })
    }

    pub(super) fn encode(&self) -> OffloadContext {
        let location = &self.location;
        let properties = [
            (BUCKET, location.bucket.as_str()),
            (REGION, location.region.as_str()),
            (
                BROKER_ENDPOINT,
                location.broker_endpoint.as_deref().unwrap_or_default(),
            ),
            (ENDPOINT, location.endpoint.as_deref().unwrap_or_default()),
            (
                CREDENTIALS,
                if location.is_written_as_broker {
                    OF_BROKER
                } else {
                    ""
                },
            ),
        ];
        let properties = (properties.into_iter())
            .filter(|(_, value)| !value.is_empty())
            .map(|(key, value)| KeyValue {
                key: Some(key.to_owned()),
                value: Some(value.to_owned()),
            });
        OffloadContext {
            uid_msb: Some(self.id.0.cast_signed()),
            uid_lsb: Some(self.id.1.cast_signed()),
            complete: Some(self.is_complete),
            bookkeeper_deleted: Some(self.is_local_deleted),
            timestamp: Some(self.timestamp_ms),
            driver_metadata: Some(OffloadDriverMetadata {
                name: Some(location.driver.name().to_owned()),
                properties: properties.collect(),
            }),
            offload_segment: Vec::new(),
        }
    }
}

impl ObsoleteCopy {
    pub(super) fn decode(info: LedgerInfo) -> Result<ObsoleteCopy, FormatError> {
        Ok(ObsoleteCopy {
            ledger: info.ledger_id(),
            copy: OffloadedCopy::decode(info.offload_context.unwrap_or_default())?,
            was_deleted: false,
        })
    }

    pub(super) fn encode(&self) -> LedgerInfo {
        LedgerInfo {
            ledger_id: Some(self.ledger),
            offload_context: Some(self.copy.encode()),
            ..LedgerInfo::default()
        }
    }
}
