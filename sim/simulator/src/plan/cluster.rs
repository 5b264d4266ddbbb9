//! The configuration of a cluster run.

use super::{ClientPlan, Plan};
use hulse_io::Rng;
use hulse_model::ledger::Quorum;
use hulse_sim_io::SimRng;

/// The servers of a cluster run.
#[derive(Clone, Copy, Debug)]
pub struct ClusterPlan {
    /// Number of brokers.
    pub brokers: usize,
    /// Number of bookies.
    pub bookies: usize,
    /// The replication of every ledger.
    pub quorum: Quorum,
    /// The namespace's initial number of bundles.
    pub bundles: u32,
    /// Out of 1000: the chance that a metadata request times out.
    pub metadata_timeouts: u64,
    /// Whether a slow read is repeated at another bookie.
    pub has_speculative_reads: bool,
    /// Whether the bookies are Hulse's. Otherwise they act as Apache's do.
    pub has_identities: bool,
    /// Whether the metadata store is rolled back to a backup.
    pub restores_metadata: bool,
}

impl ClusterPlan {
    /// Derives the plan from a seed.
    #[must_use]
    pub fn from_seed(seed: u64) -> ClusterPlan {
        let rng = &mut SimRng::new(seed ^ 0x636c_7573_7465_7200);
        let (ensemble, write, ack) = [(2, 2, 2), (3, 2, 2), (3, 3, 2)][rng.below(3) as usize];
        ClusterPlan {
            brokers: 2 + rng.below(3) as usize,
            bookies: 3 + rng.below(3) as usize,
            quorum: Quorum {
                ensemble,
                write,
                ack,
            },
            bundles: 1 + rng.below(4) as u32,
            metadata_timeouts: [0, 5, 30][rng.below(3) as usize],
            has_speculative_reads: rng.chance(1, 2),
            has_identities: rng.chance(4, 5),
            // These seeds have no table client.
            restores_metadata: seed % 4 == 1,
        }
    }
}

impl Plan {
    /// Derives the workload of a cluster from a seed. `shards` overrides the shard count.
    #[must_use]
    pub fn for_cluster(seed: u64, shards: Option<usize>) -> Plan {
        let rng = &mut SimRng::new(seed ^ 0x0070_6c61_6e00_0001);
        let mut plan = Plan::without_features(seed, shards, rng);
        let restores_metadata = ClusterPlan::from_seed(seed).restores_metadata;
        // A restore can cost a cursor that does not fit into its node all its properties.
        if !restores_metadata || plan.node_snapshot_bytes_max >= 1024 {
            plan.add_filters(rng);
        }
        if rng.chance(1, 4) {
            plan.enable_chunking(rng);
        }
        if !restores_metadata {
            plan.add_exclusive_producers(seed);
        }
        // The model cannot count the entries that a former owner adds towards these limits.
        plan.limits.look_ahead_per_consumer_max = 100_000;
        plan.limits.delayed_max = 500_000;
        // A client has one connection, so it can follow only one topic from broker to broker.
        for client in std::mem::take(&mut plan.clients) {
            for mut producer in client.producers {
                producer.batch_max = producer.batch_max.min(4);
                plan.clients.push(ClientPlan {
                    producers: vec![producer],
                    consumers: Vec::new(),
                });
            }
            for consumer in client.consumers {
                plan.clients.push(ClientPlan {
                    producers: Vec::new(),
                    consumers: vec![consumer],
                });
            }
        }
        plan
    }
}
