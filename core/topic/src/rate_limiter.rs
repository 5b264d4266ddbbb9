//! Rate limiting. Usage is charged after the fact, and further work waits until the debt is repaid.
//!
//! Each limit is a single instant: when all usage so far is repaid. After an idle time, a burst of
//! one period's quota is allowed. An idle limiter costs nothing and needs no timer.

use crate::ThrottleEvents;
use hulse_events::Rate;
use hulse_model::Instant;
use std::time::Duration;

/// Limits both messages and bytes. Never blocks if the rate is unlimited.
#[derive(Clone, Debug)]
pub(crate) struct RateLimiter {
    rate: Rate,
    messages: Limit,
    bytes: Limit,
}

/// The instant at which past usage is repaid.
#[derive(Clone, Copy, Debug, Default)]
struct Limit {
    available_at: Instant,
}

impl Default for RateLimiter {
    fn default() -> RateLimiter {
        RateLimiter::new(Rate::UNLIMITED)
    }
}

impl RateLimiter {
    pub fn new(rate: Rate) -> RateLimiter {
        RateLimiter {
            rate,
            messages: Limit::default(),
            bytes: Limit::default(),
        }
    }

    /// Changes the rate and discards debt from the old one.
    pub fn set_rate(&mut self, rate: Rate) {
        if self.rate != rate {
            *self = RateLimiter::new(rate);
        }
    }

    /// Whether any limit is set.
    pub fn is_limited(&self) -> bool {
        self.rate.messages > 0 || self.rate.bytes > 0
    }

    /// Charges for completed work.
    pub fn consume(&mut self, messages: u64, bytes: u64, now: Instant) {
        let period = self.rate.period;
        self.messages
            .consume(messages, self.rate.messages, period, now);
        self.bytes.consume(bytes, self.rate.bytes, period, now);
    }

    /// When work may resume; `None` if it may proceed now.
    pub fn blocked_until(&self, now: Instant) -> Option<Instant> {
        let until = self.messages.available_at.max(self.bytes.available_at);
        (until > now).then_some(until)
    }

    /// Counts an event for each limit that blocks work now.
    pub fn count_blocking(&self, now: Instant, events: &mut ThrottleEvents) {
        events.messages += u64::from(self.messages.available_at > now);
        events.bytes += u64::from(self.bytes.available_at > now);
    }

    /// Whether the full burst is available again.
    pub fn is_replenished(&self, now: Instant) -> bool {
        let available_at = self.messages.available_at.max(self.bytes.available_at);
        available_at.after(self.rate.period) <= now
    }
}

impl Limit {
    /// A `rate` of 0 means unlimited.
    fn consume(&mut self, amount: u64, rate: u64, period: Duration, now: Instant) {
        if rate == 0 {
            return;
        }
        let cost = u128::from(amount) * period.as_nanos() / u128::from(rate);
        let cost = Duration::from_nanos(u64::try_from(cost).unwrap_or(u64::MAX));
        let burst_start = Instant(now.0.saturating_sub(nanos(period)));
        self.available_at = self.available_at.max(burst_start).after(cost);
    }
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
