//! Memory limit detection and allocator tuning.

use std::fs;
use std::path::Path;

#[cfg(test)]
mod tests;

/// The memory limit in bytes: the lowest of the cgroup's limit (v1 or v2), its ancestors' limits
/// and physical memory. `None` if unknown, as on systems without `/proc`.
#[must_use]
pub fn limit() -> Option<u64> {
    limit_under(Path::new("/"))
}

fn limit_under(root: &Path) -> Option<u64> {
    let groups = fs::read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    let cgroup_limits = groups.lines().filter_map(|line| {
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
        cgroup_limit(&root.join(mount), path, file)
    });
    cgroup_limits.chain(physical_memory(root)).min()
}

/// The lowest limit of a cgroup and its ancestors. In a container, the process's cgroup may be
/// mounted as the root.
fn cgroup_limit(mount: &Path, path: &str, file: &str) -> Option<u64> {
    let own = mount.join(path.trim_start_matches('/'));
    let groups = own.ancestors().take_while(|group| group.starts_with(mount));
    // `max` does not parse and means no limit.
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

fn physical_memory(root: &Path) -> Option<u64> {
    let text = fs::read_to_string(root.join("proc/meminfo")).ok()?;
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kilobytes: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kilobytes * 1024)
}

/// Larger allocations are returned to the OS as soon as they are freed. By default glibc raises
/// this threshold dynamically, and large messages then fragment the heap.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
const MMAP_THRESHOLD_BYTES: i32 = 1024 * 1024;

/// Free memory allowed at the top of the heap. glibc would otherwise raise this along with the mmap
/// threshold.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
const TRIM_THRESHOLD_BYTES: i32 = 2 * MMAP_THRESHOLD_BYTES;

/// One arena for each core, and at least two. By default nearly every thread gets its own. Each keeps up to
/// [`TRIM_THRESHOLD_BYTES`] free at its top, which `malloc_trim` does not return, and those tops grow for hours.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
fn arenas_max() -> i32 {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    i32::try_from(cores.max(2)).unwrap_or(i32::MAX)
}

/// Fixes the malloc thresholds to keep large allocations off the heap, and limits the arenas unless
/// `MALLOC_ARENA_MAX` does. Call once, early.
pub fn configure_malloc() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    // SAFETY: `mallopt` takes two integers and may be called at any time; on failure nothing
    // changes.
    #[allow(unsafe_code)]
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, MMAP_THRESHOLD_BYTES);
        libc::mallopt(libc::M_TRIM_THRESHOLD, TRIM_THRESHOLD_BYTES);
        if std::env::var_os("MALLOC_ARENA_MAX").is_none() {
            libc::mallopt(libc::M_ARENA_MAX, arenas_max());
        }
    }
}

/// Returns free memory to the OS. glibc retains freed memory, which after a burst may be most of
/// the resident set. Takes a few milliseconds, so call it rarely.
pub fn release_free_memory() {
    #[cfg(target_os = "linux")]
    crate::linux::buffer_pool::release_unused();
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    // SAFETY: `malloc_trim` takes a number, may be called from any thread at any time, and touches only free memory.
    #[allow(unsafe_code)]
    unsafe {
        libc::malloc_trim(0);
    }
}
