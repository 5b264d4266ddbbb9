use super::*;

#[test]
fn a_jump_that_is_corrected_stays_a_problem_for_an_hour() {
    let (check, start) = (SelfCheck::default(), Instant::now());
    check.on_drift(59.0, start);
    assert!(check.problems().is_empty());
    check.on_drift(86_400.0, start);
    check.on_drift(-86_399.0, start + JUMP_MEMORY);
    check.on_drift(0.0, start + 2 * JUMP_MEMORY);
    assert_eq!(check.clock_jump_seconds(), 86_400);
    assert!(check.problems()[0].message.contains("ahead by 86400 s"));
    check.on_drift(0.0, start + 3 * JUMP_MEMORY);
    assert!(check.problems().is_empty());
}

#[test]
fn a_short_lived_token_gets_a_short_notice() {
    let warning = |from, until, now| Validity { from, until }.warning("it", now);
    assert_eq!(warning(Some(0), 3600, 3000), None);
    assert_eq!(
        warning(Some(0), 3600, 3500).unwrap(),
        "it expires within a day"
    );
    assert_eq!(
        warning(None, 200_000, 0).unwrap(),
        "it expires within 3 days"
    );
    assert_eq!(warning(None, 3600, 3600).unwrap(), "it has expired");
}
