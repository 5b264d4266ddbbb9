//! Carries questions about what is above topics to the metadata store and back (see `directory`).

use crate::house::House;
use crate::threads::metadata::{Asker, MetadataParcel, MetadataQueue};
use crate::watch_room::WatchRoom;
use hulse_events::{Refusal, RefusalCode, SessionLetter, ToSession, TopicsQuestion};
use hulse_model::{SessionId, TopicName};
use hulse_resources::pattern::TopicPattern;
use hulse_resources::{Errand, No, Question, Step, Why};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;

/// Errands at one time; the rest waits for them.
const ERRANDS_MAX: usize = 64;

/// How long one reply of the store may take.
const STORE_WAIT: Duration = Duration::from_secs(10);

/// Whoever has a question about clusters, tenants, namespaces or lists of topics asks it here.
pub struct Clerk {
    metadata: Arc<MetadataQueue>,
    room: Semaphore,
    /// Who is told when lists of topics change.
    pub watchers: Arc<WatchRoom>,
}

/// A session's question as it was received.
pub struct Received {
    question: TopicsQuestion,
    pattern: Result<Option<TopicPattern>, Refusal>,
}

impl Clerk {
    /// One in front of this store.
    pub fn new(metadata: Arc<MetadataQueue>, watchers: Arc<WatchRoom>) -> Clerk {
        Clerk {
            metadata,
            room: Semaphore::new(ERRANDS_MAX),
            watchers,
        }
    }

    /// The answer to a question.
    pub async fn ask(&self, question: Question) -> Result<Value, No> {
        // It is never closed.
        let _room = self.room.acquire().await;
        let mut errand = Errand::new(question);
        let mut replies = Vec::new();
        loop {
            let requests = match errand.go_on(replies) {
                Step::Done(result) => return result,
                Step::Ask(requests) => requests,
            };
            let (sender, receiver) = oneshot::channel();
            self.metadata.push(MetadataParcel {
                requests,
                asker: Asker::Page(sender),
            });
            replies = match timeout(STORE_WAIT, receiver).await {
                Ok(Ok(replies)) => replies,
                _ => {
                    return Err(No {
                        why: Why::Storage,
                        text: "the metadata store does not answer in time: is the disk stuck?"
                            .to_owned(),
                    });
                }
            };
        }
    }

    /// Makes a topic with partitions because somebody uses it; how many it has.
    pub async fn make_partitioned(
        &self,
        topic: TopicName,
        partitions: u32,
        most: u32,
    ) -> Result<u32, Refusal> {
        let question = Question::UsePartitioned {
            topic,
            partitions,
            most,
        };
        let count = self.ask(question).await.map_err(|no| {
            let code = match no.why {
                Why::NotFound => RefusalCode::TopicNotFound,
                _ => RefusalCode::MetadataError,
            };
            Refusal::new(code, no.text)
        })?;
        Ok(count
            .as_u64()
            .and_then(|count| u32::try_from(count).ok())
            .unwrap_or(0))
    }

    /// Takes a session's question, to be answered; a watch that begins with it begins now, so that one that ends a moment
    /// later finds it.
    pub fn receive(&self, session: SessionId, mut question: TopicsQuestion) -> Received {
        let mut pattern = pattern_of(&question);
        question.pattern = None;
        if let (Some(watcher_id), Ok(watched)) = (question.watcher_id, &pattern) {
            let watched = watched.clone().unwrap_or_else(TopicPattern::any);
            let (request_id, namespace) = (question.request_id, &question.namespace);
            let has_begun = self.watchers.change(|watchers| {
                watchers.begin(session, watcher_id, request_id, namespace, watched)
            });
            if !has_begun {
                let text = "Too many patterns of topics are watched; ask for lists";
                pattern = Err(Refusal::new(RefusalCode::TooManyRequests, text));
            }
        }
        Received { question, pattern }
    }

    /// Answers a session's question with a letter.
    pub async fn answer(&self, house: &House, session: SessionId, received: Received) {
        let Received { question, pattern } = received;
        let request_id = question.request_id;
        let watcher_id = question.watcher_id;
        let is_filtered = matches!(&pattern, Ok(Some(_)));
        let is_read = watcher_id.is_none() || self.watchers.wants_list(&question.namespace);
        let result = match pattern {
            Ok(pattern) if is_read => self
                .topics(house, question)
                .await
                .map(|names| (names, pattern)),
            Ok(pattern) => Ok((Vec::new(), pattern)),
            Err(refusal) => Err(refusal),
        };
        if let (Ok((names, _)), Some(watcher_id), true) = (&result, watcher_id, is_read) {
            let names = names.clone();
            self.watchers
                .change(|watchers| watchers.listed(session, watcher_id, request_id, names));
        }
        let result = result.map(|(names, pattern)| filter(names, pattern.as_ref()));
        let Some(watcher_id) = watcher_id else {
            let letter = SessionLetter::TopicsListed {
                request_id,
                is_filtered,
                result,
            };
            return house
                .registry
                .hand_out(std::iter::once(ToSession { session, letter }));
        };
        if result.is_err() {
            self.watchers
                .change(|watchers| watchers.failed(session, watcher_id, request_id));
        }
        self.watchers
            .answer(&house.registry, (session, watcher_id), request_id, result);
    }

    /// All topics that a question is about.
    async fn topics(
        &self,
        house: &House,
        question: TopicsQuestion,
    ) -> Result<Vec<String>, Refusal> {
        let refused = |text: String| Refusal::new(RefusalCode::MetadataError, text);
        let mut names = Vec::new();
        if question.non_persistent {
            let text = "the broker's shards do not answer in time; try again";
            let here = house.passing(&question.namespace).await;
            names = here.ok_or_else(|| refused(text.to_owned()))?;
        }
        if question.persistent {
            let listed = self.ask(Question::Topics {
                namespace: question.namespace,
                with_system_topics: false,
                must_exist: false,
            });
            let listed = listed.await.map_err(|no| refused(no.text))?;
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
fn pattern_of(question: &TopicsQuestion) -> Result<Option<TopicPattern>, Refusal> {
    let Some(pattern) = &question.pattern else {
        return Ok(None);
    };
    match (TopicPattern::parse(pattern), question.watcher_id) {
        (Ok(pattern), _) => Ok(Some(pattern)),
        (Err(_), None) => Ok(None),
        (Err(error), Some(_)) => {
            let text = format!("Invalid topics pattern: {error}");
            Err(Refusal::new(RefusalCode::InvalidTopicName, text))
        }
    }
}

fn filter(names: Vec<String>, pattern: Option<&TopicPattern>) -> Vec<String> {
    let Some(pattern) = pattern else {
        return names;
    };
    let is_meant = |name: &String| {
        let topic = TopicName::parse(name);
        topic.is_ok_and(|topic| pattern.matches(&topic))
    };
    names.into_iter().filter(is_meant).collect()
}

#[cfg(test)]
#[path = "clerk_tests.rs"]
mod clerk_tests;
