//! What a cursor is for, and what follows from that.
//!
//! Every question is an exhaustive match, so a new role does not compile until each has an answer.
//! Callers that do different work for each role, such as a hand-back to Pulsar, match in the same way.

use crate::compaction::COMPACTION_SUBSCRIPTION;
use crate::dead_letter::REDRIVE_PREFIX;
use crate::replication::REPLICATOR_PREFIX;
use crate::transactions::CURSOR_NAME as TRANSACTIONS_CURSOR;
use CursorRole::{Chunks, Compaction, Deduplication, Redrive, Replicator, Transactions, User};

/// The cursor with the producers' last sequence ids. Pulsar uses the same name.
pub const DEDUPLICATION_CURSOR: &str = "pulsar.dedup";

/// The cursor with the index of chunked messages.
pub const CHUNKS_CURSOR: &str = "__hulse_chunks";

/// Pulsar refuses this subscription name. Hulse has no such cursor.
const PULSAR_PENDING_ACKS_CURSOR: &str = "__pending_ack_state";

/// The purpose of a cursor, which its name tells.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CursorRole {
    /// An application's subscription or reader.
    User,
    /// Has the entries that are still to be sent to another cluster, or over the edge link.
    Replicator,
    /// Has the entries that are not compacted yet.
    Compaction,
    /// Returns dead letters to the subscription that they came from.
    Redrive,
    /// Stores a snapshot of the producers' sequence ids.
    Deduplication,
    /// Stores a snapshot of the open and aborted transactions.
    Transactions,
    /// Stores a snapshot of the index of chunked messages.
    Chunks,
}

/// What a restore of the metadata does with a cursor's ledgers that are newer than the backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnRestore {
    /// The cursor continues from them, if the backup has the cursor.
    RollForward,
    /// The cursor continues from them, even if it was created after the backup.
    RollForwardOrCreate,
    /// They are ignored, and the state is rebuilt from the topic's entries.
    Rebuild,
}

/// Whether clients may not use this subscription name.
#[must_use]
pub fn is_reserved(name: &str) -> bool {
    CursorRole::of(name) != User || name == PULSAR_PENDING_ACKS_CURSOR
}

impl CursorRole {
    /// The role of the cursor with this name.
    #[must_use]
    pub fn of(name: &str) -> CursorRole {
        match name {
            COMPACTION_SUBSCRIPTION => Compaction,
            DEDUPLICATION_CURSOR => Deduplication,
            TRANSACTIONS_CURSOR => Transactions,
            CHUNKS_CURSOR => Chunks,
            _ if name.starts_with(REPLICATOR_PREFIX) => Replicator,
            _ if name.starts_with(REDRIVE_PREFIX) => Redrive,
            _ => User,
        }
    }

    /// Whether the entries after the cursor's mark-delete position are kept from trimming.
    #[must_use]
    pub fn retains_entries(self) -> bool {
        match self {
            User | Replicator | Compaction => true,
            // A finished redrive stays where it ended, and would retain all later dead letters.
            Redrive => false,
            // The owner of a snapshot sets its own limit for trimming.
            Deduplication | Transactions | Chunks => false,
        }
    }

    /// Whether the backlog quota and the TTL apply to the cursor's unacknowledged entries.
    #[must_use]
    pub fn counts_as_backlog(self) -> bool {
        match self {
            User | Replicator => true,
            Compaction | Redrive | Deduplication | Transactions | Chunks => false,
        }
    }

    /// Whether the cursor keeps its topic from `delete_when_no_subscriptions`, even without a backlog.
    #[must_use]
    pub fn keeps_topic_active(self) -> bool {
        match self {
            User | Compaction => true,
            // These keep the topic only while they have entries to send.
            Replicator | Redrive => false,
            Deduplication | Transactions | Chunks => false,
        }
    }

    /// Whether Pulsar's statistics and metrics list the cursor as a subscription.
    #[must_use]
    pub fn is_listed(self) -> bool {
        match self {
            User | Compaction | Redrive => true,
            Replicator | Deduplication | Transactions | Chunks => false,
        }
    }

    /// Whether operators see the cursor in `hulse top`, and may pause it or skip single messages.
    #[must_use]
    pub fn is_controllable(self) -> bool {
        match self {
            User | Redrive => true,
            Replicator | Compaction | Deduplication | Transactions | Chunks => false,
        }
    }

    /// Whether clearing or expiring the backlog of a whole topic or namespace moves the cursor.
    #[must_use]
    pub fn is_cleared_with_topic(self) -> bool {
        match self {
            User | Replicator => true,
            // The dead letters that it passes would count as returned.
            Redrive => false,
            // Skipping its entries would lose updates and tombstones, but keep the older values.
            Compaction => false,
            Deduplication | Transactions | Chunks => false,
        }
    }

    /// How the cursor catches up after a restore of the metadata.
    #[must_use]
    pub fn on_restore(self) -> OnRestore {
        match self {
            Redrive => OnRestore::RollForward,
            // Without the index, a reader that resumes within a message would miss it.
            Chunks => OnRestore::RollForwardOrCreate,
            // Without these, their backlog would be skipped or trimmed.
            User | Replicator | Compaction => OnRestore::RollForwardOrCreate,
            // Without this cursor, the entries of aborted transactions would be delivered.
            Transactions => OnRestore::RollForwardOrCreate,
            // A newer snapshot may have the ids of lost messages, whose resends would be dropped.
            Deduplication => OnRestore::Rebuild,
        }
    }

    /// Whether the topic's entries have all that the cursor stores, so that losing it loses nothing.
    #[must_use]
    pub fn is_derived(self) -> bool {
        match self {
            Deduplication | Chunks => true,
            User | Replicator | Compaction | Redrive | Transactions => false,
        }
    }

    /// Whether the cursor's name means the same on a topic of Apache Pulsar.
    #[must_use]
    pub fn exists_in_pulsar(self) -> bool {
        match self {
            User | Replicator | Compaction | Deduplication => true,
            Redrive | Transactions | Chunks => false,
        }
    }
}
