//! BookKeeper's part of a metadata store, with asynchronous calls.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hulse_metadata_store::{
    Condition, Expect, KeyKind, MetadataError, MetadataReply, MetadataRequest, MetadataStore,
    SessionState, Stat, Watcher,
};
use tokio::sync::{Notify, oneshot};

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

/// A metadata store and the root of BookKeeper's keys in it.
#[derive(Clone)]
pub struct Store {
    metadata: Arc<dyn MetadataStore>,
    root: Arc<str>,
}

impl Store {
    /// `root` is a path such as `/ledgers`.
    pub fn new(metadata: Arc<dyn MetadataStore>, root: &str) -> Store {
        let root = root.into();
        Store { metadata, root }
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

    pub(crate) fn metadata(&self) -> Arc<dyn MetadataStore> {
        Arc::clone(&self.metadata)
    }

    async fn execute(&self, requests: Vec<MetadataRequest>) -> Result<Vec<MetadataReply>, Error> {
        if requests.is_empty() {
            return Ok(Vec::new());
        }
        let (sender, replies) = oneshot::channel();
        let on_replies = Box::new(|replies| _ = sender.send(replies));
        self.metadata.submit(requests, on_replies);
        let closed = |_| Error::Failed("the metadata store is closed".to_owned());
        replies.await.map_err(closed)
    }

    /// Reads a key. `None` proves that it does not exist.
    pub async fn get(&self, path: &str) -> Result<Option<(Bytes, Stat)>, Error> {
        Ok(self.get_all(vec![path.to_owned()]).await?.remove(0))
    }

    /// Reads keys. Fails if any of the reads fails.
    pub async fn get_all(&self, paths: Vec<String>) -> Result<Vec<Option<(Bytes, Stat)>>, Error> {
        let get = |path| MetadataRequest::Get { op_id: 0, path };
        let replies = self.execute(paths.into_iter().map(get).collect()).await?;
        let value = |reply| match reply {
            MetadataReply::Got { result, .. } => result.map_err(Error::from),
            other => unreachable!("Invariant: {other:?} is no reply to a Get"),
        };
        replies.into_iter().map(value).collect()
    }

    /// The sorted names below a path.
    pub async fn children(&self, path: &str) -> Result<Vec<String>, Error> {
        Ok(self.children_of_all(&[path.to_owned()]).await?.remove(0))
    }

    /// The sorted names below each path.
    pub async fn children_of_all(&self, paths: &[String]) -> Result<Vec<Vec<String>>, Error> {
        let list = |path| MetadataRequest::Children { op_id: 0, path };
        let replies = self
            .execute(paths.iter().cloned().map(list).collect())
            .await?;
        let names = |reply| match reply {
            MetadataReply::Children { result, .. } => result.map_err(Error::from),
            other => unreachable!("Invariant: {other:?} is no reply to a Children"),
        };
        replies.into_iter().map(names).collect()
    }

    /// Writes a key and returns its version, or `None` if it was not as expected.
    pub async fn put(
        &self,
        path: &str,
        value: Bytes,
        expect: Expect,
        kind: KeyKind,
    ) -> Result<Option<i64>, Error> {
        let written = self.put_if(path, value, expect, kind, None).await?;
        Ok(written.map(|(_, stat)| stat.version))
    }

    /// [`Store::put`] with a condition on another key. Returns the path too.
    pub(crate) async fn put_if(
        &self,
        path: &str,
        value: Bytes,
        expect: Expect,
        kind: KeyKind,
        condition: Option<Condition>,
    ) -> Result<Option<(String, Stat)>, Error> {
        let mut request = MetadataRequest::Put {
            op_id: 0,
            path: path.to_owned(),
            value,
            expect,
            kind,
        };
        if let Some(condition) = condition {
            let (conditions, change) = (vec![condition], Box::new(request));
            request = MetadataRequest::OnlyIf { conditions, change };
        }
        match self.execute(vec![request]).await?.remove(0) {
            MetadataReply::Put { result, .. } => unless_conflict(result),
            other => unreachable!("Invariant: {other:?} is no reply to a Put"),
        }
    }

    /// [`Store::put`] for a persistent key.
    pub async fn write(
        &self,
        path: &str,
        value: Bytes,
        expect: Expect,
    ) -> Result<Option<i64>, Error> {
        self.put(path, value, expect, KeyKind::Persistent).await
    }

    /// Deletes a key. Returns false if it was not as expected.
    pub async fn delete(&self, path: &str, expect: Expect) -> Result<bool, Error> {
        let request = MetadataRequest::Delete {
            op_id: 0,
            path: path.to_owned(),
            expect,
        };
        match self.execute(vec![request]).await?.remove(0) {
            MetadataReply::Deleted { result, .. } => Ok(unless_conflict(result)?.is_some()),
            other => unreachable!("Invariant: {other:?} is no reply to a Delete"),
        }
    }

    /// Writes a persistent key, or deletes it for `None`, if all conditions hold. Returns its new version,
    /// or `None` if it or another key was not as expected.
    pub async fn change_if(
        &self,
        path: &str,
        value: Option<Bytes>,
        expect: Expect,
        conditions: Vec<Condition>,
    ) -> Result<Option<i64>, Error> {
        let (op_id, path) = (0, path.to_owned());
        let change = Box::new(match value {
            Some(value) => MetadataRequest::Put {
                op_id,
                path,
                value,
                expect,
                kind: KeyKind::Persistent,
            },
            None => MetadataRequest::Delete {
                op_id,
                path,
                expect,
            },
        });
        match self
            .execute(vec![MetadataRequest::OnlyIf { conditions, change }])
            .await?
            .remove(0)
        {
            MetadataReply::Put { result, .. } => {
                unless_conflict(result.map(|(_, stat)| stat.version))
            }
            MetadataReply::Deleted { result, .. } => unless_conflict(result.map(|()| -1)),
            other => unreachable!("Invariant: {other:?} is no reply to a change"),
        }
    }

    /// Watches the keys at and below `prefixes`, and the session, for the life of the store.
    pub fn watch(&self, prefixes: &[String]) -> Result<Arc<Changes>, Error> {
        let changes = Arc::new(Changes::default());
        for prefix in prefixes {
            self.metadata
                .watch(prefix, Arc::<Changes>::clone(&changes))?;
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
    let checked = hulse_bookkeeper_client::check_layout(&*store.metadata, store.root()).await;
    checked.map_err(Error::Failed)
}

fn unless_conflict<T>(result: Result<T, MetadataError>) -> Result<Option<T>, Error> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(MetadataError::BadVersion(..)) => Ok(None),
        Err(error) => Err(error.into()),
    }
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
