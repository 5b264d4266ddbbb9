use super::*;

const STORED_AT_MS: u64 = 1_800_000_000_000;
const STORED_SEQUENCE: u64 = STORED_AT_MS * 1000 + 2;

fn first_after_load(now_ms: u64) -> u64 {
    Table::starting_at(STORED_SEQUENCE).next_sequence(WallTime(now_ms))
}

#[test]
fn two_loads_of_one_backup_give_different_ids_also_if_the_clock_was_set_back() {
    let year_ms = 365 * 24 * 3600 * 1000;
    for now_ms in [
        STORED_AT_MS + 500,
        STORED_AT_MS - 500,
        STORED_AT_MS - year_ms,
    ] {
        let (first, second) = (first_after_load(now_ms), first_after_load(now_ms + 1));
        assert!(first.abs_diff(second) >= 1000, "{first} and {second}");
        assert!(first.min(second) >= STORED_SEQUENCE);
        assert!(first.max(second) <= STORED_SEQUENCE + 10_000_000);
    }
}
