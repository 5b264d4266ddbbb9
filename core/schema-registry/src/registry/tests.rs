//! Registry tests on scripted storage.

mod evolution;

use crate::formats::Locator;
use crate::history::VERSIONS_MAX;
use crate::registry::{Effect, Registry};
use bytes::Bytes;
use hulse_events::{ErrorCode, SchemaData, SchemaPurpose, SchemaRequest, schema_owner};
use hulse_model::ledger::{Entry, LedgerError, LedgerReply, LedgerRequest};
use hulse_model::metadata::{MetadataError, MetadataReply, MetadataRequest, Stat, check_expect};
use hulse_model::{Now, SessionId, TopicName, WallTime};
use std::collections::{BTreeMap, VecDeque};

#[derive(Default)]
struct Fixture {
    registry: Registry,
    nodes: BTreeMap<String, (Bytes, i64)>,
    ledgers: BTreeMap<i64, (Bytes, bool)>,
    next_ledger: i64,
    calls: VecDeque<Effect>,
    /// Each response as `request: version`, or the error.
    responses: Vec<String>,
    /// The number of upcoming calls that fail.
    failures: u32,
    /// The next node write is applied but times out.
    put_times_out: bool,
    /// Another writer stores this value just before the next node write.
    concurrent_write: Option<Bytes>,
}

fn topic(name: &str) -> TopicName {
    schema_owner(&TopicName::parse(name).unwrap()).unwrap()
}

fn schema_data(kind: i32, data: &str) -> SchemaData {
    SchemaData {
        kind,
        data: Bytes::copy_from_slice(data.as_bytes()),
        properties: vec![("k".to_owned(), "v".to_owned())],
    }
}

const INT: &str = r#""int""#;

impl Fixture {
    fn send(&mut self, request_id: u64, topic_name: &str, request: SchemaRequest) {
        let mut effects = Vec::new();
        let session = SessionId(request_id % 10);
        self.registry.handle_request(
            Now::at_millis(77),
            &topic(topic_name),
            session,
            request_id,
            request,
            &mut effects,
        );
        self.apply_effects(effects);
    }

    fn put(&mut self, request_id: u64, schema: SchemaData) {
        let request = SchemaRequest::Check {
            schema,
            purpose: SchemaPurpose::Register,
            strategy: None,
        };
        self.send(request_id, "t", request);
    }

