//! Pulsar's `avgMessagesPerEntry`: an exponential moving average in which each dispatch has a
//! weight of 0.1.

use hulse_model::Instant;

/// The average for one consumer.
#[derive(Debug, Default)]
pub(crate) struct MessagesPerEntry {
    previous: f64,
    latest: Dispatch,
}

/// What was sent at one instant.
#[derive(Debug, Default)]
struct Dispatch {
    at: Instant,
    entries: u32,
    messages: u32,
}

impl MessagesPerEntry {
    pub fn add(&mut self, messages: u32, now: Instant) {
        if self.latest.at != now {
            self.previous = self.average();
            self.latest = Dispatch {
                at: now,
                ..Dispatch::default()
            };
        }
        self.latest.entries += 1;
        self.latest.messages = self.latest.messages.saturating_add(messages);
    }

    /// Returns 0 before the first delivery.
    pub fn average(&self) -> f64 {
        if self.latest.entries == 0 {
            return self.previous;
        }
        let latest = f64::from(self.latest.messages) / f64::from(self.latest.entries);
        if self.previous < 1.0 {
            latest
        } else {
            0.9 * self.previous + 0.1 * latest
        }
    }
}

#[cfg(test)]
mod tests;
