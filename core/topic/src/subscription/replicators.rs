//! The subscriptions `pulsar.repl.<remote>`, which replicators read.
//!
//! They hold back trimming and count for the backlog quota and the TTL like any other. Their
//! consumers are not registered with the topic, so they count for no limit and keep no topic loaded.

use super::Subscriptions;
use super::cursor_persistence::CursorPersistence;
use super::state::Subscription;
use super::unsubscribe::SubscriptionDeletion;
use crate::TopicEffect;
use crate::config::TopicConfig;
use crate::context::Context;
use crate::dispatch::TopicView;
use crate::ledgers::Ledgers;
use crate::stats::why::reason::Reason;
use hulse_cursor::Cursor;
use hulse_events::replication::{
    EDGE_REMOTE, REPLICATOR_PREFIX, ReplicatorOptions, ReplicatorRequest, ReplicatorUpdate,
    remote_of_cursor,
};
use hulse_events::{CursorProperty, SessionEvent};
use hulse_model::WallTime;
use serde::{Deserialize, Serialize};
use std::ops::Bound;
use std::sync::Arc;

/// The cursor property with [`ReplicatorOptions::cursor_id`]: its creation time.
const CURSOR_ID_PROPERTY: &str = CursorProperty::EdgeCursorId.key();

/// Statistics of a replicator. Counters run from when it was started.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReplicatorStats {
    /// When it was started.
    pub started_at: WallTime,
    /// Whether the remote accepts entries.
    pub is_connected: bool,
    /// The remote broker of the last connection.
    pub address: String,
    /// When that connection began.
    pub connected_since: WallTime,
    /// Why it last disconnected or failed to connect.
    pub error: Option<String>,
    /// Messages that the remote has confirmed.
    pub messages_out: u64,
    /// Bytes that the remote has confirmed.
    pub bytes_out: u64,
    /// Messages that had expired when they were to be sent.
    pub messages_expired: u64,
}

/// A replicator that has been started.
#[derive(Debug)]
pub(super) struct RunningReplicator {
    options: ReplicatorOptions,
    stats: ReplicatorStats,
}

impl Subscription {
    pub fn is_replicator(&self) -> bool {
        self.dispatcher.is_replicator()
    }

    /// The remote of a replicator's subscription.
    pub fn remote(&self) -> Option<&str> {
        remote_of_cursor(self.name())
    }

    /// Whether the settings ask for its entries to be sent.
    pub fn is_replicator_wanted(&self, config: &TopicConfig) -> bool {
        let settings = &config.settings.replicators;
        (self.remote()).is_some_and(|remote| settings.runs(&config.name, remote))
    }

    pub(super) fn replicator_stats(&self) -> Option<Box<ReplicatorStats>> {
        let running = self.replicator.as_ref()?;
        Some(Box::new(ReplicatorStats {
            is_connected: !self.consumers().is_empty(),
            ..running.stats.clone()
        }))
    }

    /// Restates a dispatcher's reason in the terms of replication.
    pub(super) fn why_not_replicated(&self, reason: Reason) -> Reason {
        match (reason, &self.replicator) {
            (Reason::NoConsumer, None) => Reason::ReplicatorStopped,
            (Reason::NoConsumer, Some(running)) => Reason::RemoteUnavailable {
                cause: running.stats.error.clone(),
            },
            (Reason::Delivered { .. }, _) => Reason::AwaitingReceipt,
            (Reason::ConsumerUnavailable { .. }, _) => Reason::WindowFull,
            (reason, _) => reason,
        }
    }

    /// Starts, changes or stops the replicator, unless it already is as `options` say.
    fn request_replicator(&mut self, options: Option<ReplicatorOptions>, ctx: &mut Context<'_>) {
        if self.replicator.as_ref().map(|running| running.options) == options {
            return;
        }
        let stats = self.replicator.take().map(|running| running.stats);
        let stats = stats.unwrap_or(ReplicatorStats {
            started_at: ctx.now.wall,
            ..ReplicatorStats::default()
        });
        self.replicator = options.map(|options| Box::new(RunningReplicator { options, stats }));
        if options.is_none() {
            self.dispatcher.remove_all_consumers(&ctx.config.settings);
        }
        let remote = self.remote().unwrap_or_default().to_owned();
        let request = Box::new(ReplicatorRequest { remote, options });
        ctx.effects.push(TopicEffect::Replicator(request));
    }

    pub(super) fn stop_replicator(&mut self, ctx: &mut Context<'_>) {
        self.request_replicator(None, ctx);
    }

    fn replicator_options(&self, config: &TopicConfig) -> Option<ReplicatorOptions> {
        let (settings, properties) = (&config.settings, self.cursor().properties());
        let runs = self.is_replicator_wanted(config) && self.is_ready() && self.deletion.is_none();
        runs.then(|| ReplicatorOptions {
            cursor_id: (properties.get(CURSOR_ID_PROPERTY)).map_or(0, |id| id.unsigned_abs()),
            message_ttl: settings.message_ttl,
            is_encrypted: settings.encryption_required || settings.producer_encryption_required,
        })
    }

