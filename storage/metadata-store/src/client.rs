//! Async access to a [`MetadataStore`].

use crate::shared::SharedStore;
use crate::{
    Condition, Expect, KeyKind, MetadataError, MetadataReply, MetadataRequest, MetadataStore, Stat,
    Watcher,
};
use bytes::Bytes;
use std::sync::Arc;
use tokio::sync::oneshot;

/// Reads per batch of a scan, so that a large reload does not delay the requests of topics.
const READS_PER_BATCH: usize = 500;

/// How often [`MetadataClient::get_with_retries`] reads. Unreadable policies are suspended and their
/// permissions denied, which a single transient error must not cause.
pub const READ_ATTEMPTS: usize = 3;

/// A [`MetadataStore`] for async tasks. Clones share its session.
#[derive(Clone)]
pub struct MetadataClient(Arc<dyn MetadataStore>);

impl MetadataClient {
    /// Wraps a store.
    pub fn new(store: Arc<dyn MetadataStore>) -> MetadataClient {
        MetadataClient(store)
    }

    /// A client of a new, empty store. [`SharedStore`] has further sessions, and faults.
    #[must_use]
    pub fn in_memory() -> MetadataClient {
        MetadataClient(SharedStore::default().connect().0)
    }

    /// The store, for drivers that submit their own batches.
    #[must_use]
    pub fn store(&self) -> Arc<dyn MetadataStore> {
        Arc::clone(&self.0)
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

    /// Reads a key. `None` proves that it does not exist.
    pub async fn get(&self, path: &str) -> Result<Option<(Bytes, Stat)>, MetadataError> {
        Ok(self.get_all(vec![path.to_owned()]).await?.pop().flatten())
    }

    /// Reads keys in one batch. Fails if any of the reads fails.
    pub async fn get_all(
        &self,
        paths: Vec<String>,
    ) -> Result<Vec<Option<(Bytes, Stat)>>, MetadataError> {
        if paths.is_empty() {
            return Ok(Vec::new());
        }
        let get = |path| MetadataRequest::Get { op_id: 0, path };
        let replies = self.execute(paths.into_iter().map(get).collect()).await?;
        replies.into_iter().map(node_in).collect()
    }

    /// Reads values in batches. Returns one result per path, in order; `None` if the key does not exist.
    pub async fn get_each(&self, paths: &[String]) -> Vec<Result<Option<Bytes>, MetadataError>> {
        let mut values = Vec::with_capacity(paths.len());
        for paths in paths.chunks(READS_PER_BATCH) {
            let get = |path| MetadataRequest::Get { op_id: 0, path };
            let value_in = |reply| Ok(node_in(reply)?.map(|(value, _)| value));
            match self.execute(paths.iter().cloned().map(get).collect()).await {
                Ok(replies) => values.extend(replies.into_iter().map(value_in)),
                Err(error) => values.extend(paths.iter().map(|_| Err(error.clone()))),
            }
        }
        values
    }

    /// Like `get_each`, but repeats failed reads. Returns each path with its result, in any order.
    pub async fn get_with_retries(
        &self,
        mut paths: Vec<String>,
    ) -> Vec<(String, Result<Option<Bytes>, MetadataError>)> {
        let mut done = Vec::with_capacity(paths.len());
        for attempt in 1..=READ_ATTEMPTS {
            let results = self.get_each(&paths).await;
            for (path, result) in std::mem::take(&mut paths).into_iter().zip(results) {
                if result.is_err() && attempt < READ_ATTEMPTS {
                    paths.push(path);
                } else {
                    done.push((path, result));
                }
            }
        }
        done
    }

    /// The sorted names below a path.
    pub async fn children(&self, path: &str) -> Result<Vec<String>, MetadataError> {
        let mut all = self.children_of_all(&[path.to_owned()]).await?;
        Ok(all.pop().unwrap_or_default())
    }

    /// The sorted names below each path.
    pub async fn children_of_all(
        &self,
        paths: &[String],
    ) -> Result<Vec<Vec<String>>, MetadataError> {
        if paths.is_empty() {
            return Ok(Vec::new());
        }
        let list = |path| MetadataRequest::Children { op_id: 0, path };
        let requests = paths.iter().cloned().map(list).collect();
        let names_in = |reply| match reply {
            MetadataReply::Children { result, .. } => result,
            other => unreachable!("Invariant: {other:?} is no reply to a Children"),
        };
        let replies = self.execute(requests).await?;
        replies.into_iter().map(names_in).collect()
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
            for parents in level.chunks(READS_PER_BATCH) {
                for (parent, names) in parents.iter().zip(self.children_of_all(parents).await?) {
                    next_level.extend(names.iter().map(|name| format!("{parent}/{name}")));
                }
            }
            level = next_level;
        }
        Ok(level)
    }

