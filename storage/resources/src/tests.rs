use crate::pattern::TopicPattern;
use crate::{Handler, Outcome, ResourceError, ResourceErrorKind, ResourceOp, Response, Step, View};
use crate::{
    bundles, leases, namespaces, partitioned, permissions, policies, tenants, topic_state, topics,
};
use bytes::Bytes;
use hulse_metadata_store::memory::MemoryStore;
use hulse_metadata_store::{Expect, KeyKind, MetadataReply, MetadataRequest};
use hulse_model::{NamespaceName, TopicName};
use hulse_sim_io::SimRng;
use serde::Serialize;
use serde_json::{Map, Value, json};

/// An operation whose response is JSON, so that tests can compare it with Pulsar's.
pub(crate) type Request = ResourceOp<'static, Value>;

pub(crate) fn read<T: Serialize>(handler: impl Handler<T> + 'static) -> Request {
    ResourceOp::read(move |view| Ok(json!(handler(view)?)))
}

pub(crate) fn change<T: Response + Serialize>(
    handler: impl Handler<Outcome<T>> + 'static,
) -> Request {
    ResourceOp::change(move |view| {
        let outcome = handler(view)?;
        let response = json!(outcome.response);
        Ok(outcome.with_response(response))
    })
}

/// Runs resource requests against an in-memory store.
pub(crate) struct Fixture {
    store: MemoryStore,
    rng: SimRng,
    /// The number of successful puts.
    written: usize,
}

impl Fixture {
    pub fn new() -> Fixture {
        let mut fixture = Fixture {
            store: MemoryStore::reliable(),
            rng: SimRng::new(1),
            written: 0,
        };
        fixture.put("/admin/clusters/standalone", "{}");
        fixture.put(
            "/admin/policies/public",
            r#"{"allowedClusters":["standalone"]}"#,
        );
        fixture.put("/admin/policies/public/default", "{}");
        fixture
    }

    fn step(&mut self, requests: Vec<MetadataRequest>) -> Vec<MetadataReply> {
        self.store.submit(requests);
        let replies = self.store.step(&mut self.rng);
        let is_written =
            |reply: &&MetadataReply| matches!(reply, MetadataReply::Put { result: Ok(_), .. });
        self.written += replies.iter().filter(is_written).count();
        replies
    }

    pub fn put(&mut self, path: &str, value: &'static str) {
        self.step(vec![MetadataRequest::Put {
            op_id: 0,
            path: path.to_owned(),
            value: Bytes::from_static(value.as_bytes()),
            expect: Expect::Anything,
            kind: KeyKind::Persistent,
        }]);
    }

    pub fn has(&mut self, path: &str) -> bool {
        let path = path.to_owned();
        let replies = self.step(vec![MetadataRequest::Get { op_id: 0, path }]);
        matches!(
            replies[..],
            [MetadataReply::Got {
                result: Ok(Some(_)),
                ..
            }]
        )
    }

    pub fn run(&mut self, mut op: Request) -> Result<Value, ResourceError> {
        let mut step = op.advance(Vec::new());
        loop {
            match step {
                Step::Send(requests) => step = op.advance(self.step(requests)),
                Step::Done(result) => return result,
            }
        }
    }

    /// Like `run`, but calls `concurrent` between the request's reads and its writes.
    fn run_with_race(
        &mut self,
        mut op: Request,
        concurrent: impl FnOnce(&mut Fixture),
    ) -> Result<Value, ResourceError> {
        let mut concurrent = Some(concurrent);
        let mut step = op.advance(Vec::new());
        loop {
            match step {
                Step::Send(requests) => {
                    if requests.iter().any(MetadataRequest::is_change)
                        && let Some(concurrent) = concurrent.take()
                    {
                        concurrent(self);
                    }
                    step = op.advance(self.step(requests));
                }
                Step::Done(result) => return result,
            }
        }
    }

    pub fn rejected(&mut self, request: Request) -> (ResourceErrorKind, String) {
        let error = self.run(request).expect_err("the request fails");
        (error.kind, error.message)
    }
}

fn namespace(text: &str) -> NamespaceName {
    NamespaceName::parse(text).unwrap()
}

fn topic(text: &str) -> TopicName {
    TopicName::parse(text).unwrap()
}

fn topics_of(text: &'static str) -> Request {
    read(move |view| topics::list(view, &namespace(text), false, true))
}

