//! Adds and removes consumers. Whatever would interrupt a consumer first lets it have the rest of
//! the chunked messages that it has begun.

use super::consumer::Consumer;
use super::key_shared::policy::{KeySharingError, check_key_sharing};
use super::mode::Mode;
use super::outstanding::State;
use super::single_active::{SingleActive, ring_distance};
use super::{Dispatcher, PAUSED_PROPERTY, TopicView};
use crate::TopicSettings;
use crate::context::{ClientKey, Context};
use hulse_chunks::ChunkedMessage;
use hulse_events::replication::{ReplicatorProgress, WINDOW_BYTES_MIN};
use hulse_events::{AckId, AckKind, AddConsumer, KeySharedPolicy, SessionEvent, SubscriptionType};
use hulse_model::{Instant, Position};
use std::collections::BTreeSet;
use std::time::Duration;

/// The most entries in a replicator's window, however small they are.
const WINDOW_ENTRIES_MAX: u32 = 32 * 1024;

/// How long an interruption waits for begun messages.
const FINISH_TIMEOUT: Duration = Duration::from_secs(5);

/// A consumer without permits is waited for this long after its latest chunk. Its FLOW may be on the way.
const PERMITS_TIMEOUT: Duration = Duration::from_secs(1);

/// What follows when the begun messages are complete. A later kind includes the earlier ones.
///
/// Expectation: the C++ client, and so Python's, keeps half a message through all of these. When the
/// first chunk comes again, it drops the message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Finish {
    Pause,
    /// Another consumer becomes the active one.
    Failover,
    /// The active consumer has asked for redelivery, with this new epoch.
    Rewind {
        epoch: Option<u64>,
    },
    /// The consumers are closed, for a seek or an unload. The caller does that.
    Close,
}

#[derive(Debug)]
pub(super) struct Finishing {
    then: Finish,
    /// `None` once it has passed.
    deadline: Option<Instant>,
    awaits_permits_until: Option<Instant>,
    /// The last entry to deliver, once a message that ends later has been left out. Anything later
    /// could overtake that message, and a cumulative ack would then lose it.
    last_entry: Option<Position>,
}

impl Finishing {
    pub fn deadline(&self) -> Option<Instant> {
        Instant::earliest(&[self.deadline, self.awaits_permits_until])
    }

    pub fn on_chunk_sent(&mut self, at: Instant) {
        self.awaits_permits_until = self
            .awaits_permits_until
            .max(Some(at.after(PERMITS_TIMEOUT)));
    }

    pub fn handle_timeout(&mut self, now: Instant) {
        self.deadline.take_if(|at| *at <= now);
        self.awaits_permits_until.take_if(|at| *at <= now);
    }

    pub fn ends_with_rewind(&self) -> bool {
        self.then != Finish::Close
    }
}

impl Dispatcher {
    /// Checks the keys that a new consumer asks for. `add` must match the subscription's type.
    pub fn check_key_sharing(&self, add: &AddConsumer) -> Result<(), KeySharingError> {
        check_key_sharing(
            add,
            self.mode.keys().filter(|_| !self.consumers.is_empty()),
            &self.consumers,
        )
    }

    /// Adds an admitted consumer. The first one determines the subscription type.
    pub fn add_consumer(
        &mut self,
        mut consumer: Consumer,
        (kind, sharing): (SubscriptionType, KeySharedPolicy),
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        if self.consumers.is_empty() {
            self.mode = Mode::new(kind, sharing, view.settings);
            self.rewind(view.settings);
        }
        let (client_key, is_failover) = (consumer.client_key, kind == SubscriptionType::Failover);
        // The Java client always sends an epoch, but only Exclusive and Failover use it.
        consumer.epoch.take_if(|_| self.mode.is_shared());
        if is_failover {
            consumer.ring_distance = ring_distance(&consumer.name, view.topic);
        }
        self.consumers.insert(consumer, is_failover);
        if let Some((keys, added)) = self.mode.keys_mut().zip(self.consumers.find(client_key)) {
            keys.add_consumer(added, &self.consumers);
        }
        if !self.choose_active(view, ctx) {
            self.notify(client_key, ctx);
        }
        self.report_inactive_policy(ctx);
    }

    /// Removes consumers, requeues their messages and discards their permits. Rebalances once,
    /// however many are removed.
    pub fn remove_consumers(
        &mut self,
        client_keys: &BTreeSet<ClientKey>,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        if self
            .consumers
            .iter()
            .all(|consumer| client_keys.contains(&consumer.client_key))
        {
            return self.remove_all_consumers(view.settings);
        }
        for position in self
            .outstanding
            .positions(|row| row.holder().is_some_and(|it| client_keys.contains(&it)))
        {
            self.give_back(position, view.settings);
        }
        self.consumers.remove(client_keys);
        if let Some(keys) = self.mode.keys_mut() {
            keys.remove_consumers(client_keys, &self.consumers);
        }
        self.choose_active(view, ctx);
    }

