//! A memory-aware Apache Pulsar client.
