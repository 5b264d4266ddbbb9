//! Checks on the broker's memory and its connection, producer and consumer counts.

use crate::support::Broker;
use std::time::{Duration, Instant};

/// A generous timeout that only a failing test reaches.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// A mebibyte.
pub const MIB: u64 = 1024 * 1024;

/// The broker's resident memory in bytes.
pub fn resident(broker: &Broker) -> u64 {
    status_bytes(broker, "VmRSS:")
}

/// The most that it has been.
pub fn peak(broker: &Broker) -> u64 {
    status_bytes(broker, "VmHWM:")
}

/// The same without the pages of the program's file, which are 50 MiB and more in a test build, and
/// vary with the page cache.
pub fn peak_of_data(broker: &Broker) -> u64 {
    peak(broker) - status_bytes(broker, "RssFile:")
}

/// Limits the broker's private memory, touched or not, to less than the budget that `hulse config` states.
pub fn cap_memory(broker: &Broker) {
    use rustix::process::{Pid, Resource, Rlimit, prlimit};
    let cap = Some(600 * MIB);
    let limit = Rlimit {
        current: cap,
        maximum: cap,
    };
    prlimit(
        Pid::from_raw(broker.pid().cast_signed()),
        Resource::Data,
        limit,
    )
    .unwrap();
}

fn status_bytes(broker: &Broker, field: &str) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", broker.pid())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix(field));
    let kibibytes = line.unwrap().trim().strip_suffix(" kB").unwrap();
    kibibytes.parse::<u64>().unwrap() * 1024
}

/// Asserts that resident memory grew by less than `max` since `before`.
pub fn assert_memory_growth_below(broker: &Broker, before: u64, max: u64) {
    let grown = resident(broker).saturating_sub(before);
    println!("grew by {} of {} KiB", grown / 1024, max / 1024);
    assert!(
        grown < max,
        "memory grew by {} MiB, the limit is {}",
        grown / MIB,
        max / MIB
    );
}

/// Waits until only the canary's connection, producer and consumer remain.
pub fn await_cleanup(broker: &Broker) {
    let begin = Instant::now();
    let metrics = [
        "pulsar_active_connections",
        "pulsar_broker_producers_count",
        "pulsar_broker_consumers_count",
    ];
    loop {
        let left = metrics.map(|name| broker.metric(name).unwrap());
        if left == [1.0; 3] {
            return;
        }
        assert!(begin.elapsed() < TIMEOUT, "{metrics:?} are {left:?}");
        std::thread::sleep(Duration::from_millis(20));
    }
}
