//! Versions and strategies. The verdicts are those of Pulsar 4.0.8.

use super::{Fixture, INT, schema_data};
use crate::evolution::{Decision, Evaluation, Progress};
use crate::history::BYTES_MAX;
use crate::registry::{Effect, Registry};
use hulse_events::CompatibilityStrategy::{
    self, AlwaysCompatible, AlwaysIncompatible, Backward, BackwardTransitive, Forward,
    ForwardTransitive, Full, FullTransitive,
};
use hulse_events::{SchemaData, SchemaPurpose, SchemaRequest};
use hulse_model::Now;
use std::collections::BTreeMap;

const CONSUME: SchemaPurpose = SchemaPurpose::Consume {
    is_unused: false,
    may_register: true,
};

/// A record whose `int` fields have one letter each. Those in upper case have a default.
fn record(letters: &str) -> SchemaData {
    let field = |letter: char| {
        let default = if letter.is_uppercase() {
            r#","default":0"#
        } else {
            ""
        };
        format!(
            r#"{{"name":"{}","type":"int"{default}}}"#,
            letter.to_lowercase()
        )
    };
    let fields: Vec<String> = letters.chars().map(field).collect();
    let fields = fields.join(",");
    schema_data(
        4,
        &format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#),
    )
}

fn request(
    schema: SchemaData,
    purpose: SchemaPurpose,
    strategy: CompatibilityStrategy,
) -> SchemaRequest {
    let strategy = Some(strategy);
    SchemaRequest::Check {
        schema,
        purpose,
        strategy,
    }
}

impl Fixture {
    fn with_versions(versions: impl IntoIterator<Item = SchemaData>) -> Fixture {
        let mut fixture = Fixture::default();
        for schema in versions {
            fixture.check(schema, SchemaPurpose::Register, AlwaysCompatible);
        }
        fixture
    }

    /// The response, without its request id.
    fn check(
        &mut self,
        schema: SchemaData,
        purpose: SchemaPurpose,
        strategy: CompatibilityStrategy,
    ) -> String {
        self.send(1, "t", request(schema, purpose, strategy));
        self.settle().concat().replacen("1: ", "", 1)
    }
}

/// The strategies other than `ALWAYS_COMPATIBLE` under which a schema passes.
fn passing(versions: &[&str], new: &str, purpose: SchemaPurpose) -> Vec<CompatibilityStrategy> {
    let passes = |strategy: &CompatibilityStrategy| {
        let mut fixture = Fixture::with_versions(versions.iter().map(|letters| record(letters)));
        let response = fixture.check(record(new), purpose, *strategy);
        let passes = !response.starts_with("Incompatible schema");
        let is_stored = passes && purpose == SchemaPurpose::Register;
        assert_eq!(
            response == versions.len().to_string(),
            is_stored,
            "{response}"
        );
        assert_eq!(
            fixture.ledgers.len(),
            versions.len() + usize::from(is_stored)
        );
        passes
    };
    let mut all: Vec<_> = CompatibilityStrategy::ALL
        .into_iter()
        .filter(passes)
        .collect();
    assert!(all.contains(&AlwaysCompatible));
    all.retain(|strategy| *strategy != AlwaysCompatible);
    all
}

#[test]
fn each_strategy_covers_its_versions_and_directions() {
    let (b, f) = (BackwardTransitive, ForwardTransitive);
    for purpose in [SchemaPurpose::Register, SchemaPurpose::Test] {
        let passing = |versions, new| passing(versions, new, purpose);
        assert_eq!(
            passing(&["a"], "aB"),
            [Backward, Forward, Full, b, f, FullTransitive]
        );
        assert_eq!(passing(&["a"], "ab"), [Forward, f]);
        assert_eq!(passing(&["ab"], "a"), [Backward, b]);
        assert_eq!(passing(&["a", "aB"], "ab"), [Backward, Forward, Full, f]);
        assert_eq!(passing(&["ab", "aB"], "a"), [Backward, Forward, Full, b]);
        assert_eq!(passing(&["a"], "b"), []);
    }
}

#[test]
fn a_consumer_must_read_the_latest_version_or_follow_a_transitive_strategy() {
    let (b, f) = (BackwardTransitive, ForwardTransitive);
    assert_eq!(
        passing(&["ab"], "a", CONSUME),
        [Backward, Forward, Full, b, f]
    );
    assert_eq!(passing(&["a"], "ab", CONSUME), []);
    assert_eq!(
        passing(&["a", "aB"], "ab", CONSUME),
        [Backward, Forward, Full, f]
    );
    // Pulsar refuses this one too.
    assert_eq!(passing(&["ab", "a"], "ab", CONSUME), [AlwaysIncompatible]);
}

