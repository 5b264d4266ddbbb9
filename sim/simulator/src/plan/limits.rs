//! Topic limits. Most seeds set some low enough to be reached with a few thousand messages.

use hulse_events::Rate;
use hulse_events::to_topic::UNWRITTEN_BYTES_MAX;
use hulse_io::Rng;
use hulse_sim_io::SimRng;
use std::time::Duration;

/// Memory and rate limits of a topic; see `TopicSettings`.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Delayed messages kept in memory before they are written to a bucket.
    pub delayed_bucket_entries: usize,
    /// Number of buckets above which small ones are merged.
    pub delayed_buckets_max: usize,
    /// Maximum delayed messages per subscription.
    pub delayed_max: usize,
    /// Key_Shared look-ahead limit per consumer, in entries.
    pub look_ahead_per_consumer_max: usize,
    /// How many look-ahead entries are kept unpacked.
    pub unpacked_max: usize,
    /// Maximum entries in redelivery backoff or being dead-lettered.
    pub backoff_entries_max: usize,
    /// Dispatch rate limit per subscription.
    pub dispatch_rate: Rate,
    /// Maximum bytes dispatched to a consumer but not yet written to its connection.
    pub unwritten_bytes_max: u64,
    /// Maximum bytes in flight on a connection.
    pub in_flight_bytes_max: usize,
}

impl Limits {
    /// Uses separate RNGs, so the rest of the plan is unaffected.
    pub(super) fn from_seed(seed: u64) -> Limits {
        let rng = &mut SimRng::new(seed ^ 0x6c69_6d69_7473_0000);
        let has_small_buffers = SimRng::new(seed ^ 0x6e61_7272_6f77_0000).chance(1, 4);
        let packs = SimRng::new(seed ^ 0x7061_636b_6564_0000).chance(1, 2);
        let mut one_of = |low: usize, high: usize| if rng.chance(1, 2) { low } else { high };
        Limits {
            delayed_bucket_entries: one_of(8, 50_000),
            delayed_buckets_max: one_of(3, 50),
            delayed_max: one_of(30, 500_000),
            look_ahead_per_consumer_max: one_of(5, 2000),
            unpacked_max: if packs { 4 } else { 500 },
            backoff_entries_max: one_of(20, 10_000),
            dispatch_rate: match rng.chance(1, 8) {
                true => Rate {
                    messages: 5_000,
                    bytes: 0,
                    period: Duration::from_secs(1),
                },
                false => Rate::UNLIMITED,
            },
            // A few of the largest entries fill half of the low limit.
            unwritten_bytes_max: if has_small_buffers {
                16 * 1024
            } else {
                UNWRITTEN_BYTES_MAX
            },
            in_flight_bytes_max: if has_small_buffers { 2 } else { 64 } * 1024,
        }
    }
}
