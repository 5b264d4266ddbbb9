//! The commands of Pulsar 5's client API, for regular topics (PIP-475). Each partition is one segment,
//! which the client opens as an ordinary producer or consumer.
//!
//! SCALABLE_TOPIC_LOOKUP watches all segments of a topic. SCALABLE_TOPIC_SUBSCRIBE watches the share
//! of one stream consumer, which follows from its rank among those of its subscription.

mod segments;

use super::parse_topic;
use crate::authorization::{Action, Resource};
use crate::error_responses;
use crate::interface::SessionEffect;
use crate::pending::{OpId, PendingRequest};
use crate::session::{Context, Phase, Session};
use hulse_events::{BrokerError, ErrorCode, TopicCommand};
use hulse_model::{Domain, Instant, TopicName};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{
    CommandScalableTopicAssignmentUpdate, CommandScalableTopicLookup,
    CommandScalableTopicSubscribe, CommandScalableTopicSubscribeResponse, ScalableConsumerType,
};
use std::collections::BTreeMap;
use std::time::Duration;

/// The time between checks for added partitions.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);

/// Per connection.
const WATCHES_MAX: usize = 10_000;

/// The client's id of a watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WatchId {
    Layout(u64),
    Consumer(u64),
}

#[derive(Default)]
pub(crate) struct SegmentWatches {
    by_id: BTreeMap<WatchId, Watch>,
    next_refresh: Option<Instant>,
}

struct Watch {
    topic: TopicName,
    /// A stream consumer's.
    subscription: Option<String>,
    /// The id of a SCALABLE_TOPIC_SUBSCRIBE that awaits its response.
    request_id: Option<u64>,
    /// The request for the partition count that is in flight.
    finding: Option<OpId>,
    /// Whether the topic may be created, until it has been found.
    may_create: bool,
    partitions: Option<u32>,
    /// 0 until the topic is known to exist.
    incarnation: u64,
    /// The topic was deleted and created again, so the client may have given up its segments.
    is_recreated: bool,
    /// A stream consumer's rank, and the size of its group.
    rank: Option<(u32, u32)>,
    /// The client has not been told of the last change.
    is_stale: bool,
}

impl SegmentWatches {
    pub fn next_deadline(&self) -> Option<Instant> {
        self.next_refresh
    }
}

impl Watch {
    fn authorize(&self, session: &Session) -> Result<(), BrokerError> {
        match &self.subscription {
            Some(name) => {
                session.authorize(Action::Subscribe, Resource::Subscription(&self.topic, name))
            }
            None => session.authorize(Action::FindPartitions, Resource::Topic(&self.topic)),
        }
    }
}

pub(crate) fn handle_lookup(
    session: &mut Session,
    ctx: &mut Context<'_>,
    command: &CommandScalableTopicLookup,
) {
    let (id, may_create) = (
        WatchId::Layout(command.session_id()),
        command.create_if_missing(),
    );
    match new_watch(session, command.topic(), None) {
        Ok(watch) => start(
            session,
            ctx,
            id,
            Watch {
                may_create,
                ..watch
            },
        ),
        Err(error) => reject(session, ctx, id, None, error),
    }
}

pub(crate) fn handle_subscribe(
    session: &mut Session,
    ctx: &mut Context<'_>,
    command: &CommandScalableTopicSubscribe,
) {
    let id = WatchId::Consumer(command.consumer_id());
    match new_watch(session, command.topic(), Some(command)) {
        Ok(watch) => start(session, ctx, id, watch),
        Err(error) => reject(session, ctx, id, command.request_id, error),
    }
}

