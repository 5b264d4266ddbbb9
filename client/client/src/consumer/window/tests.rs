use super::*;

const MIB: u64 = 1024 * 1024;

const EMPTY: Load = Load {
    share: 16 * MIB,
    room: 16 * MIB,
    held_permits: 0,
};

fn window(has_slow_start: bool) -> Window {
    let mut window = Window::new(has_slow_start);
    window.start(5 * MIB as u32);
    window
}

#[test]
fn it_starts_with_what_fits_at_the_maximum_size_and_then_doubles() {
    let mut window = window(true);
    assert_eq!(window.size(EMPTY), 3);
    window.record(3, 300);
    assert_eq!(window.size(EMPTY), 6);
    assert_eq!(self::window(false).size(EMPTY), u32::MAX);
}

#[test]
fn it_shrinks_to_the_budget_when_messages_grow() {
    let mut window = window(true);
    window.record(5000, 500_000);
    window.record(1, MIB);
    assert_eq!(window.size(EMPTY), 16);
    let over_budget = Load {
        held_permits: 20,
        room: 0,
        ..EMPTY
    };
    assert_eq!(window.size(over_budget), 20);
    window.record(1, 100 * MIB);
    assert_eq!(window.size(EMPTY), 0);
}

#[test]
fn it_recovers_more_slowly_from_each_overflow() {
    let mut window = window(false);
    for expected in [151, 101] {
        window.record_overflow(100);
        window.record(400, 400);
        assert_eq!(window.size(EMPTY), expected);
    }
}

#[test]
fn it_leaves_room_for_the_batch_that_the_last_permit_brings() {
    let mut window = window(false);
    window.record(4, 4 * MIB);
    assert_eq!(window.size(EMPTY), 13);
}
