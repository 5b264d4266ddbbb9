//! The commands on clusters that Apache Pulsar has written, in memory. `cargo xtask test takeover` writes
//! those fixtures, and shows what clients get from them.

mod cluster;
mod damage;
mod findings;
mod phases;
