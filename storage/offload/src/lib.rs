//! Tiered storage: sealed ledgers in an object store, in Pulsar's format.
