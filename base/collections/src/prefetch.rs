//! Asking the processor for memory before it is needed.

/// What processors fetch at once, bytes; some fetch twice that.
const LINE_BYTES: usize = 64;

/// Into every cache, the nearest included.
const NEAREST: i32 = 0;

/// Has the bytes of `thing` brought into the processor's caches, without waiting for them; not what it points to. A hint:
/// nothing may depend on it.
#[inline]
pub fn prefetch<T: ?Sized>(thing: &T) {
    let start = std::ptr::from_ref(thing).cast::<u8>();
    let lead = start.addr() % LINE_BYTES;
    let line = start.wrapping_sub(lead);
    for offset in (0..lead + size_of_val(thing)).step_by(LINE_BYTES) {
        branches::prefetch_read_data::<u8, NEAREST>(line.wrapping_add(offset));
    }
}