fn partitioned(text: &'static str, partitions: u32) -> Request {
    change(move |view| {
        topics::create_partitioned(view, &topic(text), partitions, 0, &Value::Null, false)
    })
}

fn prepare(text: &'static str, partitions: u32) -> Request {
    change(move |view| topics::prepare_partitions(view, &topic(text), partitions, 10))
}

#[test]
fn tenants_and_namespaces_are_created_and_deleted() {
    let mut fixture = Fixture::new();
    let put = |tenant: &'static str, info: Value, must_be_new| {
        change(move |view| tenants::put(view, tenant, &info, must_be_new))
    };
    let info = json!({"allowedClusters": ["standalone"]});
    let conflict = |text: &str| (ResourceErrorKind::Conflict, text.to_owned());
    let condition = |text: &str| (ResourceErrorKind::Precondition, text.to_owned());
    let missing = |text: &str| (ResourceErrorKind::NotFound, text.to_owned());
    fixture.run(put("t1", info.clone(), true)).unwrap();
    assert_eq!(
        fixture.rejected(put("t1", info.clone(), true)),
        conflict("Tenant already exist")
    );
    assert_eq!(
        fixture.rejected(put("t2", json!({}), true)),
        condition("Clusters cannot be null")
    );
    assert_eq!(
        fixture.rejected(put("t2", json!({"allowedClusters": []}), true)),
        condition("Clusters cannot be empty or blank")
    );
    assert_eq!(
        fixture.rejected(put("t2", json!({"allowedClusters": ["nope"]}), true)),
        condition("Clusters do not exist")
    );
    assert_eq!(
        fixture.rejected(put("t x", info.clone(), true)),
        condition("Tenant name is not valid")
    );
    assert_eq!(
        fixture.rejected(put("t2", info, false)),
        missing("Tenant t2 not found")
    );
    assert_eq!(
        fixture.run(read(tenants::list)).unwrap(),
        json!(["public", "t1"])
    );

    let create = |name: &'static str, policies: Option<Value>| {
        change(move |view| {
            namespaces::create(view, &namespace(name), policies.as_ref(), "standalone", 4)
        })
    };
    assert_eq!(
        fixture.rejected(create("none/n", None)),
        missing("Tenant does not exist")
    );
    fixture.run(create("t1/n", None)).unwrap();
    assert_eq!(
        fixture.rejected(create("t1/n", None)),
        conflict("Namespace already exists")
    );
    let retention = json!({"retentionTimeInMinutes": 10, "retentionSizeInMB": 5});
    let given = json!({"retention_policies": retention});
    fixture.run(create("t1/n2", Some(given))).unwrap();
    let list = read(move |view| namespaces::list(view, "t1"));
    assert_eq!(fixture.run(list).unwrap(), json!(["t1/n", "t1/n2"]));
    let policies = read(move |view| policies::get_all(view, &namespace("t1/n2")));
    let policies = fixture.run(policies).unwrap();
    assert_eq!(policies["retention_policies"], retention);
    assert_eq!(policies["replication_clusters"], json!(["standalone"]));
    // As Pulsar splits it.
    assert_eq!(
        policies["bundles"],
        json!({"boundaries": ["0x00000000", "0x40000000", "0x80000000", "0xc0000000", "0xffffffff"], "numBundles": 4})
    );
    assert_eq!(policies["is_allow_auto_update_schema"], json!(true));

    let delete_tenant = || change(move |view| tenants::delete(view, "t1"));
    let delete =
        |name: &'static str| change(move |view| namespaces::delete(view, &namespace(name)));
    assert_eq!(
        fixture.rejected(delete_tenant()),
        conflict("The tenant still has active namespaces")
    );
    fixture
        .run(change(move |view| topics::create(view, &topic("t1/n/x"))))
        .unwrap();
    assert_eq!(
        fixture.rejected(delete("t1/n")),
        conflict("Cannot delete non empty namespace")
    );
    fixture.run(delete("t1/n2")).unwrap();
    assert_eq!(
        fixture.rejected(delete("t1/n2")),
        missing("Namespace t1/n2 does not exist.")
    );
}

