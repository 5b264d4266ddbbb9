//! The replicators of one remote: routes events to them, retries them, and divides the window.

use crate::links::Links;
use crate::pull::Pull;
use crate::replicator::{Replicator, attempt_of};
use crate::{Context, NetworkEvent};
use hulse_events::SessionEvent;
use hulse_events::replication::{EDGE_REMOTE, ReplicatorOptions, ReplicatorUpdate};
use hulse_model::{Instant, TopicName};
use hulse_pulsar_wire::client::{ClientEvent, ClientInput, ConnectionId};
use hulse_pulsar_wire::frame::Frame;
use hulse_pulsar_wire::proto::base_command::Cmd;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A replicator shares the window for at least this long after it has had entries.
const SHARING_PERIOD: Duration = Duration::from_secs(1);

pub(crate) struct Remote {
    links: Links,
    /// By the id of their attempt.
    replicators: BTreeMap<u64, Replicator>,
    ids: BTreeMap<TopicName, u64>,
    retries: BTreeSet<(Instant, u64)>,
    /// The replicators that may have progress to report.
    changed: BTreeSet<u64>,
    /// The replicators that had entries in this period, and their number in the last one.
    sharing: (BTreeSet<u64>, usize),
    period_end: Instant,
    /// The error that the replicators without a connection have reported.
    reported: Option<String>,
    pull: Option<Box<Pull>>,
}

impl Remote {
    pub fn new(name: &str) -> Remote {
        Remote {
            links: Links::new(name, false),
            replicators: BTreeMap::new(),
            ids: BTreeMap::new(),
            retries: BTreeSet::new(),
            changed: BTreeSet::new(),
            sharing: (BTreeSet::new(), 0),
            period_end: Instant(0),
            reported: None,
            pull: None,
        }
    }

    /// The edge link's remote, with its pulled topics.
    pub fn pulling() -> Remote {
        Remote {
            pull: Some(Box::default()),
            ..Remote::new(EDGE_REMOTE)
        }
    }

    /// Whether a link or an attempt is one of this remote's.
    pub fn owns(&self, id: u64) -> bool {
        self.links.connection(id).is_some()
            || self.replicators.contains_key(&id)
            || self.pull.as_ref().is_some_and(|pull| pull.owns(id))
    }

    /// Starts, changes or stops a topic's replicator.
    pub fn request(
        &mut self,
        topic: TopicName,
        options: Option<ReplicatorOptions>,
        ctx: &mut Context<'_>,
    ) {
        let running = self
            .ids
            .get(&topic)
            .and_then(|id| self.replicators.get_mut(id));
        match (running, options) {
            (Some(running), Some(options)) => running.options = options,
            (Some(running), None) => {
                running.end(&mut self.links, ctx);
                let id = running.id;
                self.replicators.remove(&id);
                self.ids.remove(&topic);
            }
            (None, Some(options)) => {
                let id = ctx.next_id();
                self.ids.insert(topic.clone(), id);
                (self.replicators).insert(id, Replicator::new(id, topic, options));
                self.run(id, ctx, Replicator::begin);
            }
            (None, None) => {}
        }
    }

    pub fn handle_local_event(&mut self, id: u64, event: SessionEvent, ctx: &mut Context<'_>) {
        match &mut self.pull {
            Some(pull) if pull.owns(id) => pull.handle_local_event(id, event, &mut self.links, ctx),
            _ => self.run(id, ctx, |it, links, ctx| {
                it.handle_local_event(event, links, ctx)
            }),
        }
    }

