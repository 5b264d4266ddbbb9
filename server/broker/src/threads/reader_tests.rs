use super::reader::Rests;
use std::time::{Duration, Instant};

const MIB: u64 = 1 << 20;
const QUICK: Duration = Duration::from_micros(500);

/// The rests among a hundred reads, one after another; `written` says what is written beside each.
fn rests(took: Duration, read: u64, written: impl Fn(u32) -> u64) -> Vec<Duration> {
    let (mut rests, begin, mut appended) = (Rests::default(), Instant::now(), 0);
    rests.after(begin..begin, 0, 0);
    let rest = |number| {
        rests.begin_round();
        appended += written(number);
        let began = begin + took * number;
        rests.after(began..began + took, read, appended)
    };
    (0..100).filter_map(rest).collect()
}

#[test]
fn a_backlog_gives_way_to_single_messages() {
    assert_eq!(rests(QUICK, MIB, |_| 1024), [2 * QUICK; 100]);
}

#[test]
fn a_backlog_has_the_disk_while_nobody_writes() {
    assert_eq!(rests(QUICK, MIB, |_| 0), []);
}

#[test]
fn who_has_to_catch_up_with_producers_is_not_held_back() {
    assert_eq!(rests(QUICK, MIB, |_| MIB / 32), []);
    let in_bursts = |number: u32| if number.is_multiple_of(32) { MIB } else { 1024 };
    assert_eq!(rests(QUICK, MIB, in_bursts), []);
}

#[test]
fn what_was_written_while_nobody_read_earns_nothing() {
    let (mut rests, begin) = (Rests::default(), Instant::now());
    rests.after(begin..begin, 0, 0);
    let later = begin + Duration::from_secs(60);
    rests.after(later..later, MIB, 100 * MIB);
    assert!(
        rests
            .after(later..later + QUICK, MIB, 100 * MIB + 1)
            .is_some()
    );
}

#[test]
fn a_redelivery_is_in_no_way() {
    assert_eq!(rests(QUICK, 64 * 1024, |_| 100), []);
}

#[test]
fn a_stall_of_the_disk_is_not_made_much_longer() {
    let rests = rests(Duration::from_secs(1), MIB, |_| 1024);
    assert_eq!(rests, [Duration::from_millis(2); 100]);
}

#[test]
fn the_last_of_many_reads_does_not_wait_for_a_rest_after_each() {
    let (mut rests, begin) = (Rests::default(), Instant::now());
    let all = (0..100).filter_map(|appended| rests.after(begin..begin + QUICK, MIB, appended));
    assert_eq!(all.sum::<Duration>(), Duration::from_millis(20));
}
