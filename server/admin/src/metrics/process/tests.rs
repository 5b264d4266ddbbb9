use std::time::UNIX_EPOCH;

#[test]
fn the_command_name_may_contain_anything() {
    assert_eq!(super::stat_field("7 (a) 1 (b) S 42 9", 4), Some(42.0));
}

#[test]
fn the_metrics_describe_this_process() {
    let values: Vec<f64> = super::read().iter().map(|(_, _, value)| *value).collect();
    let [cpu, start, open, max, virtual_bytes, resident, limit] = values[..] else {
        panic!("{values:?}");
    };
    let age = UNIX_EPOCH.elapsed().unwrap().as_secs_f64() - start;
    assert!(
        (-2.0..86_400.0).contains(&age) && cpu < 86_400.0,
        "{values:?}"
    );
    assert!(1.0 <= open && open <= max, "{values:?}");
    assert!(
        1e6 < resident && resident <= virtual_bytes.min(limit),
        "{values:?}"
    );
}
