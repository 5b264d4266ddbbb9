//! Whether the topic exists, for PARTITIONED_METADATA and LOOKUP. Answered without opening the log.

use crate::Topic;
use crate::context::{Context, broker_error};
use hulse_events::log::TopicExistence;
use hulse_events::{BrokerError, ErrorCode, LogError, LogRequest, SessionEvent};
use hulse_model::{RequestId, SessionId, TopicName};

/// A question that waits for the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PendingLookup {
    session: SessionId,
    request_id: RequestId,
    may_create: bool,
}

/// What there is.
enum LookupResult {
    /// A topic, or the promise of one, with so many partitions.
    Exists(u32),
    /// Nothing, and so many partitions to be made.
    ToCreate(u32),
}

impl Topic {
    /// PARTITIONED_METADATA or LOOKUP came.
    pub(crate) fn handle_lookup(
        &mut self,
        session: SessionId,
        request_id: RequestId,
        may_create: bool,
        ctx: &mut Context<'_>,
    ) {
        if self.lookups.len() >= self.settings.pending_lookups_max {
            let text = format!(
                "{}: {} lookups wait for metadata already; try again later",
                self.name,
                self.lookups.len()
            );
            let error = broker_error(ErrorCode::TooManyRequests, text);
            ctx.send_event(session, SessionEvent::TopicRejected { request_id, error });
            return;
        }
        let op_id = ctx.next_op_id();
        self.lookups.insert(
            op_id,
            PendingLookup {
                session,
                request_id,
                may_create,
            },
        );
        ctx.send_log_request(LogRequest::Find { op_id });
    }

    /// The log knows.
    pub(crate) fn on_lookup_reply(
        &mut self,
        op_id: u64,
        result: Result<TopicExistence, LogError>,
        ctx: &mut Context<'_>,
    ) {
        let Some(PendingLookup {
            session,
            request_id,
            may_create,
        }) = self.lookups.remove(&op_id)
        else {
            return;
        };
        let event = match self.resolve_lookup(result, may_create) {
            Ok(LookupResult::ToCreate(partitions)) => SessionEvent::TopicNeedsCreation {
                request_id,
                partitions,
            },
            Ok(LookupResult::Exists(partitions)) => SessionEvent::TopicFound {
                request_id,
                partitions,
            },
            Err(error) => SessionEvent::TopicRejected { request_id, error },
        };
        ctx.send_event(session, event);
    }

    /// Expectation: Java, Go and C++ close the connection on ServiceNotReady here, so it is never said.
    fn resolve_lookup(
        &self,
        result: Result<TopicExistence, LogError>,
        may_create: bool,
    ) -> Result<LookupResult, BrokerError> {
        let existence = match result {
            Ok(existence) => existence,
            Err(LogError::NoSuchNamespace(_)) => TopicExistence::default(),
            Err(LogError::NoSuchTopic(_)) => TopicExistence {
                namespace_exists: true,
                ..TopicExistence::default()
            },
            Err(error) => {
                let text = format!("The metadata of {} cannot be read: {error}", self.name);
                return Err(broker_error(ErrorCode::MetadataError, text));
            }
        };
        // A partition has no partitions of its own. It may be made if its topic has so many, and only then.
        let (partitions, is_valid_partition) = match self.name.partition() {
            Some(index) => (None, existence.partitions.map(|count| index < count)),
            None => (existence.partitions, None),
        };
        if existence.exists || partitions.is_some() || self.is_live_non_persistent() {
            return Ok(LookupResult::Exists(partitions.unwrap_or(0)));
        }
        if !existence.namespace_exists {
            let text = format!(
                "Namespace not found: {} does not exist",
                self.name.namespace()
            );
            return Err(broker_error(ErrorCode::TopicNotFound, text));
        }
        if may_create && is_valid_partition.unwrap_or(self.settings.auto_create_topics) {
            return Ok(match self.settings.auto_partitions {
                0 => LookupResult::Exists(0),
                _ if self.name.partition().is_some()
                    || is_dead_letter_or_retry_topic(&self.name) =>
                {
                    LookupResult::Exists(0)
                }
                partitions => LookupResult::ToCreate(partitions),
            });
        }
        Err(broker_error(
            ErrorCode::TopicNotFound,
            format!("Topic {} not found", self.name),
        ))
    }
}

/// Expectation: clients make topics with these endings for messages that were not consumed, and take them to have no
/// partitions.
pub(crate) fn is_dead_letter_or_retry_topic(name: &TopicName) -> bool {
    let name = name.base();
    name.ends_with("-DLQ") || name.ends_with("-RETRY")
}