#[test]
fn one_policy_is_set_shown_and_removed() {
    let mut fixture = Fixture::new();
    let get = || {
        read(move |view| {
            policies::get(view, &namespace("public/default"), "message_ttl_in_seconds")
        })
    };
    let set = |value| {
        change(move |view| {
            policies::set(
                view,
                &namespace("public/default"),
                "message_ttl_in_seconds",
                &value,
            )
        })
    };
    assert_eq!(fixture.run(get()).unwrap(), Value::Null);
    fixture.run(set(json!(60))).unwrap();
    assert_eq!(fixture.run(get()).unwrap(), json!(60));
    fixture.run(set(Value::Null)).unwrap();
    assert_eq!(fixture.run(get()).unwrap(), Value::Null);
    let long = Value::from("x".repeat(1 << 20));
    assert_eq!(
        fixture.rejected(set(long)).0,
        ResourceErrorKind::Precondition
    );
}

#[test]
fn a_size_quota_must_stay_below_retention() {
    let mut fixture = Fixture::new();
    let name = || namespace("public/default");
    let retention = |megabytes: i64| {
        change(move |view| {
            policies::set(
                view,
                &name(),
                "retention_policies",
                &json!({"retentionTimeInMinutes": -1, "retentionSizeInMB": megabytes}),
            )
        })
    };
    let quota = |kind: &'static str, value: Value| {
        change(move |view| {
            policies::set_entries(
                view,
                &name(),
                &["backlog_quota_map"],
                &Map::from_iter([(kind.to_owned(), value.clone())]),
            )
        })
    };
    let megabytes = |count: i64| json!({"limitSize": count << 20, "limitTime": -1});
    fixture
        .run(quota("destination_storage", megabytes(5)))
        .unwrap();
    assert_eq!(
        fixture.rejected(retention(5)).0,
        ResourceErrorKind::Precondition
    );
    fixture.run(retention(6)).unwrap();
    let beyond = quota("destination_storage", megabytes(6));
    assert_eq!(fixture.rejected(beyond).0, ResourceErrorKind::Precondition);
    // The age quota is not checked, and removing a quota is always allowed.
    fixture.run(quota("message_age", megabytes(6))).unwrap();
    fixture
        .run(quota("destination_storage", Value::Null))
        .unwrap();
    fixture.run(retention(1)).unwrap();
}

#[test]
fn a_namespace_is_only_in_clusters_that_its_tenant_may_use() {
    let mut fixture = Fixture::new();
    let create = |name: &'static str, clusters: Value| {
        change(move |view| {
            namespaces::create(
                view,
                &namespace(name),
                Some(&json!({ "replication_clusters": clusters })),
                "standalone",
                4,
            )
        })
    };
    let typo = create("public/n", json!(["standalone", "typo"]));
    let text = "Cluster [typo] is not in the list of allowed clusters list for tenant [public]";
    assert_eq!(
        fixture.rejected(typo),
        (ResourceErrorKind::Forbidden, text.to_owned())
    );
    fixture.run(create("public/n", json!([]))).unwrap();
    let one = create("public/m", json!(["standalone"]));
    fixture.run(one).unwrap();
}

#[test]
fn namespace_creation_enforces_size_limits() {
    let mut fixture = Fixture::new();
    let create = |policies: Value| {
        change(move |view| {
            namespaces::create(
                view,
                &namespace("public/n"),
                Some(&policies),
                "standalone",
                4,
            )
        })
    };
    let bundles = |count: u32| json!({"bundles": {"numBundles": count}});
    assert_eq!(
        fixture.rejected(create(bundles(10_001))).0,
        ResourceErrorKind::Precondition
    );
    let long = json!({"properties": {"a": "x".repeat(1 << 20)}});
    assert_eq!(
        fixture.rejected(create(long)).0,
        ResourceErrorKind::Precondition
    );
    fixture.run(create(bundles(10_000))).unwrap();
    let set = change(move |view| {
        policies::set(
            view,
            &namespace("public/n"),
            "message_ttl_in_seconds",
            &json!(60),
        )
    });
    fixture.run(set).unwrap();
}

