//! Every invariant that does not hold, and every combination that is not run, with its cause.
//!
//! The check that meets an exception names it only under the circumstances given here, and the run goes on
//! unless it is stuck.

use crate::switches::Switch::{self, *};
use serde::{Deserialize, Serialize};

/// Switches that never run with [`Switch::ApacheBookies`]. Apache's bookies have no identity,
/// generation or scrub, so nothing would notice these faults.
pub const NOT_WITH_APACHE_BOOKIES: [Switch; 4] =
    [StaleHostNames, BitFlips, DiskReplacement, Decommissioning];

macro_rules! known {
    ($($name:ident $cause:literal)*) => {
        /// A known way to violate an invariant.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[serde(rename_all = "kebab-case")]
        pub enum Known { $($name),* }

        impl Known {
            /// What happens, and why.
            pub fn cause(self) -> &'static str {
                match self { $(Known::$name => $cause),* }
            }
        }
    };
}

known! {
    FormerOwner
    "A broker that has not noticed the end of its lease delivers what was acknowledged at the new owner."
    Eviction
    "The quota policy `consumer_backlog_eviction` removes messages at times that no client sees."
    PropertiesNotReplicated
    "The markers that create a replicated subscription in another region have no field for its properties."
    MarkersKeepLedger
    "As in Pulsar, markers stay in the backlog of a replicated subscription until a consumer passes them."
    TerminatedDestination
    "A terminated topic refuses the messages of other sites. Their backlog stays there, and counts towards a quota."
    TerminatedRegion
    "A terminated topic takes no markers, so a replicated subscription stays behind in the regions without its consumer, and fills their quota."
    RelayedIncomplete
    "Only later messages of its source show that a relayed chunked message will not be continued. A terminated topic has none."
    UnsavedAcks
    "Acks without a receipt, and those of dead letters and filters, are stored a second later. A fault brings their backlog back."
    SchemaAfterRestore
    "A restore loses the schemas of newer topics, and on Apache's bookies all newer versions, although messages or clients still have them."
    DuringRestore
    "A broker that keeps running through a rollback lacks the newer schema versions and ledgers until `accept-restore`."
    ChunksAfterRestore
    "A restore can lose some chunks of a message, or the index that knows them."
    UnnoticedRestore
    "Bookies that could not write to the metadata store since the backup do not notice its restore."
    NewerLostOnApache
    "Apache's bookies do not say whose ledgers they have. A restore loses the newer ones, with parts of transactions and compacted views."
    CommitWithoutBookies
    "While no ledger can be written, only the metadata store has a commit, so its restore takes it back."
    ObjectOfLostTopic
    "A restore loses the topics that its backup lacks. Their objects stay in the bucket."
    LeftoverAfterRestore
    "A restore to before `takeover finish` brings back the metadata of leftover ledgers, but not the journal that lists them."
    MissingCopyOnApache
    "Apache's bookies do not count their entries, so only `check --repair` finds those that one has missed."
    OrphanLedger
    "A crash between creating a ledger and listing it leaves it, without a message. It could be another cluster's, so it stays."
}

impl std::fmt::Display for Known {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.pad(&format!("{self:?}"))
    }
}
