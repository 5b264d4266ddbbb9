//! Runs `hulse_resources` operations against the metadata store.

use crate::context::BrokerContext;
use crate::keyed_limiter::KeyedLimiter;
use crate::metadata::change_feed::ChangeFeed;
use crate::metadata::topic_watch::TopicWatchManager;
use hulse_events::{
    BrokerError, ErrorCode, SessionEvent, TOO_MANY_TOPICS, ToSession, TopicListRequest,
};
use hulse_metadata_store::{
    Expect, KeyKind, MetadataClient, MetadataError, MetadataReply, MetadataRequest,
};
use hulse_model::{NamespaceName, SessionId, TopicName, paths};
use hulse_resources::pattern::TopicPattern;
use hulse_resources::{ResourceError, ResourceErrorKind, ResourceOp, Response, Step, topics};
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// Further operations wait for a permit.
const CONCURRENT_OPS_MAX: usize = 64;

/// The topic lists of one tenant that are built at once for the binary protocol. Others wait.
const LISTS_PER_TENANT_MAX: usize = 4;

/// Timeout for one round trip to the metadata store.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);

/// Lists a namespace's non-persistent topics on all brokers.
pub type NonPersistentSource = Box<dyn Fn(NamespaceName) -> TopicListFuture + Send + Sync>;

type TopicListFuture = Pin<Box<dyn Future<Output = Result<Vec<String>, String>> + Send>>;

/// Async access to clusters, tenants, namespaces and topic lists.
pub struct ResourcesClient {
    metadata: MetadataClient,
    policies: Arc<ChangeFeed>,
    /// The changes of the dynamic configuration.
    configuration: Arc<ChangeFeed>,
    /// The changes of tenants and grants.
    permissions: Arc<ChangeFeed>,
    /// The broker's `maxTopicsPerNamespace`.
    default_topics_max: AtomicU64,
    permits: Semaphore,
    lists: KeyedLimiter,
    non_persistent: OnceLock<NonPersistentSource>,
    /// The topic list watchers.
    pub watchers: Arc<TopicWatchManager>,
}

/// A session's topic list request with its parsed pattern.
pub struct PreparedTopicList {
    request: TopicListRequest,
    pattern: Result<Option<TopicPattern>, BrokerError>,
}

impl ResourcesClient {
    pub(crate) fn new(
        metadata: MetadataClient,
        policies: Arc<ChangeFeed>,
        watchers: Arc<TopicWatchManager>,
    ) -> ResourcesClient {
        ResourcesClient {
            metadata,
            policies,
            configuration: Arc::default(),
            permissions: Arc::default(),
            default_topics_max: AtomicU64::new(0),
            permits: Semaphore::new(CONCURRENT_OPS_MAX),
            lists: KeyedLimiter::new(LISTS_PER_TENANT_MAX),
            non_persistent: OnceLock::new(),
            watchers,
        }
    }

    /// Changes return only once this feed is settled, so that they are enforced by then.
    pub(crate) fn with_permissions(self, permissions: Arc<ChangeFeed>) -> ResourcesClient {
        ResourcesClient {
            permissions,
            ..self
        }
    }

    /// Replaces the listing of non-persistent topics, which by default has only those in use on this
    /// broker. Later calls have no effect.
    pub fn set_non_persistent_source(&self, source: NonPersistentSource) {
        self.non_persistent.get_or_init(|| source);
    }

    /// Reports the changes at and below `prefix` for the life of the broker.
    pub fn watch(&self, prefix: &str) -> Result<Arc<ChangeFeed>, MetadataError> {
        let feed = Arc::new(ChangeFeed::default());
        self.metadata.watch(prefix, feed.clone())?;
        Ok(feed)
    }

    /// Like `watch`, for the dynamic configuration. Changes return only once the feed is settled.
    pub(crate) fn watch_configuration(&self) -> Result<Arc<ChangeFeed>, MetadataError> {
        let feed = Arc::clone(&self.configuration);
        (self.metadata).watch(paths::DYNAMIC_CONFIGURATION, feed.clone())?;
        Ok(feed)
    }

    pub(crate) fn set_default_topics_max(&self, max: usize) {
        self.default_topics_max.store(max as u64, Ordering::Relaxed);
    }

