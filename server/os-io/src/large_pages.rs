//! Pieces of memory for what goes to the disk and comes from it past the system's cache. Each is half a large page of the
//! processor: a disk has one place to fetch from or to bring to, not 256. They are used again and again, since a page that is new
//! to the process, or to the machine that it believes to be, takes longer than what is read into it.

use crate::memory::prefer_large_pages;
use bytes::BytesMut;
use std::mem;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Bytes of each.
pub(crate) const PIECE_BYTES: usize = 1024 * 1024;

/// What readers may have at a time. Whoever finds none left reads into memory of its own.
const OUT_MAX: usize = 12;

/// What all of them take at most, bytes: one more for the log, and one that is kept for whoever comes next.
pub const LARGE_PAGES_BYTES_MAX: usize = (OUT_MAX + 2) * PIECE_BYTES;

static FREE: Mutex<Vec<BytesMut>> = Mutex::new(Vec::new());
static OUT: AtomicUsize = AtomicUsize::new(0);

/// One piece. Whoever drops it gives it back.
#[derive(Debug)]
pub(crate) struct Piece(BytesMut);

impl Piece {
    /// Holds what it held last.
    pub fn take() -> Piece {
        OUT.fetch_add(1, Ordering::Relaxed);
        let used = free().pop();
        Piece(used.unwrap_or_else(|| {
            let mut page = large_page();
            free().push(page.split_off(PIECE_BYTES));
            page
        }))
    }

    /// The same, if not too many are out.
    pub fn take_if_any() -> Option<Piece> {
        (OUT.load(Ordering::Relaxed) < OUT_MAX).then(Piece::take)
    }

    pub fn bytes(&mut self) -> &mut [u8] {
        &mut self.0
    }
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for Piece {
    fn drop(&mut self) {
        OUT.fetch_sub(1, Ordering::Relaxed);
        free().push(mem::take(&mut self.0));
    }
}

/// The system gets back those that nobody has.
pub(crate) fn give_back() {
    let free = mem::take(&mut *free());
    drop(free);
}

/// Two pieces' worth, from where a large page begins. What lies before and after it is never touched, and so never there.
fn large_page() -> BytesMut {
    let page_bytes = 2 * PIECE_BYTES;
    let mut memory = BytesMut::zeroed(2 * page_bytes);
    let start = memory.as_ptr().align_offset(page_bytes).min(page_bytes);
    let mut page = memory.split_off(start);
    page.truncate(page_bytes);
    prefer_large_pages(&mut page);
    page
}

fn free() -> MutexGuard<'static, Vec<BytesMut>> {
    // It is whole between any two statements.
    FREE.lock().unwrap_or_else(PoisonError::into_inner)
}
