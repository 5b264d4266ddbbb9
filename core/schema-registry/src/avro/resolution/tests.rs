//! `cargo xtask test oracle` checks that Apache Pulsar accepts exactly the rows of `cases.tsv` that are
//! `ok`.

use crate::avro::{can_read, validate};
use apache_avro::Schema;
use apache_avro::schema_compatibility::{Compatibility, SchemaCompatibility};
use serde_json::{Value, json};

fn record(name: &str, fields: impl Into<Value>) -> Value {
    json!({"type": "record", "name": name, "fields": fields.into()})
}

fn field(name: &str, kind: impl Into<Value>) -> Value {
    json!({"name": name, "type": kind.into()})
}

/// Compares two valid schemas on a stack the size of a shard's.
fn verdict(writer: &Value, reader: &Value) -> String {
    let compare = || {
        validate(writer).and(validate(reader)).unwrap();
        can_read(writer, reader, &mut 0)
            .err()
            .unwrap_or("ok".to_owned())
    };
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(512 * 1024);
        thread.spawn_scoped(scope, compare).unwrap().join().unwrap()
    })
}

#[test]
fn verdicts_are_those_of_java_avro() {
    let mut problems = Vec::new();
    for line in include_str!("../cases.tsv").lines().skip(1) {
        let [case, writer, reader, expected, library] = line.split('\t').collect::<Vec<_>>()[..]
        else {
            panic!("{line}")
        };
        let [writer, reader] = [writer, reader]
            .map(|fields| record("R", serde_json::from_str::<Value>(fields).unwrap()));
        let found = verdict(&writer, &reader);
        if found != expected {
            problems.push(format!("{case}: {found}"));
        }
        let parse = |schema: &Value| Schema::parse_str(&schema.to_string()).ok();
        let library_accepts = parse(&writer)
            .zip(parse(&reader))
            .is_some_and(|(writer, reader)| {
                SchemaCompatibility::can_read(&writer, &reader) == Ok(Compatibility::Full)
            });
        if (library_accepts == (expected == "ok")) != (library == "agrees") {
            problems.push(format!("{case}: apache-avro no longer {library}"));
        }
    }
    assert_eq!(problems, [""; 0]);
}

/// Records `PREFIX0` to `PREFIX(count - 1)` side by side, each with fields that refer to the next.
fn chain(prefix: &str, count: usize, last: &str, fields: impl Fn(&str) -> Vec<Value>) -> Value {
    let records = (0..count).map(|at| {
        let next = match at + 1 == count {
            true => last.to_owned(),
            false => format!("{prefix}{}", at + 1),
        };
        field(
            &format!("{prefix}{at}"),
            record(&format!("{prefix}{at}"), fields(&next)),
        )
    });
    let mut first = field("first", format!("{prefix}0"));
    first["default"] = json!({});
    let mut others: Vec<Value> = records
        .map(|mut one| {
            one["type"] = json!(["null", one["type"]]);
            one["default"] = Value::Null;
            one
        })
        .collect();
    others.push(first);
    record("R", others)
}

#[test]
fn long_chains_with_exponentially_many_paths_are_compared() {
    let twice = |next: &str| vec![field("l", next), field("r", json!(["null", next]))];
    let writer = chain("A", 2000, "int", twice);
    assert_eq!(verdict(&writer, &chain("A", 2000, "long", twice)), "ok");
    let found = verdict(&writer, &chain("A", 2000, "string", twice));
    assert_eq!(found, "field 'A1999.l': int cannot be read as string");
    let once = |next: &str| vec![field("l", next)];
    let found = verdict(
        &chain("A", 2000, "int", once),
        &chain("B", 2000, "string", once),
    );
    assert_eq!(
        found,
        format!("field '{}l': int cannot be read as string", "l.".repeat(15))
    );
}

#[test]
fn deeply_nested_renamed_records_reach_the_depth_limit() {
    // Choosing a branch needs the choice for the next record first.
    let in_union = |next: &str| vec![field("l", json!([next]))];
    let plain = |next: &str| vec![field("l", next)];
    let compare = |count| {
        verdict(
            &chain("A", count, "int", plain),
            &chain("B", count, "int", in_union),
        )
    };
    assert_eq!(compare(60), "ok");
    assert!(compare(1000).contains("too complex"));
}

#[test]
fn recursive_and_exponential_defaults_reach_the_limits() {
    let with_default = |name: &str, next: &str| json!({"name": name, "type": next, "default": {}});
    let twice = |next: &str| vec![with_default("l", next), with_default("r", next)];
    let endless = chain("A", 1, "A0", twice);
    let mut exponential = chain("A", 50, "End", twice);
    let end = json!({"name": "end", "type": record("End", json!([])), "default": {}});
    exponential["fields"].as_array_mut().unwrap().push(end);
    for reader in [endless, exponential] {
        assert!(verdict(&record("R", json!([])), &reader).contains("too complex"));
    }
}

#[test]
fn wide_unions_are_compared_by_name_or_reach_the_step_limit() {
    let union = |prefix: &str, kind: &str| {
        let branch = |at| record(&format!("{prefix}{at}"), [field(&format!("f{at}"), kind)]);
        record("R", [field("u", (0..2000).map(branch).collect::<Value>())])
    };
    assert_eq!(verdict(&union("A", "int"), &union("A", "long")), "ok");
    assert!(verdict(&union("A", "int"), &union("B", "long")).contains("too complex"));
}

#[test]
fn the_deepest_json_is_compared() {
    let nested = |kind: &str| {
        let (open, close) = (r#"{"type":"array","items":"#.repeat(126), "}".repeat(126));
        serde_json::from_str::<Value>(&format!("{open}\"{kind}\"{close}")).unwrap()
    };
    assert_eq!(
        verdict(&nested("long"), &nested("int")),
        "long cannot be read as int"
    );
}

#[test]
fn primitives_are_promoted_as_in_apache_avro() {
    let types = super::PRIMITIVES.map(serde_json::Value::from);
    for writer in &types {
        for reader in &types {
            let [written, read] = [writer, reader].map(|one| Schema::parse(one.clone()).unwrap());
            assert_eq!(
                super::can_read(writer, reader, &mut 0).is_ok(),
                SchemaCompatibility::can_read(&written, &read).is_ok(),
                "{writer} as {reader}"
            );
        }
    }
}
