//! How many threads suit the machine.

use std::num::NonZero;
use std::sync::OnceLock;

/// Beyond this, one disk or network card is the limit, and each shard has its own queues to fill.
const SHARDS_MAX: usize = 8;

/// Several times what a shard's queues may hold.
const MEMORY_PER_SHARD: u64 = 256 << 20;

/// The cores that the process may use, by its affinity and its cgroup's quota.
fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, NonZero::get)
}

/// The default of `hulse.shards`. Finding it reads a dozen files.
pub(crate) fn default_shards() -> u32 {
    static SHARDS: OnceLock<u32> = OnceLock::new();
    *SHARDS.get_or_init(|| shards_for(cores(), hulse_os_io::memory::limit()))
}

/// The other half of the cores is for sockets and storage.
fn shards_for(cores: usize, memory: Option<u64>) -> u32 {
    let by_memory = memory.map_or(u64::MAX, |bytes| bytes / MEMORY_PER_SHARD);
    by_memory.min((cores / 2).min(SHARDS_MAX) as u64).max(1) as u32
}

/// The default of `hulse.socketThreads`. There are at least two, so that a slow request stalls no other.
pub fn socket_threads() -> usize {
    static THREADS: OnceLock<usize> = OnceLock::new();
    *THREADS.get_or_init(|| (cores() / 2).clamp(2, 2 * SHARDS_MAX))
}

#[cfg(test)]
mod tests;
