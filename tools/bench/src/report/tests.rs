use super::*;

#[test]
fn exceeded_limit_fails_the_run() {
    let mut report = Report::new(false);
    report.add_with_limit("storm: calm again after", 5.0, "s", 5.0);
    assert!(report.check_limits().is_ok());
    report.add_with_limit("flood: calm again after", 5.5, "s", 5.0);
    report.add_with_limit("storm: calm again after", 1.0, "s", 5.0);
    let text = report.check_limits().unwrap_err().to_string();
    assert!(
        text.ends_with(": flood: recovery time 5.50 s, at most 5 s"),
        "{text}"
    );
    assert_eq!(report.get("flood: calm again after"), 5.5);
}
