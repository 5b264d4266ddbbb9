use super::Access::{Exclusive, Shared};
use super::*;

#[test]
fn writes_under_one_lease_run_together_between_its_creation_and_deletion() {
    let mut order = Order::default();
    order.push(1, [("/lease", Exclusive)]);
    order.push(2, [("/a", Exclusive), ("/lease", Shared)]);
    order.push(3, [("/b", Exclusive), ("/lease", Shared)]);
    order.push(4, [("/lease", Exclusive)]);
    order.push(5, [("/other", Exclusive)]);
    let ready: Vec<u64> = (1..=5).filter(|id| order.is_ready(*id)).collect();
    assert_eq!(ready, [1, 5]);
    assert_eq!(order.finish(1), [2, 3]);
    assert!(order.finish(3).is_empty());
    assert_eq!(order.finish(2), [4]);
    order.finish(4);
    order.finish(5);
    assert!(order.paths.is_empty() && order.items.is_empty());
}

#[test]
fn an_item_that_names_a_path_twice_does_not_wait_for_itself() {
    let mut order = Order::default();
    order.push(1, [("/a", Exclusive), ("/a", Shared)]);
    order.push(2, [("/a", Shared)]);
    assert!(order.is_ready(1) && !order.is_ready(2));
    assert_eq!(order.finish(1), [2]);
}
