//! Opens the log: for a queued request, or for maintenance.

use super::migration::redirect_pending_admissions;
use super::{Lifecycle, SHUTTING_DOWN_MESSAGE, State};
use crate::admission_queue::PendingAdmission;
use crate::config::TopicConfig;
use crate::context::Context;
use crate::loaded::LoadedTopic;
use crate::loaded::restore::OpenedLog;
use crate::stats::why::opening::Opening;
use hulse_events::log::TopicExistence;
use hulse_events::{ErrorCode, LogError, LogRequest, TOO_MANY_TOPICS};
use hulse_model::Instant;
use std::time::Duration;

/// Retry delay if the log is lost, or cannot be opened for maintenance.
pub(super) const MAINTENANCE_RETRY_AFTER: Duration = Duration::from_secs(60);

impl Lifecycle {
    /// Opens a closed log if requests are queued. During shutdown, rejects them instead.
    pub(super) fn open_if_needed(&mut self, ctx: &mut Context<'_>) {
        if ctx.config.is_shutting_down {
            return self.reject_pending_admissions(
                ErrorCode::ServiceNotReady,
                SHUTTING_DOWN_MESSAGE,
                ctx,
            );
        }
        if !matches!(self.state, State::Unloaded) || ctx.admissions.is_empty() {
            return;
        }
        let wanted = ctx.admissions.iter().any(PendingAdmission::may_create);
        let create = wanted && ctx.config.allows_auto_creation();
        let is_partition = ctx.config.name.partition().is_some();
        // These need the namespace and the partition count, before or instead of opening the log.
        let needs_metadata = ctx.config.is_non_persistent() || (wanted && is_partition);
        let is_limited = create
            && !ctx.config.is_non_persistent()
            && ctx.config.settings.topics_per_namespace_max > 0;
        let existence_check = (needs_metadata || is_limited).then(|| ctx.next_op_id());
        self.state = State::Loading {
            create,
            since: ctx.now.instant,
            existence_check,
        };
        ctx.send_log_request(match existence_check {
            Some(op_id) if is_limited => LogRequest::FindAndCount { op_id },
            Some(op_id) => LogRequest::Find { op_id },
            None => LogRequest::Open { create },
        });
    }

    /// Opens the log without creating it.
    pub(super) fn open_existing(&mut self, ctx: &mut Context<'_>) {
        self.state = State::Loading {
            create: false,
            since: ctx.now.instant,
            existence_check: None,
        };
        ctx.send_log_request(match self.deletion {
            Some(_) => LogRequest::OpenToDelete,
            None => LogRequest::Open { create: false },
        });
    }

    /// Records when the log next needs maintenance, unless it is needed earlier.
    pub(crate) fn schedule_maintenance(&mut self, due: Option<Instant>) {
        self.maintenance_due = Instant::earliest(&[self.maintenance_due, due]);
    }

    /// Loads an unloaded topic without a client, because retention has expired or disk space is
    /// needed. Opening the log does all the work, and the topic is unloaded again soon after.
    pub(crate) fn open_for_maintenance(&mut self, ctx: &mut Context<'_>) {
        if matches!(self.state, State::Unloaded) && !ctx.config.is_non_persistent() {
            self.set_client_activity(false);
            self.schedule_maintenance(Some(ctx.now.instant.after(MAINTENANCE_RETRY_AFTER)));
            self.open_existing(ctx);
        }
    }

    /// The progress of opening the log, for `why`.
    pub(super) fn opening(&self) -> Option<Opening> {
        let State::Loading {
            since,
            existence_check,
            ..
        } = self.state
        else {
            return None;
        };
        Some(Opening {
            since,
            is_checking_existence: existence_check.is_some(),
        })
    }

    /// Handles the metadata that was requested for loading or for a lookup.
    pub(crate) fn on_found(
        &mut self,
        op_id: u64,
        result: Result<TopicExistence, LogError>,
        ctx: &mut Context<'_>,
    ) {
        if let State::Loading {
            create,
            existence_check,
            ..
        } = &mut self.state
            && existence_check
                .take_if(|expected| *expected == op_id)
                .is_some()
        {
            let create = *create;
            self.on_existence_checked(&result, create, ctx);
        }
        let is_live = self.is_live_non_persistent(ctx.config);
        self.lookups.on_lookup_reply(op_id, result, is_live, ctx);
    }

