//! The configuration of auto-recovery.

use std::time::Duration;

use hulse_util::tls::ClientSettings;

use crate::Election;

/// The configuration of the auditor and the workers. The names are those of `bookkeeper.conf`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Follows from the scheme of `metadataServiceUri`.
    pub election: Election,
    /// `lostBookieRecoveryDelay`, unless the metadata store has a value.
    pub lost_bookie_delay: Duration,
    /// How long bookies get to register again after an outage of the metadata store.
    pub settling_time: Duration,
    /// `auditorPeriodicBookieCheckInterval`. Zero turns the check off.
    pub bookie_check_interval: Duration,
    /// `auditorPeriodicCheckInterval`. Zero turns the check off.
    pub ledger_check_interval: Duration,
    /// How often the entries on each bookie are counted.
    pub count_interval: Duration,
    /// `openLedgerRereplicationGracePeriod`.
    pub open_ledger_grace_period: Duration,
    /// `rereplicationEntryBatchSize`.
    pub batch_entries_max: usize,
    /// `replicationRateByBytes`, for each worker. Zero means no limit.
    pub bytes_per_second: u64,
    /// `nettyMaxFrameSizeBytes`.
    pub frame_bytes_max: usize,
    /// How long a bookie may take to answer a batch of requests.
    pub request_timeout: Duration,
    /// The first wait after a failure, and the pause between the rounds of a worker for each team.
    pub retry_delay: Duration,
    /// The least number of workers that share a part of the marked ledgers.
    pub team_size: usize,
    /// How long a worker leaves a marked ledger to another team.
    pub help_delay: Duration,
    /// With these, only bookies that accept TLS are used.
    pub tls: Option<ClientSettings>,
    /// Only for `hulse cluster accept-restore`: ledgers are closed even if entries may be lost.
    pub accepts_restore: bool,
    /// Only for `hulse cluster check --repair`: ledgers are closed even if every copy of an entry is bad.
    pub keeps_unreadable_entries: bool,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            election: Election::Votes,
            lost_bookie_delay: Duration::ZERO,
            settling_time: Duration::from_secs(30),
            bookie_check_interval: Duration::from_secs(86_400),
            ledger_check_interval: Duration::from_secs(604_800),
            count_interval: Duration::from_secs(3600),
            open_ledger_grace_period: Duration::from_secs(30),
            batch_entries_max: 100,
            bytes_per_second: 64 * 1024 * 1024,
            frame_bytes_max: 5 * 1024 * 1024 + 10 * 1024,
            request_timeout: Duration::from_secs(30),
            retry_delay: Duration::from_secs(1),
            team_size: 4,
            help_delay: Duration::from_secs(120),
            tls: None,
            accepts_restore: false,
            keeps_unreadable_entries: false,
        }
    }
}
