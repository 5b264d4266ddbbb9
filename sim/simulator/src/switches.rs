//! Everything that a seed switches on or off.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// What a switch stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A deployment, or something that applications use.
    Feature,
    /// A way in which clients behave.
    Habit,
    /// Something that breaks.
    Fault,
    /// Something that an operator does to the servers.
    Operation,
}

macro_rules! switches {
    ($($kind:ident { $($switch:ident $(: $needs:ident)?),* $(,)? })*) => {
        /// The command line has these names in kebab case.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, clap::ValueEnum)]
        #[serde(rename_all = "kebab-case")]
        pub enum Switch { $($($switch),*),* }

        impl Switch {
            pub const ALL: &[Switch] = &[$($(Switch::$switch),*),*];

            pub fn kind(self) -> Kind {
                match self { $($(Switch::$switch => Kind::$kind),*),* }
            }

            /// The switch without which this one has no meaning.
            pub fn needs(self) -> Option<Switch> {
                match self { $($(Switch::$switch => None$(.or(Some(Switch::$needs)))?),*),* }
            }
        }
    };
}

switches! {
    Feature {
        Cluster, ApacheBookies: Cluster, Racks: Cluster, Regions, ReplicatedSubscriptions: Regions, EdgeLink, Shards,
        SmallLimits, Partitions, PartitionGrowth: Partitions, AutoCreation, Exclusive, Failover, Shared,
        KeyShared, Readers, ExclusiveProducers, Batches, Chunks, Deduplication, Delays, Filters,
        DeadLetters, Backoff, Schemas, Ttl, Retention, Quotas, RateLimits, Compaction, Offload,
        Transactions, EntryMetadata, IdleTopics, InactiveRollover, Seek, Skip, Pause, Release, Redrive: DeadLetters, Termination, SubscriptionDeletion,
        TopicDeletion, NamespaceDeletion, Force, Latest, Compression, LastMessageId, SeekByTime: Seek,
        TableViews: Compaction, SchemaEvolution: Schemas, SchemaDeletion: Schemas, PolicyChanges,
    }
    Habit {
        CumulativeAcks, NegativeAcks, AcksWithoutReceipt, SlowConsumers, ConsumerChurn, ManyConsumers,
        ProducerChurn, Bursts, ManyProducers, JavaClients, CppClients, GoClients, AckGrouping, AckTimeouts,
        ClientDeadLetters: DeadLetters,
    }
    Fault {
        ConnectionResets, HalfOpenConnections, PartialWrites, Latency, SlowLink, NetworkPartitions, ClockJumps,
        BrokerKills, BrokerPauses, PowerCuts, DiskStalls, FullDisks, BitFlips, BookieKills: Cluster,
        UnreachableBookies: Cluster, StaleHostNames: Cluster,
        MetadataTimeouts: Cluster, MetadataPartitions: Cluster, MetadataStalls: Cluster,
        FullMetadataStore: Cluster, ObjectStoreErrors: Offload,
    }
    Operation {
        Unloads, BrokerRestarts, BundleMoves: Cluster, BundleSplits: Cluster, AddressSwaps: Cluster,
        DiskReplacement: Cluster, Decommissioning: Cluster, Restore: Cluster, Takeover: Cluster,
        LostBookies: Restore, EdgeRestore: EdgeLink,
    }
    // A seed throws the switches in this order, so one at the end changes none of its others.
    Habit { HulseClients, DamagedDeliveries }
    Feature { CountLostConnections: DeadLetters }
    Fault { MachineLosses: Cluster }
}

impl Switch {
    /// This switch and all that it needs.
    pub fn with_needed(self) -> impl Iterator<Item = Switch> {
        std::iter::successors(Some(self), |switch| switch.needs())
    }
}

/// A set of switches.
pub type Switches = BTreeSet<Switch>;

impl std::fmt::Display for Switch {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let value = clap::ValueEnum::to_possible_value(self);
        formatter.pad(value.as_ref().map_or("", |it| it.get_name()))
    }
}

/// The names, separated by commas.
pub fn list(switches: &Switches) -> String {
    Vec::from_iter(switches.iter().map(Switch::to_string)).join(",")
}
