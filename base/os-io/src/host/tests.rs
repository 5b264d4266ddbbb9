use super::{Host, reverse_lookup};

#[test]
fn the_name_of_loopback_is_found_but_not_advertised() {
    let loopback = [127, 0, 0, 1].into();
    assert!(reverse_lookup(loopback).unwrap().contains("localhost"));
    assert_eq!(Host::find(Some(loopback)).full_name, Host::name());
}
