//! The admin API of two brokers on shared in-memory stores.
