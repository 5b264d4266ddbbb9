use super::reader::rest_after;
use std::time::Duration;

const MIB: u64 = 1 << 20;
const QUICK: Duration = Duration::from_micros(500);

#[test]
fn a_backlog_gives_way_to_single_messages() {
    assert_eq!(rest_after(QUICK, MIB, 1024), Some(2 * QUICK));
}

#[test]
fn a_backlog_has_the_disk_while_nobody_writes() {
    assert_eq!(rest_after(QUICK, MIB, 0), None);
}

#[test]
fn who_has_to_catch_up_with_producers_is_not_held_back() {
    assert_eq!(rest_after(QUICK, MIB, MIB / 32), None);
}

#[test]
fn a_redelivery_is_in_no_way() {
    assert_eq!(rest_after(QUICK, 64 * 1024, 100), None);
}

#[test]
fn a_stall_of_the_disk_is_not_made_much_longer() {
    let rest = rest_after(Duration::from_secs(1), MIB, 1024);
    assert_eq!(rest, Some(Duration::from_millis(2)));
}
