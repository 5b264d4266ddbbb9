//! Brokers in one process on shared in-memory stores.
