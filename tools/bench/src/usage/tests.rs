use super::{parse_cpu_time, parse_field, parse_steal_time};
use std::time::Duration;

#[test]
fn steal_time_covers_all_cpus() {
    let stat = "cpu  1 2 3 4 5 6 7 150 0 0\ncpu0 1 2 3 4 5 6 7 50 0 0\n";
    assert_eq!(parse_steal_time(stat), Some(Duration::from_millis(1500)));
}

#[test]
fn process_names_may_contain_parentheses() {
    let stat = "7 (a) b) (c) S 1 7 7 0 -1 4194560 3 0 0 0 250 50 0 0 20 0 5 0 1 2 3";
    assert_eq!(parse_cpu_time(stat), Some(Duration::from_secs(3)));
    assert_eq!(parse_cpu_time("7"), None);
    assert_eq!(parse_field("Name:\tx\nVmRSS:\t  12 kB\n", "VmRSS:"), 12);
}
