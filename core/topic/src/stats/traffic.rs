//! The counters that load balancing needs. They are much cheaper to read than a snapshot.

use super::Inspector;
use super::unloaded::{RetainedStats, TopicTotals};

/// Message and byte totals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Messages published.
    pub messages_in: u64,
    /// Bytes published.
    pub bytes_in: u64,
    /// Messages delivered.
    pub messages_out: u64,
    /// Bytes delivered.
    pub bytes_out: u64,
}

impl Traffic {
    /// The sum of both.
    #[must_use]
    pub fn plus(self, other: Traffic) -> Traffic {
        self.combine(other, u64::saturating_add)
    }

    /// The increase since an earlier reading.
    #[must_use]
    pub fn since(self, earlier: Traffic) -> Traffic {
        self.combine(earlier, u64::saturating_sub)
    }

    fn combine(self, other: Traffic, operation: fn(u64, u64) -> u64) -> Traffic {
        Traffic {
            messages_in: operation(self.messages_in, other.messages_in),
            bytes_in: operation(self.bytes_in, other.bytes_in),
            messages_out: operation(self.messages_out, other.messages_out),
            bytes_out: operation(self.bytes_out, other.bytes_out),
        }
    }
}

/// `loaded` is the topic if its log is open.
pub(crate) fn traffic(
    totals: &TopicTotals,
    retained: &RetainedStats,
    loaded: Option<&Inspector<'_>>,
) -> Traffic {
    let mut traffic = Traffic {
        messages_in: totals.messages_in,
        bytes_in: totals.bytes_in,
        messages_out: totals.messages_out_before,
        bytes_out: totals.bytes_out_before,
    };
    let unloaded = retained.subscriptions().map(|unloaded| unloaded.stats());
    for subscription in unloaded.into_iter().flatten() {
        traffic.messages_out += subscription.messages_out;
        traffic.bytes_out += subscription.bytes_out;
    }
    for subscription in loaded.iter().flat_map(|topic| topic.subscriptions.iter()) {
        traffic.messages_out += subscription.dispatcher().totals().messages_out;
        traffic.bytes_out += subscription.dispatcher().totals().bytes_out;
    }
    traffic
}
