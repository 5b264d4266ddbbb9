//! Compaction settings and their configuration keys.

use std::time::Duration;

/// The settings of topic compaction. The defaults are Pulsar's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionSettings {
    /// `brokerServiceCompactionThresholdInBytes`: a topic is compacted when more than this is not
    /// compacted yet; 0: only on request.
    pub threshold_bytes: u64,
    /// `brokerServiceCompactionMonitorIntervalInSeconds`: the time from exceeding the threshold to
    /// the compaction. Zero disables the threshold.
    pub check_interval: Duration,
    /// `brokerServiceCompactionPhaseOneLoopTimeInSeconds`: a compaction fails if a read takes longer.
    pub read_timeout: Duration,
    /// `topicCompactionRetainNullKey`: messages without a key are kept.
    pub retain_null_keys: bool,
    /// `hulse.compactionMemoryMb`, in bytes. Three quarters are for keys, and the rest for buffers.
    pub memory_bytes: usize,
    /// The size of a compacted ledger's blocks. A larger entry has a block of its own.
    pub block_bytes: usize,
}

impl Default for CompactionSettings {
    fn default() -> CompactionSettings {
        CompactionSettings {
            threshold_bytes: 0,
            check_interval: Duration::from_secs(60),
            read_timeout: Duration::from_secs(30),
            retain_null_keys: false,
            memory_bytes: 256 * 1024 * 1024,
            block_bytes: 128 * 1024,
        }
    }
}
