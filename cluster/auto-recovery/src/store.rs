//! BookKeeper's part of a metadata store.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use hulse_metadata_store::{
    MetadataClient, MetadataError, MetadataStore, SessionState, SharedStore, Watcher,
};
use hulse_model::paths::ledgers::ROOT;
use tokio::sync::Notify;

/// Why an operation failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A request to the metadata store failed.
    #[error(transparent)]
    Metadata(#[from] MetadataError),
    /// Any other cause.
    #[error("{0}")]
    Failed(String),
}

/// A [`MetadataClient`] that knows the root of BookKeeper's keys.
#[derive(Clone)]
pub struct Store {
    client: MetadataClient,
    root: Arc<str>,
}

impl Deref for Store {
    type Target = MetadataClient;

    fn deref(&self) -> &MetadataClient {
        &self.client
    }
}

impl Store {
    /// `root` is a path such as `/ledgers`.
    pub fn new(metadata: Arc<dyn MetadataStore>, root: &str) -> Store {
        Store {
            client: MetadataClient::new(metadata),
            root: root.into(),
        }
    }

    /// Opens a session of a store in memory, with the default root. Returns the session's number too.
    #[must_use]
    pub fn in_memory(keys: &SharedStore) -> (Store, u64) {
        let (metadata, session) = keys.connect();
        (Store::new(metadata, ROOT), session)
    }

    /// The root of BookKeeper's keys.
    #[must_use]
    pub fn root(&self) -> &str {
        &self.root
    }

    /// The path of a key below `underreplication`.
    #[must_use]
    pub fn recovery_path(&self, name: &str) -> String {
        format!("{}/underreplication/{name}", self.root)
    }

    /// The path of a key of Pulsar, whose root is the parent of BookKeeper's.
    #[must_use]
    pub fn pulsar_path(&self, path: &str) -> String {
        let (parent, _) = self.root.rsplit_once('/').unwrap_or_default();
        format!("{parent}{path}")
    }

    /// Watches the keys at and below `prefixes`, and the session, for the life of the store.
    pub fn changes(&self, prefixes: &[String]) -> Result<Arc<Changes>, Error> {
        let changes = Arc::new(Changes::default());
        for prefix in prefixes {
            self.client.watch(prefix, Arc::<Changes>::clone(&changes))?;
        }
        Ok(changes)
    }
}

/// The id that `initialize-cluster-metadata` gave this BookKeeper cluster.
pub async fn instance_id(store: &Store) -> Result<String, Error> {
    let path = format!("{}/INSTANCEID", store.root());
    match store.get(&path).await? {
        Some((id, _)) => Ok(String::from_utf8_lossy(&id).into_owned()),
        None => Err(Error::Failed(format!(
            "the metadata store has no {path}: check its URL, or run 'hulse \
             initialize-cluster-metadata'"
        ))),
    }
}

/// Fails unless the ledgers' keys have the hierarchical layout. In another, all would seem deleted.
pub async fn check_layout(store: &Store) -> Result<(), Error> {
    let checked = hulse_bookkeeper_client::check_layout(store, store.root()).await;
    checked.map_err(Error::Failed)
}

/// Wakes one task when watched keys may have changed.
#[derive(Default)]
pub struct Changes(Notify);

impl Changes {
    /// Waits for at most `limit`. Returns at once if there was a change since the last call.
    pub async fn wait(&self, limit: Duration) {
        let _ = tokio::time::timeout(limit, self.0.notified()).await;
    }
}

impl Watcher for Changes {
    fn on_change(&self, _: &str) {
        self.0.notify_one();
    }

    fn on_session(&self, _: SessionState) {
        self.0.notify_one();
    }
}
