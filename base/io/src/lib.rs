//! I/O traits: disk, clock and random numbers. `hulse-os-io` has the real implementations and
//! `hulse-sim-io` the simulated ones.
//!
//! Start with [`disk`], the durability contract that power-loss tests check against.

pub mod clock;
pub mod disk;
pub mod rng;

pub use clock::Clock;
pub use disk::{Disk, DiskFile, OpenMode, Preallocation};
pub use rng::Rng;
