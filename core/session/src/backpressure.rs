//! Per-connection backpressure. Reading pauses when any gauge exceeds its limit and resumes when
//! all are at or below half of theirs.

use crate::settings::SessionSettings;

#[derive(Debug)]
pub(crate) struct Backpressure {
    pub publishes: Gauge,
    pub publish_bytes: Gauge,
    pub requests: Gauge,
    pub large_requests: Gauge,
    pub response_bytes: Gauge,
    paused: bool,
}

#[derive(Debug)]
pub(crate) struct Gauge {
    level: u64,
    max: u64,
}

/// A change of the reading state.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Change {
    Pause,
    Resume,
}

impl Gauge {
    fn with_max(max: u64) -> Gauge {
        Gauge { level: 0, max }
    }

    pub fn level(&self) -> u64 {
        self.level
    }

    pub fn increase(&mut self, by: u64) {
        self.level = self.level.saturating_add(by);
    }

    pub fn decrease(&mut self, by: u64) {
        // Saturate, so that a stray event that was never counted cannot add capacity.
        self.level = self.level.saturating_sub(by);
    }
}

impl Backpressure {
    pub fn new(settings: &SessionSettings) -> Backpressure {
        Backpressure {
            publishes: Gauge::with_max(settings.pending_publishes_max),
            publish_bytes: Gauge::with_max(settings.pending_publish_bytes_max),
            requests: Gauge::with_max(settings.pending_requests_max),
            large_requests: Gauge::with_max(settings.pending_large_requests_max),
            response_bytes: Gauge::with_max(settings.unwritten_response_bytes_max),
            paused: false,
        }
    }

    pub fn paused(&self) -> bool {
        self.paused
    }

    /// Re-evaluates the gauges. Call once per input.
    pub fn update(&mut self) -> Option<Change> {
        let gauges = [
            &self.publishes,
            &self.publish_bytes,
            &self.requests,
            &self.large_requests,
            &self.response_bytes,
        ];
        if !self.paused && gauges.iter().any(|gauge| gauge.level > gauge.max) {
            self.paused = true;
            return Some(Change::Pause);
        }
        if self.paused && gauges.iter().all(|gauge| gauge.level <= gauge.max / 2) {
            self.paused = false;
            return Some(Change::Resume);
        }
        None
    }
}
