//! How many permits a partition may have outstanding.
//!
//! The budget is in bytes, but the broker counts messages. The window starts at what fits if every
//! message has the maximum size, and doubles with each window received, up to what fits at the size
//! of recent messages.

use super::Options;

/// What a partition's window depends on, besides its history.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    /// The partitions that share the budget.
    pub open_partitions: u64,
    /// The permits and bytes of this partition's queued entries.
    pub held_permits: u64,
    pub held_bytes: u64,
    pub is_paused: bool,
}

#[derive(Debug)]
pub(crate) struct Window {
    /// Bytes for all partitions together.
    budget: Option<u64>,
    /// A non-persistent topic drops the messages that have no permit, so it gets no slow start.
    is_persistent: bool,
    limit: u32,
    is_stopped: bool,
    /// The size to assume until a message has been received.
    max_message_size: u64,
    /// Bytes per message. It rises at once and falls slowly.
    message_size: Option<u64>,
    /// The permits received, which the slow start adds to the first window.
    received: u64,
}

impl Window {
    pub fn new(options: &Options, is_persistent: bool, limit: u32) -> Window {
        Window {
            budget: options.prefetch_budget(),
            is_persistent,
            limit,
            is_stopped: false,
            max_message_size: 1,
            message_size: None,
            received: 0,
        }
    }

    pub fn start(&mut self, max_message_size: u32) {
        self.max_message_size = max_message_size.max(1).into();
    }

    pub fn set_limit(&mut self, limit: u32) {
        self.limit = limit;
    }

    /// Closes the window for good.
    pub fn stop(&mut self) {
        self.is_stopped = true;
    }

    pub fn is_stopped(&self) -> bool {
        self.is_stopped
    }

    /// Records a received entry.
    pub fn record(&mut self, permits: u64, bytes: u64) {
        let Some(size) = bytes.checked_div(permits) else {
            return;
        };
        let decayed = self.message_size.map_or(0, |it| it - it.div_ceil(16));
        self.message_size = Some(size.max(decayed).max(1));
        self.received = self.received.saturating_add(permits);
    }

    /// The window, which includes the held permits.
    pub fn size(&self, load: Load) -> u32 {
        if self.is_stopped || load.is_paused {
            return 0;
        }
        let Some(budget) = self.budget else {
            return self.limit;
        };
        let share = budget / load.open_partitions.max(1);
        let slow_start = match self.is_persistent {
            true => (share / self.max_message_size).max(1) + self.received,
            false => u64::MAX,
        };
        let room = share.saturating_sub(load.held_bytes);
        let fits = (self.message_size).map_or(u64::MAX, |size| load.held_permits + room / size);
        let window = slow_start.min(fits).max(1);
        u32::try_from(window).unwrap_or(u32::MAX).min(self.limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1024 * 1024;

    const EMPTY: Load = Load {
        open_partitions: 4,
        held_permits: 0,
        held_bytes: 0,
        is_paused: false,
    };

    fn window(is_persistent: bool) -> Window {
        let mut window = Window::new(&Options::new("s".to_owned()), is_persistent, 1000);
        window.start(5 * MIB as u32);
        window
    }

    #[test]
    fn it_starts_with_what_fits_at_the_maximum_size_and_then_doubles() {
        let mut window = window(true);
        assert_eq!(window.size(EMPTY), 3);
        window.record(3, 300);
        assert_eq!(window.size(EMPTY), 6);
        window.record(5000, 500_000);
        assert_eq!(window.size(EMPTY), 1000);
    }

    #[test]
    fn it_shrinks_to_the_budget_when_messages_grow() {
        let mut window = window(true);
        window.record(5000, 500_000);
        window.record(1, MIB);
        assert_eq!(window.size(EMPTY), 16);
        let over_budget = Load {
            held_permits: 20,
            held_bytes: 20 * MIB,
            ..EMPTY
        };
        assert_eq!(window.size(over_budget), 20);
        window.record(1, 100 * MIB);
        assert_eq!(window.size(EMPTY), 1);
    }

    #[test]
    fn a_non_persistent_topic_starts_with_the_whole_window() {
        assert_eq!(window(false).size(EMPTY), 1000);
    }
}
