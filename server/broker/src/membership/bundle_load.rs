//! Measures the load of this broker and its bundles.

use crate::shard_client::ShardClient;
use crate::threads::shard_inbox::ShardInbox;
use hulse_load_manager::{BundleCounters, ResourceUsage, TopicLoad};
use hulse_model::Bundle;
use hulse_os_io::clock::process_cpu_time;
use hulse_shard::{ShardRequest, ShardResponse};
use std::collections::BTreeMap;
use std::num::NonZero;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The counters and loaded topics of each owned bundle. `None` if a shard does not respond.
pub async fn measure(
    client: &ShardClient,
    inboxes: &[Arc<ShardInbox>],
) -> Option<BTreeMap<Bundle, (BundleCounters, Vec<TopicLoad>)>> {
    let mut all: BTreeMap<Bundle, (BundleCounters, Vec<TopicLoad>)> = BTreeMap::new();
    for inbox in inboxes {
        let response = client.request(inbox, |id| ShardRequest::BundleLoad { id });
        let ShardResponse::BundleLoad { bundles, .. } = response.await? else {
            return None;
        };
        for part in bundles {
            let (sum, topics) = all.entry(part.bundle).or_default();
            sum.messages_in += part.messages_in;
            sum.bytes_in += part.bytes_in;
            sum.messages_out += part.messages_out;
            sum.bytes_out += part.bytes_out;
            sum.producers += part.producers;
            sum.consumers += part.consumers;
            sum.topics += part.topics.len() as u64;
            topics.extend(part.topics.iter().map(|topic| TopicLoad {
                hash: topic.hash,
                message_rate: topic.message_rate,
                throughput: topic.throughput,
            }));
        }
    }
    Some(all)
}

/// The process's CPU usage between samples.
pub struct CpuMeter {
    sampled_at: Instant,
    used: Duration,
    cores: usize,
}

impl CpuMeter {
    pub fn new() -> CpuMeter {
        CpuMeter {
            sampled_at: Instant::now(),
            used: process_cpu_time(),
            cores: std::thread::available_parallelism().map_or(1, NonZero::get),
        }
    }

    /// In percent of one core.
    pub fn sample(&mut self) -> ResourceUsage {
        let (now, used) = (Instant::now(), process_cpu_time());
        let elapsed = (now - self.sampled_at).max(Duration::from_millis(1));
        let usage = 100.0 * used.saturating_sub(self.used).div_duration_f64(elapsed);
        (self.sampled_at, self.used) = (now, used);
        let limit = 100.0 * self.cores as f64;
        ResourceUsage { usage, limit }
    }
}
