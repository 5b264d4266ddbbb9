//! Unloads a topic that has been idle for a while.

use super::lookup::Lookups;
use super::{Lifecycle, State};
use crate::admission_queue::AdmissionQueue;
use crate::config::TopicConfig;
use crate::context::Context;
use hulse_model::Instant;

/// Since when the topic has been idle, and what determines its timeout.
#[derive(Debug)]
pub(super) struct IdleTimer {
    since: Option<Instant>,
    many_topics_loaded: bool,
    few_topics_loaded: bool,
    /// False if the topic was loaded for maintenance and has received no command since.
    has_client_activity: bool,
}

impl Default for IdleTimer {
    fn default() -> IdleTimer {
        IdleTimer {
            since: None,
            many_topics_loaded: false,
            few_topics_loaded: true,
            has_client_activity: true,
        }
    }
}

impl Lifecycle {
    pub(crate) fn set_client_activity(&mut self, has_activity: bool) {
        self.idle.has_client_activity = has_activity;
    }

    /// Above `threshold` loaded topics, idle ones unload sooner.
    pub(crate) fn set_loaded_topic_count(&mut self, loaded: usize, threshold: usize) {
        self.idle.many_topics_loaded = loaded > threshold;
        self.idle.few_topics_loaded = loaded <= threshold / 10;
    }

    /// Tracks since when the topic has been idle.
    pub(super) fn update_idle_state(&mut self, ctx: &mut Context<'_>) {
        match &mut self.state {
            State::Loaded(loaded) if loaded.is_idle(ctx) && self.lookups.count() == 0 => {
                if self.idle.since.is_none() {
                    self.idle.since = Some(ctx.now.instant);
                    // Most topics are idle most of the time, and an emptied `BTreeMap` keeps a node
                    // for eleven elements.
                    loaded.release_memory();
                    self.lookups = Lookups::default();
                    *ctx.admissions = AdmissionQueue::default();
                }
            }
            _ => self.idle.since = None,
        }
    }

    /// Whether the topic is ready, and has no clients and no operation in progress.
    pub(super) fn is_idle(&self) -> bool {
        self.idle.since.is_some() && self.is_ready()
    }

    /// When the topic will be unloaded if it stays idle.
    pub(super) fn idle_deadline(&self, config: &TopicConfig) -> Option<Instant> {
        // Called after every input, so return early in the usual case of a busy topic.
        let since = self.idle.since?;
        if config.is_non_persistent() && self.retained.inactivity().is_some() {
            return None;
        }
        let (idle, loaded, settings) = (&self.idle, self.loaded()?, &config.settings);
        let timeout = match idle.many_topics_loaded || !idle.has_client_activity {
            true => settings.idle_timeout_under_pressure,
            false if loaded.is_unload_costly(config, idle.few_topics_loaded) => {
                settings.idle_timeout_after_write
            }
            false => settings.idle_timeout,
        };
        let at = since.after(timeout);
        Some(match loaded.expiry_deadline() {
            Some(due) if !idle.many_topics_loaded => at.max(due.after(timeout)),
            _ => at,
        })
    }

    pub(super) fn unload_if_idle(&mut self, ctx: &mut Context<'_>) {
        if self
            .idle_deadline(ctx.config)
            .is_some_and(|at| at <= ctx.now.instant)
            && let Some(loaded) = self.loaded_mut()
        {
            loaded.drain(ctx);
        }
    }
}
