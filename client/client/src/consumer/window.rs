//! How many permits a partition may have outstanding.
//!
//! The budget is in bytes, but the broker counts messages. The window starts at what fits if every
//! message has the maximum size, and doubles with each window received, up to what fits at the size
//! of recent messages. That can be too much when large messages are rare, so each overflow also sets
//! a ceiling, which rises more slowly each time.

/// A ceiling rises by one for this many messages, which doubles with each overflow.
const CEILING_STEP: (u64, u64) = (4, 1024);

/// What a partition's window depends on, besides its history.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    /// The partition's part of the budget, and the bytes that it may still ask for.
    pub share: u64,
    pub room: u64,
    /// The permits of its queued entries.
    pub held_permits: u64,
}

#[derive(Debug)]
pub(crate) struct Window {
    has_slow_start: bool,
    /// The size to assume until a message has been received.
    max_message_size: u64,
    /// Bytes per message and per entry. They rise at once and fall slowly.
    message_size: u64,
    entry_size: u64,
    /// The permits received, which the slow start adds to the first window.
    received: u64,
    /// The permits that fitted at the last overflow, and those received since.
    ceiling: Option<(u64, u64)>,
    ceiling_step: u64,
}

impl Window {
    pub fn new(has_slow_start: bool) -> Window {
        Window {
            has_slow_start,
            max_message_size: 1,
            message_size: 0,
            entry_size: 0,
            received: 0,
            ceiling: None,
            ceiling_step: 0,
        }
    }

    /// Starts an incarnation. Apache Pulsar may answer each of its first permits with a batch.
    pub fn start(&mut self, max_message_size: u32) {
        (self.max_message_size, self.received) = (max_message_size.max(1).into(), 0);
    }

    /// Records a received entry.
    pub fn record(&mut self, permits: u64, bytes: u64) {
        let Some(size) = bytes.checked_div(permits) else {
            return;
        };
        let decayed = |size: u64| size - size.div_ceil(16);
        self.message_size = size.max(decayed(self.message_size)).max(1);
        self.entry_size = bytes.max(decayed(self.entry_size));
        self.received = self.received.saturating_add(permits);
        if let Some((_, since)) = &mut self.ceiling {
            *since = since.saturating_add(permits);
        }
    }

    /// Records that the queue was full with this many permits.
    pub fn record_overflow(&mut self, held_permits: u64) {
        self.ceiling = Some((held_permits / 2 + 1, 0));
        self.ceiling_step = (self.ceiling_step * 2).clamp(CEILING_STEP.0, CEILING_STEP.1);
    }

    /// The size of recent entries.
    pub fn entry_size(&self) -> u64 {
        self.entry_size
    }

    /// The window, which includes the held permits. It is 0 if not even one entry fits.
    pub fn size(&self, load: Load) -> u32 {
        let slow_start = match self.has_slow_start {
            true => (load.share / self.max_message_size).max(1) + self.received,
            false => u64::MAX,
        };
        // The last permit can bring a whole batch.
        let room = (load.room).saturating_sub(self.entry_size.saturating_sub(self.message_size));
        let fits = room.checked_div(self.message_size).unwrap_or(u64::MAX);
        let window = slow_start.min(fits.saturating_add(load.held_permits));
        let ceiling = (self.ceiling).map_or(u64::MAX, |(fitted, since)| {
            fitted + since / self.ceiling_step
        });
        u32::try_from(window.min(ceiling)).unwrap_or(u32::MAX)
    }
}

#[cfg(test)]
mod tests;