    fn apply_effects(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Ledger(_) | Effect::Metadata(_) => self.calls.push_back(effect),
                Effect::Respond {
                    request_id, result, ..
                } => self.responses.push(match result {
                    Ok(Some(found)) => format!("{request_id}: {}", found.version),
                    Ok(None) => format!("{request_id}: none"),
                    Err(error) => {
                        let expected = ErrorCode::IncompatibleSchema;
                        let code = (error.code != expected).then_some(error.code);
                        format!("{request_id}: {code:?} {}", error.message).replace("None ", "")
                    }
                }),
                Effect::RespondAll {
                    request_id, result, ..
                } => {
                    let versions = result.unwrap().into_iter().map(|found| found.version);
                    let versions: Vec<i64> = versions.collect();
                    self.responses.push(format!("{request_id}: {versions:?}"));
                }
            }
        }
    }

    fn step(&mut self) -> bool {
        let Some(call) = self.calls.pop_front() else {
            return false;
        };
        let fails = self.failures > 0;
        self.failures = self.failures.saturating_sub(1);
        let (now, mut effects) = (Now::at_millis(77), Vec::new());
        match call {
            Effect::Ledger(request) => {
                let reply = self.execute_ledger(request, fails);
                self.registry.handle_ledger_reply(now, reply, &mut effects);
            }
            Effect::Metadata(request) => {
                let reply = self
                    .execute_metadata(&request, fails)
                    .unwrap_or_else(|error| request.failed(error));
                self.registry
                    .handle_metadata_reply(now, reply, &mut effects);
            }
            other => panic!("unexpected call: {other:?}"),
        }
        self.apply_effects(effects);
        true
    }

    fn execute_ledger(&mut self, request: LedgerRequest, fails: bool) -> LedgerReply {
        let result = match fails {
            true => Err(LedgerError::Io("broken".to_owned())),
            false => Ok(()),
        };
        match request {
            LedgerRequest::Create { op_id, custom, .. } => {
                assert_eq!(custom[2].0, "pulsar/schemaId");
                self.next_ledger += 1;
                let result = result.map(|()| self.next_ledger);
                LedgerReply::Created { op_id, result }
            }
            LedgerRequest::Append {
                ledger,
                entry,
                body,
                ..
            } => {
                assert!(self.registry.is_writing(ledger));
                self.ledgers.insert(ledger, (body, false));
                LedgerReply::Appended {
                    ledger,
                    entry,
                    result,
                }
            }
            LedgerRequest::Seal { op_id, ledger, .. } => {
                self.ledgers.get_mut(&ledger).unwrap().1 = true;
                LedgerReply::Sealed {
                    op_id,
                    ledger,
                    result,
                }
            }
            LedgerRequest::Read {
                op_id,
                ledger,
                first,
                ..
            } => {
                let (body, sealed) = self.ledgers[&ledger].clone();
                assert!(sealed, "a ledger in the locator is sealed");
                LedgerReply::Read {
                    op_id,
                    ledger,
                    first,
                    result: result.map(|()| vec![Entry { entry: first, body }]),
                }
            }
            LedgerRequest::Delete { op_id, ledger } => {
                if !fails {
                    self.ledgers.remove(&ledger);
                }
                LedgerReply::Deleted {
                    op_id,
                    ledger,
                    result,
                }
            }
            other => panic!("unexpected call: {other:?}"),
        }
    }

    fn execute_metadata(
        &mut self,
        request: &MetadataRequest,
        fails: bool,
    ) -> Result<MetadataReply, MetadataError> {
        let (op_id, path) = (request.op_id(), request.path().to_owned());
        if fails {
            return Err(MetadataError::Io(path, "broken".to_owned()));
        }
        let stat = |version| Stat {
            version,
            ..Stat::created(WallTime(0), false)
        };
        match request {
            MetadataRequest::OnlyIf { conditions, change } => {
                for condition in conditions {
                    let hulse_model::metadata::Condition::Key(path, expect) = condition else {
                        panic!("{condition:?}")
                    };
                    check_expect(path, *expect, self.nodes.get(path).map(|it| it.1))?;
                }
                self.execute_metadata(change, false)
            }
            MetadataRequest::Get { .. } => {
                let found = self.nodes.get(&path).cloned();
                let result = Ok(found.map(|(value, version)| (value, stat(version))));
                Ok(MetadataReply::Got {
                    op_id,
                    path,
                    result,
                })
            }
            MetadataRequest::Put { value, expect, .. } => {
                if let Some(concurrent_write) = self.concurrent_write.take() {
                    self.nodes.insert(path.clone(), (concurrent_write, 0));
                }
                let found = self.nodes.get(&path).map(|(_, version)| *version);
                check_expect(&path, *expect, found)?;
                let next = found.map_or(0, |version| version + 1);
                self.nodes.insert(path.clone(), (value.clone(), next));
                if std::mem::take(&mut self.put_times_out) {
                    return Err(MetadataError::Timeout(path));
                }
                let result = Ok((path, stat(next)));
                Ok(MetadataReply::Put { op_id, result })
            }
            MetadataRequest::Delete { expect, .. } => {
                let found = self.nodes.get(&path).map(|(_, version)| *version);
                check_expect(&path, *expect, found)?;
                self.nodes.remove(&path);
                Ok(MetadataReply::Deleted {
                    op_id,
                    path,
                    result: Ok(()),
                })
            }
            other => panic!("unexpected call: {other:?}"),
        }
    }

    fn settle(&mut self) -> Vec<String> {
        while self.step() {}
        assert!(self.registry.is_idle());
        std::mem::take(&mut self.responses)
    }
}