    pub fn handle_network_event(&mut self, event: NetworkEvent, ctx: &mut Context<'_>) {
        let connection = self.links.connection(event.id());
        match (event, connection) {
            (NetworkEvent::TopicCreated { op_id, result }, _) => {
                self.run(op_id, ctx, |it, links, ctx| {
                    it.on_topic_created(result, links, ctx)
                });
            }
            (
                NetworkEvent::Connected {
                    address,
                    is_tls,
                    auth_data,
                    ..
                },
                Some(id),
            ) => {
                if !self
                    .links
                    .on_connected(id, (address, is_tls), auth_data, ctx)
                {
                    let reason = "the remote's TLS setting has changed";
                    self.fail_all(reason, ctx, |it, _| !it.waits_for_connection());
                    if let Some(pull) = &mut self.pull {
                        pull.restart(&mut self.links, ctx);
                    }
                }
            }
            (NetworkEvent::Frames { frames, .. }, Some(id)) => {
                for frame in frames {
                    self.handle_frame(id, frame, ctx);
                }
            }
            (NetworkEvent::PartialFrame { .. }, Some(id)) => {
                (self.links.pool).handle(ctx.now, id, ClientInput::PartialFrame);
            }
            (NetworkEvent::Credentials { auth_data, .. }, Some(id)) => {
                (self.links.pool).handle(ctx.now, id, ClientInput::AuthResponse(auth_data));
            }
            (NetworkEvent::Closed { reason, .. }, Some(id)) => {
                self.links.on_closed(id, reason, ctx)
            }
            (_, None) => {}
        }
        self.handle_pool_events(ctx);
    }

    /// The pool would reopen a producer and keep its entries in memory meanwhile, or go on after a
    /// rejected entry. So the replicator hears of both first.
    fn handle_frame(&mut self, id: ConnectionId, frame: Frame, ctx: &mut Context<'_>) {
        match &frame.command.cmd {
            Some(Cmd::SendError(error)) => {
                self.handle_pool_events(ctx);
                self.run(attempt_of(error.producer_id()), ctx, |it, _, _| {
                    Err(it.on_send_error(error))
                });
            }
            Some(Cmd::CloseProducer(close)) => {
                self.handle_pool_events(ctx);
                let reason = "the remote closed the producer".to_owned();
                self.run(attempt_of(close.producer_id()), ctx, |_, _, _| Err(reason));
            }
            command => {
                if let (Some(Cmd::Message(message)), Some(pull)) = (command, &mut self.pull) {
                    pull.keep_entry(message, frame.payload.clone().unwrap_or_default());
                }
                (self.links.pool).handle(ctx.now, id, ClientInput::Frame(frame));
            }
        }
    }

    /// Returns false, and closes its connections, once nothing uses the remote.
    pub fn flush(&mut self, ctx: &mut Context<'_>) -> bool {
        let now = ctx.now.instant;
        while let Some(&(at, id)) = self.retries.first()
            && at <= now
        {
            self.retries.pop_first();
            self.run(id, ctx, Replicator::begin);
        }
        self.links.pool.handle_timeout(ctx.now);
        if let Some(pull) = &mut self.pull {
            pull.flush(&mut self.links, ctx);
        }
        self.handle_pool_events(ctx);
        self.report_progress(ctx);
        let is_used = !self.replicators.is_empty() || self.pull.is_some();
        if !is_used {
            self.links.close_all(ctx);
        }
        is_used
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        Instant::earliest(&[
            self.links.pool.next_deadline(),
            self.retries.first().map(|(at, _)| *at),
            self.pull.as_ref().and_then(|pull| pull.next_deadline()),
        ])
    }

    fn report_progress(&mut self, ctx: &mut Context<'_>) {
        let (current, before) = &mut self.sharing;
        if self.period_end <= ctx.now.instant {
            self.period_end = ctx.now.instant.after(SHARING_PERIOD);
            *before = current.len();
            current.retain(|id| self.replicators.get(id).is_some_and(Replicator::is_busy));
        }
        current.extend(&self.changed);
        let window_bytes = ctx.settings.window_bytes / current.len().max(*before).max(1) as u64;
        for id in std::mem::take(&mut self.changed) {
            if let Some(replicator) = self.replicators.get_mut(&id) {
                replicator.report_progress(window_bytes, &self.links, ctx);
            }
        }
    }

    fn handle_pool_events(&mut self, ctx: &mut Context<'_>) {
        loop {
            let (events, loss) = (self.links.take_events(ctx), self.links.take_loss());
            if events.is_empty() && loss.is_none() {
                return;
            }
            for event in events {
                self.handle_pool_event(event, ctx);
            }
            if let Some(reason) = loss {
                self.fail_all(&reason, ctx, Replicator::has_lost_producer);
                self.report_connection_error(ctx);
            }
        }
    }

