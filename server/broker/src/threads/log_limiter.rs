//! What topics have to tell an operator, on its way to the log: a disk that refuses makes every topic say the same, again
//! and again.

use hulse_model::Instant;
use std::time::Duration;

/// Lines of a desk within [`WINDOW`].
const LINES_MAX: u32 = 20;

/// How long a line counts.
const WINDOW: Duration = Duration::from_secs(1);

/// What a desk has said lately.
#[derive(Debug, Default)]
pub struct LogLimiter {
    /// When the first line of the window was said.
    window_start: Option<Instant>,
    logged: u32,
    suppressed: u64,
}

impl LogLimiter {
    /// Says each text, or counts it, if there were too many lately. How many were left out is said with the next one.
    pub fn log(
        &mut self,
        now: Instant,
        messages: impl Iterator<Item = String>,
        mut emit: impl FnMut(&str),
    ) {
        for message in messages {
            if self
                .window_start
                .is_none_or(|window_start| now >= window_start.after(WINDOW))
            {
                if self.suppressed > 0 {
                    emit(&format!(
                        "{} more reports like these were left out",
                        self.suppressed
                    ));
                }
                *self = LogLimiter {
                    window_start: Some(now),
                    ..LogLimiter::default()
                };
            }
            if self.logged < LINES_MAX {
                self.logged += 1;
                emit(&message);
            } else {
                self.suppressed += 1;
            }
        }
    }
}