#[test]
fn partitions_are_created_with_their_topic() {
    let mut fixture = Fixture::new();
    fixture.run(partitioned("p", 3)).unwrap();
    let names = |count: u32| -> Vec<String> {
        let names =
            (0..count).map(|index| format!("persistent://public/default/p-partition-{index}"));
        names.collect()
    };
    assert_eq!(
        fixture.run(topics_of("public/default")).unwrap(),
        json!(names(3))
    );
    let list = read(move |view| topics::list_partitioned(view, &namespace("public/default"), true));
    assert_eq!(
        fixture.run(list).unwrap(),
        json!(["persistent://public/default/p"])
    );
    let exists = (
        ResourceErrorKind::Conflict,
        "This topic already exists".to_owned(),
    );
    assert_eq!(fixture.rejected(partitioned("p", 3)), exists);
    assert_eq!(
        fixture.rejected(change(move |view| topics::create(view, &topic("p")))),
        exists
    );
    assert_eq!(
        fixture.rejected(partitioned("q", 0)).0,
        ResourceErrorKind::NotAcceptable
    );
    assert_eq!(
        fixture.rejected(partitioned("q-partition-1", 2)).0,
        ResourceErrorKind::Precondition
    );
    assert_eq!(
        fixture.rejected(partitioned("public/none/q", 2)),
        (
            ResourceErrorKind::NotFound,
            "Namespace not found".to_owned()
        )
    );
    assert_eq!(
        fixture.rejected(prepare("p", 2)),
        (
            ResourceErrorKind::Unprocessable,
            "Desired partitions 2 can't be less than the current partitions 3.".to_owned()
        )
    );
    assert_eq!(
        fixture.rejected(prepare("p", 11)).0,
        ResourceErrorKind::Unprocessable
    );
    assert_eq!(
        fixture.rejected(prepare("none", 5)),
        (
            ResourceErrorKind::Conflict,
            "Topic persistent://public/default/none is not the partitioned topic.".to_owned()
        )
    );
    fixture.run(prepare("p", 5)).unwrap();
    assert_eq!(
        fixture.run(topics_of("public/default")).unwrap(),
        json!(names(5))
    );
}

#[test]
fn prepared_partitions_are_tracked_until_committed() {
    let mut fixture = Fixture::new();
    fixture.run(partitioned("p", 2)).unwrap();
    fixture.run(prepare("p", 4)).unwrap();
    let count = || change(move |view| topics::auto_create_partitioned(view, &topic("p"), 1, 0));
    assert_eq!(fixture.run(count()).unwrap(), json!(2));
    assert_eq!(
        fixture.rejected(prepare("p", 3)).0,
        ResourceErrorKind::Unprocessable
    );
    let intent = fixture.run(read(move |view| topic_state::get(view, &topic("p"))));
    let expected = json!({"partitions": 4});
    assert_eq!(intent.unwrap(), expected);
    // Deleting the topic includes the prepared partitions.
    let all = read(move |view| topics::all_partitions(view, &topic("p")));
    assert_eq!(fixture.run(all).unwrap(), json!(4));
    let update = change(move |view| topics::update_partitions(view, &topic("p"), 4));
    fixture.run(update).unwrap();
    assert_eq!(fixture.run(count()).unwrap(), json!(4));
}

#[test]
fn a_damaged_partition_record_does_not_hide_other_interrupted_topics() {
    let mut fixture = Fixture::new();
    for name in ["a", "b"] {
        fixture.run(partitioned(name, 2)).unwrap();
        fixture.run(prepare(name, 4)).unwrap();
    }
    fixture.put("/admin/partitioned-topics/public/default/persistent/a", "{");
    let expected = ["a", "b"].map(|name| topic(name).to_string());
    assert_eq!(
        fixture.run(read(topic_state::list_interrupted)).unwrap(),
        json!(expected)
    );
}

#[test]
fn a_topic_that_is_being_deleted_does_not_grow() {
    let mut fixture = Fixture::new();
    fixture.run(partitioned("p", 2)).unwrap();
    let mark =
        |deleted| change(move |view| topics::mark_partitioned_deleted(view, &topic("p"), deleted));
    fixture.run(mark(true)).unwrap();
    assert_eq!(
        fixture.rejected(prepare("p", 3)).0,
        ResourceErrorKind::Conflict
    );
    fixture.run(mark(false)).unwrap();
    fixture.run(prepare("p", 3)).unwrap();
}

#[test]
fn adding_partitions_recreates_deleted_ones() {
    let mut fixture = Fixture::new();
    fixture.run(partitioned("p", 2)).unwrap();
    fixture.step(vec![MetadataRequest::Delete {
        op_id: 0,
        path: "/managed-ledgers/public/default/persistent/p-partition-0".to_owned(),
        expect: Expect::Anything,
    }]);
    fixture.run(prepare("p", 3)).unwrap();
    let topics = fixture.run(topics_of("public/default")).unwrap();
    let all = (0..3).map(|index| format!("persistent://public/default/p-partition-{index}"));
    assert_eq!(topics, json!(all.collect::<Vec<_>>()));
}

