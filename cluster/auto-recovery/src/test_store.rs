//! A metadata store in memory that several sessions share.

use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use hulse_metadata_store::{
    Expect, KeyKind, MetadataError, MetadataReply, MetadataRequest, MetadataStore, OnReplies, Tree,
    Watcher, WatcherList,
};
use hulse_model::WallTime;
use hulse_model::paths::ledgers::ROOT;

use crate::Store;

#[derive(Default)]
struct State {
    tree: Tree,
    watchers: WatcherList,
    sessions: u64,
    failing_prefix: Option<String>,
    /// The path of every put and delete, successful or not.
    writes: Vec<String>,
    /// The path of every read of a key.
    reads: Vec<String>,
}

/// The store. Clones share it.
#[derive(Clone, Default)]
pub struct TestStore(Arc<Mutex<State>>);

impl TestStore {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no test has panicked")
    }

    /// Opens a session, and returns it with its number.
    #[must_use]
    pub fn connect(&self) -> (Store, u64) {
        let mut state = self.state();
        state.sessions += 1;
        let session = Arc::new(Session(self.clone(), state.sessions));
        (Store::new(session, ROOT), state.sessions)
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

    /// The value of a key.
    #[must_use]
    pub fn get(&self, path: &str) -> Option<Bytes> {
        let found = self.state().tree.get(path).expect("a valid path");
        found.map(|(value, _)| value)
    }

    /// Writes a key, or deletes it.
    pub fn set(&self, path: &str, value: Option<Bytes>) {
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
        self.apply(&request, 0);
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
        if failing.is_some_and(|prefix| request.path().starts_with(prefix)) {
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

struct Session(TestStore, u64);

impl MetadataStore for Session {
    fn submit(&self, requests: Vec<MetadataRequest>, on_replies: OnReplies) {
        on_replies(requests.iter().map(|it| self.0.apply(it, self.1)).collect());
    }

    fn watch(&self, prefix: &str, watcher: Arc<dyn Watcher>) -> Result<(), MetadataError> {
        self.0.state().watchers.add(prefix, watcher)
    }
}
