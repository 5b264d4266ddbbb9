//! Where a remote is and how to authenticate to it: from its cluster record, or `hulse.edge.*`.

use crate::{BrokerSettings, StartError};
use bytes::Bytes;
use hulse_connection::{is_tls, parse_service_url, split_hosts};
use hulse_events::replication::EDGE_REMOTE;
use hulse_metadata_store::{MetadataClient, SessionState, Watcher};
use hulse_model::paths;
use hulse_util::credentials::{Credentials, Secret};
use hulse_util::tls::{ClientSettings, Connector};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::watch;

/// How the edge link reaches its remote.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EdgeEndpoint {
    /// `hulse.edge.serviceUrl`; empty without an edge link.
    pub service_url: String,
    /// `hulse.edge.authPlugin`.
    pub auth_plugin: String,
    /// `hulse.edge.authParams`.
    pub auth_params: Secret,
    /// `hulse.edge.tlsTrustCertsFilePath`; `None` trusts the system's certificates.
    pub trust_certificates: Option<PathBuf>,
}

impl EdgeEndpoint {
    /// Checks the form of the service URL.
    pub fn check_url(&self) -> Result<(), String> {
        addresses_of(&self.service_url).map(drop)
    }

    /// Reads the credentials and certificates, if there is an edge link.
    pub(crate) fn check_files(&self) -> Result<(), String> {
        match self.service_url.is_empty() {
            true => Ok(()),
            false => self.load().map(drop),
        }
    }

    fn load(&self) -> Result<Endpoint, String> {
        let tls = ClientSettings {
            trust_certificates: self.trust_certificates.clone(),
            ..ClientSettings::default()
        };
        let credentials = Credentials::from_plugin(&self.auth_plugin, self.auth_params.expose());
        let credentials = credentials.map_err(|error| error.to_string())?;
        Endpoint::new(&self.service_url, None, tls, credentials)
    }
}

/// One remote.
pub(super) struct Endpoint {
    /// The `host:port`s of the service URL.
    addresses: Vec<String>,
    attempts: AtomicUsize,
    pub web_url: Option<String>,
    pub is_tls: bool,
    pub connector: Connector,
    pub credentials: Credentials,
    /// The cluster record that it was made from.
    pub record: Bytes,
}

impl Endpoint {
    fn new(
        url: &str,
        web_url: Option<&str>,
        mut tls: ClientSettings,
        credentials: Credentials,
    ) -> Result<Endpoint, String> {
        if let Some((certificate, key)) = credentials.client_certificate() {
            (tls.certificate, tls.key) = (Some(certificate.to_owned()), Some(key.to_owned()));
        }
        let uses_tls = is_tls(url) || web_url.is_some_and(|url| url.starts_with("https:"));
        Ok(Endpoint {
            addresses: addresses_of(url)?,
            attempts: AtomicUsize::new(0),
            web_url: web_url.map(str::to_owned),
            is_tls: is_tls(url),
            connector: match uses_tls {
                true => Connector::new(&tls).map_err(|error| error.to_string())?,
                false => Connector::default(),
            },
            credentials,
            record: Bytes::new(),
        })
    }

    /// Each call takes the next host of the service URL.
    pub fn next_address(&self) -> String {
        let attempt = self.attempts.fetch_add(1, Ordering::Relaxed);
        self.addresses[attempt % self.addresses.len()].clone()
    }
}

fn addresses_of(url: &str) -> Result<Vec<String>, String> {
    let addresses = split_hosts(url)
        .into_iter()
        .map(|url| parse_service_url(&url).ok());
    let addresses: Option<Vec<String>> = addresses.collect();
    addresses.ok_or_else(|| format!("{url:?} is not of the form pulsar[+ssl]://host:port"))
}

/// The endpoints of all remotes. A cluster's record is read for each connection.
pub(crate) struct Endpoints {
    pub(super) metadata: MetadataClient,
    settings: BrokerSettings,
    edge: Option<Arc<Endpoint>>,
    /// Kept while their records do not change, with their cached tokens.
    clusters: Mutex<BTreeMap<String, Arc<Endpoint>>>,
    changes: Arc<RecordChanges>,
}

#[derive(Default)]
struct RecordChanges(watch::Sender<()>);

impl Watcher for RecordChanges {
    fn on_change(&self, _: &str) {
        self.0.send_replace(());
    }

    fn on_session(&self, _: SessionState) {
        self.0.send_replace(());
    }
}

