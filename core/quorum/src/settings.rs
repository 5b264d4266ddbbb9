//! The client's configuration.

use std::time::Duration;

use hulse_bookkeeper_wire::DigestType;
use hulse_bookkeeper_wire::recovery_keys::{cookies_path, restore_path};
use hulse_model::ledger::Quorum;
use hulse_model::paths::ledgers;

use crate::schedule::check_quorum;

/// A bookie that leaves requests without any answer for this long is avoided.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// The configuration of a BookKeeper client. The defaults are Pulsar's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The root of BookKeeper's metadata: the path of `bookkeeperMetadataServiceUri`.
    pub ledgers_root: String,
    /// `managedLedgerDefaultEnsembleSize`, `managedLedgerDefaultWriteQuorum` and
    /// `managedLedgerDefaultAckQuorum`.
    pub default_quorum: Quorum,
    /// `managedLedgerDigestType`.
    pub digest_type: DigestType,
    /// `managedLedgerPassword`.
    pub password: Vec<u8>,
    /// `bookkeeperClientTimeoutInSeconds`: how long a bookie may take to respond.
    pub request_timeout: Duration,
    /// `bookkeeperClientSpeculativeReadTimeoutInMillis`. With zero, a read goes to another bookie only if
    /// the first is unresponsive.
    pub speculative_read_timeout: Duration,
    /// `bookkeeperClientRackawarePolicyEnabled`.
    pub rack_aware: bool,
    /// `bookkeeperClientIsolationGroups` and `...SecondaryIsolationGroups`: for namespaces without
    /// groups of their own.
    pub affinity: crate::Affinity,
    /// `bookkeeperClientMinNumRacksPerWriteQuorum`.
    pub min_racks_per_write_quorum: usize,
    /// `bookkeeperClientEnforceMinNumRacksPerWriteQuorum`.
    pub enforce_min_racks: bool,
    /// `bookkeeperClientHealthCheckEnabled`.
    pub health_check: bool,
    /// `bookkeeperClientHealthCheckIntervalSeconds`.
    pub health_check_interval: Duration,
    /// `bookkeeperClientHealthCheckErrorThresholdPerInterval`.
    pub health_check_error_threshold: u64,
    /// `bookkeeperClientHealthCheckQuarantineTimeInSeconds`.
    pub quarantine_time: Duration,
    /// The largest frame that the bookies accept (their `nettyMaxFrameSizeBytes`). Pulsar takes
    /// `maxMessageSize` plus 10 KiB.
    pub frame_bytes_max: usize,
    /// The bytes of unconfirmed appends at which a shard stops accepting publishes.
    pub unconfirmed_bytes_max: usize,
    /// The bytes of confirmed entries that a bookie may lag behind before it counts as failed.
    pub bookie_lag_bytes_max: usize,
    /// An operator accepts the losses of a restore. The client works while the cluster is suspended,
    /// and a recovery also ends before an entry that all its bookies may have forgotten.
    pub accepts_restore: bool,
    /// An operator repairs the cluster. A recovery then closes a ledger with the entries of which every copy is bad.
    /// Brokers do not, because a passing I/O error would make them add entries that never existed.
    pub keeps_unreadable_entries: bool,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            ledgers_root: ledgers::ROOT.to_owned(),
            default_quorum: Quorum {
                ensemble: 2,
                write: 2,
                ack: 2,
            },
            digest_type: DigestType::Crc32c,
            password: Vec::new(),
            request_timeout: Duration::from_secs(30),
            speculative_read_timeout: Duration::ZERO,
            rack_aware: true,
            affinity: crate::Affinity::default(),
            min_racks_per_write_quorum: 2,
            enforce_min_racks: false,
            health_check: true,
            health_check_interval: Duration::from_secs(60),
            health_check_error_threshold: 5,
            quarantine_time: Duration::from_secs(1800),
            frame_bytes_max: 5 * 1024 * 1024 + 10 * 1024,
            unconfirmed_bytes_max: 32 * 1024 * 1024,
            bookie_lag_bytes_max: 64 * 1024 * 1024,
            accepts_restore: false,
            keeps_unreadable_entries: false,
        }
    }
}

impl Settings {
    /// Checks the settings.
    ///
    /// # Errors
    /// The default quorum is invalid or the request timeout is zero.
    pub fn check(&self) -> Result<(), String> {
        check_quorum(self.default_quorum).map_err(|text| {
            format!("managedLedgerDefault{{EnsembleSize,WriteQuorum,AckQuorum}}: {text}")
        })?;
        if self.request_timeout.is_zero() {
            return Err("bookkeeperClientTimeoutInSeconds must be at least 1".to_owned());
        }
        Ok(())
    }

    /// How long a bookie may answer nothing before it counts as unresponsive.
    pub(crate) fn silence_max(&self) -> Duration {
        SILENCE_MAX.min(self.request_timeout / 2)
    }

    /// The metadata prefixes whose changes the client must be told about.
    #[must_use]
    pub fn watched_prefixes(&self) -> [String; 4] {
        let root = &self.ledgers_root;
        let racks = ledgers::RACKS.to_owned();
        [
            ledgers::writable_bookies(root),
            cookies_path(root),
            racks,
            restore_path(root),
        ]
    }
}