    fn on_replicator_update(
        &mut self,
        update: ReplicatorUpdate,
        view: &TopicView<'_>,
        ctx: &mut Context<'_>,
    ) {
        let is_dispatching = self.is_dispatching();
        let Some(RunningReplicator { stats, .. }) = self.replicator.as_deref_mut() else {
            return;
        };
        match update {
            ReplicatorUpdate::Connected {
                session,
                consumer_id,
                address,
            } => {
                if !is_dispatching {
                    return ctx.send_event(session, SessionEvent::CloseConsumer { consumer_id });
                }
                (stats.address, stats.connected_since) = (address, ctx.now.wall);
                (self.dispatcher).attach_replicator((session, consumer_id), ctx);
            }
            ReplicatorUpdate::Disconnected { reason } => {
                self.dispatcher.remove_all_consumers(&ctx.config.settings);
                if stats.error.as_ref() != Some(&reason) {
                    let name = self.dispatcher.name();
                    ctx.report(format!("{}: {name}: {reason}; trying again", view.topic));
                    stats.error = Some(reason);
                }
            }
            // The acknowledgements cannot be applied, so the entries must be delivered again.
            ReplicatorUpdate::Progress(_) if !is_dispatching => {
                self.dispatcher.disconnect_for_seek(view, ctx);
            }
            ReplicatorUpdate::Progress(progress) => {
                if self.dispatcher.on_replicator_progress(&progress, view, ctx) {
                    stats.messages_out += progress.messages_sent;
                    stats.bytes_out += progress.bytes_sent;
                    stats.messages_expired += progress.messages_expired;
                    if progress.messages_sent > 0 {
                        stats.error = None;
                    }
                }
            }
        }
    }
}

impl Subscriptions {
    pub(super) fn replicator_subscriptions(&self) -> impl Iterator<Item = &Subscription> {
        let from = (Bound::Included(REPLICATOR_PREFIX), Bound::Unbounded);
        let all = self.by_name.range::<str, _>(from).map(|(_, it)| &**it);
        all.take_while(|subscription| subscription.is_replicator())
    }

    /// The clusters that the topic is replicated to, and whether each is connected.
    pub(crate) fn replicators(&self) -> impl Iterator<Item = (&str, bool)> {
        let running = (self.replicator_subscriptions()).filter(|it| it.replicator.is_some());
        running
            .filter_map(|it| Some((it.remote()?, !it.consumers().is_empty())))
            .filter(|(remote, _)| *remote != EDGE_REMOTE)
    }

    /// Whether entries remain to be sent.
    pub(crate) fn has_replication_backlog(&self, ledgers: &Ledgers, config: &TopicConfig) -> bool {
        self.replicator_subscriptions().any(|found| {
            found.cursor().backlog(ledgers.entry_ranges()) > 0 && found.is_replicator_wanted(config)
        })
    }

    /// The name of a cursor that the settings require and that is not stored yet.
    pub(crate) fn unready_replicator(&self, config: &TopicConfig) -> Option<String> {
        let remotes = config.settings.replicators.required(&config.name);
        remotes.map(cursor_name).find(|name| {
            (self.get(name)).is_none_or(|found| !found.is_ready() || found.deletion.is_some())
        })
    }

    /// Creates a replicator's subscription from `cursor`, unless it exists. Returns the name of a new durable one.
    pub(crate) fn create_replicator(
        &mut self,
        remote: &str,
        mut cursor: Cursor,
        ctx: &mut Context<'_>,
    ) -> Option<String> {
        let name = cursor_name(remote);
        if self.get(&name).is_some() {
            return None;
        }
        if ctx.config.is_non_persistent() {
            let name: Arc<str> = name.into();
            let subscription = Subscription::new(
                name.clone(),
                Cursor::non_durable(cursor.mark_delete()),
                CursorPersistence::non_durable(),
                ctx.config.settings.replicators.rate,
            );
            self.by_name.insert(name, Box::new(subscription));
            return None;
        }
        if remote == EDGE_REMOTE {
            cursor.set_property(CURSOR_ID_PROPERTY, Some(ctx.now.wall.0.cast_signed()));
            // The first record then leaves no unsaved changes.
            cursor = Cursor::restore(&cursor.snapshot_bytes(), &[]).unwrap_or(cursor);
        }
        self.create_subscription_at(&name, cursor, ctx)
            .then_some(name)
    }

    /// Deletes the subscriptions of clusters that the policies no longer list.
    pub(crate) fn delete_removed_replicators(&mut self, ledgers: &Ledgers, ctx: &mut Context<'_>) {
        let settings = &ctx.config.settings.replicators;
        let removed = self.replicator_subscriptions().filter(|found| {
            found.deletion.is_none() && found.remote().is_some_and(|it| settings.has_removed(it))
        });
        for name in removed.map(|it| it.name().clone()).collect::<Vec<_>>() {
            if ctx.config.is_non_persistent() {
                self.remove_subscription(&name, ctx);
                continue;
            }
            self.with_subscription(ledgers, &name, ctx, |subscription, _, ctx| {
                subscription.stop_replicator(ctx);
                subscription.deletion = Some(SubscriptionDeletion::new(None));
            });
        }
    }

    /// Runs exactly the replicators that are wanted and whose cursors are stored.
    pub(crate) fn run_replicators(&mut self, ctx: &mut Context<'_>) {
        for subscription in self.by_name.values_mut().filter(|it| it.is_replicator()) {
            let options = subscription.replicator_options(ctx.config);
            subscription.request_replicator(options, ctx);
        }
    }

    pub(crate) fn stop_replicators(&mut self, ctx: &mut Context<'_>) {
        for subscription in self.by_name.values_mut() {
            subscription.stop_replicator(ctx);
        }
    }

    pub(crate) fn on_replicator_update(
        &mut self,
        ledgers: &Ledgers,
        remote: &str,
        update: ReplicatorUpdate,
        ctx: &mut Context<'_>,
    ) {
        let name = cursor_name(remote);
        self.with_subscription(ledgers, &name, ctx, |subscription, view, ctx| {
            subscription.on_replicator_update(update, view, ctx);
        });
    }
}

fn cursor_name(remote: &str) -> String {
    format!("{REPLICATOR_PREFIX}{remote}")
}
