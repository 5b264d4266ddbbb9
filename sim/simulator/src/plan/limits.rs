//! Limits of topics. In most seeds some are so low that a few thousand messages meet them.

use hulse_events::Rate;
use hulse_events::to_topic::UNWRITTEN_BYTES_MAX;
use hulse_io::Rng;
use hulse_sim_io::SimDice;
use std::time::Duration;

/// What a topic may keep, and how fast it may deliver; see `topic::TopicSettings`.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Delayed messages in memory, before they go into a bucket on disk.
    pub delayed_bucket_entries: usize,
    /// Buckets, before small ones are put together.
    pub delayed_buckets_max: usize,
    /// Delayed messages of a subscription.
    pub delayed_max: usize,
    /// Entries that wait for their keys' consumers, for each consumer.
    pub look_ahead_per_consumer_max: usize,
    /// Of those, how many are not packed.
    pub unpacked_max: usize,
    /// Entries that rest, or are on their way to another topic.
    pub backoff_entries_max: usize,
    /// How fast each subscription delivers.
    pub dispatch_rate: Rate,
    /// Bytes that may wait for a consumer's connection to take them.
    pub unwritten_bytes_max: u64,
    /// Bytes that a connection takes before they have arrived.
    pub in_flight_bytes_max: usize,
}

impl Limits {
    /// Decided by dice of its own: what else a seed does stays as it was.
    pub(super) fn from_seed(seed: u64) -> Limits {
        let rng = &mut SimDice::new(seed ^ 0x6c69_6d69_7473_0000);
        let has_small_buffers = SimDice::new(seed ^ 0x6e61_7272_6f77_0000).chance(1, 4);
        let packs = SimDice::new(seed ^ 0x7061_636b_6564_0000).chance(1, 2);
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
            // Of the low one, a few of the largest entries fill half.
            unwritten_bytes_max: if has_small_buffers {
                16 * 1024
            } else {
                UNWRITTEN_BYTES_MAX
            },
            in_flight_bytes_max: if has_small_buffers { 2 } else { 64 } * 1024,
        }
    }
}
