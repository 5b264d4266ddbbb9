//! The settings of the data path, and why it can fail to start.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use hulse_disk_log::LogError;
use hulse_disk_log::settings::SEGMENT_BYTES;

/// The settings of a [`Server`](crate::Server).
#[derive(Clone, Debug, PartialEq)]
pub struct Settings {
    /// Holds the entry log.
    pub data_directory: PathBuf,
    /// The size of a new segment file.
    pub segment_bytes: u32,
    /// The largest request; at most a quarter of a segment.
    pub frame_bytes_max: usize,
    /// The largest response to a batch read, unless its first entry is larger.
    pub batch_read_bytes_max: usize,
    /// Threads that read entries.
    pub reader_threads: u32,
    /// The write rate limit of segment compaction.
    pub compaction_bytes_per_second: u64,
    /// The longest time that an add waits for others to share its sync.
    pub journal_group_wait: Duration,
    /// The bookie registers as read-only while a commit takes longer than this.
    pub stall_timeout: Duration,
    /// The bookie becomes read-only when this part of the disk is used.
    pub disk_usage_threshold: f64,
    /// The bookie becomes writable again below this usage, or below the threshold if that is lower.
    pub disk_usage_low_threshold: f64,
    /// How often the disk's usage is checked.
    pub disk_check_interval: Duration,
    /// A quota for the data directory, or 0 for none.
    pub disk_bytes_max: u64,
    /// Refuses ordinary adds.
    pub is_read_only: bool,
    /// More connections are closed at once. At most half of the open file limit is used.
    pub connections_max: usize,
    /// Lets clients switch to TLS.
    pub tls: Option<hulse_util::tls::ServerSettings>,
    /// Refuses requests before the switch to TLS.
    pub requires_tls: bool,
    /// The time for the handshake, and for requesting it if TLS is required.
    pub tls_timeout: Duration,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            data_directory: PathBuf::from("data/bookie"),
            segment_bytes: SEGMENT_BYTES,
            // Pulsar's largest message and its padding.
            frame_bytes_max: 5 * 1024 * 1024 + 10 * 1024,
            batch_read_bytes_max: 5 * 1024 * 1024,
            reader_threads: 4,
            compaction_bytes_per_second: 32 * 1024 * 1024,
            journal_group_wait: Duration::from_millis(1),
            stall_timeout: Duration::from_secs(10),
            disk_usage_threshold: 0.95,
            disk_usage_low_threshold: 0.95,
            disk_check_interval: Duration::from_secs(10),
            disk_bytes_max: 0,
            is_read_only: false,
            connections_max: 10_000,
            tls: None,
            requires_tls: false,
            tls_timeout: Duration::from_secs(30),
        }
    }
}

impl Settings {
    pub(crate) fn check(&self) -> Result<(), StartError> {
        let is_fraction = |value: f64| value > 0.0 && value <= 1.0;
        let problem = if self.frame_bytes_max > self.segment_bytes as usize / 4 {
            format!(
                "nettyMaxFrameSizeBytes ({}) exceeds a quarter of the segment size ({} bytes)",
                self.frame_bytes_max, self.segment_bytes
            )
        } else if !is_fraction(self.disk_usage_threshold)
            || !is_fraction(self.disk_usage_low_threshold)
        {
            "diskUsageThreshold and diskUsageLwmThreshold must be above 0 and at most 1".to_owned()
        } else if self.disk_check_interval.is_zero() {
            "diskCheckInterval must be above 0".to_owned()
        } else if self.requires_tls && self.tls.is_none() {
            "TLS is required of clients, but the bookie has no certificate".to_owned()
        } else {
            return Ok(());
        };
        Err(StartError::Settings(problem))
    }
}

/// Why the data path failed to start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A setting is invalid.
    #[error("{0}")]
    Settings(String),
    /// The data directory is unusable or locked by another process.
    #[error("{0}")]
    Directory(io::Error),
    /// The directory belongs to something else.
    #[error("{directory} {contents}; choose an empty or new directory with --data-dir")]
    ForeignDirectory {
        /// The directory.
        directory: String,
        /// What it holds.
        contents: String,
    },
    /// The entry log cannot be opened.
    #[error("cannot open the entry log: {0}")]
    Log(#[from] LogError),
    /// A certificate, a key or another TLS setting is unusable.
    #[error("cannot set up TLS: {0}")]
    Tls(#[from] hulse_util::tls::Error),
    /// The system's random number source is unavailable.
    #[error("cannot read the system's random number source: {0}")]
    Rng(io::Error),
    /// A thread could not be spawned.
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
}
