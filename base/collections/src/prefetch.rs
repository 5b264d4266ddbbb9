//! Asking the processor for memory before it is needed.

/// What processors fetch at once, bytes; some fetch twice that.
const CACHE_LINE_BYTES: usize = 64;

/// Into every cache, the nearest included.
const LOCALITY_L1: i32 = 0;

/// Has the bytes of `thing` brought into the processor's caches, without waiting for them; not what it points to. A hint:
/// nothing may depend on it.
#[inline]
pub fn prefetch<T: ?Sized>(value: &T) {
    let start = std::ptr::from_ref(value).cast::<u8>();
    let lead = start.addr() % CACHE_LINE_BYTES;
    let line = start.wrapping_sub(lead);
    for offset in (0..lead + size_of_val(value)).step_by(CACHE_LINE_BYTES) {
        branches::prefetch_read_data::<u8, LOCALITY_L1>(line.wrapping_add(offset));
    }
}
