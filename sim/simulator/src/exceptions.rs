//! Every invariant of storage that does not hold, and every combination that is not run, with its cause.
//!
//! The check that meets an exception names it only under the circumstances given here, and the run goes on
//! unless it is stuck.

use crate::switches::Switch::{self, *};
use hulse_reference_model::Known;

/// Switches that never run with [`Switch::ApacheBookies`]. Apache's bookies have no identity,
/// generation or scrub, so nothing would notice these faults, and they run no auto-recovery here.
pub const NOT_WITH_APACHE_BOOKIES: [Switch; 5] = [
    StaleHostNames,
    BitFlips,
    DiskReplacement,
    Decommissioning,
    LostBookies,
];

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
    "A restore loses a newer topic that has no ledger left on the bookies, or whose name a later topic has. Its objects stay in the bucket.",
);

pub const LEFTOVER_AFTER_RESTORE: Known = Known::exception(
    "LeftoverAfterRestore",
    "A restore to before `takeover finish` brings back the metadata of leftover ledgers, but not the change log that lists them. Or the journal is lost with its bookies.",
);

pub const MISSING_COPY_ON_APACHE: Known = Known::exception(
    "MissingCopyOnApache",
    "Apache's bookies do not count their entries, so only `check --repair` finds those that one has missed.",
);

pub const ORPHAN_LEDGER: Known = Known::exception(
    "OrphanLedger",
    "A broker that ends, is fenced or loses an answer between creating a ledger and listing it leaves it, without a message. Once its topic is deleted, it could be another cluster's, so it stays.",
);

pub const ORPHAN_AFTER_RESTORE: Known = Known::exception(
    "OrphanAfterRestore",
    "A restore takes back the write that listed or deleted a ledger, or hits a running broker between those steps.",
);

pub const RACK_WAS_DOWN: Known = Known::exception(
    "RackWasDown",
    "While no bookie of a further rack is usable, copies share a rack. They move afterwards.",
);