    /// Removes all consumers in one step, so that nothing is redelivered to one that is about to be
    /// removed.
    pub fn remove_all_consumers(&mut self, settings: &TopicSettings) {
        if self.consumers.is_empty() {
            return;
        }
        if let Some(kind) = self.kind().filter(|_| !self.is_replicator()) {
            // The indexes by key go at once, rather than row by row.
            self.mode = Mode::Shared(Default::default());
            for position in self
                .outstanding
                .positions(|row| row.holder().is_some() || row.is_in_key_queue())
            {
                self.set_state(position, State::Unread, settings);
            }
            self.mode = Mode::new(kind, KeySharedPolicy::default(), settings);
        }
        self.consumers = Default::default();
        self.rewind(settings);
        self.finishing = None;
    }

    /// Disconnects all consumers, or only the active one for Exclusive and Failover, as in Pulsar.
    pub fn disconnect_for_seek(
        &mut self,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) -> Vec<ClientKey> {
        let all = self.consumers.iter().map(|consumer| consumer.client_key);
        let removed = Vec::from_iter(
            all.filter(|it| self.mode.active_key().is_none_or(|active| active == *it)),
        );
        for (session, consumer_id) in removed.iter().copied() {
            ctx.send_event(session, SessionEvent::CloseConsumer { consumer_id });
        }
        self.remove_consumers(&removed.iter().copied().collect(), view, ctx);
        removed
    }

    /// Whether an edge link pulls from the subscription.
    pub fn has_link_consumer(&self) -> bool {
        let suffix = hulse_events::replication::LINK_VERSION_SUFFIX;
        (self.consumers.iter()).any(|it| it.info.client_version.ends_with(suffix))
    }

    /// Reselects the active consumer. Returns whether it has changed.
    fn choose_active(&mut self, view: &TopicView<'_>, ctx: &mut Context<'_>) -> bool {
        if !matches!(self.mode, Mode::SingleActive(_)) {
            return false;
        }
        let chosen = SingleActive::candidate(&self.consumers, view);
        if chosen == self.mode.active_key()
            || self.finish_messages(Finish::Failover, view, ctx.now.instant)
        {
            return false;
        }
        if let Mode::SingleActive(active) = &mut self.mode {
            active.activate(chosen, &mut self.consumers, ctx);
        }
        self.rewind(view.settings);
        true
    }

    fn notify(&mut self, client_key: ClientKey, ctx: &mut Context<'_>) {
        if let (Mode::SingleActive(active), Some(consumer)) =
            (&mut self.mode, self.consumers.find_mut(client_key))
        {
            active.notify(consumer, ctx);
        }
    }

    /// Handles FLOW. A consumer that sends it is ready to receive its active state.
    pub fn on_flow(&mut self, client_key: ClientKey, permits: u32, ctx: &mut Context<'_>) {
        self.totals.last_flow_at = ctx.now.wall;
        if let Some(consumer) = self.consumers.find_mut(client_key) {
            consumer.add_permits(permits, ctx.now.wall);
            if !consumer.active_state_sent {
                self.notify(client_key, ctx);
            }
        }
    }

    /// Returns byte credit after the connection has written dispatched entries.
    pub fn on_written(&mut self, client_key: ClientKey, bytes: u64) {
        if let Some(consumer) = self.consumers.find_mut(client_key) {
            consumer.on_written(bytes);
        }
    }

    /// While paused, consumers stay connected and may acknowledge, but receive nothing.
    pub fn set_paused(&mut self, is_paused: bool, view: &TopicView<'_>, now: Instant) {
        self.cursor
            .get_mut()
            .set_property(PAUSED_PROPERTY, is_paused.then_some(1));
        if !std::mem::replace(&mut self.is_paused, is_paused) && is_paused {
            self.finish_messages(Finish::Pause, view, now);
        }
        self.finishing
            .take_if(|it| it.then == Finish::Pause && !is_paused);
    }

    /// Returns true if `then` must wait, because a consumer can still be sent the rest of a message.
    pub fn finish_messages(&mut self, then: Finish, view: &TopicView<'_>, now: Instant) -> bool {
        let is_new = self.finishing.is_none();
        if is_new && self.outstanding.has_begun() {
            let deadline = Some(now.after(FINISH_TIMEOUT));
            let mut finishing = Finishing {
                then,
                deadline,
                awaits_permits_until: None,
                last_entry: None,
            };
            self.outstanding
                .begun()
                .for_each(|(_, begun)| finishing.on_chunk_sent(begun.sent_at));
            finishing.handle_timeout(now);
            self.finishing = Some(Box::new(finishing));
        }
        let must_wait = self.can_finish(view);
        self.finishing.take_if(|_| is_new && !must_wait);
        if let Some(finishing) = self
            .finishing
            .as_mut()
            .filter(|_| must_wait || then == Finish::Close)
        {
            finishing.then = finishing.then.max(then);
        }
        must_wait
    }

