use super::*;

#[test]
fn returns_the_first_value() {
    let mut attempts = [None, None, Some(3), Some(4)].into_iter();
    assert_eq!(
        wait_until(Duration::from_secs(60), || attempts.next()?).unwrap(),
        3
    );
}

#[test]
fn a_timeout_keeps_the_reason() {
    let error = wait_until(Duration::ZERO, || None::<()>.context("no leader")).unwrap_err();
    assert_eq!(format!("{error:#}"), "after 0ns: no leader");
    assert!(wait_until(Duration::ZERO, || false).is_err());
}
