//! WATCH_TOPIC_LIST and WATCH_TOPIC_LIST_CLOSE (PIP-179). Response: WATCH_TOPIC_LIST_SUCCESS or
//! ERROR, then WATCH_TOPIC_UPDATE for each change. Reusing a watcher id restarts the watch, which
//! is how clients reconcile.

use super::non_empty;
use super::topics_of_namespace::parse_namespace;
use crate::authorization::{Action, Resource};
use crate::error_responses;
use crate::interface::SessionEffect;
use crate::pending::{OpId, PendingRequest};
use crate::session::{Context, Session};
use hulse_events::{BrokerError, ErrorCode, TopicListRequest};
use hulse_model::{NamespaceName, RequestId};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{
    CommandWatchTopicList, CommandWatchTopicListClose, CommandWatchTopicListSuccess,
    CommandWatchTopicUpdate,
};
use hulse_pulsar_wire::topics_hash::topics_hash;

/// A watch waiting for its initial list.
pub(crate) struct PendingWatch {
    pub op_id: OpId,
    pub request_id: RequestId,
    pub watcher_id: u64,
    pub known_hash: Option<String>,
}

/// A change to a topic list.
pub(crate) struct Update {
    pub created: Vec<String>,
    pub deleted: Vec<String>,
    pub hash: String,
}

pub(crate) fn handle(session: &mut Session, ctx: &mut Context<'_>, command: CommandWatchTopicList) {
    let namespace = match validate(session, &command) {
        Ok(namespace) => namespace,
        Err(error) => {
            let response = error_responses::for_command(&Cmd::WatchTopicList(command), error);
            return session.reject(ctx, response);
        }
    };
    let watcher_id = command.watcher_id();
    let request_id = session.add_pending(PendingRequest::Watch {
        request_id: command.request_id(),
        watcher_id,
        known_hash: non_empty(command.topics_hash),
    });
    session
        .watches
        .insert(watcher_id, (request_id, namespace.clone()));
    ctx.effects
        .push(SessionEffect::ListTopics(TopicListRequest {
            request_id,
            namespace,
            persistent: true,
            non_persistent: false,
            pattern: non_empty(command.topics_pattern),
            watcher_id: Some(watcher_id),
        }));
}

fn validate(
    session: &Session,
    command: &CommandWatchTopicList,
) -> Result<NamespaceName, BrokerError> {
    session.authorize(Action::ListTopics, Resource::Namespace(command.namespace()))?;
    let namespace = parse_namespace(command.namespace())?;
    let settings = &session.settings;
    let reject = |reason: String| {
        let text = format!("Unable to create topic list watcher: {reason}");
        Err(BrokerError::new(ErrorCode::NotAllowedError, text))
    };
    if !settings.pattern_evaluation_enabled {
        return reject("Evaluating subscription patterns is disabled.".to_owned());
    }
    let pattern = command.topics_pattern();
    let pattern = pattern.split_once("://").map_or(pattern, |(_, rest)| rest);
    let max = settings.topics_pattern_length_max;
    if pattern.len() > max {
        return reject(format!("Pattern longer than maximum: {max}"));
    }
    let is_new = !session.watches.contains_key(&command.watcher_id());
    if is_new && session.watches.len() >= settings.watches_max {
        let text = format!(
            "This connection has reached its limit of {} topic list watchers",
            settings.watches_max
        );
        return Err(BrokerError::new(ErrorCode::TooManyRequests, text));
    }
    Ok(namespace)
}

/// Closing an unknown watcher succeeds.
pub(crate) fn handle_close(
    session: &mut Session,
    ctx: &mut Context<'_>,
    command: &CommandWatchTopicListClose,
) {
    let watcher_id = command.watcher_id();
    if session.watches.remove(&watcher_id).is_some() {
        ctx.effects.push(SessionEffect::EndWatch { watcher_id });
    }
    session.send_success(ctx, command.request_id());
}

pub(crate) fn on_listed(
    session: &mut Session,
    ctx: &mut Context<'_>,
    watch: PendingWatch,
    result: Result<Vec<String>, BrokerError>,
) {
    let topics = match result {
        Ok(topics) => topics,
        Err(error) => {
            // Keep the watch if a later request has restarted it.
            let latest = session.watches.get(&watch.watcher_id);
            if latest.is_some_and(|(op_id, _)| *op_id == watch.op_id) {
                session.watches.remove(&watch.watcher_id);
            }
            return session.send_error(ctx, watch.request_id, error);
        }
    };
    let hash = topics_hash(topics.iter().map(String::as_str));
    let is_known = watch.known_hash.as_ref() == Some(&hash);
    let success = CommandWatchTopicListSuccess {
        request_id: Some(watch.request_id),
        watcher_id: Some(watch.watcher_id),
        topic: if is_known { Vec::new() } else { topics },
        topics_hash: Some(hash),
    };
    session.send(ctx, Cmd::WatchTopicListSuccess(success));
}

/// Drops updates while the connection is under backpressure. The client detects the gap from the
/// hash when it next reconciles or polls.
pub(crate) fn on_changed(
    session: &mut Session,
    ctx: &mut Context<'_>,
    watcher_id: u64,
    update: Update,
) {
    if !session.watches.contains_key(&watcher_id) || session.backpressure.paused() {
        session.counters.events_dropped += 1;
        return;
    }
    let update = CommandWatchTopicUpdate {
        watcher_id: Some(watcher_id),
        new_topics: update.created,
        deleted_topics: update.deleted,
        topics_hash: Some(update.hash),
    };
    session.send(ctx, Cmd::WatchTopicUpdate(update));
}
