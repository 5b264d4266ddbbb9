//! Being woken without a visitor: what was kept for a while may go by now, or room is needed. Opening the log does all that
//! is to be done; then the topic sleeps again soon.

use crate::phase::Phase;
use crate::{Topic, TopicEffect};
use hulse_events::LogRequest;
use hulse_model::{Instant, Now};
use std::time::Duration;

/// A log that could not be opened is looked after again then.
const RETRY_AFTER: Duration = Duration::from_secs(60);

impl Topic {
    /// Its log wants to be looked after then. A visitor may come and go before without opening it, as one who only looks the
    /// topic up; when it is closed next, it says anew.
    pub fn schedule_maintenance(&mut self, due: Option<Instant>) {
        self.maintenance_due = Instant::earliest(&[self.maintenance_due, due]);
    }

    /// Opens the log of a topic that sleeps.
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
