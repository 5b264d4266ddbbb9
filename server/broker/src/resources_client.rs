//! Carries questions about what is above topics to the metadata store and back (see `directory`).

use crate::context::BrokerContext;
use crate::threads::metadata::{MetadataBatch, MetadataQueue, ReplyTo};
use crate::topic_watch::TopicWatchManager;
use hulse_events::{BrokerError, ErrorCode, SessionEvent, ToSession, TopicListRequest};
use hulse_model::{SessionId, TopicName};
use hulse_resources::pattern::TopicPattern;
use hulse_resources::{ResourceError, ResourceErrorKind, ResourceOp, ResourceRequest, Step};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;

/// Errands at one time; the rest waits for them.
const CONCURRENT_OPS_MAX: usize = 64;

/// How long one reply of the store may take.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);

/// Whoever has a question about clusters, tenants, namespaces or lists of topics asks it here.
pub struct ResourcesClient {
    metadata: Arc<MetadataQueue>,
    permits: Semaphore,
    /// Who is told when lists of topics change.
    pub watchers: Arc<TopicWatchManager>,
}

/// A session's question as it was received.
pub struct PreparedTopicList {
    request: TopicListRequest,
    pattern: Result<Option<TopicPattern>, BrokerError>,
}

impl ResourcesClient {
    /// One in front of this store.
    pub fn new(metadata: Arc<MetadataQueue>, watchers: Arc<TopicWatchManager>) -> ResourcesClient {
        ResourcesClient {
            metadata,
            permits: Semaphore::new(CONCURRENT_OPS_MAX),
            watchers,
        }
    }

    /// The answer to a question.
    pub async fn request(&self, request: ResourceRequest) -> Result<Value, ResourceError> {
        // It is never closed.
        let _permit = self.permits.acquire().await;
        let mut operation = ResourceOp::new(request);
        let mut replies = Vec::new();
        loop {
            let requests = match operation.advance(replies) {
                Step::Done(result) => return result,
                Step::Send(requests) => requests,
            };
            let (sender, receiver) = oneshot::channel();
            self.metadata.push(MetadataBatch {
                requests,
                caller: ReplyTo::Channel(sender),
            });
            replies = match timeout(STORE_TIMEOUT, receiver).await {
                Ok(Ok(replies)) => replies,
                _ => {
                    return Err(ResourceError {
                        kind: ResourceErrorKind::Storage,
                        message: "the metadata store does not answer in time: is the disk stuck?"
                            .to_owned(),
                    });
                }
            };
        }
    }

    /// Makes a topic with partitions because somebody uses it; how many it has.
    pub async fn auto_create_partitioned(
        &self,
        topic: TopicName,
        partitions: u32,
        max: u32,
    ) -> Result<u32, BrokerError> {
        let request = ResourceRequest::AutoCreatePartitioned {
            topic,
            partitions,
            limit: max,
        };
        let count = self.request(request).await.map_err(|error| {
            let code = match error.kind {
                ResourceErrorKind::NotFound => ErrorCode::TopicNotFound,
                _ => ErrorCode::MetadataError,
            };
            BrokerError::new(code, error.message)
        })?;
        Ok(count
            .as_u64()
            .and_then(|count| u32::try_from(count).ok())
            .unwrap_or(0))
    }

    /// Takes a session's question, to be answered; a watch that begins with it begins now, so that one that ends a moment
    /// later finds it.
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
            let is_registered = self.watchers.update(|watchers| {
                watchers.begin(session, watcher_id, request_id, namespace, watched)
            });
            if !is_registered {
                let text = "Too many patterns of topics are watched; ask for lists";
                pattern = Err(BrokerError::new(ErrorCode::TooManyRequests, text));
            }
        }
        PreparedTopicList { request, pattern }
    }

    /// Answers a session's question with a letter.
    pub async fn send_topic_list(
        &self,
        broker: &BrokerContext,
        session: SessionId,
        prepared: PreparedTopicList,
    ) {
        let PreparedTopicList { request, pattern } = prepared;
        let request_id = request.request_id;
        let watcher_id = request.watcher_id;
        let is_filtered = matches!(&pattern, Ok(Some(_)));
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
        let result = result.map(|(names, pattern)| filter(names, pattern.as_ref()));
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

    /// All topics that a question is about.
    async fn list_topics(
        &self,
        broker: &BrokerContext,
        request: TopicListRequest,
    ) -> Result<Vec<String>, BrokerError> {
        let metadata_error = |text: String| BrokerError::new(ErrorCode::MetadataError, text);
        let mut names = Vec::new();
        if request.non_persistent {
            let text = "the broker's shards do not answer in time; try again";
            let non_persistent = broker.non_persistent_topics(&request.namespace).await;
            names = non_persistent.ok_or_else(|| metadata_error(text.to_owned()))?;
        }
        if request.persistent {
            let listed = self.request(ResourceRequest::Topics {
                namespace: request.namespace,
                with_system_topics: false,
                must_exist: false,
            });
            let listed = listed
                .await
                .map_err(|error| metadata_error(error.message))?;
            let listed = listed.as_array().into_iter().flatten();
            names.extend(listed.filter_map(Value::as_str).map(str::to_owned));
        }
        Ok(names)
    }
}

/// What a question's topics have to match; `None`: they are all wanted.
///
/// Expectation: Java clients have patterns that only Java reads, with look-around or from `Pattern.quote`. Who asks for a list
/// gets all of it then and chooses for itself, as with a pattern that is too long; who wants to watch one is refused and
/// goes on asking for lists.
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

fn filter(names: Vec<String>, pattern: Option<&TopicPattern>) -> Vec<String> {
    let Some(pattern) = pattern else {
        return names;
    };
    let is_match = |name: &String| {
        let topic = TopicName::parse(name);
        topic.is_ok_and(|topic| pattern.matches(&topic))
    };
    names.into_iter().filter(is_match).collect()
}

#[cfg(test)]
#[path = "resources_client_tests.rs"]
mod resources_client_tests;