#[test]
fn all_concurrent_writers_eventually_succeed() {
    const WRITERS: usize = 100;
    let mut fixture = Fixture::new();
    let op = |number: usize| {
        change(move |view| {
            permissions::set(
                view,
                &namespace("public/default"),
                None,
                &format!("role-{number}"),
                &json!(["produce"]),
            )
        })
    };
    let mut writers: Vec<Request> = (0..WRITERS).map(op).collect();
    let mut replies: Vec<Vec<MetadataReply>> = vec![Vec::new(); WRITERS];
    // All of them read, then all of them write.
    while !writers.is_empty() {
        let steps = writers.into_iter().zip(replies);
        let steps = steps.map(|(mut op, replies)| (op.advance(replies), op));
        let steps: Vec<(Step<Value>, Request)> = steps.collect();
        (writers, replies) = (Vec::new(), Vec::new());
        for (step, op) in steps {
            match step {
                Step::Send(requests) => {
                    replies.push(fixture.step(requests));
                    writers.push(op);
                }
                Step::Done(result) => assert_eq!(result, Ok(Value::Null)),
            }
        }
    }
    let permissions = read(move |view| permissions::list(view, &namespace("public/default"), None));
    let permissions = fixture.run(permissions).unwrap();
    assert_eq!(permissions.as_object().map(Map::len), Some(WRITERS));
}

#[test]
fn partitioned_and_non_partitioned_creation_conflict() {
    let plain = || change(move |view| topics::create(view, &topic("t")));
    let mut fixture = Fixture::new();
    let created = fixture.run_with_race(partitioned("t", 2), |fixture| {
        fixture.run(plain()).unwrap();
    });
    assert_eq!(created.unwrap_err().kind, ResourceErrorKind::Conflict);
    let only = json!(["persistent://public/default/t"]);
    assert_eq!(fixture.run(topics_of("public/default")).unwrap(), only);

    let mut fixture = Fixture::new();
    let created = fixture.run_with_race(plain(), |fixture| {
        fixture.run(partitioned("t", 1)).unwrap();
    });
    assert_eq!(created.unwrap_err().kind, ResourceErrorKind::Conflict);
    let only = json!(["persistent://public/default/t-partition-0"]);
    assert_eq!(fixture.run(topics_of("public/default")).unwrap(), only);
}

#[test]
fn a_creation_takes_over_only_the_unused_partitions_that_a_failed_one_has_left() {
    for (ledger_list, count, is_created) in [("", 2, true), ("", 1, false), ("used", 2, false)] {
        let mut fixture = Fixture::new();
        fixture.put(
            "/managed-ledgers/public/default/persistent/t-partition-1",
            ledger_list,
        );
        assert_eq!(fixture.run(partitioned("t", count)).is_ok(), is_created);
    }
}

#[test]
fn no_topic_is_created_during_a_forced_deletion() {
    let mut fixture = Fixture::new();
    let mark = change(move |view| {
        policies::set(view, &namespace("public/default"), "deleted", &true.into())
    });
    fixture.run(mark).unwrap();
    let plain = change(move |view| topics::create(view, &topic("t")));
    for create in [plain, partitioned("t", 2)] {
        let refusal = fixture.run(create).unwrap_err();
        assert_eq!(refusal.to_string(), "Namespace public/default is deleted");
    }
}

#[test]
fn no_topic_outlives_its_namespace() {
    let end = || change(move |view| namespaces::delete(view, &namespace("public/default")));
    let creations: [fn() -> Request; 3] = [
        || change(move |view| topics::create(view, &topic("t"))),
        || partitioned("t", 2),
        || partitioned("non-persistent://public/default/t", 2),
    ];
    for create in creations {
        let mut fixture = Fixture::new();
        let created = fixture.run_with_race(create(), |fixture| {
            fixture.run(end()).unwrap();
            fixture.written = 0;
        });
        assert_eq!(created.unwrap_err().kind, ResourceErrorKind::NotFound);
        // Nothing is written even temporarily, because a crash would leave it behind.
        assert_eq!(fixture.written, 0);

        let mut fixture = Fixture::new();
        let ended = fixture.run_with_race(end(), |fixture| {
            fixture.run(create()).unwrap();
        });
        assert_eq!(ended.unwrap_err().kind, ResourceErrorKind::Conflict);
        fixture.run(topics_of("public/default")).unwrap();
    }
}