fn new_watch(
    session: &Session,
    topic: &str,
    consumer: Option<&CommandScalableTopicSubscribe>,
) -> Result<Watch, BrokerError> {
    let watch = Watch {
        topic: parse_topic(topic)?,
        subscription: consumer.map(|it| it.subscription().to_owned()),
        request_id: consumer.and_then(|it| it.request_id),
        finding: None,
        may_create: true,
        partitions: None,
        incarnation: 0,
        is_recreated: false,
        rank: None,
        is_stale: true,
    };
    watch.authorize(session)?;
    let name_max = hulse_model::name::ENCODED_NAME_BYTES_MAX;
    let problem = if !session.settings.scalable_topics_enabled {
        "Scalable topics are disabled on this broker".to_owned()
    } else if watch.topic.domain() != Domain::Persistent {
        "Scalable topics do not support non-persistent:// topics".to_owned()
    } else if watch.topic.partition().is_some() {
        format!(
            "The v5 API cannot open a single partition; use {}",
            watch.topic.base()
        )
    } else if consumer.is_some_and(|it| it.consumer_type() != ScalableConsumerType::Stream) {
        // A member would start a partition that it takes over at its own checkpoint, and skip messages.
        "A group of checkpoint consumers needs a scalable topic; omit consumerGroup".to_owned()
    } else if consumer.is_some_and(|it| it.subscription().len() > name_max) {
        format!("The subscription name is longer than {name_max} bytes")
    } else if session.segment_watches.by_id.len() >= WATCHES_MAX {
        format!("A connection may have {WATCHES_MAX} producers and consumers of the v5 API")
    } else {
        return Ok(watch);
    };
    Err(BrokerError::new(ErrorCode::NotAllowedError, problem))
}

fn start(session: &mut Session, ctx: &mut Context<'_>, id: WatchId, watch: Watch) {
    close(session, ctx, id);
    let watches = &mut session.segment_watches;
    watches.by_id.insert(id, watch);
    (watches.next_refresh).get_or_insert(ctx.now.instant.after(REFRESH_INTERVAL));
    find_partitions(session, ctx, id);
}

/// Ends a watch, if it exists.
pub(crate) fn close(session: &mut Session, ctx: &mut Context<'_>, id: WatchId) {
    if let (Some(watch), WatchId::Consumer(consumer_id)) =
        (session.segment_watches.by_id.remove(&id), id)
    {
        ctx.effects.push(SessionEffect::LeaveGroup { consumer_id });
        if watch.request_id.is_some() {
            let error = BrokerError::new(ErrorCode::NotAllowedError, "The consumer was closed");
            reject(session, ctx, id, watch.request_id, error);
        }
    }
}

fn reject(
    session: &mut Session,
    ctx: &mut Context<'_>,
    id: WatchId,
    request_id: Option<u64>,
    error: BrokerError,
) {
    let command = match id {
        WatchId::Layout(id) => Cmd::ScalableTopicLookup(CommandScalableTopicLookup {
            session_id: Some(id),
            ..Default::default()
        }),
        WatchId::Consumer(_) => Cmd::ScalableTopicSubscribe(CommandScalableTopicSubscribe {
            request_id,
            ..Default::default()
        }),
    };
    session.reject(ctx, error_responses::for_command(&command, error));
}

fn find_partitions(session: &mut Session, ctx: &mut Context<'_>, id: WatchId) {
    let Some(watch) = session
        .segment_watches
        .by_id
        .get(&id)
        .filter(|it| it.finding.is_none())
    else {
        return;
    };
    let (topic, is_first) = (watch.topic.clone(), watch.partitions.is_none());
    let may_create = watch.may_create && is_first;
    let request_id = session.add_pending(PendingRequest::Segments {
        id,
        topic: topic.clone(),
        is_first,
    });
    (session.segment_watches.by_id.entry(id)).and_modify(|it| it.finding = Some(request_id));
    session.send_to_topic(
        ctx,
        &topic,
        TopicCommand::FindTopic {
            request_id,
            may_create,
        },
    );
}

/// Call before [`on_partitions`], for any topic that was found.
pub(crate) fn on_incarnation(session: &mut Session, op_id: OpId, incarnation: u64) {
    if let Some(PendingRequest::Segments { id, .. }) = session.pending.get(op_id)
        && let Some(watch) = session.segment_watches.by_id.get_mut(id)
        && incarnation != 0
    {
        watch.is_recreated |= ![0, incarnation].contains(&watch.incarnation);
        watch.is_stale |= watch.is_recreated;
        watch.incarnation = incarnation;
    }
}

