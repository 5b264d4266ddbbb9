//! The connections to a cluster's metadata stores.

use crate::config::{StoreSettings, store_file};
use hulse_cluster_operations::broker::MetadataSessions;
use hulse_metadata_store::MetadataStore;
use hulse_model::paths::ledgers::RACKS;
use hulse_model::paths::{CLUSTER_MARKER, LOCAL_POLICIES};
use hulse_remote_metadata::{
    ConnectError, Options, RemoteStore, ServerState, check, connect_with_configuration_store,
    server_states,
};
use hulse_util::tls::CertificateFiles;
use std::sync::Arc;
use std::time::Duration;

/// Pulsar's store, and BookKeeper's if that is another one.
pub struct MetadataStores {
    pulsar: Arc<RemoteStore>,
    bookkeeper: Option<Arc<RemoteStore>>,
}

impl MetadataStores {
    /// Connects to every store.
    pub async fn connect(settings: &StoreSettings) -> Result<MetadataStores, ConnectError> {
        let url = &settings.metadata_url;
        let configuration_url = settings.configuration_url.as_deref().unwrap_or_default();
        let (options, with_racks) = read_options(settings)?;
        let pulsar = connect_with_configuration_store(url, configuration_url, &options).await?;
        let bookkeeper = match &settings.bookkeeper_url {
            Some(own) => Some(connect_with_configuration_store(own, url, &with_racks).await?),
            None => None,
        };
        Ok(MetadataStores { pulsar, bookkeeper })
    }

    /// Connects to the stores, however long they are unreachable.
    pub async fn wait_for(settings: &StoreSettings) -> Result<MetadataStores, ConnectError> {
        loop {
            // Each attempt lasts for the operation timeout, and logs what it waits for.
            match MetadataStores::connect(settings).await {
                Err(ConnectError::Unreachable(_)) => {}
                result => return result,
            }
        }
    }

    /// Tries each server of Pulsar's store, and of BookKeeper's if that is another one.
    pub async fn server_states(
        settings: &StoreSettings,
    ) -> Result<Vec<Vec<ServerState>>, ConnectError> {
        let (options, _) = read_options(settings)?;
        let mut stores = Vec::new();
        for url in std::iter::once(&settings.metadata_url).chain(&settings.bookkeeper_url) {
            stores.push(server_states(url, &options).await?);
        }
        Ok(stores)
    }

    /// Adds the certificates that the connections use.
    pub fn add_certificates(
        settings: &StoreSettings,
        files: &mut CertificateFiles,
    ) -> Result<(), ConnectError> {
        let (options, _) = read_options(settings)?;
        for tls in options.tls.iter().chain(&options.configuration_tls) {
            files.add_client(&tls.settings);
        }
        Ok(())
    }

    /// Checks the URLs and files of every store, without connecting.
    pub fn check(settings: &StoreSettings) -> Result<(), ConnectError> {
        let url = &settings.metadata_url;
        let configuration_url = settings.configuration_url.as_deref().unwrap_or_default();
        let (options, with_racks) = read_options(settings)?;
        check(url, configuration_url, &options)?;
        let own = settings.bookkeeper_url.as_ref();
        own.map_or(Ok(()), |own| check(own, url, &with_racks))
    }
}

impl MetadataSessions for MetadataStores {
    fn pulsar(&self) -> Arc<dyn MetadataStore> {
        Arc::clone(&self.pulsar) as _
    }

    fn bookkeeper(&self) -> Arc<dyn MetadataStore> {
        Arc::clone(self.bookkeeper.as_ref().unwrap_or(&self.pulsar)) as _
    }

    fn session_timeout(&self) -> Duration {
        self.pulsar.session_timeout()
    }

    fn restart_session(&self) {
        self.pulsar.restart_session();
    }

    async fn close(&self) {
        self.pulsar.close().await;
        if let Some(store) = &self.bookkeeper {
            store.close().await;
        }
    }
}

/// The options of Pulsar's stores, and those of BookKeeper's.
fn read_options(settings: &StoreSettings) -> Result<(Options, Options), ConnectError> {
    let url = &settings.metadata_url;
    let configuration_url = settings.configuration_url.as_deref().unwrap_or_default();
    let mut options = settings.options.clone();
    let instance = format!("{}/INSTANCEID", settings.bookkeeper.ledgers_root);
    options.identity_paths = vec![instance, CLUSTER_MARKER.to_owned()];
    if let Some(path) = &settings.metadata_file {
        (options.tls, options.credentials) =
            store_file::read(path, url).map_err(ConnectError::File)?;
    } else if let Some(words) = std::env::var_os("PULSAR_EXTRA_OPTS") {
        options.tls = store_file::parse_jvm_options(&words.to_string_lossy(), url)
            .map_err(ConnectError::File)?;
    }
    (options.configuration_tls, options.configuration_credentials) =
        (options.tls.clone(), options.credentials.clone());
    // The racks and affinity groups stay where the admin API writes them.
    let with_racks = Options {
        configuration_paths: &[RACKS, LOCAL_POLICIES],
        ..options.clone()
    };
    if let Some(path) = &settings.configuration_file
        && !configuration_url.is_empty()
    {
        (options.configuration_tls, options.configuration_credentials) =
            store_file::read(path, configuration_url).map_err(ConnectError::File)?;
    }
    Ok((options, with_racks))
}
