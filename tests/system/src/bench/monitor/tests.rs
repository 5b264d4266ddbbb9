use super::{Duration, Sample, summarize};

#[test]
fn the_middle_half_of_the_work_counts() {
    let ticks = |server, idle, all| Sample {
        server,
        idle,
        all,
        loopback_bytes: server * 1000,
        at: Duration::from_millis(all * 20),
    };
    let usage = summarize(&[
        ticks(10, 0, 0),
        ticks(10, 50, 50),
        ticks(20, 50, 100),
        ticks(40, 60, 200),
        ticks(50, 100, 300),
    ]);
    assert_eq!(usage.server.as_millis(), 400);
    assert!((usage.share_per_second - 0.25).abs() < 1e-9);
    assert!((usage.busy - 0.9).abs() < 1e-9);
    assert!((usage.server_share - 0.2).abs() < 1e-9);
}
