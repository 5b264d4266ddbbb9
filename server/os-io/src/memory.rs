//! Memory: what this process may have, and what it has freed and the system has not got back.

use crate::large_pages;
use std::fs;
use std::path::Path;

#[cfg(test)]
#[path = "memory_tests.rs"]
mod tests;

/// What this process may have, bytes: the limit of its control group (version 1 or 2) or of one above it, or else what the
/// machine has. `None`: the system does not say.
#[must_use]
pub fn limit() -> Option<u64> {
    limit_below(Path::new("/"))
}

fn limit_below(root: &Path) -> Option<u64> {
    let groups = fs::read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    let of_groups = groups.lines().filter_map(|line| {
        // `0::/path`, or `4:memory:/path` in version 1.
        let mut parts = line.splitn(3, ':');
        let (_, controllers, path) = (parts.next()?, parts.next()?, parts.next()?);
        let (mount, file) = match controllers {
            "" => ("sys/fs/cgroup", "memory.max"),
            _ if controllers.split(',').any(|name| name == "memory") => {
                ("sys/fs/cgroup/memory", "memory.limit_in_bytes")
            }
            _ => return None,
        };
        limit_of_group(&root.join(mount), path, file)
    });
    of_groups.chain(machine(root)).min()
}

/// The lowest limit of a group and all above it. In a container the own group may be mounted as the root.
fn limit_of_group(mount: &Path, path: &str, file: &str) -> Option<u64> {
    let own = mount.join(path.trim_start_matches('/'));
    let groups = own.ancestors().take_while(|group| group.starts_with(mount));
    // `max` is no number: no limit.
    groups
        .filter_map(|group| {
            fs::read_to_string(group.join(file))
                .ok()?
                .trim()
                .parse()
                .ok()
        })
        .min()
}

fn machine(root: &Path) -> Option<u64> {
    let text = fs::read_to_string(root.join("proc/meminfo")).ok()?;
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kilobytes: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kilobytes * 1024)
}

/// What is larger than this, bytes, goes back to the system as soon as it is free. Left alone, the C library raises that
/// number to what was freed last, and large messages that come and go then leave holes that nothing else fills.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
const LARGE_BYTES: i32 = 1024 * 1024;

/// What may lie free at the end of the heap, bytes. The C library would have raised this number with the other.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
const FREE_AT_END_BYTES: i32 = 2 * LARGE_BYTES;

/// Keeps large pieces of memory apart from small ones; to be called once, early.
pub fn keep_large_apart() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    // SAFETY: `mallopt` takes two numbers and may be called at any time; where it refuses, nothing changes.
    #[allow(unsafe_code)]
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, LARGE_BYTES);
        libc::mallopt(libc::M_TRIM_THRESHOLD, FREE_AT_END_BYTES);
    }
}

/// Gives back what is free. The C library keeps what was freed for the next one who asks, which after a rush may be most of
/// what the process holds. Takes some milliseconds; for a moment of rest.
pub fn give_back() {
    large_pages::give_back();
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    // SAFETY: `malloc_trim` takes a number, may be called from any thread at any time, and touches only free memory.
    #[allow(unsafe_code)]
    unsafe {
        libc::malloc_trim(0);
    }
}

/// Says that this memory is better made of large pages, which begin at multiples of their size. A hint: where the system has
/// none, it is made of small ones.
pub(crate) fn prefer_large_pages(pages: &mut [u8]) {
    #[cfg(target_os = "linux")]
    // SAFETY: the memory is ours alone, and with this advice it keeps what it holds.
    #[allow(unsafe_code)]
    unsafe {
        libc::madvise(pages.as_mut_ptr().cast(), pages.len(), libc::MADV_HUGEPAGE);
    }
    #[cfg(not(target_os = "linux"))]
    let _ = pages;
}
