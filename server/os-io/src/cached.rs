//! Whether the system holds a piece of a file in memory.
//!
//! A read that must not wait (`RWF_NOWAIT`) would tell, too, but newer kernels begin to fetch what it missed: the question would
//! bring into the cache what was to come past it.

use std::fs::File;

/// Whether all of these bytes are in the system's cache just now. Reads nothing. False where the system does not say;
/// of a file that this process neither owns nor may write, Linux always says yes.
#[cfg(target_os = "linux")]
#[allow(unsafe_code)]
pub(crate) fn is_cached(file: &File, offset: u64, bytes: usize) -> bool {
    use std::os::fd::AsRawFd;
    let page = rustix::param::page_size();
    let lead = offset % page as u64;
    let Ok(from) = libc::off_t::try_from(offset - lead) else {
        return false;
    };
    let length = lead as usize + bytes;
    let mut pages = vec![0u8; length.div_ceil(page)];
    let (anywhere, fd) = (std::ptr::null_mut(), file.as_raw_fd());
    // SAFETY: the mapping is new, never touched, and gone at the end; `mincore` writes a byte for each of its pages.
    let is_told = unsafe {
        let map = libc::mmap(
            anywhere,
            length,
            libc::PROT_NONE,
            libc::MAP_SHARED,
            fd,
            from,
        );
        if map == libc::MAP_FAILED {
            return false;
        }
        let outcome = libc::mincore(map, length, pages.as_mut_ptr());
        libc::munmap(map, length);
        outcome == 0
    };
    is_told && pages.iter().all(|page| page & 1 == 1)
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn is_cached(_: &File, _: u64, _: usize) -> bool {
    false
}
