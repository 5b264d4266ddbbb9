use super::{HEADER, parse, rises};

#[test]
fn a_count_may_rise_by_five_percent_and_a_tiny_step_by_more() {
    let table = |rows: &str| parse(&format!("{HEADER}{rows}")).unwrap();
    let recorded = table("l\tall\t1000\t2\nl\tlarge\t400\t1\nl\ttiny\t2\t0\n");
    for (row, has_risen) in [
        ("l\tall\t1049\t2.09", false),
        ("l\tall\t1051\t2", true),
        ("l\tall\t500\t2.11", true),
        ("l\tlarge\t421\t1", true),
        ("l\ttiny\t4\t0.004", false),
        ("l\ttiny\t5\t0", true),
    ] {
        assert_eq!(
            !rises(&recorded, &table(row)).unwrap().is_empty(),
            has_risen,
            "{row}"
        );
    }
    assert!(rises(&recorded, &table("l\tnew\t1\t0")).is_err());
}