    /// Writes a key and returns its version, or `None` if it was not as expected.
    pub async fn put(
        &self,
        path: &str,
        value: Bytes,
        expect: Expect,
        kind: KeyKind,
    ) -> Result<Option<i64>, MetadataError> {
        let written = self.put_if(path, value, expect, kind, Vec::new()).await?;
        Ok(written.map(|(_, stat)| stat.version))
    }

    /// [`MetadataClient::put`] with conditions on other keys. Returns the path too, which a sequential key
    /// gets from the store.
    pub async fn put_if(
        &self,
        path: &str,
        value: Bytes,
        expect: Expect,
        kind: KeyKind,
        conditions: Vec<Condition>,
    ) -> Result<Option<(String, Stat)>, MetadataError> {
        unless_conflict(self.try_put(path, value, expect, kind, conditions).await)
    }

    /// [`MetadataClient::put`] for a persistent key.
    pub async fn write(
        &self,
        path: &str,
        value: Bytes,
        expect: Expect,
    ) -> Result<Option<i64>, MetadataError> {
        self.put(path, value, expect, KeyKind::Persistent).await
    }

    /// Like [`MetadataClient::write`], but a conflict is the error [`MetadataError::BadVersion`].
    pub async fn write_or_fail(
        &self,
        path: &str,
        value: Bytes,
        expect: Expect,
    ) -> Result<(), MetadataError> {
        let put = self.try_put(path, value, expect, KeyKind::Persistent, Vec::new());
        put.await.map(drop)
    }

    /// Deletes a key. Returns false if it was not as expected.
    pub async fn delete(&self, path: &str, expect: Expect) -> Result<bool, MetadataError> {
        let deleted = self.change_if(path, None, expect, Vec::new()).await?;
        Ok(deleted.is_some())
    }

    /// Writes a persistent key, or deletes it for `None`, if all conditions hold. Returns its new version
    /// (-1 if deleted), or `None` if it or another key was not as expected.
    pub async fn change_if(
        &self,
        path: &str,
        value: Option<Bytes>,
        expect: Expect,
        conditions: Vec<Condition>,
    ) -> Result<Option<i64>, MetadataError> {
        if let Some(value) = value {
            let put = self.put_if(path, value, expect, KeyKind::Persistent, conditions);
            return Ok(put.await?.map(|(_, stat)| stat.version));
        }
        let delete = MetadataRequest::Delete {
            op_id: 0,
            path: path.to_owned(),
            expect,
        };
        match self.change(delete, conditions).await? {
            MetadataReply::Deleted { result, .. } => unless_conflict(result.map(|()| -1)),
            other => unreachable!("Invariant: {other:?} is no reply to a Delete"),
        }
    }

    async fn try_put(
        &self,
        path: &str,
        value: Bytes,
        expect: Expect,
        kind: KeyKind,
        conditions: Vec<Condition>,
    ) -> Result<(String, Stat), MetadataError> {
        let put = MetadataRequest::Put {
            op_id: 0,
            path: path.to_owned(),
            value,
            expect,
            kind,
        };
        match self.change(put, conditions).await? {
            MetadataReply::Put { result, .. } => result,
            other => unreachable!("Invariant: {other:?} is no reply to a Put"),
        }
    }

    async fn change(
        &self,
        mut request: MetadataRequest,
        conditions: Vec<Condition>,
    ) -> Result<MetadataReply, MetadataError> {
        if !conditions.is_empty() {
            let change = Box::new(request);
            request = MetadataRequest::OnlyIf { conditions, change };
        }
        Ok(self.execute(vec![request]).await?.remove(0))
    }
}

fn node_in(reply: MetadataReply) -> Result<Option<(Bytes, Stat)>, MetadataError> {
    match reply {
        MetadataReply::Got { result, .. } => result,
        other => unreachable!("Invariant: {other:?} is no reply to a Get"),
    }
}

fn unless_conflict<T>(result: Result<T, MetadataError>) -> Result<Option<T>, MetadataError> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(MetadataError::BadVersion(..)) => Ok(None),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests;
