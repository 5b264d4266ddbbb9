//! The time that counts towards a timeout: the program's CPU time, and the time in which it has
//! nothing to run. Waiting for a core or a disk does not count, so load does not cause timeouts.
//!
//! Without Linux's `/proc` all time counts.

use std::path::Path;
use std::time::Duration;

/// The unit of CPU times in `/proc`.
const CPU_TICK: Duration = Duration::from_millis(10);

/// The threads of a process and its descendants at one moment.
#[derive(Clone, Copy, Default)]
pub struct Sample {
    /// Whether a thread is running, or waits for a core or a disk.
    is_busy: bool,
    cpu_ticks: u64,
}

impl Sample {
    pub fn take(proc: &Path, pid: u32) -> Sample {
        let mut sample = Sample::default();
        let mut processes = vec![pid.to_string()];
        while let Some(process) = processes.pop() {
            let threads = std::fs::read_dir(proc.join(process).join("task"));
            for thread in threads.into_iter().flatten().flatten() {
                let read =
                    |name| std::fs::read_to_string(thread.path().join(name)).unwrap_or_default();
                sample.add(&read("stat"));
                processes.extend(read("children").split_whitespace().map(str::to_owned));
            }
        }
        sample
    }

    fn add(&mut self, stat: &str) {
        // The thread's name is in parentheses and may contain any character.
        let mut fields = stat
            .rsplit(')')
            .next()
            .unwrap_or_default()
            .split_whitespace();
        self.is_busy |= matches!(fields.next(), Some("R" | "D"));
        let times = fields
            .skip(10)
            .take(2)
            .filter_map(|it| it.parse::<u64>().ok());
        self.cpu_ticks += times.sum::<u64>();
    }

    /// How much of the `interval` that ends with this sample counts.
    pub fn time_since(self, earlier: Sample, interval: Duration) -> Duration {
        let ticks = self.cpu_ticks.saturating_sub(earlier.cpu_ticks);
        match self.is_busy {
            true => interval.min(CPU_TICK.saturating_mul(ticks.try_into().unwrap_or(u32::MAX))),
            false => interval,
        }
    }
}

#[cfg(test)]
mod tests;
