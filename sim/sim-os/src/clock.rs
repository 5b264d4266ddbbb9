//! The clocks and the random numbers. They are atomics, so that reading them never needs the kernel.

use hulse_io::Rng;
use hulse_sim_io::SimRng;
use std::net::Ipv4Addr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicI64, AtomicU64};

/// The monotonic clock at the start. Programs subtract from it.
pub(crate) const BOOT_NANOS: u64 = 1_000_000 * 1_000_000_000;

/// The wall clock at the start.
const EPOCH_NANOS: u64 = 1_800_000_000 * 1_000_000_000;

static NOW: AtomicU64 = AtomicU64::new(0);
static RANDOM: AtomicU64 = AtomicU64::new(0);
/// By the last byte of a host's address.
static OFFSETS: [AtomicI64; 256] = [const { AtomicI64::new(0) }; 256];

/// Nanoseconds since the start.
pub(crate) fn now() -> u64 {
    NOW.load(Relaxed)
}

pub(crate) fn advance_to(nanos: u64) {
    NOW.store(nanos.max(now()), Relaxed);
}

pub(crate) fn wall(host: Ipv4Addr) -> u64 {
    (EPOCH_NANOS + now()).saturating_add_signed(offset(host).load(Relaxed))
}

pub(crate) fn set_offset(host: Ipv4Addr, nanos: i64) {
    offset(host).store(nanos, Relaxed);
}

fn offset(host: Ipv4Addr) -> &'static AtomicI64 {
    &OFFSETS[usize::from(host.octets()[3])]
}

pub(crate) fn seed_random_numbers(seed: u64) {
    RANDOM.store(!seed, Relaxed);
}

pub(crate) fn fill_random(bytes: &mut [u8]) {
    let mut rng = SimRng::new(RANDOM.load(Relaxed));
    for part in bytes.chunks_mut(8) {
        part.copy_from_slice(&rng.next_u64().to_le_bytes()[..part.len()]);
    }
    RANDOM.store(rng.next_u64(), Relaxed);
}
