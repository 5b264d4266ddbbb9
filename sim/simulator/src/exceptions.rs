//! Every invariant of storage that does not hold, and every combination that is not run, with its cause.
//!
//! The check that meets an exception names it only under the circumstances given here, and the run goes on
//! unless it is stuck.

use crate::switches::Switch::{self, *};
use hulse_reference_model::Known;

/// Switches that never run with [`Switch::ApacheBookies`]. Apache's bookies have no identity,
/// generation or scrub, so nothing would notice these faults.
pub const NOT_WITH_APACHE_BOOKIES: [Switch; 4] =
    [StaleHostNames, BitFlips, DiskReplacement, Decommissioning];

/// Faults under which no ledger may be writable.
pub const BOOKIE_OUTAGES: [Switch; 6] = [
    FullDisks,
    BookieKills,
    PowerCuts,
    UnreachableBookies,
    NetworkPartitions,
    DiskReplacement,
];

pub const MARKERS_KEEP_LEDGER: Known = Known::exception(
    "MarkersKeepLedger",
    "As in Pulsar, markers stay in the backlog of a replicated subscription until a consumer passes them.",
);

pub const UNSAVED_ACKS: Known = Known::exception(
    "UnsavedAcks",
    "Acks without a receipt, and those of dead letters and filters, are stored a second later. A fault brings their backlog back.",
);

pub const UNNOTICED_RESTORE: Known = Known::exception(
    "UnnoticedRestore",
    "Bookies that could not write to the metadata store since the backup do not notice its restore.",
);

pub const OBJECT_OF_LOST_TOPIC: Known = Known::exception(
    "ObjectOfLostTopic",
    "A restore loses the topics that its backup lacks. Their objects stay in the bucket.",
);

pub const LEFTOVER_AFTER_RESTORE: Known = Known::exception(
    "LeftoverAfterRestore",
    "A restore to before `takeover finish` brings back the metadata of leftover ledgers, but not the journal that lists them.",
);

pub const MISSING_COPY_ON_APACHE: Known = Known::exception(
    "MissingCopyOnApache",
    "Apache's bookies do not count their entries, so only `check --repair` finds those that one has missed.",
);

pub const ORPHAN_LEDGER: Known = Known::exception(
    "OrphanLedger",
    "A crash between creating a ledger and listing it leaves it, without a message. It could be another cluster's, so it stays.",
);