#[test]
fn a_partition_must_be_within_the_partition_count() {
    let mut fixture = Fixture::new();
    fixture.run(partitioned("p", 2)).unwrap();
    let create = |name: &'static str| change(move |view| topics::create(view, &topic(name)));
    assert_eq!(
        fixture.rejected(create("p-partition-2")).0,
        ResourceErrorKind::Precondition
    );
    assert_eq!(
        fixture.rejected(create("q-partition-0")).0,
        ResourceErrorKind::Precondition
    );
    assert_eq!(
        fixture.rejected(create("p-partition-1")).0,
        ResourceErrorKind::Conflict
    );
    fixture.run(create("q")).unwrap();
}

#[test]
fn system_topics_are_not_listed() {
    let mut fixture = Fixture::new();
    for name in ["a", "__change_events", "a-sub__transaction_pending_ack"] {
        fixture
            .run(change(move |view| topics::create(view, &topic(name))))
            .unwrap();
    }
    assert_eq!(
        fixture.run(topics_of("public/default")).unwrap(),
        json!(["persistent://public/default/a"])
    );
}

#[test]
fn a_conflict_reevaluates_the_request() {
    let mut fixture = Fixture::new();
    let mut op =
        change(move |view| policies::set(view, &namespace("public/default"), "a", &json!(1)));
    let Step::Send(reads) = op.advance(Vec::new()) else {
        panic!("it reads first")
    };
    let replies = fixture.step(reads);
    let Step::Send(writes) = op.advance(replies) else {
        panic!("then it writes")
    };
    fixture.put("/admin/policies/public/default", r#"{"b":2}"#);
    let replies = fixture.step(writes);
    let Step::Send(reads) = op.advance(replies) else {
        panic!("it reads again after the conflict")
    };
    let replies = fixture.step(reads);
    let Step::Send(writes) = op.advance(replies) else {
        panic!("and writes again")
    };
    let replies = fixture.step(writes);
    assert_eq!(op.advance(replies), Step::Done(Ok(Value::Null)));
    let field = |field| read(move |view| policies::get(view, &namespace("public/default"), field));
    assert_eq!(fixture.run(field("a")).unwrap(), json!(1));
    assert_eq!(fixture.run(field("b")).unwrap(), json!(2));
}

#[test]
fn damaged_value_errors_name_the_path() {
    let mut fixture = Fixture::new();
    fixture.put("/admin/policies/public/default", "not json");
    let (kind, text) = fixture.rejected(read(move |view| {
        policies::get_all(view, &namespace("public/default"))
    }));
    assert_eq!(kind, ResourceErrorKind::Storage);
    assert!(text.contains("/admin/policies/public/default"), "{text}");
    fixture.put(
        "/admin/partitioned-topics/public/default/persistent/p",
        r#"{"partitions":-1}"#,
    );
    fixture.put("/admin/policies/public/default", "{}");
    assert_eq!(
        fixture.rejected(prepare("p", 5)).0,
        ResourceErrorKind::Storage
    );
}

#[test]
fn patterns_ignore_domain_and_partition() {
    let matches =
        |pattern: &str, name: &str| TopicPattern::parse(pattern).unwrap().matches(&topic(name));
    assert!(matches("public/default/a.*", "abc"));
    assert!(matches(
        "persistent://public/default/a.*",
        "abc-partition-7"
    ));
    assert!(!matches("public/default/a", "ab"), "the whole name");
    assert!(matches("public/default/(a|b)", "b-partition-0"));
    assert!(!matches("public/default/b|a", "public/other/a"));
    assert!(TopicPattern::parse("(").is_err());
    // Java's predefined classes are ASCII.
    let long = r"public/default/\w+-[\w.]+-\d{8}-\w{8}-\W\D";
    assert!(matches(long, "a_1-b.c-20261224-abcdefgh-.."));
    assert!(!matches(r"public/default/\w", "\u{e9}"));
    assert!(!matches(r"public/default/\d", "\u{663}"));
}

#[test]
fn map_policy_entries_change_independently() {
    let mut fixture = Fixture::new();
    let set = |key: &'static str, value: Value| {
        change(move |view| {
            policies::set_entries(
                view,
                &namespace("public/default"),
                &["topicDispatchRate", "clusterDispatchRate"],
                &Map::from_iter([(key.to_owned(), value.clone())]),
            )
        })
    };
    fixture.run(set("here", json!({"rate": 1}))).unwrap();
    fixture.run(set("there", json!({"rate": 2}))).unwrap();
    fixture.run(set("here", Value::Null)).unwrap();
    for field in ["topicDispatchRate", "clusterDispatchRate"] {
        let get = read(move |view| policies::get(view, &namespace("public/default"), field));
        assert_eq!(fixture.run(get).unwrap(), json!({"there": {"rate": 2}}));
    }
}

