//! Keeping to a rate: what was done is counted after the fact, and what comes next waits until that is paid off.
//!
//! A limit is one moment: when everything so far is paid off. A period's worth may be done at once after a rest. So a
//! limit costs nothing while nothing happens, and needs no tick.

use hulse_events::Rate;
use hulse_model::Moment;
use std::time::Duration;

/// What limits messages and bytes at once. Without limits it never waits.
#[derive(Clone, Debug)]
pub(crate) struct Throttle {
    rate: Rate,
    messages: Limit,
    bytes: Limit,
}

/// When what was done is paid off.
#[derive(Clone, Copy, Debug, Default)]
struct Limit {
    paid_off_at: Moment,
}

impl Default for Throttle {
    fn default() -> Throttle {
        Throttle::new(Rate::UNLIMITED)
    }
}

impl Throttle {
    pub fn new(rate: Rate) -> Throttle {
        Throttle {
            rate,
            messages: Limit::default(),
            bytes: Limit::default(),
        }
    }

    /// From now on another rate holds; debts at the old one are forgotten.
    pub fn change(&mut self, rate: Rate) {
        if self.rate != rate {
            *self = Throttle::new(rate);
        }
    }

    /// Whether anything ever waits.
    pub fn is_limited(&self) -> bool {
        self.rate.messages > 0 || self.rate.bytes > 0
    }

    /// So much was done.
    pub fn count(&mut self, messages: u64, bytes: u64, now: Moment) {
        let period = self.rate.period;
        self.messages
            .count(messages, self.rate.messages, period, now);
        self.bytes.count(bytes, self.rate.bytes, period, now);
    }

    /// Until when to wait; `None`: go on.
    pub fn waits_until(&self, now: Moment) -> Option<Moment> {
        let until = self.messages.paid_off_at.max(self.bytes.paid_off_at);
        (until > now).then_some(until)
    }

    /// Whether it would be as good as new.
    pub fn is_rested(&self, now: Moment) -> bool {
        let paid_off_at = self.messages.paid_off_at.max(self.bytes.paid_off_at);
        paid_off_at.after(self.rate.period) <= now
    }
}

impl Limit {
    /// `rate` 0: there is no limit.
    fn count(&mut self, amount: u64, rate: u64, period: Duration, now: Moment) {
        if rate == 0 {
            return;
        }
        let cost = u128::from(amount) * period.as_nanos() / u128::from(rate);
        let cost = Duration::from_nanos(u64::try_from(cost).unwrap_or(u64::MAX));
        let rested_since = Moment(now.0.saturating_sub(nanos(period)));
        self.paid_off_at = self.paid_off_at.max(rested_since).after(cost);
    }
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
