//! The life of a topic: loading, unloading, deletion, termination and migration.
//!
//! ```text
//! Unloaded -> Loading -> Loaded (ready, draining, closing) -> Unloaded
//!                |          |
//!                +----------+-> Deleting -> Unloaded
//! ```
//!
//! Everything derived from the log lives in `LoadedTopic` and is dropped with it.

mod admission;
mod deletion;
mod idle;
mod inactivity;
mod loading;
pub(crate) mod lookup;
pub(crate) mod migration;
pub(crate) mod termination;
mod unloading;

use crate::TopicEffect;
use crate::config::TopicConfig;
use crate::context::Context;
use crate::loaded::LoadedTopic;
use crate::stats::Inspector;
use crate::stats::unloaded::RetainedStats;
use crate::stats::why::opening::{explain_deadline, explain_if_still_not_open};
use deletion::TopicDeletion;
use hulse_model::Instant;
use idle::IdleTimer;
use lookup::Lookups;
use migration::redirect_pending_producers;

pub(crate) const SHUTTING_DOWN_MESSAGE: &str =
    "The broker is shutting down or handing the topic over";

/// The state of a topic's log, and what outlives it.
#[derive(Debug, Default)]
pub(crate) struct Lifecycle {
    state: State,
    /// A deletion request. It may have to wait for the log to open or close.
    deletion: Option<Box<TopicDeletion>>,
    /// When the log was last opened.
    loaded_at: Option<Instant>,
    /// It is non-persistent, and a partition or created by an admin.
    is_kept_when_inactive: bool,
    lookups: Lookups,
    idle: IdleTimer,
    /// When the log next needs maintenance. Replaced when the log is closed.
    maintenance_due: Option<Instant>,
    retained: RetainedStats,
}

#[derive(Debug, Default)]
#[expect(
    clippy::large_enum_variant,
    reason = "a topic in memory is nearly always loaded"
)]
enum State {
    #[default]
    Unloaded,
    /// An open request, or the metadata lookup that precedes it, is in flight.
    Loading {
        create: bool,
        since: Instant,
        /// The operation id of the lookup, if loading needs one.
        existence_check: Option<u64>,
    },
    /// The log is open, or the request to close it is in flight.
    Loaded(LoadedTopic),
    /// A delete request is in flight.
    Deleting,
}

impl Lifecycle {
    pub(crate) fn loaded(&self) -> Option<&LoadedTopic> {
        match &self.state {
            State::Loaded(loaded) => Some(loaded),
            _ => None,
        }
    }

    pub(crate) fn loaded_mut(&mut self) -> Option<&mut LoadedTopic> {
        match &mut self.state {
            State::Loaded(loaded) => Some(loaded),
            _ => None,
        }
    }

    /// Whether the log is open.
    pub(crate) fn is_open(&self) -> bool {
        self.loaded().is_some_and(LoadedTopic::is_open)
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.loaded().is_some_and(LoadedTopic::is_ready)
    }

    /// Whether a close or delete request is in flight.
    fn is_closing(&self) -> bool {
        matches!(self.state, State::Deleting)
            || self.loaded().is_some_and(|loaded| !loaded.is_open())
    }

    /// Whether this is a non-persistent topic that currently exists. It does until it is unloaded.
    pub(crate) fn is_live_non_persistent(&self, config: &TopicConfig) -> bool {
        config.is_non_persistent() && self.is_open()
    }

    /// Runs a read-only query. A topic that is not loaded has no entries, subscriptions or clients.
    pub(crate) fn inspect<R>(
        &self,
        config: &TopicConfig,
        query: impl FnOnce(&Inspector<'_>) -> R,
    ) -> R {
        match self.loaded() {
            Some(loaded) => query(&loaded.inspector(config)),
            None => query(&LoadedTopic::empty(&config.name).inspector(config)),
        }
    }

    /// The size of the log, or its last known size if it is not open.
    pub(crate) fn bytes_stored(&self) -> u64 {
        match &self.state {
            State::Unloaded | State::Loading { .. } => self.retained.bytes_stored(),
            State::Loaded(loaded) => loaded.ledgers().sizes().bytes(),
            State::Deleting => 0,
        }
    }

    pub(crate) fn retained_stats(&self) -> &RetainedStats {
        &self.retained
    }

    pub(crate) fn retained_stats_mut(&mut self) -> &mut RetainedStats {
        &mut self.retained
    }

    pub(crate) fn lookup_count(&self) -> usize {
        self.lookups.count()
    }

    /// Applies changed settings.
    pub(crate) fn apply_settings(&mut self, ctx: &mut Context<'_>) {
        if let Some(loaded) = self.loaded_mut() {
            return loaded.apply_settings(ctx);
        }
        redirect_pending_producers(ctx);
    }

    /// Enforces the backlog quota now, if the topic is loaded.
    pub(crate) fn check_backlog(&mut self, ctx: &mut Context<'_>) {
        if let Some(loaded) = self.loaded_mut() {
            loaded.check_backlog(ctx);
        }
    }

    /// Handles all expired deadlines.
    pub(crate) fn handle_timeout(&mut self, ctx: &mut Context<'_>) {
        if let Some(loaded) = self.loaded_mut() {
            loaded.handle_timeout(ctx);
        }
        if !self.is_ready() {
            explain_if_still_not_open(self.opening(), ctx);
        }
        self.delete_if_inactive(ctx);
        self.unload_if_idle(ctx);
    }

    /// Call after each input. Returns the topic's next deadline.
    pub(crate) fn finish_input(&mut self, ctx: &mut Context<'_>) -> Option<Instant> {
        if let Some(loaded) = self.loaded_mut() {
            loaded.finish_input(ctx);
        }
        self.update_idle_state(ctx);
        self.update_inactivity(ctx);
        self.close_if_drained(ctx);
        if matches!(self.state, State::Unloaded)
            && ctx.admissions.is_empty()
            && self.lookups.count() == 0
        {
            let due = self.maintenance_due.take();
            ctx.effects.push(TopicEffect::Unloaded { due });
            return None;
        }
        // While the topic is ready, queued requests wait for something else than the log, and there
        // may be many to scan.
        let explain = match self.is_ready() {
            true => None,
            false => explain_deadline(ctx.admissions),
        };
        let components = self.loaded().and_then(|loaded| loaded.next_deadline(ctx));
        let (unload, delete) = (
            self.idle_deadline(ctx.config),
            self.deletion_deadline(ctx.config),
        );
        Instant::earliest(&[components, unload, delete, explain])
    }
}
