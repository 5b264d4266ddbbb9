//! Converts a partition's share of the byte budget into a window of permits.
//!
//! The protocol counts messages, and the broker sends whole entries. A partition can therefore hold
//! `window * average message size + largest entry` bytes.

/// The window of a partition whose message size is not known yet.
const FIRST_WINDOW: u64 = 2;

/// What a partition may still prefetch when the budget is used up, or else one message.
const SMALL_WINDOW_BYTES: f64 = 64.0 * 1024.0;

/// What a queued message costs in addition to its bytes.
const MESSAGE_OVERHEAD: f64 = 256.0;

/// The number of messages that the average size covers.
const AVERAGE_SPAN: u64 = 256;

/// The number of messages after which a large entry counts half.
const LARGEST_HALF_LIFE: f64 = 4096.0;

/// A partition is idle after this many observations without a message.
const IDLE_OBSERVATIONS: u32 = 10;

/// What a subscribed partition holds, and what it received since the last observation.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Observation {
    /// Bytes held now.
    pub buffered_bytes: u64,
    pub received_messages: u64,
    pub received_bytes: u64,
    pub largest_entry: u64,
}

/// The window and message sizes of one partition.
#[derive(Debug, Default)]
pub(super) struct Prefetch {
    window: u32,
    buffered: u64,
    /// Messages received since the partition was subscribed.
    received: u64,
    empty_observations: u32,
    average: f64,
    /// The most by which one entry could exceed a window.
    excess: f64,
}

impl Prefetch {
    /// Starts slowly again, and returns the first window.
    pub fn restart(&mut self, max_window: u32) -> u32 {
        self.window = max_window.min(FIRST_WINDOW as u32);
        (self.buffered, self.received) = (0, 0);
        self.empty_observations = 0;
        self.window
    }

    pub fn observe(&mut self, seen: Observation) {
        self.buffered = seen.buffered_bytes;
        self.empty_observations = match seen.buffered_bytes + seen.received_messages {
            0 => self.empty_observations.saturating_add(1),
            _ => 0,
        };
        if seen.received_messages == 0 {
            return;
        }
        let messages = seen.received_messages as f64;
        let size = seen.received_bytes as f64 / messages + MESSAGE_OVERHEAD;
        let weight = messages / (messages + self.received.min(AVERAGE_SPAN) as f64);
        self.average += weight * (size - self.average);
        self.received = self.received.saturating_add(seen.received_messages);
        self.excess *= 0.5_f64.powf(messages / LARGEST_HALF_LIFE);
        self.excess = self.excess.max(seen.largest_entry as f64);
    }

    pub fn buffered(&self) -> f64 {
        self.buffered as f64
    }

    pub fn is_idle(&self) -> bool {
        self.empty_observations >= IDLE_OBSERVATIONS
    }

    pub fn excess(&self) -> f64 {
        self.excess
    }

    /// The bytes that the partition needs with its smallest window, once it has had a message.
    pub fn minimum_bytes(&self) -> Option<f64> {
        (self.average > 0.0).then(|| self.small_window() * self.average + self.excess)
    }

    /// Fits the window to `bytes`, and returns it if it changed.
    pub fn resize(&mut self, bytes: f64, max_window: u32) -> Option<u32> {
        let fitting = (bytes / self.average.max(1.0)).max(self.small_window());
        // The window grows only as fast as the evidence for the average size.
        let proven = FIRST_WINDOW.saturating_add(self.received.saturating_mul(2));
        let window = (fitting as u64).min(proven).min(max_window.into()) as u32;
        let is_noise = window.abs_diff(self.window) <= self.window / 16 && window != max_window;
        if window == self.window || is_noise {
            return None;
        }
        self.window = window;
        Some(window)
    }

    fn small_window(&self) -> f64 {
        let fitting = SMALL_WINDOW_BYTES / self.average.max(1.0);
        fitting.floor().max(1.0)
    }
}
