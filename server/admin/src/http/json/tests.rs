use super::{parse, parsed_bytes};

#[test]
fn memory_estimate_is_an_upper_bound() {
    let list = |item: &str| format!("[{}]", vec![item; 4097].join(","));
    let fields: Vec<String> = (0..4097).map(|n| format!(r#""{n:05}":"v""#)).collect();
    for body in [
        list(r#"{"":0}"#),
        list("0"),
        list("[[[0]]]"),
        list(r#""\\",{"\"":{"a":[1]}}"#),
        format!("{{{}}}", fields.join(",")),
        format!(r#"{{"properties":{{"a":0.5,{}}}}}"#, fields.join(",")),
        format!(r#""{}""#, r"text\n".repeat(4097)),
    ] {
        let used = allocation_counter::measure(|| drop(parse(body.as_bytes()).unwrap()));
        let estimate = parsed_bytes(body.as_bytes()) as u64;
        assert!(
            used.bytes_max <= estimate,
            "{}: {used:?} > {estimate}",
            &body[..20]
        );
    }
}
