//! A managed ledger on a made-up storage: its rules one by one, its cursors, and storms.

mod buckets;
mod cursors;
mod deletion;
mod dropped_ledgers;
mod fault_injection;
mod properties;
mod rules;
mod support;
mod termination;
