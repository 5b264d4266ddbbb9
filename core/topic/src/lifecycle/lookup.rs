//! Checks whether the topic exists, for PARTITIONED_METADATA and LOOKUP, without opening the log.

use crate::config::TopicConfig;
use crate::context::{Context, broker_error};
use hulse_events::dead_letter::is_dead_letter_or_retry_topic;
use hulse_events::log::TopicExistence;
use hulse_events::{BrokerError, ErrorCode, LogError, LogRequest, SessionEvent};
use hulse_model::{RequestId, SessionId};
use std::collections::BTreeMap;

/// A lookup waiting for the log's reply.
#[derive(Clone, Copy, Debug)]
struct PendingLookup {
    session: SessionId,
    request_id: RequestId,
    may_create: bool,
}

/// The pending lookups, by operation id.
#[derive(Debug, Default)]
pub(super) struct Lookups {
    pending: BTreeMap<u64, PendingLookup>,
}

enum LookupResult {
    /// The topic exists, or will be created on use, with this many partitions.
    Exists(u32),
    /// A partitioned topic must be created with this many partitions.
    ToCreate(u32),
}

impl Lookups {
    pub(crate) fn count(&self) -> usize {
        self.pending.len()
    }

    /// Handles PARTITIONED_METADATA and LOOKUP.
    pub(super) fn start_lookup(
        &mut self,
        session: SessionId,
        request_id: RequestId,
        may_create: bool,
        ctx: &mut Context<'_>,
    ) {
        if self.pending.len() >= ctx.config.settings.pending_lookups_max {
            let text = format!(
                "{}: {} lookups are already waiting for metadata; try again later",
                ctx.config.name,
                self.pending.len()
            );
            let error = broker_error(ErrorCode::TooManyRequests, text);
            ctx.send_event(session, SessionEvent::TopicRejected { request_id, error });
            return;
        }
        let op_id = ctx.next_op_id();
        self.pending.insert(
            op_id,
            PendingLookup {
                session,
                request_id,
                may_create,
            },
        );
        ctx.send_log_request(LogRequest::Find { op_id });
    }

    /// Responds to a lookup. `is_live` is set for a non-persistent topic that currently exists.
    pub(super) fn on_lookup_reply(
        &mut self,
        op_id: u64,
        result: Result<TopicExistence, LogError>,
        is_live: bool,
        ctx: &mut Context<'_>,
    ) {
        let Some(PendingLookup {
            session,
            request_id,
            may_create,
        }) = self.pending.remove(&op_id)
        else {
            return;
        };
        let incarnation = result.as_ref().map_or(0, |it| it.incarnation);
        let event = match self.resolve_lookup(ctx.config, result, may_create, is_live) {
            Ok(LookupResult::ToCreate(partitions)) => SessionEvent::TopicNeedsCreation {
                request_id,
                partitions,
            },
            Ok(LookupResult::Exists(partitions)) => SessionEvent::TopicFound {
                request_id,
                partitions,
                incarnation,
            },
            Err(error) => SessionEvent::TopicRejected { request_id, error },
        };
        ctx.send_event(session, event);
    }

    /// Expectation: Java, Go and C++ clients close the connection on ServiceNotReady here, so it is
    /// never returned.
    fn resolve_lookup(
        &self,
        config: &TopicConfig,
        result: Result<TopicExistence, LogError>,
        may_create: bool,
        is_live: bool,
    ) -> Result<LookupResult, BrokerError> {
        let existence = match result {
            Ok(existence) => existence,
            Err(LogError::NoSuchNamespace(_)) => TopicExistence::default(),
            Err(LogError::NoSuchTopic(_)) => TopicExistence {
                namespace_exists: true,
                ..TopicExistence::default()
            },
            Err(error) => {
                let text = format!("The metadata of {} cannot be read: {error}", config.name);
                return Err(broker_error(ErrorCode::MetadataError, text));
            }
        };
        // A partition has no partitions itself. It may be created exactly if its index is below the
        // partition count.
        let (partitions, is_valid_partition) = match config.name.partition() {
            Some(index) => (None, existence.partitions.map(|count| index < count)),
            None => (existence.partitions, None),
        };
        if existence.exists || partitions.is_some() || is_live {
            return Ok(LookupResult::Exists(partitions.unwrap_or(0)));
        }
        if !existence.namespace_exists {
            let text = format!(
                "Namespace not found: {} does not exist",
                config.name.namespace()
            );
            return Err(broker_error(ErrorCode::TopicNotFound, text));
        }
        if may_create && is_valid_partition.unwrap_or(config.settings.auto_create_topics) {
            return Ok(match config.settings.auto_partitions {
                0 => LookupResult::Exists(0),
                _ if config.name.partition().is_some()
                    || is_dead_letter_or_retry_topic(&config.name) =>
                {
                    LookupResult::Exists(0)
                }
                partitions => LookupResult::ToCreate(partitions),
            });
        }
        Err(broker_error(
            ErrorCode::TopicNotFound,
            format!("Topic {} not found", config.name),
        ))
    }
}
