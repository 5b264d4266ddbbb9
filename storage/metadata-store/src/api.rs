//! The interface between the broker and a metadata store.

use bytes::Bytes;
pub use hulse_model::OpId;
pub use hulse_model::metadata::*;
use std::sync::Arc;

/// Receives one reply per request of a batch, in the order of the requests. It runs on the store's
/// thread or task and must not block. It is dropped uncalled only if the store has been closed.
pub type OnReplies = Box<dyn FnOnce(Vec<MetadataReply>) + Send>;

/// An asynchronous metadata store shared by the whole broker.
pub trait MetadataStore: Send + Sync {
    /// Submits a batch of requests. Never waits for I/O; errors are reported in replies. Any number
    /// of batches may be in flight. A batch is not atomic. Batches that share a path are applied
    /// and completed in the order of submission.
    fn submit(&self, requests: Vec<MetadataRequest>, on_replies: OnReplies);

    /// Reports changes at or below `prefix`, and changes of the session state, for the life of the
    /// store. A change submitted to this store after this call is reported before its reply.
    ///
    /// # Errors
    /// The prefix is not a valid path.
    fn watch(&self, prefix: &str, watcher: Arc<dyn Watcher>) -> Result<(), MetadataError>;
}

/// Receives notifications on the store's thread or task. Its methods must not block.
pub trait Watcher: Send + Sync {
    /// A key was created, changed or deleted. May be reported twice; read the key for its state.
    fn on_change(&self, path: &str);

    /// Called instead of `on_change` by a store that knows the state of the key after the change. That
    /// is never older than a state of the key which the store has reported, or read, before this call.
    fn on_value(&self, path: &str, _found: Option<&(Bytes, Stat)>) {
        self.on_change(path);
    }

    /// The state of the store's session changed.
    fn on_session(&self, state: SessionState);
}

/// The state of a metadata store's session. A store starts with an established one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionState {
    /// The session expired, or the store was unreachable for the session timeout. The session's
    /// ephemeral keys have been or will be deleted, and it is never resumed.
    Lost,
    /// A session exists: a new one after `Lost`, otherwise the same one after a reconnect. Changes
    /// made in between may not have been reported, so caches must reload.
    Established,
}
