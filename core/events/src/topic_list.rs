//! A session's request for the topics of a namespace.

use hulse_model::{NamespaceName, RequestId};

/// Lists the topics of a namespace. Response: [`crate::SessionEvent::TopicsListed`].
#[derive(Clone, Debug, PartialEq)]
pub struct TopicListRequest {
    /// The id of the request.
    pub request_id: RequestId,
    /// The namespace to list.
    pub namespace: NamespaceName,
    /// Whether to include persistent topics.
    pub persistent: bool,
    /// Whether to include non-persistent topics that have producers or consumers.
    pub non_persistent: bool,
    /// A regular expression that must match the whole name, without domain and partition suffix.
    pub pattern: Option<String>,
    /// Starts a watch with this client-chosen id. Each later change produces
    /// [`crate::SessionEvent::TopicsChanged`].
    pub watcher_id: Option<u64>,
}
