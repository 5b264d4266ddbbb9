//! What topics have to tell an operator, on its way to the log: a disk that refuses makes every topic say the same, again
//! and again.

use hulse_model::Moment;
use std::time::Duration;

/// Lines of a desk within [`WINDOW`].
const LINES_MAX: u32 = 20;

/// How long a line counts.
const WINDOW: Duration = Duration::from_secs(1);

/// What a desk has said lately.
#[derive(Debug, Default)]
pub struct Reports {
    /// When the first line of the window was said.
    since: Option<Moment>,
    said: u32,
    left_out: u64,
}

impl Reports {
    /// Says each text, or counts it, if there were too many lately. How many were left out is said with the next one.
    pub fn say(
        &mut self,
        now: Moment,
        texts: impl Iterator<Item = String>,
        mut line: impl FnMut(&str),
    ) {
        for text in texts {
            if self.since.is_none_or(|since| now >= since.after(WINDOW)) {
                if self.left_out > 0 {
                    line(&format!(
                        "{} more reports like these were left out",
                        self.left_out
                    ));
                }
                *self = Reports {
                    since: Some(now),
                    ..Reports::default()
                };
            }
            if self.said < LINES_MAX {
                self.said += 1;
                line(&text);
            } else {
                self.left_out += 1;
            }
        }
    }
}