    /// A consumer that stays without permits may be waiting for the very interruption.
    pub(super) fn can_finish(&self, view: &TopicView<'_>) -> bool {
        let Some(finishing) = self.finishing.as_ref().filter(|it| it.deadline.is_some()) else {
            return false;
        };
        let can_receive = |client_key| {
            let consumer = self.consumers.find(client_key);
            consumer.is_some_and(|it| it.has_permits() || finishing.awaits_permits_until.is_some())
        };
        let last_entry = finishing.last_entry.unwrap_or(Position::LATEST);
        let limit = last_entry.min(view.max_read_position);
        let is_readable = |chunk| self.mode.is_shared() || chunk <= limit;
        self.owed_chunks(view)
            .any(|(begun, rest)| can_receive(begun.consumer) && is_readable(rest[0]))
    }

    /// Returns true if the active consumer must not begin this message, since a rewind would interrupt
    /// it. From then on, new chunks do not delay the rewind.
    pub(super) fn leave_out_if_cut(
        &mut self,
        message: &ChunkedMessage,
        view: &TopicView<'_>,
    ) -> bool {
        let Some(finishing) = self
            .finishing
            .as_ref()
            .filter(|it| it.then != Finish::Pause)
        else {
            return false;
        };
        let last_owed = self
            .owed_chunks(view)
            .filter_map(|(_, rest)| rest.last().copied())
            .max();
        let last_entry = finishing
            .last_entry
            .or(last_owed)
            .unwrap_or(Position::EARLIEST);
        let is_cut = last_entry < message.end();
        if is_cut && let Some(finishing) = &mut self.finishing {
            finishing.last_entry = Some(last_entry);
        }
        is_cut
    }

    /// Carries out what has waited for begun messages, once it need not. Returns whether it did.
    pub(super) fn end_finishing(&mut self, view: &TopicView<'_>, ctx: &mut Context<'_>) -> bool {
        let is_over = !self.can_finish(view);
        let then = self
            .finishing
            .as_ref()
            .map(|it| it.then)
            .filter(|then| is_over && *then != Finish::Close);
        match then {
            None => return false,
            Some(Finish::Pause) => self.finishing = None,
            Some(then) => {
                let active = self
                    .mode
                    .active_key()
                    .and_then(|it| self.consumers.find_mut(it));
                if let (Finish::Rewind { epoch }, Some(consumer)) = (then, active) {
                    consumer.epoch = epoch.or(consumer.epoch);
                }
                self.rewind(view.settings);
                let has_changed = self.choose_active(view, ctx);
                // The consumer that was to take over has left, so the active one starts again.
                if let Some(active) = self
                    .mode
                    .active_key()
                    .filter(|_| then == Finish::Failover && !has_changed)
                {
                    self.notify(active, ctx);
                }
            }
        }
        true
    }

    /// Delivers all unacknowledged entries to a replicator, in place of any earlier one.
    pub fn attach_replicator(&mut self, client_key: ClientKey, ctx: &mut Context<'_>) {
        self.consumers = Default::default();
        self.rewind(&ctx.config.settings);
        let add = AddConsumer {
            name: self.name.to_string(),
            uses_auto_consume: true,
            ..AddConsumer::with_defaults(client_key.1, &self.name, SubscriptionType::Exclusive)
        };
        let mut consumer = Consumer::new(client_key, add, WINDOW_BYTES_MIN, ctx.now);
        consumer.add_permits(WINDOW_ENTRIES_MAX, ctx.now.wall);
        self.consumers.insert(consumer, false);
    }

    /// Acknowledges entries and reopens the window. Returns false if they were delivered to an
    /// earlier replicator.
    pub fn on_replicator_progress(
        &mut self,
        progress: &ReplicatorProgress,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) -> bool {
        let attached = self.consumers.first().map(|consumer| consumer.client_key);
        let Some(client_key) = attached.filter(|(_, id)| *id == progress.consumer_id) else {
            return false;
        };
        let is_durable = self.cursor().is_durable();
        let ids = progress.positions.iter().map(|&position| AckId {
            position,
            remaining: None,
        });
        if is_durable
            && let Err(error) = self.ack(
                client_key,
                AckKind::Individual,
                &Vec::from_iter(ids),
                view,
                ctx.now,
            )
        {
            ctx.report(format!("{}: {}: {}", view.topic, self.name, error.message));
        }
        // Otherwise many idle topics could each keep a large window, and fill them all at once.
        let is_caught_up = is_durable && self.cursor().mark_delete() >= view.entry_ranges.end();
        if let Some(consumer) = self.consumers.first_mut() {
            let entries = u32::try_from(progress.positions.len()).unwrap_or(u32::MAX);
            consumer.add_permits(entries, ctx.now.wall);
            consumer.on_written(progress.bytes);
            consumer.set_unwritten_bytes_max(match is_caught_up {
                true => WINDOW_BYTES_MIN,
                false => progress.window_bytes.max(WINDOW_BYTES_MIN),
            });
        }
        true
    }
}
