use super::UnackedMonitor;
use std::sync::Arc;

#[test]
fn blocks_at_the_limit_and_unblocks_below_half() {
    let new_monitor = |limits| UnackedMonitor::new(limits, Vec::new(), Arc::default());
    let monitor = new_monitor((100, 0.16)).unwrap();
    assert_eq!(monitor.subscription_limit, 16);
    assert!(!monitor.is_blocked(false, 99));
    assert!(monitor.is_blocked(false, 100));
    assert!(monitor.is_blocked(true, 50));
    assert!(!monitor.is_blocked(true, 49));
    assert!(new_monitor((0, 0.16)).is_none() && new_monitor((100, 0.0)).is_none());
}
