//! The JSON of the metadata nodes. All but [`Assignment`] are Pulsar's, some with added fields.

use bytes::Bytes;
use hulse_model::Bundles;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The URLs of a broker or a cluster. Its JSON is part of an owner node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BrokerAddress {
    /// The broker id, `host:webServicePort`.
    #[serde(rename = "brokerId")]
    pub id: String,
    /// `pulsar://host:port`.
    #[serde(rename = "nativeUrl")]
    pub binary_url: Option<String>,
    /// `pulsar+ssl://host:port`.
    #[serde(rename = "nativeUrlTls")]
    pub binary_url_tls: Option<String>,
    /// `http://host:port`.
    #[serde(rename = "httpUrl")]
    pub web_url: Option<String>,
    /// `https://host:port`.
    #[serde(rename = "httpUrlTls")]
    pub web_url_tls: Option<String>,
    /// The advertised listeners by name.
    #[serde(rename = "advertisedListeners")]
    pub listeners: BTreeMap<String, ListenerUrls>,
}

/// The URLs of one advertised listener.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListenerUrls {
    /// `pulsar://host:port`.
    #[serde(rename = "brokerServiceUrl")]
    pub binary: Option<String>,
    /// `pulsar+ssl://host:port`.
    #[serde(rename = "brokerServiceUrlTls")]
    pub binary_tls: Option<String>,
    /// `http://host:port`.
    #[serde(rename = "brokerHttpUrl")]
    pub web: Option<String>,
    /// `https://host:port`.
    #[serde(rename = "brokerHttpsUrl")]
    pub web_tls: Option<String>,
}

/// `NamespaceEphemeralData`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Owner {
    #[serde(flatten)]
    pub address: Arc<BrokerAddress>,
    pub disabled: bool,
    /// The name of the owner's lease. Other implementations have none.
    pub lease: Option<String>,
}

/// A request that `broker` take a bundle. It is a hint, on which no guarantee depends.
#[derive(Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Assignment {
    pub broker: String,
    /// The name of the lease that has to be released first.
    pub from: Option<String>,
}

/// `LeaderBroker`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Leader {
    pub broker_id: String,
    pub service_url: Option<String>,
    pub instance: Option<u64>,
}

/// The part of `LocalBrokerData` that identifies a broker.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Registration {
    pub pulsar_service_url: Option<String>,
    pub pulsar_service_url_tls: Option<String>,
    pub web_service_url: Option<String>,
    pub web_service_url_tls: Option<String>,
    pub advertised_listeners: BTreeMap<String, ListenerUrls>,
    pub instance: Option<u64>,
}

impl Registration {
    pub fn new(address: BrokerAddress, instance: u64) -> Registration {
        Registration {
            pulsar_service_url: address.binary_url,
            pulsar_service_url_tls: address.binary_url_tls,
            web_service_url: address.web_url,
            web_service_url_tls: address.web_url_tls,
            advertised_listeners: address.listeners,
            instance: Some(instance),
        }
    }

    pub fn into_address(self, id: String) -> BrokerAddress {
        BrokerAddress {
            id,
            binary_url: self.pulsar_service_url,
            binary_url_tls: self.pulsar_service_url_tls,
            web_url: self.web_service_url,
            web_url_tls: self.web_service_url_tls,
            listeners: self.advertised_listeners,
        }
    }
}

/// The part of a namespace's `Policies` that decides where it is served.
#[derive(Deserialize)]
pub(crate) struct Policies {
    /// The bundles that the namespace starts with.
    pub bundles: Option<Bundles>,
    replication_clusters: Option<BTreeSet<String>>,
    allowed_clusters: Option<BTreeSet<String>>,
}

impl Policies {
    pub fn includes(&self, cluster: &str) -> bool {
        let lists = [&self.replication_clusters, &self.allowed_clusters];
        let mut lists = lists.into_iter().flatten();
        lists.any(|list| list.contains(cluster))
    }
}

/// `LocalPolicies`.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct LocalPolicies {
    pub bundles: Option<Bundles>,
    #[serde(flatten)]
    other: Map<String, Value>,
}

/// The part of `ClusterData` that redirects need.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Cluster {
    service_url: Option<String>,
    service_url_tls: Option<String>,
    broker_service_url: Option<String>,
    broker_service_url_tls: Option<String>,
    pub peer_cluster_names: Option<Vec<String>>,
}

impl Cluster {
    pub fn address(&self, name: &str) -> BrokerAddress {
        let url = |url: &Option<String>| url.clone().filter(|url| !url.is_empty());
        BrokerAddress {
            id: name.to_owned(),
            binary_url: url(&self.broker_service_url),
            binary_url_tls: url(&self.broker_service_url_tls),
            web_url: url(&self.service_url),
            web_url_tls: url(&self.service_url_tls),
            listeners: BTreeMap::new(),
        }
    }
}

pub(crate) fn encode(record: &impl Serialize) -> Bytes {
    let json = serde_json::to_vec(record);
    Bytes::from(json.expect("Invariant: records have only string keys"))
}
