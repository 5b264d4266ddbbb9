use crate::{ClientOutput, Differences, Mismatch, Row, Table, mismatches, normalize};
use serde_json::{Value, json};
use std::collections::BTreeSet;

const TEXT: &str = "method\tpath\tbody\tstatus\tanswer\n\
    SEND\tpersistent://a/b/c\tone|two\t\t\n\
    PUT\tclusters/c\t{\"a\":1}\t204\t\n\
    GET\tclusters/c\t\t200\t{\"a\":1}\n";

#[test]
fn a_table_is_written_as_it_was_read() {
    let table = Table::parse(TEXT).unwrap();
    assert_eq!(table.rows.len(), 3);
    assert_eq!(
        table.rows[0].produce_arguments()[4..],
        ["-m", "one", "-m", "two"]
    );
    assert_eq!(table.rows[2].response, json!({"a": 1}));
    assert_eq!(table.to_text(), TEXT);
    let wrong = Table::parse("head\nGET\tx\t\tmany\t").unwrap_err();
    assert!(wrong.starts_with("line 2: invalid status"), "{wrong}");
}

#[test]
fn volatile_values_are_ignored() {
    let one =
        json!({"ledgerId": 3, "entryId": 4, "at": "3:4", "names": ["b", "a"], "time": "12:30:00"});
    let other = json!({"ledgerId": 9, "entryId": 4.0, "at": "9:4", "names": ["a", "b"], "time": "12:30:00"});
    assert_eq!(mismatches((200, &one), (200, &other)), []);
    let trace = json!({"reason": "x\n\nStacktrace:\n\n at y"});
    assert_eq!(normalize(&trace), json!({"reason": "*"}));
}

#[test]
fn zero_timestamp_is_compared() {
    let at = |time: u64| json!({"lastAckedTimestamp": time, "lastExpireTimestamp": time});
    assert_eq!(mismatches((200, &at(5)), (200, &at(6))), []);
    let found = mismatches((200, &at(5)), (200, &at(0)));
    let fields: Vec<&str> = found.iter().map(|found| found.field.as_str()).collect();
    assert_eq!(fields, ["lastAckedTimestamp"]);
}

#[test]
fn each_field_that_differs_is_named() {
    let one = json!({"a": {"b": [1, {"c": 2}]}, "only": 1});
    let other = json!({"a": {"b": [1, {"c": 3}]}, "more": true});
    let found = mismatches((200, &one), (404, &other));
    let fields: Vec<&str> = found.iter().map(|found| found.field.as_str()).collect();
    assert_eq!(fields, ["status", "a.b.1.c", "only", "more"]);
    let whole = mismatches((200, &Value::Null), (200, &json!("x")));
    assert_eq!(whole[0].field, "body");
}

#[test]
fn difference_covers_its_field_and_children() {
    let table = "header\nGET a/*\tx.y\tso\nGET b\t*\tso\n";
    let differences = Differences::parse(table).unwrap();
    let row = |path: &str| Row {
        method: "GET".to_owned(),
        path: path.to_owned(),
        body: String::new(),
        status: 200,
        response: Value::Null,
    };
    let mismatch = |field: &str| Mismatch {
        field: field.to_owned(),
        expected: String::new(),
        found: String::new(),
    };
    let mut matched = BTreeSet::new();
    let mut left = |path: &str, field: &str| {
        let found = vec![mismatch(field)];
        differences
            .unexplained(&row(path).name(), found, &mut matched)
            .len()
    };
    assert_eq!(left("a/c", "x.y.z"), 0);
    assert_eq!(left("a/c", "x.yz"), 1);
    assert_eq!(left("b/c", "x.y"), 1);
    assert_eq!(differences.stale(&matched).len(), 1);
    assert!(Differences::parse("header\nGET a\tx\t").is_err());
}

#[test]
fn a_star_matches_any_text_in_a_call_and_in_a_field() {
    let differences = Differences::parse("header\njava * größe *\t*.state\twhy").unwrap();
    let is_explained = |name: &str, field: &str| {
        let found = vec![Mismatch {
            field: field.to_owned(),
            expected: String::new(),
            found: String::new(),
        }];
        let left = differences.unexplained(name, found, &mut BTreeSet::new());
        left.is_empty()
    };
    assert!(is_explained("java ü größe x", "cursors.s.state"));
    assert!(is_explained("java a größe x", "cursors.state.name"));
    assert!(!is_explained("java a größe x", "cursors.states"));
    assert!(!is_explained("java a größer", "cursors.s.state"));
    assert!(!is_explained("go a größe x", "cursors.s.state"));
}

#[test]
fn client_outputs_differ_in_changed_fields_and_in_calls_that_one_lacks() {
    let parse = |text: &str| ClientOutput::parse(text).unwrap();
    let expected = parse("a\t{\"n\":1,\"producerId\":1}\nb\tnull\nc\t\"pulsar://127.0.0.1:1\"");
    let found = parse("c\t\"pulsar://127.0.0.1:2\"\na\t{\"n\":2,\"producerId\":2}\nd\t1");
    let mut lines = Vec::new();
    for (name, found) in expected.compare(&found) {
        lines.extend(found.iter().map(|mismatch| format!("{name}: {mismatch}")));
    }
    assert_eq!(
        lines,
        [
            "a: n is 2, not 1",
            "b: body is \"not run\", not null",
            "d: body is 1, not \"not run\"",
        ]
    );
}

#[test]
fn client_output_that_could_hide_a_difference_is_refused() {
    for text in ["", "a\t1\na\t2", "a log line", "a\t{"] {
        assert!(ClientOutput::parse(text).is_err(), "{text:?}");
    }
}
