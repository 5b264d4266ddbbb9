//! The settings of transactions.

use std::time::Duration;

/// The settings of transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransactionSettings {
    /// `transactionCoordinatorEnabled`. Transactions that were left open still end while it is off.
    pub is_enabled: bool,
    /// `maxActiveTransactionsPerCoordinator`; 0 leaves only the built-in limit.
    pub open_max: usize,
    /// `hulse.maxPendingAcksPerSubscription`.
    pub pending_acks_max: usize,
    /// How long a topic leaves new entries to be replayed:
    /// `transactionBufferSnapshotMinTimeInMillis`.
    pub snapshot_interval: Duration,
    /// A snapshot replaces the deltas once they exceed both this and the last snapshot.
    pub deltas_bytes_min: usize,
}

impl Default for TransactionSettings {
    fn default() -> Self {
        TransactionSettings {
            is_enabled: false,
            open_max: 0,
            pending_acks_max: 1_000_000,
            snapshot_interval: Duration::from_secs(5),
            deltas_bytes_min: 16 * 1024,
        }
    }
}
