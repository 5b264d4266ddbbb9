//! CPU cache prefetching.

/// Some processors fetch twice this much.
const CACHE_LINE_BYTES: usize = 64;

/// Prefetch into all cache levels, including L1.
const LOCALITY_L1: i32 = 0;

/// Starts loading `value` into the CPU caches, without following its pointers. Only a hint:
/// correctness must not depend on it.
#[inline]
pub fn prefetch<T: ?Sized>(value: &T) {
    let start = std::ptr::from_ref(value).cast::<u8>();
    let lead = start.addr() % CACHE_LINE_BYTES;
    let line = start.wrapping_sub(lead);
    for offset in (0..lead + size_of_val(value)).step_by(CACHE_LINE_BYTES) {
        branches::prefetch_read_data::<u8, LOCALITY_L1>(line.wrapping_add(offset));
    }
}
