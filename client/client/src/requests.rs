//! Requests to the broker that are not part of a producer's or consumer's life cycle.

use crate::client::BACKOFF_MAX;
use crate::message_id::from_wire;
use crate::util::lock;
use crate::{Client, Error, ErrorKind, Result};
use bytes::Bytes;
use hulse_model::{Backoff, ConsumerId, Domain, Position, RequestId, TopicName};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_get_topics_of_namespace::Mode;
use hulse_pulsar_wire::proto::command_partitioned_topic_metadata_response::LookupType;
use hulse_pulsar_wire::proto::{
    self, CommandConsumerStats, CommandGetLastMessageId, CommandGetSchema,
    CommandGetTopicsOfNamespace, CommandPartitionedTopicMetadata, CommandUnsubscribe,
};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The most partitions that a producer or consumer opens for one topic.
const PARTITIONS_MAX: u32 = 100_000;

/// The ends of a partition, as a consumer sees them.
pub(crate) struct LastPositions {
    pub last: Position,
    pub mark_delete: Option<Position>,
}

impl Client {
    /// Limits an operation to the operation timeout. `what` is what the broker is to do.
    pub(crate) async fn in_time<T>(
        &self,
        what: &str,
        operation: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let result = timeout(self.operation_timeout(), operation).await;
        result.unwrap_or_else(|_| Err(self.timed_out(what)))
    }

    /// An operation has several steps, so its time can end in the middle of the retries of one.
    pub(crate) fn timed_out(&self, what: &str) -> Error {
        let timeout = self.operation_timeout();
        // Timers fire late, so an error at the operation's start is older than the timeout.
        let cause = lock(self.last_retried())
            .clone()
            .filter(|(at, _)| at.elapsed() / 2 <= timeout);
        let cause = cause.map(|(_, error)| format!("; the client's latest error: {error}"));
        let text = format!(
            "the broker did not {what} within {timeout:?}{}",
            cause.unwrap_or_default()
        );
        Error::new(ErrorKind::Timeout, text)
    }

    /// Repeats an attempt after retryable errors, until the operation timeout.
    pub(crate) async fn retry<T, F: Future<Output = Result<T>>>(
        &self,
        mut attempt: impl FnMut() -> F,
    ) -> Result<T> {
        let started = Instant::now();
        let attempts = async {
            let (backoff, mut failures) = (Backoff::new(Duration::from_millis(50), BACKOFF_MAX), 0);
            loop {
                let delay = backoff.fail(&mut failures);
                match attempt().await {
                    Err(error)
                        if error.is_retryable()
                            && !self.driver().has_stopped()
                            && started.elapsed() + delay < self.operation_timeout() =>
                    {
                        *lock(self.last_retried()) = Some((Instant::now(), error.to_string()));
                    }
                    result => return result,
                }
                sleep(delay).await;
            }
        };
        self.in_time("respond", attempts).await
    }

    /// Sends a request on the connection of a consumer, or else to the service URL.
    fn call(
        &self,
        consumer: Option<ConsumerId>,
        build: impl FnOnce(Option<RequestId>) -> Cmd + Send + 'static,
    ) -> impl Future<Output = Result<Cmd>> {
        self.driver().ask(move |state, reply| {
            state.call(consumer, build, move |_, response| reply.send(response));
        })
    }

    pub(crate) async fn partition_count(&self, topic: &TopicName) -> Result<u32> {
        self.look_up_partitions(topic, true).await
    }

    /// Without `may_create`, a topic that does not exist is an error.
    pub(crate) async fn look_up_partitions(
        &self,
        topic: &TopicName,
        may_create: bool,
    ) -> Result<u32> {
        if topic.partition().is_some() {
            return Ok(0);
        }
        let has_warned = AtomicBool::new(false);
        self.retry(|| async {
            let name = Some(topic.to_string());
            let request = move |request_id| {
                Cmd::PartitionMetadata(CommandPartitionedTopicMetadata {
                    topic: name,
                    metadata_auto_creation_enabled: (!may_create).then_some(false),
                    request_id,
                    ..Default::default()
                })
            };
            match self.call(None, request).await? {
                Cmd::PartitionMetadataResponse(it) if it.response() == LookupType::Failed => {
                    let error = Error::from_broker(it.error, it.message());
                    if error.is_retryable() && !has_warned.swap(true, Relaxed) {
                        tracing::warn!("cannot look up {topic} now: {error}; trying again");
                    }
                    Err(error)
                }
                Cmd::PartitionMetadataResponse(it) if it.partitions() > PARTITIONS_MAX => Err(
                    Error::invalid(format!("{topic} has over {PARTITIONS_MAX} partitions")),
                ),
                Cmd::PartitionMetadataResponse(it) => Ok(it.partitions()),
                other => Err(unexpected(&other)),
            }
        })
        .await
    }