#[test]
fn an_equal_schema_reuses_version_0() {
    let mut fixture = Fixture::default();
    fixture.send(6, "other", SchemaRequest::Get { version: None });
    assert_eq!(fixture.settle(), ["6: none"]);
    fixture.put(1, schema_data(4, INT));
    assert_eq!(fixture.settle(), ["1: 0"]);
    assert!(fixture.nodes.contains_key("/schemas/public/default/t"));
    fixture.put(2, schema_data(4, r#"{"type": "int"}"#));
    fixture.send(3, "t", SchemaRequest::Get { version: None });
    fixture.send(4, "t", SchemaRequest::Get { version: Some(0) });
    fixture.send(5, "t", SchemaRequest::Get { version: Some(1) });
    assert_eq!(fixture.settle(), ["2: 0", "3: 0", "4: 0", "5: none"]);
    assert_eq!(fixture.ledgers.len(), 1);
}

#[test]
fn partitions_and_both_domains_share_their_topics_schema() {
    let mut fixture = Fixture::default();
    fixture.put(1, schema_data(1, ""));
    fixture.settle();
    for name in ["t-partition-3", "non-persistent://public/default/t"] {
        fixture.send(2, name, SchemaRequest::Get { version: None });
        assert_eq!(fixture.settle(), ["2: 0"]);
    }
}

#[test]
fn an_incompatible_schema_is_rejected_and_not_stored() {
    let mut fixture = Fixture::default();
    fixture.put(1, schema_data(4, INT));
    fixture.put(2, schema_data(1, ""));
    fixture.put(3, schema_data(4, r#""long""#));
    let responses = fixture.settle();
    assert_eq!(responses[0], "1: 0");
    assert_eq!(
        responses[1],
        "2: Incompatible schema: exists schema type AVRO, new schema type STRING"
    );
    assert_eq!(
        responses[2],
        "3: Incompatible schema: version 0 of public/default/t cannot read data written with it \
         (strategy FULL): long cannot be read as int"
    );
    assert_eq!(fixture.ledgers.len(), 1);
}

#[test]
fn without_registration_an_equal_schema_must_exist() {
    let mut fixture = Fixture::default();
    let request = SchemaRequest::Check {
        schema: schema_data(4, INT),
        purpose: SchemaPurpose::Find,
        strategy: None,
    };
    fixture.send(1, "t", request.clone());
    assert_eq!(
        fixture.settle(),
        ["1: Schema not found and schema auto updating is disabled."]
    );
    fixture.put(2, schema_data(4, INT));
    fixture.send(3, "t", request);
    assert_eq!(fixture.settle(), ["2: 0", "3: 0"]);
}

#[test]
fn invalid_schemas_are_rejected_without_storage_calls() {
    let mut fixture = Fixture::default();
    for (kind, data) in [(4, "{"), (1, "x"), (21, ""), (23, ""), (8, "x"), (-3, "")] {
        fixture.put(1, schema_data(kind, data));
    }
    assert!(fixture.calls.is_empty());
    let responses = fixture.settle();
    assert_eq!(responses.len(), 6);
    assert!(responses[0].starts_with("1: Invalid schema definition data for AVRO schema"));
    assert!(responses[3].starts_with("1: Unknown schema type"));
}

#[test]
fn a_definition_must_match_its_type() {
    let mut fixture = Fixture::default();
    let json_schema = r#"{"type": "object", "properties": {"a": {"type": "integer"}}}"#;
    let misspelt = r#"{"type": "recrd"}"#;
    for (kind, data) in [
        (4, misspelt),
        (3, misspelt),
        (2, misspelt),
        (4, json_schema),
        (4, r#"["null", "int"]"#),
        (2, json_schema),
    ] {
        fixture.put(1, schema_data(kind, data));
    }
    let responses = fixture.settle();
    let invalid =
        |responses: &String| responses.starts_with("1: Invalid schema definition data for ");
    assert!(responses[..5].iter().all(invalid), "{responses:?}");
    assert_eq!(responses[5..], ["1: 0"]);
}

#[test]
fn storage_failures_are_retried_then_reported() {
    for failures in 1..12 {
        let mut fixture = Fixture {
            failures,
            ..Fixture::default()
        };
        fixture.put(1, schema_data(4, INT));
        let responses = fixture.settle();
        assert_eq!(responses.len(), 1);
        let given_up = responses[0].contains("broken");
        assert!(given_up || responses == ["1: 0"], "{responses:?}");
        assert_eq!(given_up, failures >= 3, "{failures}");
        fixture.failures = 0;
        fixture.put(2, schema_data(4, INT));
        assert_eq!(fixture.settle(), ["2: 0"]);
    }
}

#[test]
fn the_next_change_deletes_the_ledger_that_failed_calls_have_left() {
    // The seal fails with the deletion after it, or the write of the locator does.
    for successes in [3, 4] {
        let mut fixture = Fixture::default();
        fixture.put(1, schema_data(4, INT));
        (0..successes).for_each(|_| assert!(fixture.step()));
        fixture.failures = u32::MAX;
        fixture.settle();
        assert_eq!(Vec::from_iter(fixture.ledgers.keys()), [&1]);

        fixture.failures = 0;
        fixture.put(2, schema_data(4, INT));
        assert_eq!(fixture.settle(), ["2: 0"]);
        assert!(!fixture.ledgers.contains_key(&1), "{successes}");
        assert_eq!(fixture.ledgers.len(), 1);
    }
}

#[test]
fn a_timed_out_write_is_read_back() {
    let mut fixture = Fixture {
        put_times_out: true,
        ..Fixture::default()
    };
    fixture.put(1, schema_data(4, INT));
    assert_eq!(fixture.settle(), ["1: 0"]);
    assert_eq!(
        fixture.ledgers.len(),
        1,
        "a ledger in the locator is not deleted"
    );
}

#[test]
fn a_paused_writer_does_not_overwrite_a_locator_that_was_purged_and_created_again() {
    let mut paused = Fixture {
        registry: Registry::default().with_shared_stores(true),
        ..Fixture::default()
    };
    paused.put(1, schema_data(4, INT));
    paused.settle();
    paused.send(2, "t", SchemaRequest::Delete { force: false });
    while !matches!(
        paused.calls.front(),
        Some(Effect::Ledger(LedgerRequest::Create { .. }))
    ) {
        assert!(paused.step());
    }

    // The new topic's locator has the same node version as the old one.
    let mut successor = Fixture {
        next_ledger: 100,
        ..Fixture::default()
    };
    successor.put(1, schema_data(4, r#""long""#));
    successor.settle();
    let new_ledger = *successor.ledgers.keys().next().unwrap();
    (paused.nodes, paused.ledgers) = (successor.nodes, successor.ledgers);

    paused.settle();
    let (stored, _) = paused.nodes.values().next().unwrap();
    assert_eq!(
        Locator::decode(stored).unwrap().locations[0].ledger,
        new_ledger
    );
}

#[test]
fn a_failed_write_may_take_effect_after_it_is_read_back() {
    for takes_effect in [false, true] {
        let mut fixture = Fixture::default();
        fixture.put(1, schema_data(4, INT));
        let locator = loop {
            if let Some(Effect::Metadata(MetadataRequest::Put { value, .. })) =
                fixture.calls.front()
            {
                break value.clone();
            }
            assert!(fixture.step());
        };
        fixture.failures = 1;
        fixture.step();
        fixture.concurrent_write = takes_effect.then_some(locator);
        assert_eq!(fixture.settle(), ["1: 0"]);
        let ledgers: Vec<i64> = fixture.ledgers.keys().copied().collect();
        assert_eq!(ledgers, [if takes_effect { 1 } else { 2 }]);
    }
}

#[test]
fn a_version_conflict_reevaluates_the_request() {
    let mut other = Fixture::default();
    other.put(1, schema_data(1, ""));
    other.settle();
    let (locator, _) = other.nodes["/schemas/public/default/t"].clone();
    let mut fixture = Fixture {
        concurrent_write: Some(locator),
        next_ledger: 7,
        ledgers: other.ledgers,
        ..Fixture::default()
    };
    fixture.put(1, schema_data(4, INT));
    assert_eq!(
        fixture.settle(),
        ["1: Incompatible schema: exists schema type STRING, new schema type AVRO"]
    );
    assert_eq!(fixture.ledgers.len(), 1, "our ledger is deleted");
}

#[test]
fn malformed_locator_errors_name_the_path() {
    let mut fixture = Fixture::default();
    for value in [&b"\xff\xff"[..], b"", b"\x12\x02\x08\x01"] {
        let path = "/schemas/public/default/t".to_owned();
        fixture
            .nodes
            .insert(path, (Bytes::copy_from_slice(value), 0));
        fixture.put(1, schema_data(4, INT));
        let responses = fixture.settle();
        assert!(
            responses[0].contains("Some(MetadataError) /schemas/public/default/t:"),
            "{responses:?}"
        );
    }
}

#[test]
fn a_tombstone_hides_earlier_versions() {
    let mut fixture = Fixture::default();
    fixture.put(1, schema_data(4, INT));
    fixture.send(2, "t", SchemaRequest::All);
    fixture.send(3, "t", SchemaRequest::Delete { force: false });
    fixture.send(4, "t", SchemaRequest::All);
    fixture.send(5, "t", SchemaRequest::Get { version: Some(0) });
    fixture.send(6, "t", SchemaRequest::Delete { force: false });
    fixture.put(7, schema_data(4, INT));
    fixture.send(8, "t", SchemaRequest::All);
    assert_eq!(
        fixture.settle(),
        [
            "1: 0", "2: [0]", "3: 1", "4: []", "5: none", "6: 2", "7: 3", "8: [3]"
        ]
    );
}

#[test]
fn a_forced_deletion_removes_the_versions_and_keeps_their_numbers() {
    let mut fixture = Fixture::default();
    fixture.put(1, schema_data(4, INT));
    fixture.send(2, "t", SchemaRequest::Delete { force: false });
    assert_eq!(fixture.settle(), ["1: 0", "2: 1"]);
    assert_eq!(fixture.ledgers.len(), 2);
    fixture.send(3, "t", SchemaRequest::Delete { force: true });
    fixture.send(4, "t", SchemaRequest::Get { version: None });
    assert_eq!(fixture.settle(), ["3: none", "4: none"]);
    assert_eq!(fixture.ledgers.len(), 1, "only the tombstone is left");
    fixture.send(5, "t", SchemaRequest::Delete { force: true });
    fixture.put(6, schema_data(4, INT));
    assert_eq!(fixture.settle(), ["5: none", "6: 4"]);
}

#[test]
fn unreadable_schemas_can_be_deleted_by_force() {
    let mut fixture = Fixture::default();
    fixture.put(1, schema_data(4, INT));
    fixture.settle();
    for (body, _) in fixture.ledgers.values_mut() {
        *body = Bytes::from_static(b"\xff\xff");
    }
    fixture.send(2, "t", SchemaRequest::Get { version: None });
    // The deletion arrives during the read and is served first.
    fixture.step();
    fixture.send(3, "t", SchemaRequest::Delete { force: true });
    assert_eq!(fixture.settle(), ["3: none", "2: none"]);
    assert_eq!(fixture.ledgers.len(), 1, "only the tombstone is left");
    fixture.put(4, schema_data(4, INT));
    assert_eq!(fixture.settle(), ["4: 2"]);
}

#[test]
fn a_restore_finds_the_numbers_after_a_forced_deletion_in_the_newest_ledger() {
    let newest = |fixture: &mut Fixture| {
        fixture.settle();
        let (ledger, (body, _)) = fixture.ledgers.last_key_value().unwrap();
        Locator::up_to(*ledger, body).unwrap()
    };
    let mut fixture = Fixture::default();
    fixture.put(1, schema_data(4, INT));
    let backup = newest(&mut fixture);
    fixture.send(2, "t", SchemaRequest::Delete { force: true });
    assert_eq!(newest(&mut fixture).next_version(), 2);
    fixture.put(3, schema_data(1, ""));
    let later = newest(&mut fixture);

    let restored = backup.continued_by(&later).unwrap();
    let versions = restored.locations.iter().map(|location| location.version);
    assert_eq!(Vec::from_iter(versions), [0, 1, 2]);
    assert_eq!(restored.continued_by(&later), Some(restored));
    assert_eq!(later.continued_by(&backup), None);

    // The topic is deleted and created again, while bookies still have its old ledgers.
    fixture.nodes.clear();
    fixture.put(4, schema_data(4, INT));
    assert_eq!(newest(&mut fixture).continued_by(&later), None);
}

#[test]
fn a_forced_deletion_of_unknown_outcome_leaves_no_ledger() {
    let mut fixture = Fixture::default();
    fixture.put(1, schema_data(4, INT));
    fixture.settle();
    fixture.send(2, "t", SchemaRequest::Delete { force: true });
    while fixture.ledgers.len() < 2 {
        assert!(fixture.step());
    }
    fixture.put_times_out = true;
    assert_eq!(fixture.settle(), ["2: none"]);
    assert_eq!(fixture.ledgers.len(), 1, "only the tombstone is left");
}

#[test]
fn a_removal_that_is_interrupted_at_any_step_is_completed_by_the_next() {
    let purge = SchemaRequest::Purge {
        lease: "/lease".to_owned(),
        absent: Vec::new(),
    };
    for removal in [SchemaRequest::Delete { force: true }, purge] {
        for steps in 0.. {
            let mut fixture = Fixture::default();
            fixture.nodes.insert("/lease".to_owned(), (Bytes::new(), 0));
            fixture.put(1, schema_data(4, INT));
            fixture.send(2, "t", SchemaRequest::Delete { force: false });
            fixture.settle();
            let old_ledgers = Vec::from_iter(fixture.ledgers.keys().copied());
            fixture.send(3, "t", removal.clone());
            let is_interrupted = (0..steps).all(|_| fixture.step());

            fixture.registry = Registry::default();
            fixture.calls.clear();
            fixture.send(4, "t", removal.clone());
            fixture.settle();
            let is_left = |ledger| fixture.ledgers.contains_key(ledger);
            assert!(
                !old_ledgers.iter().any(is_left),
                "{removal:?} after {steps}"
            );
            assert!(!fixture.nodes.keys().any(|path| path.starts_with("/hulse")));
            if !is_interrupted {
                break;
            }
        }
    }
}

/// The expected digest is the FIPS 180 test vector for "abc".
#[test]
fn a_version_is_stored_with_the_sha256_of_its_definition() {
    let location = crate::formats::VersionLocation::new(0, 1, &schema_data(1, "abc"));
    assert_eq!(
        format!("{:x}", location.hash),
        "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"
    );
}

/// Go's `BytesSchema`. It is stored with the same type as a tombstone.
#[test]
fn type_none_is_registered_and_served() {
    let mut fixture = Fixture::default();
    fixture.put(1, schema_data(0, ""));
    assert_eq!(fixture.settle(), ["1: 0"]);
    fixture.send(2, "t", SchemaRequest::Get { version: None });
    fixture.put(3, schema_data(0, "x"));
    fixture.put(4, schema_data(1, ""));
    let other_type = "4: Incompatible schema: exists schema type NONE, new schema type STRING";
    assert_eq!(fixture.settle(), ["2: 0", "3: 0", other_type]);
}

#[test]
fn a_full_locator_takes_no_further_version() {
    let mut fixture = Fixture::default();
    fixture.put(1, schema_data(4, INT));
    fixture.send(2, "t", SchemaRequest::Delete { force: false });
    fixture.settle();
    let (value, _) = fixture.nodes.values_mut().next().unwrap();
    let mut locator = Locator::decode(value).unwrap();
    let tombstone = locator.locations[1].clone();
    locator.locations.resize(VERSIONS_MAX, tombstone);
    *value = locator.encode();

    fixture.put(3, schema_data(4, INT));
    fixture.send(4, "t", SchemaRequest::Delete { force: false });
    let responses = fixture.settle();
    assert_eq!(responses.len(), 2);
    for response in responses {
        assert!(response.contains("has 10000 schema versions"), "{response}");
    }
    assert_eq!(fixture.ledgers.len(), 2);

    fixture.send(5, "t", SchemaRequest::Delete { force: true });
    fixture.put(6, schema_data(4, INT));
    assert_eq!(fixture.settle(), ["5: none", "6: 3"]);
}
