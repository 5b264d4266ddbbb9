//! Retry backoff.

use crate::settings::ClientSettings;
use std::time::Duration;

/// Exponential backoff without jitter. To stagger many clients, give them different settings.
#[derive(Clone, Debug, Default)]
pub(crate) struct Backoff {
    last: Option<Duration>,
}

impl Backoff {
    pub fn next(&mut self, settings: &ClientSettings) -> Duration {
        let next = match self.last {
            None => settings.backoff_initial,
            Some(last) => last.saturating_mul(2),
        };
        *self.last.insert(next.min(settings.backoff_max))
    }

    pub fn reset(&mut self) {
        self.last = None;
    }
}