    /// The non-partitioned topics and the partitions of a namespace.
    pub(crate) async fn topics(&self, namespace: &str, domain: Domain) -> Result<Vec<String>> {
        let mode = match domain {
            Domain::Persistent => Mode::Persistent,
            Domain::NonPersistent => Mode::NonPersistent,
        };
        self.retry(|| async {
            let namespace = Some(namespace.to_owned());
            let request = move |request_id| {
                Cmd::GetTopicsOfNamespace(CommandGetTopicsOfNamespace {
                    request_id,
                    namespace,
                    mode: Some(mode as i32),
                    ..Default::default()
                })
            };
            match self.call(None, request).await? {
                Cmd::GetTopicsOfNamespaceResponse(it) => Ok(it.topics),
                other => Err(unexpected(&other)),
            }
        })
        .await
    }

    pub(crate) async fn schema(
        &self,
        topic: &str,
        version: Option<&Bytes>,
    ) -> Result<proto::Schema> {
        self.schema_at(None, topic, version).await
    }

    /// Asks a consumer's own broker, since each cluster numbers the versions by itself.
    pub(crate) async fn schema_at(
        &self,
        consumer: Option<ConsumerId>,
        topic: &str,
        version: Option<&Bytes>,
    ) -> Result<proto::Schema> {
        self.retry(|| async {
            let (topic, schema_version) = (Some(topic.to_owned()), version.cloned());
            let request = |request_id| {
                Cmd::GetSchema(CommandGetSchema {
                    request_id,
                    topic,
                    schema_version,
                })
            };
            match self.call(consumer, request).await? {
                Cmd::GetSchemaResponse(it) => match it.schema {
                    Some(schema) => Ok(schema),
                    None => Err(Error::from_broker(it.error_code, it.error_message())),
                },
                other => Err(unexpected(&other)),
            }
        })
        .await
    }

    pub(crate) async fn last_positions(&self, consumer_id: ConsumerId) -> Result<LastPositions> {
        let request = move |request_id| {
            Cmd::GetLastMessageId(CommandGetLastMessageId {
                consumer_id: Some(consumer_id),
                request_id,
            })
        };
        match self.retry(|| self.call(Some(consumer_id), request)).await? {
            Cmd::GetLastMessageIdResponse(it) => Ok(LastPositions {
                last: from_wire(&it.last_message_id.unwrap_or_default()),
                mark_delete: it.consumer_mark_delete_position.as_ref().map(from_wire),
            }),
            other => Err(unexpected(&other)),
        }
    }

    /// The backlog of a consumer's subscription, without retries.
    pub(crate) async fn backlog(&self, consumer_id: ConsumerId) -> Result<u64> {
        let request = move |request_id| {
            Cmd::ConsumerStats(CommandConsumerStats {
                consumer_id: Some(consumer_id),
                request_id,
            })
        };
        match self.call(Some(consumer_id), request).await? {
            Cmd::ConsumerStatsResponse(it) if it.error_code.is_some() => {
                Err(Error::from_broker(it.error_code, it.error_message()))
            }
            Cmd::ConsumerStatsResponse(it) => Ok(it.msg_backlog()),
            other => Err(unexpected(&other)),
        }
    }

    /// Not retried: the broker reports other consumers of the subscription as a retryable error.
    pub(crate) async fn unsubscribe(&self, consumer_id: ConsumerId) -> Result<()> {
        let request = move |request_id| {
            Cmd::Unsubscribe(CommandUnsubscribe {
                consumer_id: Some(consumer_id),
                request_id,
                force: None,
            })
        };
        self.call(Some(consumer_id), request).await.map(drop)
    }
}

pub(crate) fn unexpected(response: &Cmd) -> Error {
    let name = response.command_type().as_str_name();
    let text = format!("the broker responded with an unexpected {name}");
    Error::new(ErrorKind::Unavailable, text)
}
