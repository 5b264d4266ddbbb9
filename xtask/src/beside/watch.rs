//! Who uses the cores while a client runs, and how fast its bytes move, by the system's own count.

use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// How often it looks.
const PACE: Duration = Duration::from_millis(100);

/// Ticks of the processor a second, as Linux counts them for every program.
const TICKS: f64 = 100.0;

/// Ticks since the machine, or the process, began.
#[derive(Clone, Copy, Default)]
struct Ticks {
    server: u64,
    idle: u64,
    all: u64,
    /// Bytes that went over the loopback device: how far the work has come, whatever the broker.
    moved: u64,
    /// Since the first look.
    at: Duration,
}

/// What was seen.
pub struct Seen {
    /// Processor time of the broker.
    pub server: Duration,
    /// Share of all cores that was not idle while the middle half of the bytes moved. Programs start and end
    /// before and after.
    pub busy: f64,
    /// The broker's share of all cores in that time.
    pub of_server: f64,
    /// What share of all the work was done in a second of that time.
    pub share_per_second: f64,
}

/// A thread that looks on.
pub struct Watch {
    stop: Sender<()>,
    looking: JoinHandle<Vec<Ticks>>,
}

impl Watch {
    /// Begins.
    pub fn start(pid: u32) -> Watch {
        let (stop, stopped) = channel();
        let looking = std::thread::spawn(move || {
            let began = Instant::now();
            let mut seen = vec![look(pid, began)];
            while stopped.recv_timeout(PACE) == Err(RecvTimeoutError::Timeout) {
                seen.push(look(pid, began));
            }
            seen.push(look(pid, began));
            seen
        });
        Watch { stop, looking }
    }

    /// Ends, and sums up.
    pub fn end(self) -> Seen {
        drop(self.stop);
        sum(&self.looking.join().unwrap_or_default())
    }
}

fn sum(seen: &[Ticks]) -> Seen {
    let first = seen.first().copied().unwrap_or_default();
    let last = seen.last().copied().unwrap_or_default();
    let server = last.server - first.server;
    let moved = last.moved - first.moved;
    let after = |quarters: u64| {
        let done = |ticks: &&Ticks| (ticks.moved - first.moved) * 4 >= moved * quarters;
        seen.iter().find(done).copied().unwrap_or(last)
    };
    let (from, to) = (after(1), after(3));
    let all = (to.all - from.all).max(1) as f64;
    Seen {
        server: Duration::from_secs_f64(server as f64 / TICKS),
        busy: 1.0 - (to.idle - from.idle) as f64 / all,
        of_server: (to.server - from.server) as f64 / all,
        share_per_second: (to.moved - from.moved) as f64
            / moved as f64
            / (to.at - from.at).as_secs_f64(),
    }
}

fn look(pid: u32, began: Instant) -> Ticks {
    let read = |path: String| std::fs::read_to_string(path).unwrap_or_default();
    let numbers = |text: &str| -> Vec<u64> {
        let words = text.split_whitespace();
        words.map(|word| word.parse().unwrap_or(0)).collect()
    };
    // The name of a process may hold spaces and parentheses: only what follows it counts. Fields 14 and 15 are its ticks.
    let process = read(format!("/proc/{pid}/stat"));
    let process = numbers(process.rsplit_once(')').map_or("", |(_, rest)| rest));
    // cpu user nice system idle iowait irq softirq steal; what follows is counted in user and nice too.
    let machine = read("/proc/stat".to_owned());
    let machine = numbers(machine.lines().next().unwrap_or_default());
    let devices = read("/proc/net/dev".to_owned());
    let loopback = devices
        .lines()
        .find_map(|line| line.trim().strip_prefix("lo:"));
    Ticks {
        moved: numbers(loopback.unwrap_or_default())
            .first()
            .copied()
            .unwrap_or(0),
        at: began.elapsed(),
        server: process.iter().skip(11).take(2).sum(),
        idle: machine.iter().skip(4).take(2).sum(),
        all: machine.iter().skip(1).take(8).sum(),
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, Ticks, sum};

    #[test]
    fn the_middle_half_of_the_work_counts() {
        let ticks = |server, idle, all| Ticks {
            server,
            idle,
            all,
            moved: server * 1000,
            at: Duration::from_millis(all * 20),
        };
        let seen = sum(&[
            ticks(10, 0, 0),
            ticks(10, 50, 50),
            ticks(20, 50, 100),
            ticks(40, 60, 200),
            ticks(50, 100, 300),
        ]);
        assert_eq!(seen.server.as_millis(), 400);
        assert!((seen.share_per_second - 0.25).abs() < 1e-9);
        assert!((seen.busy - 0.9).abs() < 1e-9);
        assert!((seen.of_server - 0.2).abs() < 1e-9);
    }
}
