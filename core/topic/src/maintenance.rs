//! Loads a topic without a client, because retention has expired or disk space is needed. Opening
//! the log does all the work, and the topic is unloaded again soon after.

use crate::phase::Phase;
use crate::{Topic, TopicEffect};
use hulse_events::LogRequest;
use hulse_model::{Instant, Now};
use std::time::Duration;

/// Retry delay if the log cannot be opened.
const RETRY_AFTER: Duration = Duration::from_secs(60);

impl Topic {
    /// Records when the log next needs maintenance. The deadline survives requests that do not open
    /// the log, such as lookups, and is replaced when the log is next closed.
    pub fn schedule_maintenance(&mut self, due: Option<Instant>) {
        self.maintenance_due = Instant::earliest(&[self.maintenance_due, due]);
    }

    /// Opens the log if the topic is unloaded.
    pub fn open_for_maintenance(&mut self, now: Now, effects: &mut Vec<TopicEffect>) {
        self.with_context(now, effects, |topic, ctx| {
            if topic.phase == Phase::Unloaded && !topic.is_non_persistent() {
                topic.has_client_activity = false;
                topic.schedule_maintenance(Some(ctx.now.instant.after(RETRY_AFTER)));
                topic.phase = Phase::Opening {
                    create: false,
                    since: ctx.now.instant,
                };
                ctx.send_log_request(LogRequest::Open { create: false });
            }
        });
    }
}
