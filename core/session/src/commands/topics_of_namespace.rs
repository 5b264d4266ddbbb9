//! GET_TOPICS_OF_NAMESPACE. Response: GET_TOPICS_OF_NAMESPACE_RESPONSE or ERROR. Pattern
//! subscriptions poll it, so the list is omitted if the client's hash is current.

use super::watch_topic_list;
use crate::authorization::{Action, Resource};
use crate::error_responses;
use crate::pending::PendingRequest;
use crate::session::{Context, Session};
use hulse_events::{BrokerError, ErrorCode, TopicListRequest};
use hulse_model::NamespaceName;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_get_topics_of_namespace::Mode;
use hulse_pulsar_wire::proto::{CommandGetTopicsOfNamespace, CommandGetTopicsOfNamespaceResponse};
use hulse_pulsar_wire::topics_hash::topics_hash;

pub(crate) fn handle(
    session: &mut Session,
    ctx: &mut Context<'_>,
    command: CommandGetTopicsOfNamespace,
) {
    let namespace = session
        .authorize(Action::ListTopics, Resource::Namespace(command.namespace()))
        .and_then(|()| parse_namespace(command.namespace()));
    let namespace = match namespace {
        Ok(namespace) => namespace,
        Err(error) => {
            let response = error_responses::for_command(&Cmd::GetTopicsOfNamespace(command), error);
            return session.reject(ctx, response);
        }
    };
    // The client applies a pattern that is too long or cannot be parsed here; `filtered` tells it
    // so.
    let (evaluates, max) = (
        session.settings.pattern_evaluation_enabled,
        session.settings.topics_pattern_length_max,
    );
    let mode = command.mode();
    let pattern = command
        .topics_pattern
        .filter(|pattern| evaluates && pattern.len() <= max);
    let request_id = session.add_pending(PendingRequest::Topics {
        request_id: command.request_id,
        known_hash: command.topics_hash,
    });
    let request = TopicListRequest {
        request_id,
        namespace,
        persistent: mode != Mode::NonPersistent,
        non_persistent: mode != Mode::Persistent,
        pattern,
        watcher_id: None,
    };
    ctx.effects
        .push(crate::interface::SessionEffect::ListTopics(request));
}

pub(crate) fn on_listed(
    session: &mut Session,
    ctx: &mut Context<'_>,
    op_id: u64,
    is_filtered: bool,
    result: Result<Vec<String>, BrokerError>,
) {
    let (request_id, known_hash) = match session.take_pending(op_id) {
        Some(PendingRequest::Topics {
            request_id,
            known_hash,
        }) => (request_id, known_hash),
        Some(PendingRequest::Watch {
            request_id,
            watcher_id,
            known_hash,
        }) => {
            let watch = watch_topic_list::PendingWatch {
                op_id,
                request_id,
                watcher_id,
                known_hash,
            };
            return watch_topic_list::on_listed(session, ctx, watch, result);
        }
        _ => return,
    };
    let topics = match result {
        Ok(topics) => topics,
        Err(error) => {
            let command = CommandGetTopicsOfNamespace {
                request_id,
                ..Default::default()
            };
            let response = error_responses::for_command(&Cmd::GetTopicsOfNamespace(command), error);
            return session.reject(ctx, response);
        }
    };
    let hash = topics_hash(topics.iter().map(String::as_str));
    let changed = known_hash.as_ref() != Some(&hash);
    let response = CommandGetTopicsOfNamespaceResponse {
        request_id,
        topics: if changed { topics } else { Vec::new() },
        filtered: Some(is_filtered),
        topics_hash: Some(hash),
        changed: Some(changed),
    };
    session.send(ctx, Cmd::GetTopicsOfNamespaceResponse(response));
}

pub(super) fn parse_namespace(text: &str) -> Result<NamespaceName, BrokerError> {
    NamespaceName::parse(text)
        .map_err(|error| BrokerError::new(ErrorCode::InvalidTopicName, error.to_string()))
}
