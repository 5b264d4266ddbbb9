//! Async access to the metadata store, and the parts of the broker that follow its changes.

pub mod change_feed;
pub mod cluster_init;
pub mod compatibility;
pub(crate) mod coordinators;
pub mod initial;
pub mod policy_notifier;
pub mod topic_watch;

#[cfg(test)]
pub(crate) mod test_store;

use bytes::Bytes;
use hulse_metadata_store::{
    Expect, KeyKind, MetadataError, MetadataReply, MetadataRequest, MetadataStore, Stat, Watcher,
};
use std::sync::Arc;
use tokio::sync::oneshot;

/// Reads per batch, so that a large reload does not delay the requests of topics.
const READS_PER_BATCH: usize = 500;

/// Attempts to read policies. Unreadable policies are suspended and their permissions denied, which
/// a single transient error must not cause.
pub const READ_ATTEMPTS: usize = 3;

/// A [`MetadataStore`] for async tasks.
#[derive(Clone)]
pub struct MetadataClient(Arc<dyn MetadataStore>);

impl MetadataClient {
    /// Wraps a store.
    pub fn new(store: Arc<dyn MetadataStore>) -> MetadataClient {
        MetadataClient(store)
    }

    /// See [`MetadataStore::watch`].
    pub fn watch(&self, prefix: &str, watcher: Arc<dyn Watcher>) -> Result<(), MetadataError> {
        self.0.watch(prefix, watcher)
    }

    /// Returns one reply per request, in order. Fails only if the store has been closed.
    pub async fn execute(
        &self,
        requests: Vec<MetadataRequest>,
    ) -> Result<Vec<MetadataReply>, MetadataError> {
        let (sender, receiver) = oneshot::channel();
        // The send fails if the caller has stopped waiting.
        let on_replies = move |replies| drop(sender.send(replies));
        self.0.submit(requests, Box::new(on_replies));
        let closed = |_| MetadataError::Io("/".to_owned(), "the store is closed".to_owned());
        receiver.await.map_err(closed)
    }

    /// Reads one key; `None` if it does not exist.
    pub async fn get(&self, path: &str) -> Result<Option<(Bytes, Stat)>, MetadataError> {
        let path = path.to_owned();
        let get = MetadataRequest::Get { op_id: 0, path };
        match self.execute(vec![get]).await?.remove(0) {
            MetadataReply::Got { result, .. } => result,
            other => unreachable!("{other:?} in reply to a Get"),
        }
    }

    /// Writes one persistent key.
    pub async fn put(
        &self,
        path: &str,
        value: String,
        expect: Expect,
    ) -> Result<(), MetadataError> {
        let put = MetadataRequest::Put {
            op_id: 0,
            path: path.to_owned(),
            value: value.into(),
            expect,
            kind: KeyKind::Persistent,
        };
        match self.execute(vec![put]).await?.remove(0) {
            MetadataReply::Put { result, .. } => result.map(drop),
            other => unreachable!("{other:?} in reply to a Put"),
        }
    }

    /// Reads keys. Returns one result per path, in order; `None` if the key does not exist.
    pub async fn get_all(&self, paths: &[String]) -> Vec<Result<Option<Bytes>, MetadataError>> {
        let mut values = Vec::with_capacity(paths.len());
        for paths in paths.chunks(READS_PER_BATCH) {
            let get = |path| MetadataRequest::Get { op_id: 0, path };
            match self.execute(paths.iter().cloned().map(get).collect()).await {
                Ok(replies) => values.extend(replies.into_iter().map(|reply| match reply {
                    MetadataReply::Got { result, .. } => Ok(result?.map(|(value, _)| value)),
                    other => unreachable!("{other:?} in reply to a Get"),
                })),
                Err(error) => values.extend(paths.iter().map(|_| Err(error.clone()))),
            }
        }
        values
    }

    /// Like `get_all`, but repeats failed reads. Returns each path with its result, in any order.
    pub async fn get_with_retries(
        &self,
        mut paths: Vec<String>,
    ) -> Vec<(String, Result<Option<Bytes>, MetadataError>)> {
        let mut done = Vec::with_capacity(paths.len());
        for attempt in 1..=READ_ATTEMPTS {
            let results = self.get_all(&paths).await;
            for (path, result) in std::mem::take(&mut paths).into_iter().zip(results) {
                match result.is_err() && attempt < READ_ATTEMPTS {
                    true => paths.push(path),
                    false => done.push((path, result)),
                }
            }
        }
        done
    }

    /// The full paths of the keys that are exactly `depth` levels below `root`.
    pub async fn descendants(
        &self,
        root: &str,
        depth: usize,
    ) -> Result<Vec<String>, MetadataError> {
        let mut level = vec![root.to_owned()];
        for _ in 0..depth {
            let mut next_level = Vec::new();
            for paths in level.chunks(READS_PER_BATCH) {
                let list = |path| MetadataRequest::Children { op_id: 0, path };
                for reply in self
                    .execute(paths.iter().cloned().map(list).collect())
                    .await?
                {
                    if let MetadataReply::Children { path, result, .. } = reply {
                        next_level.extend(result?.iter().map(|name| format!("{path}/{name}")));
                    }
                }
            }
            level = next_level;
        }
        Ok(level)
    }
}
