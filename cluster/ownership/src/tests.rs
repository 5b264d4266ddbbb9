//! Several brokers on one in-memory metadata store.

mod faults;
mod fixture;
mod lookups;
mod moves;
mod sessions;