#[test]
fn topic_permissions_include_namespace_permissions() {
    let mut fixture = Fixture::new();
    let name = || Some("persistent://public/default/t");
    let set = |topic, role: &'static str, actions| {
        change(move |view| {
            permissions::set(view, &namespace("public/default"), topic, role, &actions)
        })
    };
    let get =
        |topic| read(move |view| permissions::list(view, &namespace("public/default"), topic));
    fixture.run(set(None, "r", json!(["produce"]))).unwrap();
    fixture
        .run(set(name(), "r", json!(["consume", "produce"])))
        .unwrap();
    fixture.run(set(name(), "s", json!(["sinks"]))).unwrap();
    assert_eq!(fixture.run(get(None)).unwrap(), json!({"r": ["produce"]}));
    let both = json!({"r": ["consume", "produce"], "s": ["sinks"]});
    assert_eq!(fixture.run(get(name())).unwrap(), both);
    fixture.run(set(name(), "r", Value::Null)).unwrap();
    let rest = json!({"r": ["produce"], "s": ["sinks"]});
    assert_eq!(fixture.run(get(name())).unwrap(), rest);
    let (kind, text) = fixture.rejected(set(None, "r", json!(["fly"])));
    assert!(
        kind == ResourceErrorKind::Precondition && text.contains("fly"),
        "{text}"
    );
}

/// An admin request races with auto-creation.
#[test]
fn concurrent_creation_leaves_no_extra_partitions() {
    let mut fixture = Fixture::new();
    let mut ops = [partitioned("t", 2), partitioned("t", 5)];
    let is_read = |step: &Step<Value>| {
        let Step::Send(requests) = step else {
            return false;
        };
        !requests.iter().any(MetadataRequest::is_change)
    };
    let mut decided = ops.each_mut().map(|op| {
        let mut step = op.advance(Vec::new());
        while is_read(&step) {
            let Step::Send(requests) = step else { break };
            step = op.advance(fixture.step(requests));
        }
        step
    });
    for (op, step) in ops.iter_mut().zip(&mut decided) {
        while let Step::Send(requests) = step {
            let replies = fixture.step(std::mem::take(requests));
            *step = op.advance(replies);
        }
    }
    let rejected = matches!(decided, [Step::Done(Ok(_)), Step::Done(Err(_))]);
    assert!(rejected, "{decided:?}");
    // Extra partitions would prevent deleting the namespace.
    let logs = fixture.step(vec![MetadataRequest::Children {
        op_id: 0,
        path: "/managed-ledgers/public/default/persistent".to_owned(),
    }]);
    let [MetadataReply::Children { result, .. }] = &logs[..] else {
        panic!("{logs:?}")
    };
    assert_eq!(result.as_ref().map(Vec::len), Ok(2), "{result:?}");
}

#[test]
fn no_value_grows_beyond_a_zookeeper_node() {
    let mut fixture = Fixture::new();
    fixture.run(partitioned("t", 1)).unwrap();
    let set = |key: &'static str| {
        change(move |view| {
            partitioned::change_properties(
                view,
                &topic("t"),
                &[(key.to_owned(), Some("x".repeat(500_000)))],
            )
        })
    };
    fixture.run(set("first")).unwrap();
    let written = fixture.written;
    let (kind, text) = fixture.rejected(set("second"));
    assert_eq!(kind, ResourceErrorKind::Precondition);
    assert!(text.ends_with("bytes; the limit is 1000000"), "{text}");
    assert_eq!(fixture.written, written);
}

/// Runs a request whose first batch of writes is applied in two parts, as a remote store may do.
fn run_with_split_batch(
    fixture: &mut Fixture,
    mut op: Request,
    is_early: impl Fn(&str) -> bool,
    concurrent: impl FnOnce(&mut Fixture),
) -> Result<Value, ResourceError> {
    let mut concurrent = Some(concurrent);
    let mut replies = Vec::new();
    loop {
        let requests = match op.advance(replies) {
            Step::Send(requests) => requests,
            Step::Done(result) => return result,
        };
        let Some(concurrent) = concurrent.take_if(|_| requests[0].is_change()) else {
            replies = fixture.step(requests);
            continue;
        };
        let apply_early = |one: &MetadataRequest| {
            is_early(one.path()).then(|| fixture.step(vec![one.clone()]).remove(0))
        };
        let early: Vec<Option<MetadataReply>> = requests.iter().map(apply_early).collect();
        concurrent(fixture);
        let all = early.into_iter().zip(requests);
        replies = all
            .map(|(reply, one)| reply.unwrap_or_else(|| fixture.step(vec![one]).remove(0)))
            .collect();
    }
}

