//! Owns: the real world: files below one directory, the lock on it, the clocks, the randomness of the system, its limits.
//! Never: decides anything; needs no `unsafe` but for what [`memory`] and [`unsent`] tell the system, and `cached` asks it.
//! Told: file operations. Says: what the operating system said, with the path in the message.
//! Read first: [`disk`].

mod cached;
pub mod clock;
pub mod dice;
pub mod disk;
mod large_pages;
pub mod limits;
pub mod lock;
pub mod memory;
mod past_cache;
mod removing;
pub mod unsent;

pub use clock::OsClock;
pub use dice::OsDice;
pub use disk::OsDisk;
pub use large_pages::LARGE_PAGES_BYTES_MAX;
pub use lock::DirectoryLock;

#[cfg(test)]
mod disk_tests;
#[cfg(test)]
mod lock_tests;
#[cfg(test)]
mod past_cache_tests;
