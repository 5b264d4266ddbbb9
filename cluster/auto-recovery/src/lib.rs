//! Re-replication of ledgers on BookKeeper's metadata.
