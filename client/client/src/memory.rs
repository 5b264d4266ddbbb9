//! Finds the process's memory limit and how much of it is in use.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The staged consumers that watch the memory of this process.
static CONSUMERS: AtomicU64 = AtomicU64::new(0);

/// A memory limit and the part of it that is in use, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryUsage {
    /// Bytes that count against the limit.
    pub used: u64,
    /// Bytes that the process may use.
    pub limit: u64,
}

/// Where [`Staging`](crate::Staging) gets the memory limit and usage from.
///
/// ```
/// use hulse_client::{Memory, MemoryUsage};
///
/// let memory = Memory::custom(|| MemoryUsage { used: 100 << 20, limit: 1 << 30 });
/// assert_eq!(memory.sample()?.limit, 1 << 30);
/// # Ok::<(), std::io::Error>(())
/// ```
#[derive(Clone)]
pub struct Memory(Source);

#[derive(Clone)]
enum Source {
    Auto,
    Cgroup(PathBuf),
    Limit(u64),
    Custom(Arc<dyn Fn() -> MemoryUsage + Send + Sync>),
}

impl Memory {
    /// The smallest of the limits that apply to the process: that of its cgroup (v1 or v2) or an
    /// ancestor, `RLIMIT_DATA`, `RLIMIT_AS` and the machine's memory. Needs Linux.
    pub fn auto() -> Memory {
        Memory(Source::Auto)
    }

    /// The limit of the cgroup (v1 or v2) in `directory`, and the memory in it that the kernel cannot
    /// reclaim.
    pub fn cgroup(directory: impl Into<PathBuf>) -> Memory {
        Memory(Source::Cgroup(directory.into()))
    }

    /// A limit on the process's resident memory. On systems other than Linux it limits only the
    /// prefetched messages.
    pub fn limit(bytes: u64) -> Memory {
        Memory(Source::Limit(bytes))
    }

    /// The application's own measurement, which is called ten times a second and must not block.
    pub fn custom(sample: impl Fn() -> MemoryUsage + Send + Sync + 'static) -> Memory {
        Memory(Source::Custom(Arc::new(sample)))
    }

    /// Reads the current limit and usage.
    pub fn sample(&self) -> io::Result<MemoryUsage> {
        let root = Path::new("/");
        let usage = match &self.0 {
            Source::Auto => smallest_limit(root)?,
            Source::Cgroup(directory) => {
                let limit = cgroup_limit(directory).ok_or_else(|| {
                    let directory = directory.display();
                    io::Error::other(format!("{directory} is not a cgroup with a memory limit"))
                })?;
                let used = unreclaimable(directory)?;
                MemoryUsage { used, limit }
            }
            &Source::Limit(limit) if cfg!(target_os = "linux") => MemoryUsage {
                used: kibibytes(&root.join("proc/self/status"), "VmRSS:")?,
                limit,
            },
            &Source::Limit(limit) => MemoryUsage { used: 0, limit },
            Source::Custom(sample) => sample(),
        };
        match usage.limit {
            0 => Err(io::Error::other("the memory limit is 0")),
            _ => Ok(usage),
        }
    }

    /// Registers a consumer that watches this memory.
    pub(crate) fn share(&self) -> MemoryShare {
        let is_counted = !matches!(self.0, Source::Custom(_));
        CONSUMERS.fetch_add(is_counted.into(), Relaxed);
        MemoryShare { is_counted }
    }

    /// Asks glibc's allocator to return freed memory to the kernel. Others do that by themselves.
    pub(crate) fn trim(&self) {
        #[cfg(all(target_os = "linux", target_env = "gnu"))]
        {
            #[allow(unsafe_code, reason = "the standard library has no such call")]
            unsafe extern "C" {
                // It is thread-safe and has no preconditions.
                safe fn malloc_trim(pad: usize) -> std::ffi::c_int;
            }
            malloc_trim(0);
        }
    }
}

/// One consumer's claim to the free memory.
pub(crate) struct MemoryShare {
    is_counted: bool,
}

impl MemoryShare {
    /// The consumers that see the same free memory.
    pub fn consumers(&self) -> u64 {
        match self.is_counted {
            true => CONSUMERS.load(Relaxed),
            false => 1,
        }
    }
}

impl Drop for MemoryShare {
    fn drop(&mut self) {
        CONSUMERS.fetch_sub(self.is_counted.into(), Relaxed);
    }
}

