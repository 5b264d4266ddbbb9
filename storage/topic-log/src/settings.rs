//! Settings and statistics of a shard's logs.

/// Settings of a shard's logs.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The settings of each log.
    pub managed_ledger: hulse_managed_ledger::Settings,
    /// `managedLedgerCacheSizeMB`, in bytes, for all logs of the shard together.
    pub cache_bytes: usize,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            managed_ledger: hulse_managed_ledger::Settings::default(),
            cache_bytes: 64 * 1024 * 1024,
        }
    }
}

/// Statistics for the metrics endpoint.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Entries served from the cache.
    pub cache_hits: u64,
    /// Their bytes.
    pub cache_hit_bytes: u64,
    /// Reads that went to the store.
    pub cache_misses: u64,
    /// The entries that those reads have returned.
    pub entries_missed: u64,
    /// Their bytes.
    pub bytes_missed: u64,
    /// Entries that were evicted for lack of room, before they expired.
    pub cache_evictions: u64,
    /// Bytes in the cache.
    pub cache_bytes: u64,
    /// Logs that are open or being opened.
    pub logs: u64,
    /// Logs with a ledger open for writing.
    pub ledgers_open: u64,
    /// Ledger rollovers since startup.
    pub rollovers: u64,
    /// Consumed ledgers trimmed since startup.
    pub trims: u64,
}
