//! A pool of buffers for direct I/O.
//!
//! Each buffer is half a huge page, so the device transfers one contiguous range instead of 256.
//! Buffers are reused because faulting in a new page, in the process or its virtual machine, takes
//! longer than reading into it.

use bytes::BytesMut;
use std::mem;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Size of each buffer.
pub(crate) const BUFFER_BYTES: usize = 1024 * 1024;

/// Maximum buffers held by readers. Further readers allocate their own memory.
const IN_USE_MAX: usize = 12;

/// Maximum pool size: the readers' buffers, one for the log writer and one free buffer.
pub(crate) const BUFFER_POOL_BYTES_MAX: usize = (IN_USE_MAX + 2) * BUFFER_BYTES;

static FREE: Mutex<Vec<BytesMut>> = Mutex::new(Vec::new());
static IN_USE: AtomicUsize = AtomicUsize::new(0);

/// A buffer that returns to the pool on drop.
#[derive(Debug)]
pub(crate) struct PooledBuffer(BytesMut);

impl PooledBuffer {
    /// Takes a buffer. Its previous contents are not cleared.
    pub fn acquire() -> PooledBuffer {
        IN_USE.fetch_add(1, Ordering::Relaxed);
        let used = free().pop();
        PooledBuffer(used.unwrap_or_else(|| {
            let mut page = allocate_huge_page();
            free().push(page.split_off(BUFFER_BYTES));
            page
        }))
    }

    /// Takes a buffer unless the limit is reached.
    pub fn try_acquire() -> Option<PooledBuffer> {
        (IN_USE.load(Ordering::Relaxed) < IN_USE_MAX).then(PooledBuffer::acquire)
    }

    pub fn bytes(&mut self) -> &mut [u8] {
        &mut self.0
    }
}

impl AsRef<[u8]> for PooledBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for PooledBuffer {
    fn drop(&mut self) {
        IN_USE.fetch_sub(1, Ordering::Relaxed);
        free().push(mem::take(&mut self.0));
    }
}

/// Frees all unused buffers.
pub(crate) fn release_unused() {
    let free = mem::take(&mut *free());
    drop(free);
}

/// Allocates two buffers' worth of memory, aligned to a huge page. The padding around it is never
/// touched, so it never becomes resident.
fn allocate_huge_page() -> BytesMut {
    let page_bytes = 2 * BUFFER_BYTES;
    let mut memory = BytesMut::zeroed(2 * page_bytes);
    let start = memory.as_ptr().align_offset(page_bytes).min(page_bytes);
    let mut page = memory.split_off(start);
    page.truncate(page_bytes);
    advise_huge_pages(&mut page);
    page
}

/// Requests transparent huge pages for aligned memory. Falls back to normal pages if none are
/// available.
fn advise_huge_pages(pages: &mut [u8]) {
    // SAFETY: the memory is exclusively borrowed, and this advice does not change its contents.
    #[allow(unsafe_code)]
    unsafe {
        libc::madvise(pages.as_mut_ptr().cast(), pages.len(), libc::MADV_HUGEPAGE);
    }
}

fn free() -> MutexGuard<'static, Vec<BytesMut>> {
    // A panic cannot leave the list inconsistent.
    FREE.lock().unwrap_or_else(PoisonError::into_inner)
}
