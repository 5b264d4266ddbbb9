//! The value of a bookie's registration in the metadata store.

use bytes::Bytes;
use prost::Message;

use crate::proto::BookieServiceInfoFormat;
use crate::proto::bookie_service_info_format::Endpoint;

const PROTOCOL: &str = "bookie-rpc";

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
        let endpoints = BookieServiceInfoFormat::decode(value).ok()?.endpoints;
        let endpoint = endpoints.iter().find(|found| found.protocol == PROTOCOL)?;
        Some(Address::new(&endpoint.host, endpoint.port.try_into().ok()?))
    }

    /// The registration of a bookie at this address.
    #[must_use]
    pub fn to_registration(&self) -> Bytes {
        let endpoints = vec![Endpoint {
            id: "bookie".to_owned(),
            port: self.port.into(),
            host: self.host.clone(),
            protocol: PROTOCOL.to_owned(),
        }];
        BookieServiceInfoFormat { endpoints }.encode_to_vec().into()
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