impl fmt::Debug for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Source::Auto => write!(f, "Memory::auto()"),
            Source::Cgroup(directory) => write!(f, "Memory::cgroup({directory:?})"),
            Source::Limit(bytes) => write!(f, "Memory::limit({bytes})"),
            Source::Custom(_) => write!(f, "Memory::custom(..)"),
        }
    }
}

/// Each limit is paired with the figure that the kernel compares with it. Limits are read anew each
/// time, because a pod can be resized while it runs.
fn smallest_limit(root: &Path) -> io::Result<MemoryUsage> {
    let mut limit = kibibytes(&root.join("proc/meminfo"), "MemTotal:")?;
    let mut counter = "RssAnon:";
    let rlimits = read(&root.join("proc/self/limits")).unwrap_or_default();
    for (name, limited) in [
        ("Max data size", "VmData:"),
        ("Max address space", "VmSize:"),
    ] {
        if let Some(soft) = field(&rlimits, name).filter(|soft| *soft < limit) {
            (limit, counter) = (soft, limited);
        }
    }
    let cgroup = cgroups(root)
        .into_iter()
        .filter_map(|directory| Some((cgroup_limit(&directory)?, directory)))
        .min_by_key(|(limit, _)| *limit);
    let (limit, used) = match cgroup {
        Some((smaller, directory)) if smaller <= limit => (smaller, unreclaimable(&directory)?),
        _ => (limit, kibibytes(&root.join("proc/self/status"), counter)?),
    };
    Ok(MemoryUsage { used, limit })
}

/// The directories of the process's cgroups and their ancestors, outermost first. A container
/// without a cgroup namespace sees the host's path but has its own cgroup mounted at the top, so
/// some may not exist.
fn cgroups(root: &Path) -> Vec<PathBuf> {
    let memberships = read(&root.join("proc/self/cgroup")).unwrap_or_default();
    let mut directories = Vec::new();
    for line in memberships.lines() {
        let (mount, path) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
            [_, "", path] => ("sys/fs/cgroup", path),
            [_, controllers, path] if controllers.split(',').any(|name| name == "memory") => {
                ("sys/fs/cgroup/memory", path)
            }
            _ => continue,
        };
        let ancestors = Path::new(path.trim_start_matches('/')).ancestors();
        directories.extend(ancestors.map(|ancestor| root.join(mount).join(ancestor)));
    }
    directories.reverse();
    directories
}

fn cgroup_limit(directory: &Path) -> Option<u64> {
    let files = ["memory.max", "memory.high", "memory.limit_in_bytes"].iter();
    let mut limits = Vec::from_iter(files.filter_map(|file| number(&directory.join(file)).ok()));
    // Only v1 tells the limit of the ancestors that a container cannot see.
    if directory.join("memory.limit_in_bytes").exists() {
        let statistics = read(&directory.join("memory.stat")).unwrap_or_default();
        limits.extend(field(&statistics, "hierarchical_memory_limit "));
    }
    // Without a limit, v2 says `max` and v1 a number just below 2^63.
    limits.into_iter().filter(|limit| *limit < 1 << 62).min()
}

/// The usage without what the kernel reclaims before it kills: the page cache on both file lists,
/// and cached inodes and directory entries. Shared memory and tmpfs are on neither list.
fn unreclaimable(directory: &Path) -> io::Result<u64> {
    let current = number(&directory.join("memory.current"));
    let statistics = read(&directory.join("memory.stat"))?;
    let sum =
        |names: &[&str]| -> u64 { names.iter().filter_map(|it| field(&statistics, it)).sum() };
    Ok(match current {
        Ok(current) => current.saturating_sub(sum(&[
            "active_file ",
            "inactive_file ",
            "slab_reclaimable ",
        ])),
        // v1's `memory.usage_in_bytes` is approximate, and includes reclaimable kernel memory that
        // no statistic tells apart.
        Err(_) => sum(&["total_rss ", "total_cache "])
            .saturating_sub(sum(&["total_active_file ", "total_inactive_file "])),
    })
}

fn read(file: &Path) -> io::Result<String> {
    std::fs::read_to_string(file)
        .map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", file.display())))
}

fn number(file: &Path) -> io::Result<u64> {
    let number = read(file)?.trim().parse();
    number.map_err(|error| io::Error::other(format!("{}: {error}", file.display())))
}

fn kibibytes(file: &Path, name: &str) -> io::Result<u64> {
    match field(&read(file)?, name) {
        Some(value) => Ok(value.saturating_mul(1024)),
        None => Err(io::Error::other(format!(
            "{} has no {name} line",
            file.display()
        ))),
    }
}

/// The number after `name` at the start of a line.
fn field(text: &str, name: &str) -> Option<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
    rest.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests;
