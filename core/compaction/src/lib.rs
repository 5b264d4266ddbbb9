//! Topic compaction: the latest value per key.