#[test]
fn a_consumer_registers_only_the_first_schema_of_an_unused_topic() {
    let unused = |may_register| SchemaPurpose::Consume {
        is_unused: true,
        may_register,
    };
    let mut fixture = Fixture::default();
    assert_eq!(
        fixture.check(record("a"), CONSUME, Full),
        "Failed to add schema to an active topic with empty(BYTES) schema: new schema type AVRO"
    );
    assert_eq!(
        fixture.check(record("a"), CONSUME, AlwaysCompatible),
        "none"
    );
    assert!(
        fixture
            .check(record("a"), unused(false), Full)
            .contains("auto updating is disabled")
    );
    assert_eq!(fixture.check(record("a"), unused(true), Full), "0");
    assert_eq!(fixture.check(record("aB"), unused(true), Full), "none");
    assert_eq!(fixture.ledgers.len(), 1);
}

#[test]
fn a_stored_version_is_found_under_every_strategy() {
    let mut fixture = Fixture::with_versions([record("a"), schema_data(1, ""), record("b")]);
    for strategy in CompatibilityStrategy::ALL {
        assert_eq!(
            fixture.check(record("a"), SchemaPurpose::Register, strategy),
            "0"
        );
    }
    assert_eq!(
        fixture.check(record("bC"), SchemaPurpose::Register, Full),
        "3"
    );
    assert_eq!(
        fixture.check(record("bD"), SchemaPurpose::Register, FullTransitive),
        "Incompatible schema: exists schema type STRING, new schema type AVRO"
    );
    fixture.send(1, "t", SchemaRequest::Delete { force: false });
    fixture.settle();
    assert_eq!(
        fixture.check(record("z"), SchemaPurpose::Register, FullTransitive),
        "5"
    );
}

