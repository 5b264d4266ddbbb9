//! The connections to a cluster's metadata stores.

use crate::config::{StoreSettings, store_file};
use hulse_metadata_store::MetadataStore;
use hulse_remote_metadata::{ConnectError, RemoteStore, connect, connect_with_configuration_store};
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
        let mut options = settings.options.clone();
        if let Some(path) = &settings.metadata_file {
            options.tls = store_file::read(path, url).map_err(ConnectError::Tls)?;
        }
        options.configuration_tls = match &settings.configuration_file {
            Some(path) if !configuration_url.is_empty() => {
                store_file::read(path, configuration_url).map_err(ConnectError::Tls)?
            }
            _ => options.tls.clone(),
        };
        let options = &options;
        let pulsar = connect_with_configuration_store(url, configuration_url, options).await?;
        let bookkeeper = match &settings.bookkeeper_url {
            Some(url) => Some(connect(url, options).await?),
            None => None,
        };
        Ok(MetadataStores { pulsar, bookkeeper })
    }

    /// The store of topics, policies and ownership.
    pub fn pulsar(&self) -> Arc<dyn MetadataStore> {
        Arc::clone(&self.pulsar) as _
    }

    /// The store of ledgers and bookies.
    pub fn bookkeeper(&self) -> Arc<dyn MetadataStore> {
        Arc::clone(self.bookkeeper.as_ref().unwrap_or(&self.pulsar)) as _
    }

    /// The session timeout that Pulsar's store granted.
    pub fn session_timeout(&self) -> Duration {
        self.pulsar.session_timeout()
    }

    /// Ends the sessions, which deletes their ephemeral keys.
    pub async fn close(&self) {
        self.pulsar.close().await;
        if let Some(store) = &self.bookkeeper {
            store.close().await;
        }
    }
}