impl Endpoints {
    pub fn new(
        settings: &BrokerSettings,
        metadata: MetadataClient,
    ) -> Result<Endpoints, StartError> {
        let changes = Arc::new(RecordChanges::default());
        metadata.watch(paths::CLUSTERS, changes.clone())?;
        let edge = (!settings.edge.service_url.is_empty()).then(|| settings.edge.load());
        Ok(Endpoints {
            metadata,
            settings: settings.clone(),
            edge: edge
                .transpose()
                .map_err(StartError::EdgeLink)?
                .map(Arc::new),
            clusters: Mutex::default(),
            changes,
        })
    }

    /// The largest message that this broker accepts.
    pub(super) fn message_size_max(&self) -> u32 {
        self.settings.message_size_max
    }

    pub(super) async fn get(&self, remote: &str) -> Result<Arc<Endpoint>, String> {
        if remote == EDGE_REMOTE {
            return (self.edge.clone())
                .ok_or_else(|| "hulse.edge.serviceUrl is not set".to_owned());
        }
        let record = self.metadata.get(&paths::cluster(remote)).await;
        let record = record.map_err(|error| format!("cannot read the cluster record: {error}"))?;
        let (record, _) = record.ok_or_else(|| format!("the cluster {remote} does not exist"))?;
        let mut clusters = self.clusters.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = clusters.get(remote).filter(|known| known.record == record) {
            return Ok(Arc::clone(known));
        }
        let endpoint = from_record(&record, &self.settings);
        let endpoint = endpoint.map_err(|reason| format!("the record of {remote}: {reason}"))?;
        let endpoint = Arc::new(Endpoint { record, ..endpoint });
        clusters.insert(remote.to_owned(), Arc::clone(&endpoint));
        Ok(endpoint)
    }

    /// Completes once the remote's record is readable and no longer that of `endpoint`.
    pub(super) async fn changed(&self, remote: &str, endpoint: &Endpoint) {
        if remote == EDGE_REMOTE {
            return std::future::pending().await;
        }
        let mut changes = self.changes.0.subscribe();
        loop {
            if let Ok(record) = self.metadata.get(&paths::cluster(remote)).await
                && record.is_none_or(|(record, _)| record != endpoint.record)
            {
                return;
            }
            // The sender lives in `self`, so the wait cannot fail.
            let _ = changes.changed().await;
        }
    }
}

/// As in Pulsar, the record's TLS settings and credentials take precedence over the broker's own.
fn from_record(record: &[u8], settings: &BrokerSettings) -> Result<Endpoint, String> {
    let record: Value = serde_json::from_slice(record).map_err(|error| error.to_string())?;
    let text = |field: &str| {
        record[field]
            .as_str()
            .filter(|text| !text.trim().is_empty())
    };
    let is_on = |field: &str| record[field] == true;
    for field in [
        "proxyServiceUrl",
        "listenerName",
        "brokerClientTlsEnabledWithKeyStore",
    ] {
        if text(field).is_some() || is_on(field) {
            return Err(format!("{field} is not supported"));
        }
    }
    let mut tls = settings.tls.broker_client();
    if is_on("brokerClientTlsEnabled") {
        let path = |field| text(field).map(PathBuf::from);
        tls.trust_certificates = path("brokerClientTrustCertsFilePath");
        tls.certificate = path("brokerClientCertificateFilePath");
        tls.key = path("brokerClientKeyFilePath");
        tls.allow_insecure = is_on("tlsAllowInsecureConnection");
        tls.verify_hostname =
            settings.tls.client.verify_hostname || tls.trust_certificates.is_none();
    }
    let needs_tls = is_on("brokerClientTlsEnabled")
        || settings.tls.client_enabled
        || settings.replication_needs_tls;
    let (field, web_field) = match needs_tls {
        true => ("brokerServiceUrlTls", "serviceUrlTls"),
        false => ("brokerServiceUrl", "serviceUrl"),
    };
    let url = text(field).ok_or_else(|| format!("{field} is not set"))?;
    if needs_tls && !is_tls(url) {
        return Err(format!("{field} must start with pulsar+ssl://"));
    }
    let web_url = text(web_field).filter(|url| !needs_tls || url.starts_with("https://"));
    let own = &settings.authentication;
    let credentials = match text("authenticationPlugin") {
        Some(plugin) => {
            Credentials::from_plugin(plugin, text("authenticationParameters").unwrap_or_default())
        }
        None if own.enabled => Credentials::from_plugin(
            &own.broker_client_plugin,
            own.broker_client_parameters.expose(),
        ),
        None => Ok(Credentials::none()),
    };
    Endpoint::new(
        url,
        web_url,
        tls,
        credentials.map_err(|error| error.to_string())?,
    )
}

#[cfg(test)]
mod tests;
