//! The load of each owned bundle, for the load manager.

use crate::Shard;
use hulse_model::bundle::topic_hash;
use hulse_model::{Bundle, Now};
use hulse_topic::Traffic;
use std::collections::BTreeMap;

/// One shard's part of a bundle's load. Totals run from the bundle's acquisition.
#[derive(Clone, Debug, PartialEq)]
pub struct BundleLoad {
    /// The bundle.
    pub bundle: Bundle,
    /// Connected producers.
    pub producers: u64,
    /// Connected consumers.
    pub consumers: u64,
    /// Messages published.
    pub messages_in: u64,
    /// Bytes published.
    pub bytes_in: u64,
    /// Messages delivered.
    pub messages_out: u64,
    /// Bytes delivered.
    pub bytes_out: u64,
    /// The loaded topics, by ascending hash.
    pub topics: Vec<TopicLoad>,
}

/// What the split algorithms need of a topic. Rates are averages since the topic was loaded.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct TopicLoad {
    /// The topic's position in its bundle.
    pub hash: u32,
    /// Messages published and delivered per second.
    pub message_rate: f64,
    /// Bytes published and delivered per second.
    pub throughput: f64,
}

impl BundleLoad {
    fn add(&mut self, traffic: Traffic) {
        self.messages_in += traffic.messages_in;
        self.bytes_in += traffic.bytes_in;
        self.messages_out += traffic.messages_out;
        self.bytes_out += traffic.bytes_out;
    }
}

impl Shard {
    /// Keeps the traffic of unloaded topics in their bundles' totals.
    pub(crate) fn count_unloaded_traffic(&mut self) {
        for (topic, traffic) in self.manager.take_unloaded_traffic() {
            self.leases.count_unloaded(&topic, traffic);
        }
    }

    pub(crate) fn bundle_load(&self, now: Now) -> Vec<BundleLoad> {
        let mut by_lease = BTreeMap::new();
        for (bundle, lease) in self.leases.iter() {
            let mut load = BundleLoad {
                bundle,
                producers: 0,
                consumers: 0,
                messages_in: 0,
                bytes_in: 0,
                messages_out: 0,
                bytes_out: 0,
                topics: Vec::new(),
            };
            load.add(lease.unloaded_traffic);
            by_lease.insert(&lease.path, load);
        }
        for (topic, loaded_at, traffic) in self.manager.traffic() {
            let lease = self.leases.of(topic.name());
            let Some(load) = lease.and_then(|lease| by_lease.get_mut(&lease.path)) else {
                continue;
            };
            load.add(traffic);
            let Some((producers, consumers)) = topic.client_counts() else {
                continue;
            };
            load.producers += producers as u64;
            load.consumers += consumers as u64;
            let seconds = now.instant.since(loaded_at).as_secs_f64().max(1.0);
            load.topics.push(TopicLoad {
                hash: topic_hash(topic.name().as_str()),
                message_rate: (traffic.messages_in + traffic.messages_out) as f64 / seconds,
                throughput: (traffic.bytes_in + traffic.bytes_out) as f64 / seconds,
            });
        }
        let mut loads: Vec<BundleLoad> = by_lease.into_values().collect();
        for load in &mut loads {
            load.topics.sort_by_key(|topic| topic.hash);
        }
        loads
    }
}
