//! Operating system implementations of the I/O traits (disk, clock, RNG), plus the data directory
//! lock and resource limits.
//!
//! File errors include the path. `unsafe` is confined to system calls in [`memory`], [`socket`] and
//! `page_cache`. Start with [`disk`].

mod buffer_pool;
pub mod clock;
mod direct_io;
pub mod disk;
mod file_removal;
pub mod limits;
pub mod lock;
pub mod memory;
mod page_cache;
pub mod rng;
pub mod socket;

pub use buffer_pool::BUFFER_POOL_BYTES_MAX;
pub use clock::OsClock;
pub use disk::OsDisk;
pub use lock::DirectoryLock;
pub use rng::OsRng;

#[cfg(test)]
mod direct_io_tests;
#[cfg(test)]
mod disk_tests;
#[cfg(test)]
mod lock_tests;