/// A large schema that is equal to no other.
fn padded(kind: &str, number: usize, bytes: usize) -> SchemaData {
    let padding = "x".repeat(bytes);
    schema_data(
        4,
        &format!(r#"{{"type":"{kind}","n":{number},"p":"{padding}"}}"#),
    )
}

#[test]
fn a_long_history_is_compared_in_turns_and_again_if_it_changes() {
    let versions = || (0..6).map(|number| padded("int", number, 250_000));
    let mut fixture = Fixture::with_versions(versions());
    let mut other = Fixture::with_versions(versions().chain([schema_data(4, r#""long""#)]));
    let test = request(
        padded("int", 9, 250_000),
        SchemaPurpose::Test,
        BackwardTransitive,
    );
    fixture.send(1, "t", test.clone());
    let mut turns = 0;
    while let Some(call) = fixture.calls.front() {
        turns += usize::from(matches!(call, Effect::Metadata(_)));
        fixture.step();
    }
    assert_eq!((turns, fixture.settle()), (6, vec!["1: none".to_owned()]));

    fixture.send(2, "t", test);
    (0..9).for_each(|_| assert!(fixture.step()));
    std::mem::swap(&mut fixture.nodes, &mut other.nodes);
    std::mem::swap(&mut fixture.ledgers, &mut other.ledgers);
    assert!(fixture.settle()[0].contains("written with version 6"));
}

#[test]
fn the_versions_of_a_topic_have_a_size_limit() {
    let large = |number: u8| SchemaData {
        properties: vec![(
            number.to_string(),
            "x".repeat(usize::try_from(BYTES_MAX / 2).unwrap()),
        )],
        ..record(&char::from(number).to_string())
    };
    let mut fixture = Fixture::with_versions([large(b'A')]);
    let response = fixture.check(large(b'B'), SchemaPurpose::Register, Full);
    assert!(response.contains("more than 67108864 bytes"), "{response}");
    assert_eq!(
        fixture.check(record("C"), SchemaPurpose::Register, Full),
        "1"
    );
}

#[test]
fn brokers_that_register_concurrently_agree_on_compatible_versions() {
    for seed in 0..200_u64 {
        let mut stores = Fixture::with_versions([record("A")]);
        // "Ab" and "Ac" may each follow "A", but not each other. Two brokers send "AD".
        let mut brokers = ["Ab", "Ac", "AD", "AD", "AE"].map(|letters| {
            let registry = Registry::new(0).with_shared_stores(true);
            let mut broker = Fixture {
                registry,
                ..Fixture::default()
            };
            broker.send(
                1,
                "t",
                request(record(letters), SchemaPurpose::Register, ForwardTransitive),
            );
            (letters, broker)
        });
        let mut random = seed;
        while brokers.iter().any(|(_, broker)| !broker.calls.is_empty()) {
            random = random
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            let (_, broker) = &mut brokers[usize::try_from(random >> 33).unwrap() % 5];
            swap_stores(broker, &mut stores);
            broker.step();
            swap_stores(broker, &mut stores);
        }
        let mut versions = BTreeMap::from([("0".to_owned(), "A")]);
        for (letters, mut broker) in brokers {
            let response = broker.settle().concat().replacen("1: ", "", 1);
            if !response.starts_with("Incompatible schema") {
                assert_eq!(
                    stores.check(record(letters), SchemaPurpose::Find, Full),
                    response,
                    "{seed}"
                );
                versions.insert(response, letters);
            }
        }
        let order: Vec<&str> = versions.into_values().collect();
        let required = order
            .iter()
            .position(|letters| ["Ab", "Ac"].contains(letters));
        assert_eq!(required, Some(order.len() - 1), "{seed}: {order:?}");
        assert_eq!(stores.ledgers.len(), order.len(), "{seed}: {order:?}");
    }
}

fn swap_stores(one: &mut Fixture, other: &mut Fixture) {
    std::mem::swap(&mut one.nodes, &mut other.nodes);
    std::mem::swap(&mut one.ledgers, &mut other.ledgers);
    std::mem::swap(&mut one.next_ledger, &mut other.next_ledger);
}

#[test]
fn metrics_count_verdicts_and_requests_until_the_namespace_is_idle() {
    let mut fixture = Fixture::with_versions([record("a")]);
    fixture.check(record("aB"), SchemaPurpose::Register, Full);
    fixture.check(schema_data(4, INT), SchemaPurpose::Register, Full);
    fixture.failures = 3;
    fixture.send(1, "t", SchemaRequest::Delete { force: true });
    fixture.settle();
    let [(namespace, found)] = &fixture.registry.metrics(Now::at_millis(1000))[..] else {
        panic!("one namespace")
    };
    assert_eq!(namespace.as_str(), "public/default");
    assert_eq!((found.compatible, found.incompatible), (1, 1));
    assert_eq!(
        (found.put.count, found.get.count, found.delete.failed),
        (2, 1, 1)
    );
    assert_eq!(
        [&found.put, &found.delete].map(|of| of.quantile_micros(0.5)),
        [Some(0), None]
    );
    assert_eq!(fixture.registry.metrics(Now::at_millis(301_000)), []);
}

#[test]
fn new_avro_definitions_get_pulsars_verdicts() {
    let rows = include_str!("../../avro/definitions.tsv").lines().skip(1);
    let wrong = rows.filter_map(|row| {
        let cells: Vec<&str> = row.split('\t').collect();
        let schema = schema_data(4, &cells[2].replace('⏎', "\n"));
        let answer = Fixture::default().check(schema, SchemaPurpose::Register, Full);
        let expected = if cells[0] == "valid" { "0" } else { "Invalid" };
        (!answer.starts_with(expected)).then(|| format!("{}: {answer}", cells[1]))
    });
    assert_eq!(wrong.collect::<Vec<_>>(), [""; 0]);
}

#[test]
fn comments_change_neither_equality_nor_compatibility() {
    let mut fixture = Fixture::with_versions([schema_data(4, r#"/* a */ "int""#)]);
    for (definition, version) in [(INT, "0"), ("// b\n\"long\"", "1")] {
        let schema = schema_data(4, definition);
        assert_eq!(
            fixture.check(schema, SchemaPurpose::Register, Backward),
            version
        );
    }
}

#[test]
fn a_definition_that_java_refuses_works_only_where_it_is_stored() {
    let with_types = |a: &str, b: &str| {
        let fields = format!(r#"[{{"name":"a","type":{a}}},{{"name":"b","type":{b}}}]"#);
        schema_data(
            4,
            &format!(r#"{{"type":"record","name":"R","fields":{fields}}}"#),
        )
    };
    let decide = |stored: &SchemaData, schema: &SchemaData, purpose| {
        assert_eq!(crate::validate(schema), Ok(()));
        let mut evaluation = Evaluation {
            schema_id: "t",
            versions: &[(0, stored)],
            schema,
            strategy: Full,
            progress: &mut Progress::default(),
            work: &mut 0,
            is_compatible: None,
        };
        evaluation.decide(purpose)
    };
    let (defined, used) = (r#"{"type":"fixed","name":"F","size":1}"#, r#""F""#);
    let register = SchemaPurpose::Register;
    for first in [defined, used] {
        let (old, corrected) = (with_types(first, defined), with_types(defined, used));
        for same in [&old, &with_types(&format!(" {first}"), defined)] {
            assert_eq!(decide(&old, same, register), Decision::Found(0));
            assert_eq!(decide(&old, same, SchemaPurpose::Find), Decision::Found(0));
            assert_eq!(decide(&old, same, CONSUME), Decision::Accept);
        }
        assert_eq!(decide(&old, &corrected, register), Decision::Register);
        for purpose in [register, SchemaPurpose::Test, CONSUME] {
            let decision = decide(&record("x"), &old, purpose);
            assert!(matches!(decision, Decision::Reject(text) if text.starts_with("Invalid")));
        }
    }
}
