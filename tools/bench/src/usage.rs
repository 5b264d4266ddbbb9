//! Process resource usage, read from `/proc`.

use std::time::Duration;

/// Linux's `USER_HZ`.
const TICKS_PER_SECOND: f64 = 100.0;

/// A snapshot of a process's resource usage.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    /// User plus system CPU time.
    pub cpu: Duration,
    /// Resident memory in bytes.
    pub resident: u64,
    /// Peak resident memory in bytes.
    pub peak: u64,
    /// Bytes written to disk, counted in whole pages.
    pub written: u64,
}

impl Usage {
    /// Reads the usage of `pid`; all zero if the process does not exist.
    pub fn read(pid: u32) -> Usage {
        let read = |name: &str| std::fs::read_to_string(format!("/proc/{pid}/{name}"));
        let stat = read("stat").unwrap_or_default();
        let status = read("status").unwrap_or_default();
        let io = read("io").unwrap_or_default();
        Usage {
            cpu: parse_cpu_time(&stat).unwrap_or_default(),
            resident: parse_field(&status, "VmRSS:") * 1024,
            peak: parse_field(&status, "VmHWM:") * 1024,
            written: parse_field(&io, "write_bytes:"),
        }
    }
}

/// Steal time summed over all CPUs; zero on bare metal.
pub fn total_steal_time() -> Duration {
    parse_steal_time(&std::fs::read_to_string("/proc/stat").unwrap_or_default()).unwrap_or_default()
}

/// The eighth number of the first line.
fn parse_steal_time(stat: &str) -> Option<Duration> {
    let ticks: f64 = stat.split_whitespace().nth(8)?.parse().ok()?;
    Duration::try_from_secs_f64(ticks / TICKS_PER_SECOND).ok()
}

/// Sums fields 14 and 15. Field 2 is the process name in parentheses and may contain any character.
fn parse_cpu_time(stat: &str) -> Option<Duration> {
    let (_, rest) = stat.rsplit_once(')')?;
    let mut fields = rest.split_whitespace().skip(11);
    let ticks: f64 = fields.next()?.parse().ok()?;
    let system_ticks: f64 = fields.next()?.parse().ok()?;
    Some(Duration::from_secs_f64(
        (ticks + system_ticks) / TICKS_PER_SECOND,
    ))
}

fn parse_field(text: &str, name: &str) -> u64 {
    let line = text.lines().find_map(|line| line.strip_prefix(name));
    let number = line.and_then(|line| line.split_whitespace().next()?.parse().ok());
    number.unwrap_or(0)
}

#[cfg(test)]
mod tests;
