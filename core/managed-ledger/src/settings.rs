//! Managed ledger settings and their Pulsar configuration keys.

use crate::offload::OffloadSettings;
use hulse_model::ledger::{LedgerError, Quorum};
use std::sync::Arc;
use std::time::Duration;

/// Settings of managed ledgers and their cursors. The defaults are Pulsar's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// `managedLedgerMaxEntriesPerLedger`: the entry count that triggers a rollover.
    pub ledger_entries_max: i64,
    /// `managedLedgerMaxSizePerLedgerMbytes`, in bytes: the size that triggers a rollover.
    pub ledger_bytes_max: u64,
    /// Hulse only: the size that triggers a rollover at any age. Ledgers are deleted whole, so a
    /// fast topic would otherwise free no space before `rollover_age_min`, which exists to limit
    /// the load on ZooKeeper. Ignored in a cluster.
    pub ledger_bytes_max_at_any_age: u64,
    /// `managedLedgerMaxLedgerRolloverTimeMinutes`: the age that triggers a rollover. Up to 5%
    /// jitter by ledger id keeps topics created together from rolling over together.
    pub rollover_age_max: Duration,
    /// `managedLedgerMinLedgerRolloverTimeMinutes`: a younger ledger rolls over only at
    /// `ledger_bytes_max_at_any_age`.
    pub rollover_age_min: Duration,
    /// `managedLedgerInactiveLedgerRolloverTimeSeconds`: the time without entries and cursor records
    /// after which the open ledgers are sealed.
    pub inactive_timeout: Option<Duration>,
    /// `defaultRetentionTimeInMinutes`: how long consumed ledgers are kept after sealing; `None`
    /// (-1) is unlimited.
    pub retention_age: Option<Duration>,
    /// `defaultRetentionSizeInMB`, in bytes: the log size up to which consumed ledgers are kept;
    /// `None` (-1) is unlimited.
    pub retention_bytes: Option<u64>,
    /// `managedLedgerCursorMaxEntriesPerLedger`: a cursor ledger with this many entries rolls over
    /// at the next snapshot.
    pub cursor_ledger_entries_max: i64,
    /// Hulse only: a cursor ledger of this size rolls over at the next snapshot.
    pub cursor_ledger_bytes_max: u64,
    /// Hulse only: the largest snapshot that is stored in the cursor's node.
    pub node_snapshot_bytes_max: usize,
    /// Hulse only: the same, in a cluster, while no ledger can be written.
    pub node_cursor_bytes_max: usize,
    /// Hulse only: cursor records are split into entries of at most this size.
    pub cursor_part_bytes_max: usize,
    /// The backoff after repeated storage failures.
    pub retry_pause: Duration,
    /// `autoSkipNonRecoverableData`: a read continues after listed entries that the ledger store does
    /// not have. Otherwise it fails.
    pub skip_missing_entries: bool,
    /// The topic is on hold after a restore of the metadata store.
    pub is_restored: bool,
    /// The replication of new ledgers, from a `persistence` policy. `None`: the store's default.
    pub quorum: Option<Quorum>,
    /// What is added to each entry. It must not change while a log is open.
    pub entry_metadata: crate::EntryMetadata,
    /// Tiered storage.
    pub offload: Arc<OffloadSettings>,
    /// The stores are remote and shared with other brokers. Rollovers are then postponed while no
    /// ledger can be created, a missing ledger is not taken for an empty one, and the two limits below apply.
    pub is_clustered: bool,
    /// The cluster was Apache Pulsar's, so every list gets a property that its brokers cannot parse.
    pub excludes_pulsar: bool,
    /// How long appends and other operations wait for an unreachable metadata store. A broker uses
    /// its session timeout.
    pub outage_timeout: Duration,
    /// The encoded size at which the ledger list takes no more ledgers. ZooKeeper's limit is 1 MiB.
    pub list_bytes_max: usize,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            ledger_entries_max: 50_000,
            ledger_bytes_max: 2048 * 1024 * 1024,
            ledger_bytes_max_at_any_age: 256 * 1024 * 1024,
            rollover_age_max: Duration::from_secs(240 * 60),
            rollover_age_min: Duration::from_secs(10 * 60),
            inactive_timeout: None,
            retention_age: Some(Duration::ZERO),
            retention_bytes: Some(0),
            cursor_ledger_entries_max: 50_000,
            cursor_ledger_bytes_max: 1024 * 1024,
            node_snapshot_bytes_max: 16 * 1024,
            node_cursor_bytes_max: 256 * 1024,
            cursor_part_bytes_max: 1024 * 1024,
            retry_pause: Duration::from_secs(1),
            skip_missing_entries: false,
            is_restored: false,
            quorum: None,
            entry_metadata: Default::default(),
            offload: Arc::default(),
            is_clustered: false,
            excludes_pulsar: false,
            outage_timeout: Duration::from_secs(60),
            list_bytes_max: 900 * 1024,
        }
    }
}

impl Settings {
    /// What a failed read means for the log. An entry without an intact copy counts as corrupt once the operator
    /// gives up such data. After a restore it does not, because entries that have moved since the backup look the
    /// same until they are repaired.
    #[must_use]
    pub fn judge_read_error(&self, error: LedgerError) -> LedgerError {
        match error {
            LedgerError::NoIntactCopy(..) if self.is_restored => LedgerError::Io(format!(
                "{error}. Run 'hulse cluster check --repair'. To give it up, run 'hulse cluster finish-restore' \
                 and set autoSkipNonRecoverableData=true"
            )),
            LedgerError::NoIntactCopy(ledger, entry, causes) if self.skip_missing_entries => {
                LedgerError::Corrupt(ledger, entry, causes)
            }
            other => other,
        }
    }
}
