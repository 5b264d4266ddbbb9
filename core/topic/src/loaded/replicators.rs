//! The steps of replication that involve producers and trimming.

use super::LoadedTopic;
use crate::config::TopicConfig;
use crate::context::Context;
use hulse_events::InitialPosition;
use hulse_events::replication::{EDGE_REMOTE, ReplicatorUpdate};
use hulse_model::Instant;
use hulse_warnings::{Code, Warning};
use std::time::Duration;

/// How soon a topic that was closed with entries to replicate is loaded again.
const RELOAD_DELAY: Duration = Duration::from_secs(1);

/// An inactive topic pauses its replicators. They are producers of the remote topics, so the copies
/// would otherwise keep each other from being deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pause {
    No,
    At(Instant),
    Paused,
}

impl Pause {
    pub fn deadline(self) -> Option<Instant> {
        match self {
            Pause::At(at) => Some(at),
            Pause::No | Pause::Paused => None,
        }
    }
}

impl LoadedTopic {
    /// Call after each input.
    pub(super) fn pause_replicators_if_inactive(&mut self, ctx: &mut Context<'_>) {
        let (settings, now) = (&ctx.config.settings, ctx.now.instant);
        let is_inactive =
            settings.inactive_topics.is_enabled && self.is_locally_inactive(ctx.config);
        match (self.replicator_pause, is_inactive) {
            (Pause::No, true) if self.subscriptions.replicators().next().is_some() => {
                self.replicator_pause = Pause::At(now.after(settings.inactive_duration_min));
            }
            (Pause::At(at), true) if at <= now => {
                self.replicator_pause = Pause::Paused;
                self.subscriptions.stop_replicators(ctx);
            }
            (Pause::At(_), false) => self.replicator_pause = Pause::No,
            (Pause::Paused, false) => {
                self.replicator_pause = Pause::No;
                self.run_replicators(ctx);
            }
            _ => {}
        }
    }

    /// Creates and deletes replicators' cursors as the settings say, and runs the replicators.
    pub(super) fn sync_replicators(&mut self, ctx: &mut Context<'_>) {
        if !self.may_replicate(ctx.config) {
            return;
        }
        let config = ctx.config;
        if self.subscriptions.unready_replicator(config).is_some() {
            let settings = &config.settings.replicators;
            for remote in settings.required(&config.name) {
                let start = match settings.starts_at_earliest || remote == EDGE_REMOTE {
                    true => InitialPosition::Earliest,
                    false => InitialPosition::Latest,
                };
                let cursor = self.backlog(config).cursor_at(start);
                // With another cluster's replicator here, the stored messages may all be from there.
                let is_late = self.starts_after_messages(&cursor)
                    && self.publisher.link_producers().is_empty();
                if let Some(name) = self.subscriptions.create_replicator(remote, cursor, ctx)
                    && is_late
                {
                    ctx.raise(Warning::new(Code::LateReplication).subscription(&name));
                }
            }
            if !config.is_non_persistent() {
                self.backlog_manager(config).update_trim_position(ctx);
            }
        }
        (self.subscriptions).delete_removed_replicators(&self.ledgers, ctx);
        self.run_replicators(ctx);
    }

    /// Starts the replicators whose cursors have become usable.
    pub(super) fn run_replicators(&mut self, ctx: &mut Context<'_>) {
        if self.may_replicate(ctx.config) && self.replicator_pause != Pause::Paused {
            self.subscriptions.run_replicators(ctx);
        }
    }

    /// The cursor that a new producer must wait for. Otherwise a crash could leave confirmed
    /// messages before the start of the cursor.
    pub(super) fn awaited_replicator(&mut self, ctx: &mut Context<'_>) -> Option<String> {
        self.subscriptions.unready_replicator(ctx.config)?;
        self.sync_replicators(ctx);
        self.subscriptions.unready_replicator(ctx.config)
    }

    pub(crate) fn handle_replicator_update(
        &mut self,
        remote: &str,
        update: ReplicatorUpdate,
        ctx: &mut Context<'_>,
    ) {
        if self.is_open() {
            (self.subscriptions).on_replicator_update(&self.ledgers, remote, update, ctx);
        }
    }

    /// When to load the topic again so that its replicators continue, if they have a backlog.
    pub(crate) fn replication_due(&self, ctx: &Context<'_>) -> Option<Instant> {
        let has_backlog = (self.subscriptions).has_replication_backlog(&self.ledgers, ctx.config);
        has_backlog.then(|| ctx.now.instant.after(RELOAD_DELAY))
    }

    fn may_replicate(&self, config: &TopicConfig) -> bool {
        self.is_open() && !config.is_shutting_down && self.unloading.is_empty()
    }
}
