use crate::avro::validate;
use serde_json::{Value, from_str};

fn check(text: &str) -> Result<String, String> {
    validate(&from_str::<Value>(text).unwrap())
}

#[test]
fn well_formed_schemas_are_accepted() {
    for (text, kind) in [
        (r#""int""#, "int"),
        (
            r#"{"type": "long", "logicalType": "timestamp-millis"}"#,
            "long",
        ),
        (
            r#"["null", "string", {"type": "array", "items": "int"}]"#,
            "union",
        ),
        (
            r#"{"type": "map", "values": {"type": "bytes", "logicalType": "decimal", "precision": 4}}"#,
            "map",
        ),
        // A recursive record with names in two namespaces, aliases and defaults.
        (
            r#"{"type": "record", "name": "Node", "namespace": "a.b", "aliases": ["Old"], "doc": "d", "fields": [
                {"name": "next", "type": ["null", "Node"], "default": null},
                {"name": "more", "type": ["null", "a.b.Node"], "aliases": ["rest"], "order": "ignore"},
                {"name": "suit", "type": {"type": "enum", "name": "c.Suit", "symbols": ["A", "B"], "default": "A"}},
                {"name": "again", "type": "c.Suit"},
                {"name": "hash", "type": {"type": "fixed", "name": "Hash", "size": 16}},
                {"name": "two", "type": ["Hash", {"type": "fixed", "name": "Hash", "namespace": "x", "size": 2}]},
                {"name": "größe", "type": {"type": "Hash"}}]}"#,
            "a.b.Node",
        ),
        // A stored version may have a forward reference.
        (
            r#"{"type": "record", "name": "R", "fields": [
                {"name": "a", "type": "E"}, {"name": "b", "type": {"type": "enum", "name": "E", "symbols": []}}]}"#,
            ".R",
        ),
    ] {
        assert_eq!(check(text).as_deref(), Ok(kind), "{text}");
    }
}

#[test]
fn invalid_schemas_are_rejected_with_a_reason() {
    for (text, part) in [
        (r#"{"type": "recrd"}"#, "'recrd' is not an Avro type"),
        (r#""Int""#, "'Int' is not an Avro type"),
        ("5", "5 is not a schema"),
        ("{}", "lacks a type"),
        (r#"{"type": {"type": "int"}}"#, "lacks a type"),
        (r#"{"type": "record", "name": "R"}"#, "lacks fields"),
        (r#"{"type": "record", "fields": []}"#, "lacks a name"),
        (
            r#"{"type": "record", "name": "R-1", "fields": []}"#,
            "'R-1' is not a valid name",
        ),
        (
            r#"{"type": "record", "name": "R", "fields": [{"type": "int"}]}"#,
            "lacks its name",
        ),
        (
            r#"{"type": "record", "name": "R", "fields": [{"name": "a"}]}"#,
            "lacks a type",
        ),
        (
            r#"{"type": "record", "name": "R", "fields": [{"name": "a", "type": "int"}, {"name": "a", "type": "int"}]}"#,
            "duplicate name 'a'",
        ),
        (r#"{"type": "enum", "name": "E"}"#, "lacks symbols"),
        (
            r#"{"type": "enum", "name": "E", "symbols": ["1"]}"#,
            "'1' is not a valid name",
        ),
        (r#"{"type": "array"}"#, "lacks items"),
        (
            r#"{"type": "map", "values": "x"}"#,
            "'x' is not an Avro type",
        ),
        (
            r#"{"type": "fixed", "name": "F", "size": "2"}"#,
            "lacks a size",
        ),
        (r#"["int", "int"]"#, "cannot hold int"),
        (r#"["int", ["null"]]"#, "cannot hold union"),
    ] {
        let problem = check(text).unwrap_err();
        assert!(problem.contains(part), "{text}: {problem}");
    }
}
