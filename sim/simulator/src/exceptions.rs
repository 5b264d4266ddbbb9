//! Every invariant that does not hold, and every combination that is not run, with its cause.
//!
//! Under an *exception*, an invariant cannot hold. A *pin* is a fault of Hulse that awaits its fix: the `pins` command
//! fails once the search no longer finds it. The check that meets either names it only under the
//! circumstances given here, and the run goes on unless it is stuck.

use crate::switches::Switch::{self, *};
use serde::{Deserialize, Serialize};

/// Switches that never run with [`Switch::ApacheBookies`]. Apache's bookies have no identity,
/// generation or scrub, so nothing would notice these faults.
pub const NOT_WITH_APACHE_BOOKIES: [Switch; 4] =
    [StaleHostNames, BitFlips, DiskReplacement, Decommissioning];

macro_rules! known {
    ($($name:ident [$($switch:ident),*] $cause:literal)*) => {
        /// A known way to violate an invariant.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[serde(rename_all = "kebab-case")]
        pub enum Known { $($name),* }

        impl Known {
            pub const ALL: &[Known] = &[$(Known::$name),*];

            /// What happens, and why.
            pub fn cause(self) -> &'static str {
                match self { $(Known::$name => $cause),* }
            }

            /// Switches with which a short search finds a pin. An exception has none.
            pub fn switches(self) -> &'static [Switch] {
                match self { $(Known::$name => &[$($switch),*]),* }
            }
        }
    };
}

known! {
    FormerOwner []
    "A broker that has not noticed the end of its lease delivers what was acknowledged at the new owner."
    Eviction []
    "The quota policy `consumer_backlog_eviction` removes messages at times that no client sees."
    PropertiesNotReplicated []
    "The markers that create a replicated subscription in another region have no field for its properties."
    MarkersKeepLedger []
    "As in Pulsar, markers stay in the backlog of a replicated subscription until a consumer passes them."
    TerminatedDestination []
    "A terminated topic refuses the messages of other sites. Their backlog stays there, and counts towards a quota."
    RelayedIncomplete []
    "Only later messages of its source show that a relayed chunked message will not be continued. A terminated topic has none."
    UnsavedAcks []
    "Acks without a receipt, and those of dead letters and filters, are stored a second later. A fault brings their backlog back."
    SchemaAfterRestore []
    "A restore loses the schemas of newer topics, and on Apache's bookies all newer versions, although messages or clients still have them."
    SchemaDuringRestore []
    "A broker that keeps running through a rollback lacks the newer schema versions until `accept-restore`."
    ChunksAfterRestore []
    "A restore can lose some chunks of a message, or the index that knows them."
    DecommissionedAfterRestore []
    "Entries that went to another bookie after the backup are lost if that is decommissioned before they are repaired."
    UnnoticedRestore []
    "Bookies that could not write to the metadata store since the backup do not notice its restore."

    OrphanPartition [Partitions, AutoCreation, TopicDeletion, Force]
    "After a deletion, clients create partitions without their topic. Sends get receipts, and no new consumer sees them."
    RefusedDeletion [Partitions, TopicDeletion, Latency, ConsumerChurn]
    "A deletion without force removes some partitions before a client on another makes it fail. The rest follow later."
    SchemaOfDeletedTopic [Schemas, TopicDeletion, AutoCreation, Force, Latency]
    "A producer that connects during a deletion keeps a schema version that the new topic does not have."
    NamespaceStaysDeleted [Cluster, Restore, NamespaceDeletion, Force]
    "No broker resumes a namespace's forced deletion, so a backup from its midst leaves it closed until that is repeated."
    QuotasBlockEachOther [Regions, Quotas, ReplicatedSubscriptions, Bursts, NetworkPartitions]
    "Each region's replicator has a backlog above the quota, so each refuses the other's for good."
    TerminatedKeepsLedger [Termination]
    "The last ledger of a terminated topic is never deleted."
    AbortedAfterRestore [Cluster, Restore, Transactions, SlowConsumers, ConsumerChurn]
    "After a restore, messages of transactions that aborted before the backup are delivered."
    TransactionsAfterRestore [Cluster, Restore, Transactions]
    "After a restore, transactions that had not ended at the backup are not atomic."
    CoordinatorsAfterRestore [Cluster, Restore, Transactions, BrokerRestarts, SmallLimits]
    "After a restore, coordinators and topics whose transaction ledger was replaced do not load."
    OffloadAfterRestore [Cluster, Restore, Offload, SlowConsumers]
    "After a restore, backlog that was offloaded after the backup is skipped, and readers wait for objects that were deleted."
    DeletedLedgerAfterRestore [Cluster, Restore, Decommissioning, Compaction, SlowConsumers]
    "`accept-restore` keeps a deleted ledger if a bookie still has a part of it or is gone, and readers wait for the rest."
    ObjectAfterRestore [Cluster, Restore, Offload]
    "An object that was written after the backup stays in the bucket for good."
    CompactionAfterRestore [Cluster, Restore, Compaction]
    "After a restore, the table lacks the keys of a compacted ledger that was replaced after the backup."
    PropertiesAfterRestore [Cluster, Restore, Backoff, SmallLimits, Shared, Unloads, BundleMoves]
    "After a restore, a cursor that was too large for its node has lost its properties, such as a filter."
    UntrimmedAfterStall [Cluster, IdleTopics, BundleMoves, MetadataStalls, MetadataPartitions, FullMetadataStore]
    "If a store fails while a broker examines its unloaded topics, they are never trimmed."
    HealthWithUnreachableBookie [Cluster, UnreachableBookies]
    "Health counts registered bookies, so it is `ok` while too few are reachable to store anything."
    HealthWithFullDisk [FullDisks]
    "A standalone broker's health is `ok` while its full disk blocks all producers."
    UnmarkedMissingCopy [Cluster, BookieKills]
    "With an ack quorum below the write quorum, a bookie can miss entries, and nothing marks their ledger."
    OrphanLedger [Cluster, MetadataTimeouts]
    "A crash or a metadata timeout between creating a ledger and listing it leaves the ledger for good, also in a standalone."
}

impl Known {
    pub fn is_pin(self) -> bool {
        !self.switches().is_empty()
    }
}

impl std::fmt::Display for Known {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.pad(&format!("{self:?}"))
    }
}