    /// Continues opening.
    fn on_existence_checked(
        &mut self,
        result: &Result<TopicExistence, LogError>,
        may_create: bool,
        ctx: &mut Context<'_>,
    ) {
        let existence = match result {
            Ok(existence) if !existence.namespace_exists => {
                let error = LogError::NoSuchNamespace(ctx.config.name.namespace().to_string());
                return self.on_open_failed(&error, ctx);
            }
            // Its clients would be given schema versions that the deletion then removes.
            Ok(existence) if existence.is_being_deleted && self.deletion.is_none() => {
                let error = LogError::BeingDeleted(ctx.config.name.to_string());
                return self.on_open_failed(&error, ctx);
            }
            Ok(existence) => existence,
            Err(error) => return self.on_open_failed(error, ctx),
        };
        if ctx.config.name.partition().is_none()
            && existence.partitions.is_some()
            && self.deletion.is_none()
        {
            return self.on_open_failed(&LogError::IsPartitioned(ctx.config.name.to_string()), ctx);
        }
        let create = self.may_be_created(ctx.config, existence, may_create);
        let max = ctx.config.settings.topics_per_namespace_max;
        // The partitions of a partitioned topic were counted when it was created.
        let is_counted = existence.exists || existence.partitions.is_some();
        if create && !is_counted && max > 0 && existence.namespace_topics >= max {
            self.state = State::Unloaded;
            let code = ErrorCode::NotAllowedError;
            return self.reject_pending_admissions(code, TOO_MANY_TOPICS, ctx);
        }
        match (ctx.config.is_non_persistent(), create) {
            (false, _) => ctx.send_log_request(LogRequest::Open { create }),
            (true, true) => {
                self.is_kept_when_inactive = is_counted || ctx.config.name.partition().is_some();
                self.on_log_opened(OpenedLog::default(), ctx);
            }
            (true, false) => {
                self.on_open_failed(&LogError::NoSuchTopic(ctx.config.name.to_string()), ctx);
            }
        }
    }

    /// A partition may be created exactly if its index is below the partition count. Without
    /// partition metadata it is treated like any topic, unless the log finds that its topic was deleted.
    fn may_be_created(
        &self,
        config: &TopicConfig,
        existence: &TopicExistence,
        may_create: bool,
    ) -> bool {
        if self.deletion.is_some() {
            return config.is_non_persistent();
        }
        match (config.name.partition(), existence.partitions) {
            (None, _) if config.is_non_persistent() && existence.exists => true,
            (Some(index), Some(count)) => index < count,
            (Some(_), None) => may_create && !config.is_non_persistent(),
            (None, _) => may_create,
        }
    }

    /// Creates the loaded state from the opened log.
    pub(crate) fn on_log_opened(&mut self, log: OpenedLog, ctx: &mut Context<'_>) {
        if !matches!(self.state, State::Loading { .. }) {
            return;
        }
        if self.deletion.is_some() {
            return self.delete_log(ctx);
        }
        let mut loaded = LoadedTopic::empty(&ctx.config.name);
        loaded.restore(log, &mut self.retained, ctx);
        if !loaded.is_open() {
            // The stored state is invalid, so nothing is known about the subscriptions.
            self.retained.set_inactivity(None);
        }
        (self.state, self.loaded_at) = (State::Loaded(loaded), Some(ctx.now.instant));
    }

    pub(crate) fn on_open_failed(&mut self, error: &LogError, ctx: &mut Context<'_>) {
        let State::Loading { create, .. } = self.state else {
            return;
        };
        self.state = State::Unloaded;
        if matches!(
            error,
            LogError::NoSuchTopic(_) | LogError::NoSuchNamespace(_)
        ) {
            self.retained.reset_stats(ctx.shared);
            self.maintenance_due = None;
            ctx.end_load(None);
        }
        if self.deletion.is_some() {
            return self.on_open_for_deletion_failed(error, ctx);
        }
        let missing = matches!(error, LogError::NoSuchTopic(_));
        if missing && !create && ctx.config.allows_auto_creation() {
            // A request that may create the topic may have arrived meanwhile, so retry for it.
            for pending in ctx.admissions.take(|pending| !pending.may_create()) {
                pending.reject(ErrorCode::TopicNotFound, &error.to_string(), ctx);
            }
            self.open_if_needed(ctx);
            return;
        }
        if missing {
            redirect_pending_admissions(ctx);
        }
        let code = match error {
            LogError::NoSuchTopic(_) | LogError::NoSuchNamespace(_) => ErrorCode::TopicNotFound,
            LogError::IsPartitioned(_) | LogError::NoParent(_) => ErrorCode::NotAllowedError,
            LogError::BeingDeleted(_) | LogError::Fenced(_) | LogError::Timeout(_) => {
                ErrorCode::ServiceNotReady
            }
            LogError::Full(_)
            | LogError::SnapshotNeeded(_)
            | LogError::CursorTooLarge(_)
            | LogError::Damaged(_)
            | LogError::Io(_)
            | LogError::Terminated(_) => ErrorCode::PersistenceError,
        };
        if !matches!(code, ErrorCode::TopicNotFound | ErrorCode::NotAllowedError)
            && !matches!(error, LogError::BeingDeleted(_))
        {
            ctx.report(format!("{}: cannot be opened: {error}", ctx.config.name));
        }
        let problem = (code == ErrorCode::PersistenceError).then(|| error.to_string());
        ctx.end_load(problem);
        self.reject_pending_admissions(code, &error.to_string(), ctx);
    }
}
