use super::*;

#[test]
fn the_holder_that_has_gone_longest_without_progress_is_evicted() {
    let memory = Memory::new(10 * UNIT_BYTES, 0);
    let accounts = [(); 4].map(|()| memory.open());
    let [small, quiet, busy, stalled] = &accounts;
    small.set(UNIT_BYTES - 1);
    busy.set(6 * UNIT_BYTES);
    stalled.set(4 * UNIT_BYTES);
    busy.record_progress();
    assert!(!accounts.iter().any(|it| it.is_evicted()));
    quiet.add(2 * UNIT_BYTES);
    stalled.add(9 * UNIT_BYTES);
    assert_eq!(
        accounts.map(|it| it.is_evicted()),
        [false, false, false, true]
    );
    assert_eq!(memory.holders().units, 0);
}

#[test]
fn a_parsed_entry_evicts_nobody_while_an_evicted_socket_still_holds_its_memory() {
    let memory = Memory::new(10 * UNIT_BYTES, 0);
    let [first, second, third, fourth] = [(); 4].map(|()| memory.open());
    let entry = 6 * UNIT_BYTES;
    assert!(first.keeps(entry) && second.keeps(entry) && first.is_evicted());
    assert!(!third.keeps(entry) && !second.is_evicted());
    drop(first);
    assert!(fourth.keeps(entry) && second.is_evicted());
}
