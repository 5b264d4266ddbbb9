//! Checks whether a file range is in the page cache.
//!
//! Uses `mincore` rather than a read with `RWF_NOWAIT`, because on newer kernels such a read starts
//! fetching the missing pages, caching data that was meant for direct I/O.

use std::fs::File;

/// Whether the whole range is in the page cache. Does not read. Returns false if unknown. Linux
/// always reports true for a file that the process neither owns nor may write.
#[allow(unsafe_code)]
pub(crate) fn is_cached(file: &File, offset: u64, bytes: usize) -> bool {
    use std::os::fd::AsRawFd;
    let page = rustix::param::page_size();
    let prefix_len = offset % page as u64;
    let Ok(from) = libc::off_t::try_from(offset - prefix_len) else {
        return false;
    };
    let length = prefix_len as usize + bytes;
    let mut pages = vec![0u8; length.div_ceil(page)];
    let (address, fd) = (std::ptr::null_mut(), file.as_raw_fd());
    // SAFETY: the mapping is new, never accessed, and unmapped before returning; `mincore` writes
    // one byte per mapped page.
    let succeeded = unsafe {
        let map = libc::mmap(address, length, libc::PROT_NONE, libc::MAP_SHARED, fd, from);
        if map == libc::MAP_FAILED {
            return false;
        }
        let outcome = libc::mincore(map, length, pages.as_mut_ptr());
        libc::munmap(map, length);
        outcome == 0
    };
    succeeded && pages.iter().all(|page| page & 1 == 1)
}
