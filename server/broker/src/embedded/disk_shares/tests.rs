use super::{Usage, tenants_to_block};

const RESERVE: u64 = 40;

fn blocked(stored: &[u64], left: u64, is_blocking: bool) -> String {
    let names = ["a", "b", "c"].map(str::to_owned);
    let usage = Usage::from_iter(names.into_iter().zip(stored.iter().copied()));
    String::from_iter(tenants_to_block(&usage, left, RESERVE, is_blocking))
}

#[test]
fn the_reserve_is_for_the_tenants_that_store_less_than_it() {
    assert_eq!(blocked(&[500, 400, 0], 40, false), "");
    assert_eq!(blocked(&[500, 400, 0], 39, false), "ab");
    assert_eq!(blocked(&[900, 40, 1], 39, false), "a");
}

#[test]
fn without_a_small_tenant_the_whole_disk_is_used() {
    assert_eq!(blocked(&[900], 0, false), "");
    assert_eq!(blocked(&[500, 400], 0, true), "");
}

#[test]
fn a_block_ends_with_a_margin() {
    assert_eq!(blocked(&[900, 1], 49, true), "a");
    assert_eq!(blocked(&[900, 1], 50, true), "");
}
