//! Operating system implementations of the I/O traits (disk, clock, RNG), plus the data directory
//! lock and resource limits.
//!
//! File errors include the path. `unsafe` is confined to system calls in [`clock`], [`exec`], [`host`],
//! [`limits`], [`memory`], [`socket`] and `linux`. Start with [`disk`].

pub mod clock;
pub mod disk;
pub mod exec;
mod file_removal;
pub mod host;
pub mod limits;
#[cfg(target_os = "linux")]
mod linux;
pub mod lock;
pub mod memory;
pub mod rng;
pub mod socket;
pub mod temporary_disk;

pub use clock::OsClock;
pub use disk::OsDisk;
pub use lock::DirectoryLock;
pub use rng::OsRng;
pub use temporary_disk::TemporaryDisk;

/// Maximum memory of the direct I/O buffers.
#[cfg(target_os = "linux")]
pub const BUFFER_POOL_BYTES_MAX: usize = linux::buffer_pool::BUFFER_POOL_BYTES_MAX;
/// Only Linux uses direct I/O buffers.
#[cfg(not(target_os = "linux"))]
pub const BUFFER_POOL_BYTES_MAX: usize = 0;

#[cfg(test)]
mod tests;