    fn handle_pool_event(&mut self, event: ClientEvent, ctx: &mut Context<'_>) {
        let id = match &event {
            ClientEvent::Ready { .. } => return self.on_ready(ctx),
            ClientEvent::Sent { producer_id, .. }
            | ClientEvent::SendFailed { producer_id, .. }
            | ClientEvent::ProducerCreated { producer_id, .. }
            | ClientEvent::ProducerFailed { producer_id, .. }
            | ClientEvent::ProducerRetrying { producer_id, .. }
            | ClientEvent::ProducerBlocked { producer_id, .. } => attempt_of(*producer_id),
            ClientEvent::Subscribed { consumer_id, .. }
            | ClientEvent::SubscribeFailed { consumer_id, .. }
            | ClientEvent::ConsumerRetrying { consumer_id, .. }
            | ClientEvent::Unreadable { consumer_id, .. } => *consumer_id,
            ClientEvent::Message(message) => message.consumer_id,
            ClientEvent::Response { token, .. } => *token,
            _ => return,
        };
        match &mut self.pull {
            Some(pull) if pull.owns(id) => {
                pull.handle_remote_event(id, event, &mut self.links, ctx)
            }
            _ => self.run(id, ctx, |it, links, ctx| {
                it.handle_remote_event(event, links, ctx)
            }),
        }
    }

    fn on_ready(&mut self, ctx: &mut Context<'_>) {
        (self.links.error, self.reported) = (None, None);
        for id in self.select(|it, _| it.waits_for_connection()) {
            self.run(id, ctx, Replicator::begin);
        }
        if let Some(pull) = &mut self.pull {
            pull.discover(&mut self.links, ctx);
        }
    }

    fn report_connection_error(&mut self, ctx: &mut Context<'_>) {
        let Some(reason) = self
            .links
            .error
            .clone()
            .filter(|it| Some(it) != self.reported.as_ref())
        else {
            return;
        };
        for waiting in self
            .replicators
            .values()
            .filter(|it| it.waits_for_connection())
        {
            let reason = reason.clone();
            waiting.update(&self.links, ReplicatorUpdate::Disconnected { reason }, ctx);
        }
        if let (Some(_), Some(topic)) = (&self.pull, ctx.settings.edge.pull_topics.first()) {
            ctx.report(
                topic,
                &format!("the edge link cannot pull: {reason}; trying again"),
            );
        }
        self.reported = Some(reason);
    }

    fn select(&self, predicate: impl Fn(&Replicator, &Links) -> bool) -> Vec<u64> {
        let selected = self
            .replicators
            .values()
            .filter(|it| predicate(it, &self.links));
        selected.map(|it| it.id).collect()
    }

    fn fail_all(
        &mut self,
        reason: &str,
        ctx: &mut Context<'_>,
        predicate: impl Fn(&Replicator, &Links) -> bool,
    ) {
        for id in self.select(predicate) {
            self.run(id, ctx, |_, _, _| Err(reason.to_owned()));
        }
    }

    /// Runs a step of an attempt, unless it has ended. After an error, schedules the next attempt.
    fn run(
        &mut self,
        id: u64,
        ctx: &mut Context<'_>,
        step: impl FnOnce(&mut Replicator, &mut Links, &mut Context<'_>) -> Result<(), String>,
    ) {
        let Some(replicator) = self.replicators.get_mut(&id) else {
            return;
        };
        self.changed.insert(id);
        let Err(reason) = step(replicator, &mut self.links, ctx) else {
            return;
        };
        let Some(mut replicator) = self.replicators.remove(&id) else {
            return;
        };
        self.changed.remove(&id);
        self.sharing.0.remove(&id);
        // Otherwise the confirmed entries would be sent again.
        replicator.report_progress(0, &self.links, ctx);
        replicator.update(&self.links, ReplicatorUpdate::Disconnected { reason }, ctx);
        replicator.end(&mut self.links, ctx);
        replicator.id = ctx.next_id();
        let at = ctx.now.instant.after(replicator.next_retry_delay());
        self.retries.insert((at, replicator.id));
        self.ids.insert(replicator.topic.clone(), replicator.id);
        self.replicators.insert(replicator.id, replicator);
    }
}
