//! Pulsar's `avgMessagesPerEntry`: an exponential moving average in which each dispatch has a
//! weight of 0.1.

use hulse_model::Instant;

/// The average for one consumer.
#[derive(Debug, Default)]
pub(crate) struct MessagesPerEntry {
    previous: f64,
    /// The latest dispatch: instant, entries and messages.
    last: (Instant, u32, u32),
}

impl MessagesPerEntry {
    pub fn add(&mut self, messages: u32, now: Instant) {
        if self.last.0 != now {
            self.previous = self.average();
            self.last = (now, 0, 0);
        }
        self.last.1 += 1;
        self.last.2 = self.last.2.saturating_add(messages);
    }

    /// Returns 0 before the first delivery.
    pub fn average(&self) -> f64 {
        let (_, entries, messages) = self.last;
        let last = f64::from(messages) / f64::from(entries.max(1));
        match (entries, self.previous < 1.0) {
            (0, _) => self.previous,
            (_, true) => last,
            (_, false) => 0.9 * self.previous + 0.1 * last,
        }
    }
}

#[cfg(test)]
mod tests;
