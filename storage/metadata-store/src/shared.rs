//! A metadata store in memory that several sessions share, for tests of async code. It replies at once.

use crate::{
    Expect, KeyKind, MetadataError, MetadataReply, MetadataRequest, MetadataStore, OnReplies, Tree,
    Watcher, WatcherList,
};
use bytes::Bytes;
use hulse_model::WallTime;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

#[derive(Default)]
struct State {
    tree: Tree,
    watchers: WatcherList,
    sessions: u64,
    failing_prefix: Option<String>,
    failing_paths: Vec<String>,
    /// The path of every put and delete, successful or not.
    writes: Vec<String>,
    /// The path of every read of a key.
    reads: Vec<String>,
}

/// The store. Clones share it.
#[derive(Clone, Default)]
pub struct SharedStore(Arc<Mutex<State>>);

impl SharedStore {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Opens a session, and returns it with its number.
    #[must_use]
    pub fn connect(&self) -> (Arc<dyn MetadataStore>, u64) {
        let mut state = self.state();
        state.sessions += 1;
        let session = Arc::new(Session(self.clone(), state.sessions));
        (session, state.sessions)
    }

    /// Deletes a session's ephemeral keys. The session remains usable, like a new one.
    pub fn expire(&self, session: u64) {
        let mut state = self.state();
        for path in state.tree.end_session(session) {
            state.watchers.notify(&MetadataReply::Changed { path });
        }
    }

    /// Makes the requests for paths with this prefix time out.
    pub fn fail(&self, prefix: Option<&str>) {
        self.state().failing_prefix = prefix.map(str::to_owned);
    }

    /// Makes the requests for exactly these paths time out.
    pub fn fail_paths(&self, paths: &[&str]) {
        self.state().failing_paths = paths.iter().map(|path| (*path).to_owned()).collect();
    }

    /// Tells the watchers of a change or of a session's state.
    pub fn notify(&self, notification: &MetadataReply) {
        self.state().watchers.notify(notification);
    }

    /// Reads or changes the keys without telling any watcher.
    pub fn with_keys<T>(&self, access: impl FnOnce(&mut Tree) -> T) -> T {
        access(&mut self.state().tree)
    }

    /// The value of a key.
    #[must_use]
    pub fn get(&self, path: &str) -> Option<Bytes> {
        let found = self.state().tree.get(path);
        found.ok().flatten().map(|(value, _)| value)
    }

    /// Writes a key, or deletes it.
    pub fn set(&self, path: &str, value: Option<Bytes>) {
        if let Some(path) = self.set_unnoticed(path, value) {
            self.notify(&MetadataReply::Changed { path });
        }
    }

    /// Like `set`, but tells no watcher. Returns the path if it has changed.
    pub fn set_unnoticed(&self, path: &str, value: Option<Bytes>) -> Option<String> {
        let (op_id, path, expect) = (0, path.to_owned(), Expect::Anything);
        let request = match value {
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
        };
        let (_, changed) = self.state().tree.apply(&request, 0, WallTime(0));
        changed
    }

    /// The number of puts and deletes so far for paths with this prefix, successful or not.
    #[must_use]
    pub fn writes(&self, prefix: &str) -> usize {
        let state = self.state();
        state
            .writes
            .iter()
            .filter(|it| it.starts_with(prefix))
            .count()
    }

    /// The number of reads of this key so far.
    #[must_use]
    pub fn reads(&self, path: &str) -> usize {
        self.state().reads.iter().filter(|it| *it == path).count()
    }

    /// A copy of all keys.
    #[must_use]
    pub fn back_up(&self) -> Tree {
        self.state().tree.clone()
    }

    /// Replaces all keys.
    pub fn restore(&self, backup: Tree) {
        self.state().tree = backup;
    }

    fn apply(&self, request: &MetadataRequest, session: u64) -> MetadataReply {
        let mut state = self.state();
        let failing = state.failing_prefix.as_deref();
        if failing.is_some_and(|prefix| request.path().starts_with(prefix))
            || state
                .failing_paths
                .iter()
                .any(|path| path == request.path())
        {
            return request.failed(MetadataError::Timeout(request.path().to_owned()));
        }
        if matches!(
            request,
            MetadataRequest::Put { .. } | MetadataRequest::Delete { .. }
        ) {
            state.writes.push(request.path().to_owned());
        }
        if let MetadataRequest::Get { path, .. } = request {
            state.reads.push(path.clone());
        }
        let (reply, changed) = state.tree.apply(request, session, WallTime(0));
        if let Some(path) = changed {
            state.watchers.notify(&MetadataReply::Changed { path });
        }
        reply
    }
}

struct Session(SharedStore, u64);

impl MetadataStore for Session {
    fn submit(&self, requests: Vec<MetadataRequest>, on_replies: OnReplies) {
        on_replies(requests.iter().map(|it| self.0.apply(it, self.1)).collect());
    }

    fn watch(&self, prefix: &str, watcher: Arc<dyn Watcher>) -> Result<(), MetadataError> {
        self.0.state().watchers.add(prefix, watcher)
    }
}
