//! Keeping to a rate: what was done is counted after the fact, and what comes next waits until that is paid off.
//!
//! A limit is one moment: when everything so far is paid off. A period's worth may be done at once after a rest. So a
//! limit costs nothing while nothing happens, and needs no tick.

use hulse_events::Rate;
use hulse_model::Instant;
use std::time::Duration;

/// What limits messages and bytes at once. Without limits it never waits.
#[derive(Clone, Debug)]
pub(crate) struct RateLimiter {
    rate: Rate,
    messages: Limit,
    bytes: Limit,
}

/// When what was done is paid off.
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

    /// From now on another rate holds; debts at the old one are forgotten.
    pub fn set_rate(&mut self, rate: Rate) {
        if self.rate != rate {
            *self = RateLimiter::new(rate);
        }
    }

    /// Whether anything ever waits.
    pub fn is_limited(&self) -> bool {
        self.rate.messages > 0 || self.rate.bytes > 0
    }

    /// So much was done.
    pub fn consume(&mut self, messages: u64, bytes: u64, now: Instant) {
        let period = self.rate.period;
        self.messages
            .consume(messages, self.rate.messages, period, now);
        self.bytes.consume(bytes, self.rate.bytes, period, now);
    }

    /// Until when to wait; `None`: go on.
    pub fn blocked_until(&self, now: Instant) -> Option<Instant> {
        let until = self.messages.available_at.max(self.bytes.available_at);
        (until > now).then_some(until)
    }

    /// Whether it would be as good as new.
    pub fn is_replenished(&self, now: Instant) -> bool {
        let available_at = self.messages.available_at.max(self.bytes.available_at);
        available_at.after(self.rate.period) <= now
    }
}

impl Limit {
    /// `rate` 0: there is no limit.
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
