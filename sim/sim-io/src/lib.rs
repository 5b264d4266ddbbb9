//! Simulated I/O for tests: a disk that loses, tears and reorders writes, a seeded RNG and a manual
//! clock. No real I/O is performed.
//!
//! Start with [`disk`], then `power_cut`, which computes the disk state after a power cut.

pub mod clock;
mod dir_tree;
pub mod disk;
mod inode;
mod power_cut;
pub mod rng;
mod state;

pub use clock::SimClock;
pub use disk::{DiskOp, OpKind, SimDisk, SyncInfo, SyncKind};
pub use rng::SimRng;
pub use state::{CutFilter, Fault, SyncFilter};
