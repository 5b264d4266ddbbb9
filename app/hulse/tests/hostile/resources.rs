//! What the program keeps: its memory, and who is in it.

use crate::support::Broker;
use std::time::{Duration, Instant};

/// Longer than anything here takes; only a test that fails waits so long.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// A mebibyte.
pub const MIB: u64 = 1024 * 1024;

/// The program's resident memory, bytes.
pub fn resident(broker: &Broker) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", broker.pid())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kibibytes = line.unwrap().trim().strip_suffix(" kB").unwrap();
    kibibytes.parse::<u64>().unwrap() * 1024
}

/// Panics if the program has taken more than that since.
pub fn assert_memory_growth_below(broker: &Broker, before: u64, max: u64) {
    let grown = resident(broker).saturating_sub(before);
    println!("grew by {} of {} KiB", grown / 1024, max / 1024);
    assert!(
        grown < max,
        "the program took {} MiB, allowed are {}",
        grown / MIB,
        max / MIB
    );
}

/// Waits until nobody is left but one neighbour.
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