    /// Runs an operation to completion. Policies that it changed are queued for every shard before it
    /// returns.
    pub async fn run<T: Response>(&self, operation: ResourceOp<'_, T>) -> Result<T, ResourceError> {
        // The semaphore is never closed.
        let _permit = self.permits.acquire().await;
        let mut operation =
            operation.with_default_topics_max(self.default_topics_max.load(Ordering::Relaxed));
        let mut replies = Vec::new();
        loop {
            match operation.advance(replies) {
                Step::Done(result) => return result,
                Step::Send(requests) => replies = self.execute(requests).await?,
            }
        }
    }

    /// The value of a key.
    pub async fn value(&self, path: &str) -> Result<Option<bytes::Bytes>, String> {
        let found = timeout(STORE_TIMEOUT, self.metadata.get(path)).await;
        let found = found.map_err(|_| "the metadata store did not respond in time")?;
        Ok(found
            .map_err(|error| error.to_string())?
            .map(|(value, _)| value))
    }

    /// Writes an ephemeral key, or deletes it.
    pub async fn set_ephemeral(
        &self,
        path: String,
        value: Option<bytes::Bytes>,
    ) -> Result<(), String> {
        let (op_id, expect) = (0, Expect::Anything);
        let request = match value {
            Some(value) => MetadataRequest::Put {
                op_id,
                path,
                value,
                expect,
                kind: KeyKind::Ephemeral,
            },
            None => MetadataRequest::Delete {
                op_id,
                path,
                expect,
            },
        };
        let mut replies = self.execute(vec![request]).await.map_err(|it| it.message)?;
        match replies.remove(0) {
            MetadataReply::Put {
                result: Err(error), ..
            }
            | MetadataReply::Deleted {
                result: Err(error), ..
            } => Err(error.to_string()),
            _ => Ok(()),
        }
    }

    /// The names and values of a key's children. A child without a value has an empty one.
    pub async fn children(&self, parent: &str) -> Result<Vec<(String, bytes::Bytes)>, String> {
        let read = async {
            let paths = self.metadata.descendants(parent, 1).await?;
            let mut children = Vec::new();
            for (path, value) in paths.iter().zip(self.metadata.get_each(&paths).await) {
                let name = path.rsplit('/').next().unwrap_or_default();
                children.push((name.to_owned(), value?.unwrap_or_default()));
            }
            Ok::<_, MetadataError>(children)
        };
        match timeout(STORE_TIMEOUT, read).await {
            Ok(result) => result.map_err(|error| error.to_string()),
            Err(_) => Err("the metadata store did not respond in time".to_owned()),
        }
    }

    /// One round trip to the metadata store.
    pub(crate) async fn execute(
        &self,
        requests: Vec<MetadataRequest>,
    ) -> Result<Vec<MetadataReply>, ResourceError> {
        let is_change = requests.iter().any(MetadataRequest::is_change);
        let round_trip = async {
            let replies = self.metadata.execute(requests).await;
            if is_change {
                self.policies.settled().await;
                self.configuration.settled().await;
                self.permissions.settled().await;
            }
            replies
        };
        match timeout(STORE_TIMEOUT, round_trip).await {
            Ok(Ok(replies)) => Ok(replies),
            _ => Err(ResourceError {
                kind: ResourceErrorKind::Storage,
                message: "the metadata store timed out; check whether the disk is stalled or the store is \
                          unreachable"
                    .to_owned(),
            }),
        }
    }

    /// Auto-creates a partitioned topic and returns its partition count.
    pub async fn auto_create_partitioned(
        &self,
        topic: TopicName,
        partitions: u32,
        max: u32,
    ) -> Result<u32, BrokerError> {
        let create = ResourceOp::change(|view| {
            topics::auto_create_partitioned(view, &topic, partitions, max)
        });
        self.run(create).await.map_err(|error| {
            let code = match error.kind {
                ResourceErrorKind::NotFound => ErrorCode::TopicNotFound,
                _ if error.message == TOO_MANY_TOPICS => ErrorCode::NotAllowedError,
                _ => ErrorCode::MetadataError,
            };
            BrokerError::new(code, error.message)
        })
    }