#[test]
fn a_creation_that_loses_keeps_the_winners_partitions() {
    let mut fixture = Fixture::new();
    let is_log = |path: &str| path.starts_with("/managed-ledgers");
    let lost = run_with_split_batch(&mut fixture, partitioned("t", 5), is_log, |fixture| {
        let winner = change(move |view| topics::auto_create_partitioned(view, &topic("t"), 2, 0));
        fixture.run(winner).unwrap();
    });
    assert_eq!(lost.unwrap_err().kind, ResourceErrorKind::Conflict);
    let names = [0, 1].map(|index| format!("persistent://public/default/t-partition-{index}"));
    assert_eq!(
        fixture.run(topics_of("public/default")).unwrap(),
        json!(names)
    );
}

#[test]
fn a_creation_whose_record_is_lost_leaves_no_partitions() {
    let mut fixture = Fixture::new();
    let mut op = partitioned("t", 2);
    let mut replies = Vec::new();
    let mut writes = loop {
        let Step::Send(requests) = op.advance(replies) else {
            panic!("the creation has written nothing");
        };
        if requests[0].is_change() {
            break requests;
        }
        replies = fixture.step(requests);
    };
    writes.retain(|write| !write.path().starts_with("/admin"));
    assert_eq!(fixture.step(writes).len(), 2);
    assert_eq!(fixture.run(topics_of("public/default")), Ok(json!([])));
}

#[test]
fn a_policy_change_during_a_creation_loses_no_partitions() {
    let mut fixture = Fixture::new();
    let is_record = |path: &str| path.starts_with("/admin");
    let created = run_with_split_batch(&mut fixture, partitioned("t", 3), is_record, |fixture| {
        fixture.put("/admin/policies/public/default", r#"{"a":1}"#);
    });
    assert_eq!(created, Ok(Value::Null));
    let topics = fixture.run(topics_of("public/default")).unwrap();
    assert_eq!(topics.as_array().unwrap().len(), 3);
}

#[test]
fn a_namespace_that_is_not_deleted_keeps_its_split_bundles() {
    let mut fixture = Fixture::new();
    let namespace = || namespace("public/default");
    let bundle = hulse_model::Bundle::parse("public/default/0x00000000_0xffffffff").unwrap();
    let boundaries = vec![7];
    fixture
        .run(change(move |view| {
            bundles::split(view, &bundle, &boundaries)
        }))
        .unwrap();
    let delete = change(move |view| namespaces::delete(view, &namespace()));
    let is_local = |path: &str| path.contains("local-policies");
    let deleted = run_with_split_batch(&mut fixture, delete, is_local, |fixture| {
        fixture.run(partitioned("t", 1)).unwrap();
    });
    assert_eq!(deleted.unwrap_err().kind, ResourceErrorKind::Conflict);
    let policies = fixture.run(read(move |view| policies::get_all(view, &namespace())));
    assert_eq!(policies.unwrap()["bundles"]["numBundles"], 2);
}

#[test]
fn a_write_whose_lease_ends_after_the_reads_has_no_effect() {
    let mut fixture = Fixture::new();
    fixture.run(partitioned("t", 1)).unwrap();
    let lease = |name: &str| format!("{}/{name}", hulse_model::paths::topic_leases(&topic("t")));
    let acquire = |name| change(move |view| leases::acquire(view, &lease(name)));
    let lost = fixture.run_with_race(acquire("b"), |fixture| {
        assert_eq!(fixture.run(acquire("a")), Ok(json!(true)));
    });
    assert_eq!(lost, Ok(json!(false)));
    let mark = |view: &mut View| topics::mark_partitioned_deleted(view, &topic("t"), true);
    let leased = change(move |view| leases::guard(view, &lease("a"), mark));
    let stale = fixture.run_with_race(leased, |fixture| {
        fixture
            .run(change(move |_| leases::release(&lease("a"))))
            .unwrap();
        assert_eq!(fixture.run(acquire("b")), Ok(json!(true)));
    });
    assert_eq!(stale.unwrap_err().kind, ResourceErrorKind::Unavailable);
    // A marked topic could not grow.
    fixture.run(prepare("t", 2)).unwrap();
}