pub(crate) fn on_partitions(
    session: &mut Session,
    ctx: &mut Context<'_>,
    (id, op_id): (WatchId, OpId),
    result: Result<u32, BrokerError>,
) {
    let watches = &mut session.segment_watches.by_id;
    let Some(watch) = watches.get_mut(&id).filter(|it| it.finding == Some(op_id)) else {
        return;
    };
    watch.finding = None;
    let max = session.settings.max_message_size;
    match result.and_then(|count| segments::check_size(&watch.topic, count, max)) {
        Ok(count) => {
            if let (None, WatchId::Consumer(consumer_id), Some(name)) =
                (watch.partitions, id, &watch.subscription)
            {
                ctx.effects.push(SessionEffect::JoinGroup {
                    consumer_id,
                    topic: watch.topic.clone(),
                    subscription: name.clone(),
                });
            }
            watch.is_stale |= watch.partitions.replace(count) != Some(count);
            notify(session, ctx, id);
        }
        // Expectation: after a reconnect, the client logs an error and never asks again.
        Err(error) if watch.partitions.is_some() || is_transient(&error) => {}
        Err(error) => {
            let request_id = watches.remove(&id).and_then(|it| it.request_id);
            reject(session, ctx, id, request_id, error);
        }
    }
}

fn is_transient(error: &BrokerError) -> bool {
    use ErrorCode::{MetadataError, PersistenceError, ServiceNotReady, TooManyRequests};
    matches!(
        error.code,
        MetadataError | PersistenceError | ServiceNotReady | TooManyRequests
    )
}

pub(crate) fn on_ranked(
    session: &mut Session,
    ctx: &mut Context<'_>,
    consumer_id: u64,
    rank: (u32, u32),
) {
    let id = WatchId::Consumer(consumer_id);
    if let Some(watch) = session.segment_watches.by_id.get_mut(&id) {
        watch.is_stale |= watch.rank.replace(rank) != Some(rank);
        notify(session, ctx, id);
    }
}

pub(crate) fn on_refused(
    session: &mut Session,
    ctx: &mut Context<'_>,
    consumer_id: u64,
    error: BrokerError,
) {
    let id = WatchId::Consumer(consumer_id);
    if let Some(watch) = session.segment_watches.by_id.remove(&id) {
        reject(session, ctx, id, watch.request_id, error);
    }
}

/// A client that does not read is told at a later refresh.
fn notify(session: &mut Session, ctx: &mut Context<'_>, id: WatchId) {
    let has_room = session.backpressure.response_bytes.level()
        <= session.settings.unwritten_response_bytes_max;
    let Some(watch) = session
        .segment_watches
        .by_id
        .get_mut(&id)
        .filter(|it| it.is_stale && has_room)
    else {
        return;
    };
    let update = |id, assignment| {
        Cmd::ScalableTopicAssignmentUpdate(CommandScalableTopicAssignmentUpdate {
            consumer_id: Some(id),
            assignment,
        })
    };
    let (mut revocation, epoch) = (
        None,
        segments::epoch(watch.incarnation, watch.partitions.unwrap_or(0)),
    );
    let command = match (id, watch.partitions, watch.rank) {
        (WatchId::Layout(id), Some(count), _) => {
            segments::layout(id, &watch.topic, (count, epoch), ctx.now.wall)
        }
        (WatchId::Consumer(id), Some(count), Some(rank)) => {
            let assignment = Some(segments::assignment(&watch.topic, (count, epoch), rank));
            match watch.request_id.take() {
                None => {
                    // Expectation: the client subscribes only to segments that it did not have.
                    revocation = watch
                        .is_recreated
                        .then(|| update(id, Some(segments::none(epoch))));
                    update(id, assignment)
                }
                request_id => {
                    Cmd::ScalableTopicSubscribeResponse(CommandScalableTopicSubscribeResponse {
                        request_id,
                        assignment,
                        ..Default::default()
                    })
                }
            }
        }
        _ => return,
    };
    (watch.is_stale, watch.is_recreated) = (false, false);
    for command in revocation.into_iter().chain([command]) {
        session.send(ctx, command);
    }
}

pub(crate) fn refresh_if_due(session: &mut Session, ctx: &mut Context<'_>) {
    let (watches, now) = (&mut session.segment_watches, ctx.now.instant);
    if watches.next_refresh.take_if(|at| *at <= now).is_none() || session.phase != Phase::Connected
    {
        return;
    }
    watches.next_refresh = (!watches.by_id.is_empty()).then(|| now.after(REFRESH_INTERVAL));
    for id in Vec::from_iter(watches.by_id.keys().copied()) {
        find_partitions(session, ctx, id);
    }
}

/// The reasons why watches are no longer permitted.
pub(crate) fn denials(session: &Session) -> impl Iterator<Item = BrokerError> {
    let watches = session.segment_watches.by_id.values();
    watches.filter_map(|watch| watch.authorize(session).err())
}
