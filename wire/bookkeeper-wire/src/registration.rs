//! The value of a bookie's registration in the metadata store.

use bytes::Bytes;
use prost::Message;

use crate::proto::BookieServiceInfoFormat;
use crate::proto::bookie_service_info_format::{Endpoint, Property};

const PROTOCOL: &str = "bookie-rpc";
const IDENTITY: &str = "hulse.identity";
const READ_ONLY_REASON: &str = "hulse.readOnlyReason";
const AUTO_RECOVERY: &str = "hulse.autoRecovery";
const CERTIFICATE_WARNING: &str = "hulse.certificateWarning";

/// The read-only reason of a bookie whose disk does not complete a write or a sync.
pub const DISK_STALLED: &str = "a write or sync of its disk hangs";

/// What a bookie says about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Registration {
    /// `None` in the registrations of old versions of BookKeeper.
    pub address: Option<Address>,
    /// The process's answer to an [identity request](crate::extensions). Apache's bookies have none.
    pub identity: Option<String>,
    /// Why one of Hulse's bookies is read-only.
    pub read_only_reason: Option<String>,
    /// Whether it is one of Hulse's bookies and says that it runs a replication worker.
    pub runs_auto_recovery: bool,
    /// Says that one of its certificates has expired, or soon will.
    pub certificate_warning: Option<String>,
}

impl Registration {
    /// Decodes a key's value. An invalid one has no fields.
    #[must_use]
    pub fn decode(value: &[u8]) -> Registration {
        let info = BookieServiceInfoFormat::decode(value).unwrap_or_default();
        let endpoint = info.endpoints.iter().find(|it| it.protocol == PROTOCOL);
        let property = |key| {
            let found = info.properties.iter().find(|it| it.key() == key)?;
            found.value.clone()
        };
        Registration {
            address: endpoint.and_then(|it| Some(Address::new(&it.host, it.port.try_into().ok()?))),
            identity: property(IDENTITY),
            read_only_reason: property(READ_ONLY_REASON),
            runs_auto_recovery: property(AUTO_RECOVERY).is_some_and(|it| it == "true"),
            certificate_warning: property(CERTIFICATE_WARNING),
        }
    }

    /// The key's value.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let endpoint = |address: &Address| Endpoint {
            id: "bookie".to_owned(),
            port: address.port.into(),
            host: address.host.clone(),
            protocol: PROTOCOL.to_owned(),
        };
        let property = |(key, value): (&str, &Option<String>)| {
            Some(Property {
                key: Some(key.to_owned()),
                value: Some(value.clone()?),
            })
        };
        let properties = [
            (IDENTITY, &self.identity),
            (READ_ONLY_REASON, &self.read_only_reason),
            (CERTIFICATE_WARNING, &self.certificate_warning),
            (
                AUTO_RECOVERY,
                &self.runs_auto_recovery.then(|| "true".to_owned()),
            ),
        ];
        let info = BookieServiceInfoFormat {
            endpoints: self.address.iter().map(endpoint).collect(),
            properties: properties.into_iter().filter_map(property).collect(),
        };
        info.encode_to_vec().into()
    }
}

/// Where a bookie listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// A host name or an IP address, without brackets.
    pub host: String,
    /// The TCP port.
    pub port: u16,
}

impl Address {
    /// The address in a bookie id of the form `host:port`.
    #[must_use]
    pub fn from_bookie_id(id: &str) -> Option<Address> {
        let (host, port) = id.rsplit_once(':')?;
        Some(Address::new(host, port.parse().ok()?))
    }

    /// The address in a registration. `None` if it names none, as those of old bookies do.
    #[must_use]
    pub fn from_registration(value: &[u8]) -> Option<Address> {
        Registration::decode(value).address
    }

    /// The registration of a bookie without an identity at this address.
    #[must_use]
    pub fn to_registration(&self) -> Bytes {
        let registration = Registration {
            address: Some(self.clone()),
            ..Registration::default()
        };
        registration.encode()
    }

    fn new(host: &str, port: u16) -> Address {
        let host = host.trim_matches(['[', ']']).to_owned();
        Address { host, port }
    }
}

impl std::fmt::Display for Address {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}:{}", self.host, self.port)
    }
}
