//! Rate limiting for log lines. A failing disk makes every topic repeat the same warning, and
//! refused clients retry.

use hulse_model::Instant;
use std::time::Duration;

/// Log lines per limiter and [`WINDOW`].
const LINES_MAX: u32 = 20;

const WINDOW: Duration = Duration::from_secs(1);

/// Limits one kind of log line.
#[derive(Debug, Default)]
pub struct LogLimiter {
    /// When the window's first line was logged.
    window_start: Option<Instant>,
    logged: u32,
    suppressed: u64,
}

impl LogLimiter {
    /// Logs each message, or suppresses it if over the limit. The suppressed count is reported
    /// before the next logged message.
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
                        "{} more lines of this kind were suppressed",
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

#[cfg(test)]
mod tests;
