//! Being woken without a visitor: what was kept for a while may go by now, or room is needed. Opening the log does all that
//! is to be done; then the topic sleeps again soon.

use crate::phase::Phase;
use crate::{Topic, TopicEffect};
use hulse_events::LogRequest;
use hulse_model::{Moment, Now};
use std::time::Duration;

/// A log that could not be opened is looked after again then.
const TRY_AGAIN_AFTER: Duration = Duration::from_secs(60);

impl Topic {
    /// Its log wants to be looked after then. A visitor may come and go before without opening it, as one who only looks the
    /// topic up; when it is closed next, it says anew.
    pub fn remind(&mut self, due: Option<Moment>) {
        self.log_due = Moment::earliest(&[self.log_due, due]);
    }

    /// Opens the log of a topic that sleeps.
    pub fn look_after_log(&mut self, now: Now, effects: &mut Vec<TopicEffect>) {
        self.in_turn(now, effects, |topic, turn| {
            if topic.phase == Phase::Asleep && !topic.only_passes() {
                topic.has_visitors = false;
                topic.remind(Some(turn.now.moment.after(TRY_AGAIN_AFTER)));
                topic.phase = Phase::Opening {
                    create: false,
                    since: turn.now.moment,
                };
                turn.ask(LogRequest::Open { create: false });
            }
        });
    }
}