    /// Parses the request's pattern and registers its watcher, if any. Registration is synchronous
    /// so that a close arriving right afterwards finds the watcher.
    pub fn prepare_topic_list(
        &self,
        session: SessionId,
        mut request: TopicListRequest,
    ) -> PreparedTopicList {
        let mut pattern = parse_pattern(&request);
        request.pattern = None;
        if let (Some(watcher_id), Ok(watched)) = (request.watcher_id, &pattern) {
            let watched = watched.clone().unwrap_or_else(TopicPattern::any);
            let (request_id, namespace) = (request.request_id, &request.namespace);
            self.watchers.follow(namespace);
            let is_registered = self.watchers.update(|watchers| {
                watchers.begin(session, watcher_id, request_id, namespace, watched)
            });
            if !is_registered {
                let text = "Too many topic list watchers of this tenant (hulse.maxWatchedTopicPatterns); poll the topic list instead";
                pattern = Err(BrokerError::new(ErrorCode::TooManyRequests, text));
            }
        }
        PreparedTopicList { request, pattern }
    }

    /// Lists the topics and sends the result to the session as an event.
    pub async fn send_topic_list(
        &self,
        broker: &BrokerContext,
        session: SessionId,
        prepared: PreparedTopicList,
    ) {
        let PreparedTopicList { request, pattern } = prepared;
        let request_id = request.request_id;
        let watcher_id = request.watcher_id;

        if watcher_id.is_some() {
            self.watchers.settled().await;
        }
        let needs_listing = watcher_id.is_none() || self.watchers.needs_listing(&request.namespace);
        let result = match pattern {
            Ok(pattern) if needs_listing => self
                .list_topics(broker, request)
                .await
                .map(|names| (names, pattern)),
            Ok(pattern) => Ok((Vec::new(), pattern)),
            Err(error) => Err(error),
        };
        if let (Ok((names, _)), Some(watcher_id), true) = (&result, watcher_id, needs_listing) {
            let names = names.clone();
            self.watchers
                .update(|watchers| watchers.on_listed(session, watcher_id, request_id, names));
        }
        let mut is_filtered = false;
        let result = result.map(|(mut names, pattern)| {
            if let Some(pattern) = pattern {
                is_filtered = pattern.filter(&mut names);
                // A watch response cannot say that it is unfiltered.
                if !is_filtered && watcher_id.is_some() {
                    names.clear();
                }
            }
            names
        });
        let Some(watcher_id) = watcher_id else {
            let event = SessionEvent::TopicsListed {
                request_id,
                is_filtered,
                result,
            };
            return broker
                .registry
                .dispatch(std::iter::once(ToSession { session, event }));
        };
        if result.is_err() {
            self.watchers
                .update(|watchers| watchers.on_list_failed(session, watcher_id, request_id));
        }
        self.watchers.send_initial_list(
            &broker.registry,
            (session, watcher_id),
            request_id,
            result,
        );
    }

    /// Lists the requested namespace's topics, before pattern filtering.
    async fn list_topics(
        &self,
        broker: &BrokerContext,
        request: TopicListRequest,
    ) -> Result<Vec<String>, BrokerError> {
        let metadata_error = |text: String| BrokerError::new(ErrorCode::MetadataError, text);
        let _permit = self.lists.acquire(request.namespace.tenant()).await;
        let mut names = Vec::new();
        if request.non_persistent {
            let listed = match self.non_persistent.get() {
                Some(source) => source(request.namespace.clone()).await,
                None => (broker.non_persistent_topics(&request.namespace).await)
                    .ok_or_else(|| "a shard did not respond in time; try again".to_owned()),
            };
            names = listed.map_err(metadata_error)?;
        }
        if request.persistent {
            let list =
                ResourceOp::read(|view| topics::list(view, &request.namespace, false, false));
            let listed = self.run(list).await;
            names.extend(listed.map_err(|error| metadata_error(error.message))?);
        }
        Ok(names)
    }
}

/// Parses the request's topic pattern. `None` selects all topics.
///
/// If the pattern cannot be evaluated here, a list request gets all topics and the client filters
/// them. A watch request is rejected and the client keeps polling, because it does not filter
/// updates.
fn parse_pattern(request: &TopicListRequest) -> Result<Option<TopicPattern>, BrokerError> {
    let Some(pattern) = &request.pattern else {
        return Ok(None);
    };
    match (TopicPattern::parse(pattern), request.watcher_id) {
        (Ok(pattern), _) => Ok(Some(pattern)),
        (Err(_), None) => Ok(None),
        (Err(error), Some(_)) => {
            let text = format!("Invalid topics pattern: {error}");
            Err(BrokerError::new(ErrorCode::InvalidTopicName, text))
        }
    }
}

#[cfg(test)]
mod tests;
