//! Managed ledger tests on simulated storage.

mod buckets;
mod cluster;
mod cursors;
mod deletion;
mod dropped_ledgers;
mod entry_metadata;
mod fault_injection;
mod full_bookies;
mod offload;
mod properties;
mod rules;
mod support;
mod termination;
