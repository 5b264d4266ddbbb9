use crate::pattern::TopicPattern;
use crate::{Errand, No, Question, Step, Why};
use bytes::Bytes;
use hulse_metadata_store::memory::MemoryStore;
use hulse_metadata_store::{Expect, KeyKind, MetadataReply, MetadataRequest};
use hulse_model::{NamespaceName, TopicName};
use hulse_sim_io::SimDice;
use serde_json::{Map, Value, json};

/// A store, and whoever asks it.
pub(crate) struct World {
    store: MemoryStore,
    dice: SimDice,
    /// Keys that were written.
    written: usize,
}

impl World {
    pub fn new() -> World {
        let mut world = World {
            store: MemoryStore::well_behaved(),
            dice: SimDice::new(1),
            written: 0,
        };
        world.put("/admin/clusters/standalone", "{}");
        world.put(
            "/admin/policies/public",
            r#"{"allowedClusters":["standalone"]}"#,
        );
        world.put("/admin/policies/public/default", "{}");
        world
    }

    fn turn(&mut self, requests: Vec<MetadataRequest>) -> Vec<MetadataReply> {
        self.store.submit(requests);
        let replies = self.store.turn(&mut self.dice);
        let is_written =
            |reply: &&MetadataReply| matches!(reply, MetadataReply::Put { result: Ok(_), .. });
        self.written += replies.iter().filter(is_written).count();
        replies
    }

    pub fn put(&mut self, path: &str, value: &'static str) {
        self.turn(vec![MetadataRequest::Put {
            ticket: 0,
            path: path.to_owned(),
            value: Bytes::from_static(value.as_bytes()),
            expect: Expect::Anything,
            kind: KeyKind::Persistent,
        }]);
    }

    pub fn ask(&mut self, question: Question) -> Result<Value, No> {
        let mut errand = Errand::new(question);
        let mut step = errand.go_on(Vec::new());
        loop {
            match step {
                Step::Ask(requests) => step = errand.go_on(self.turn(requests)),
                Step::Done(result) => return result,
            }
        }
    }

    /// The same, while somebody else does something between its reads and its changes.
    fn ask_while(
        &mut self,
        question: Question,
        meanwhile: impl FnOnce(&mut World),
    ) -> Result<Value, No> {
        let mut errand = Errand::new(question);
        let mut meanwhile = Some(meanwhile);
        let mut step = errand.go_on(Vec::new());
        loop {
            match step {
                Step::Ask(requests) => {
                    if requests.iter().any(MetadataRequest::is_change)
                        && let Some(meanwhile) = meanwhile.take()
                    {
                        meanwhile(self);
                    }
                    step = errand.go_on(self.turn(requests));
                }
                Step::Done(result) => return result,
            }
        }
    }

    pub fn refused(&mut self, question: Question) -> (Why, String) {
        let no = self.ask(question).expect_err("a no");
        (no.why, no.text)
    }
}

fn namespace(text: &str) -> NamespaceName {
    NamespaceName::parse(text).unwrap()
}

fn topic(text: &str) -> TopicName {
    TopicName::parse(text).unwrap()
}

fn topics_of(text: &str) -> Question {
    Question::Topics {
        namespace: namespace(text),
        with_system_topics: false,
        must_exist: true,
    }
}

fn partitioned(text: &str, partitions: u32) -> Question {
    Question::CreatePartitioned {
        topic: topic(text),
        partitions,
        most: 0,
        properties: Value::Null,
    }
}

fn prepare(text: &str, partitions: u32) -> Question {
    Question::PreparePartitions {
        topic: topic(text),
        partitions,
        most: 10,
    }
}

#[test]
fn a_tenant_and_its_namespaces_come_and_go() {
    let mut world = World::new();
    let put = |tenant: &str, info: Value, must_be_new| Question::PutTenant {
        tenant: tenant.to_owned(),
        info,
        must_be_new,
    };
    let info = json!({"allowedClusters": ["standalone"]});
    let conflict = |text: &str| (Why::Conflict, text.to_owned());
    let condition = |text: &str| (Why::Precondition, text.to_owned());
    let missing = |text: &str| (Why::NotFound, text.to_owned());
    world.ask(put("t1", info.clone(), true)).unwrap();
    assert_eq!(
        world.refused(put("t1", info.clone(), true)),
        conflict("Tenant already exist")
    );
    assert_eq!(
        world.refused(put("t2", json!({}), true)),
        condition("Clusters cannot be null")
    );
    assert_eq!(
        world.refused(put("t2", json!({"allowedClusters": []}), true)),
        condition("Clusters cannot be empty or blank")
    );
    assert_eq!(
        world.refused(put("t2", json!({"allowedClusters": ["nope"]}), true)),
        condition("Clusters do not exist")
    );
    assert_eq!(
        world.refused(put("t x", info.clone(), true)),
        condition("Tenant name is not valid")
    );
    assert_eq!(
        world.refused(put("t2", info, false)),
        missing("Tenant t2 not found")
    );
    assert_eq!(
        world.ask(Question::Tenants).unwrap(),
        json!(["public", "t1"])
    );

    let create = |name: &str, policies| Question::CreateNamespace {
        namespace: namespace(name),
        policies,
        default_cluster: "standalone".to_owned(),
        bundles: 4,
    };
    assert_eq!(
        world.refused(create("none/n", None)),
        missing("Tenant does not exist")
    );
    world.ask(create("t1/n", None)).unwrap();
    assert_eq!(
        world.refused(create("t1/n", None)),
        conflict("Namespace already exists")
    );
    let retention = json!({"retentionTimeInMinutes": 10, "retentionSizeInMB": 5});
    let given = json!({"retention_policies": retention});
    world.ask(create("t1/n2", Some(given))).unwrap();
    let list = Question::Namespaces {
        tenant: "t1".to_owned(),
    };
    assert_eq!(world.ask(list).unwrap(), json!(["t1/n", "t1/n2"]));
    let policies = Question::Policies {
        namespace: namespace("t1/n2"),
    };
    let policies = world.ask(policies).unwrap();
    assert_eq!(policies["retention_policies"], retention);
    assert_eq!(policies["replication_clusters"], json!(["standalone"]));
    // As Pulsar splits it.
    assert_eq!(
        policies["bundles"],
        json!({"boundaries": ["0x00000000", "0x40000000", "0x80000000", "0xc0000000", "0xffffffff"], "numBundles": 4})
    );
    assert_eq!(policies["is_allow_auto_update_schema"], json!(true));

    let delete_tenant = || Question::DeleteTenant {
        tenant: "t1".to_owned(),
    };
    let delete = |name: &str| Question::DeleteNamespace {
        namespace: namespace(name),
    };
    assert_eq!(
        world.refused(delete_tenant()),
        conflict("The tenant still has active namespaces")
    );
    world
        .ask(Question::CreateTopic {
            topic: topic("t1/n/x"),
        })
        .unwrap();
    assert_eq!(
        world.refused(delete("t1/n")),
        conflict("Cannot delete non empty namespace")
    );
    world.ask(delete("t1/n2")).unwrap();
    assert_eq!(
        world.refused(delete("t1/n2")),
        missing("Namespace t1/n2 does not exist.")
    );
}

#[test]
fn one_policy_is_set_shown_and_removed() {
    let mut world = World::new();
    let get = || Question::Policy {
        namespace: namespace("public/default"),
        field: "message_ttl_in_seconds",
    };
    let set = |value| Question::SetPolicy {
        namespace: namespace("public/default"),
        field: "message_ttl_in_seconds",
        value,
    };
    assert_eq!(world.ask(get()).unwrap(), Value::Null);
    world.ask(set(json!(60))).unwrap();
    assert_eq!(world.ask(get()).unwrap(), json!(60));
    world.ask(set(Value::Null)).unwrap();
    assert_eq!(world.ask(get()).unwrap(), Value::Null);
    let long = Value::from("x".repeat(1 << 20));
    assert_eq!(world.refused(set(long)).0, Why::Precondition);
}

#[test]
fn a_quota_for_bytes_stays_below_what_is_kept_whichever_is_set_first() {
    let mut world = World::new();
    let name = || namespace("public/default");
    let retention = |megabytes: i64| Question::SetPolicy {
        namespace: name(),
        field: "retention_policies",
        value: json!({"retentionTimeInMinutes": -1, "retentionSizeInMB": megabytes}),
    };
    let quota = |kind: &str, value: Value| Question::SetPolicyEntries {
        namespace: name(),
        fields: vec!["backlog_quota_map"],
        entries: Map::from_iter([(kind.to_owned(), value)]),
    };
    let megabytes = |count: i64| json!({"limitSize": count << 20, "limitTime": -1});
    world
        .ask(quota("destination_storage", megabytes(5)))
        .unwrap();
    assert_eq!(world.refused(retention(5)).0, Why::Precondition);
    world.ask(retention(6)).unwrap();
    let beyond = quota("destination_storage", megabytes(6));
    assert_eq!(world.refused(beyond).0, Why::Precondition);
    // The other kind is not compared, and nothing keeps anybody from taking a quota away.
    world.ask(quota("message_age", megabytes(6))).unwrap();
    world
        .ask(quota("destination_storage", Value::Null))
        .unwrap();
    world.ask(retention(1)).unwrap();
}

#[test]
fn a_namespace_is_only_in_clusters_that_its_tenant_may_use() {
    let mut world = World::new();
    let create = |name: &str, clusters: Value| Question::CreateNamespace {
        namespace: namespace(name),
        policies: Some(json!({ "replication_clusters": clusters })),
        default_cluster: "standalone".to_owned(),
        bundles: 4,
    };
    let typo = create("public/n", json!(["standalone", "typo"]));
    let text = "Cluster [typo] is not in the list of allowed clusters list for tenant [public]";
    assert_eq!(world.refused(typo), (Why::Forbidden, text.to_owned()));
    world.ask(create("public/n", json!([]))).unwrap();
    let one = create("public/m", json!(["standalone"]));
    world.ask(one).unwrap();
}

#[test]
fn a_namespace_is_not_made_larger_than_it_may_be_changed() {
    let mut world = World::new();
    let create = |policies: Value| Question::CreateNamespace {
        namespace: namespace("public/n"),
        policies: Some(policies),
        default_cluster: "standalone".to_owned(),
        bundles: 4,
    };
    let bundles = |count: u32| json!({"bundles": {"numBundles": count}});
    assert_eq!(world.refused(create(bundles(10_001))).0, Why::Precondition);
    let long = json!({"properties": {"a": "x".repeat(1 << 20)}});
    assert_eq!(world.refused(create(long)).0, Why::Precondition);
    world.ask(create(bundles(10_000))).unwrap();
    let set = Question::SetPolicy {
        namespace: namespace("public/n"),
        field: "message_ttl_in_seconds",
        value: json!(60),
    };
    world.ask(set).unwrap();
}

#[test]
fn a_partitioned_topic_has_its_partitions_from_the_beginning() {
    let mut world = World::new();
    world.ask(partitioned("p", 3)).unwrap();
    let names = |count: u32| -> Vec<String> {
        let names =
            (0..count).map(|index| format!("persistent://public/default/p-partition-{index}"));
        names.collect()
    };
    assert_eq!(
        world.ask(topics_of("public/default")).unwrap(),
        json!(names(3))
    );
    let list = Question::PartitionedTopics {
        namespace: namespace("public/default"),
        persistent: true,
    };
    assert_eq!(
        world.ask(list).unwrap(),
        json!(["persistent://public/default/p"])
    );
    let exists = (Why::Conflict, "This topic already exists".to_owned());
    assert_eq!(world.refused(partitioned("p", 3)), exists);
    assert_eq!(
        world.refused(Question::CreateTopic { topic: topic("p") }),
        exists
    );
    assert_eq!(world.refused(partitioned("q", 0)).0, Why::NotAcceptable);
    assert_eq!(
        world.refused(partitioned("q-partition-1", 2)).0,
        Why::Precondition
    );
    assert_eq!(
        world.refused(partitioned("public/none/q", 2)),
        (Why::NotFound, "Namespace not found".to_owned())
    );
    assert_eq!(
        world.refused(prepare("p", 2)),
        (
            Why::Unprocessable,
            "Desired partitions 2 can't be less than the current partitions 3.".to_owned()
        )
    );
    assert_eq!(world.refused(prepare("p", 11)).0, Why::Unprocessable);
    assert_eq!(
        world.refused(prepare("none", 5)),
        (
            Why::Conflict,
            "Topic persistent://public/default/none is not the partitioned topic.".to_owned()
        )
    );
    world.ask(prepare("p", 5)).unwrap();
    assert_eq!(
        world.ask(topics_of("public/default")).unwrap(),
        json!(names(5))
    );
}

#[test]
fn new_partitions_are_there_before_they_count_and_are_not_forgotten_if_they_never_do() {
    let mut world = World::new();
    world.ask(partitioned("p", 2)).unwrap();
    world.ask(prepare("p", 4)).unwrap();
    let count = || Question::UsePartitioned {
        topic: topic("p"),
        partitions: 1,
        most: 0,
    };
    assert_eq!(world.ask(count()).unwrap(), json!(2));
    assert_eq!(world.refused(prepare("p", 3)).0, Why::Unprocessable);
    let noted = world.ask(Question::Unfinished).unwrap();
    let topic = topic("p");
    let expected = json!([{"topic": topic.as_str(), "isMarked": false, "partitions": 4}]);
    assert_eq!(noted, expected);
    // Who deletes the topic deletes them, too.
    let mark = |deleted| Question::MarkPartitioned {
        topic: topic.clone(),
        deleted,
    };
    assert_eq!(world.ask(mark(true)).unwrap()["partitions"], json!(4));
    world.ask(mark(false)).unwrap();
    let update = Question::UpdatePartitions {
        topic: topic.clone(),
        partitions: 4,
    };
    world.ask(update).unwrap();
    assert_eq!(world.ask(count()).unwrap(), json!(4));
}

#[test]
fn a_topic_that_is_being_deleted_does_not_grow() {
    let mut world = World::new();
    world.ask(partitioned("p", 2)).unwrap();
    let mark = |deleted| Question::MarkPartitioned {
        topic: topic("p"),
        deleted,
    };
    world.ask(mark(true)).unwrap();
    assert_eq!(world.refused(prepare("p", 3)).0, Why::Conflict);
    world.ask(mark(false)).unwrap();
    world.ask(prepare("p", 3)).unwrap();
}

#[test]
fn a_partition_that_was_deleted_alone_is_there_again_when_its_topic_grows() {
    let mut world = World::new();
    world.ask(partitioned("p", 2)).unwrap();
    world.turn(vec![MetadataRequest::Delete {
        ticket: 0,
        path: "/managed-ledgers/public/default/persistent/p-partition-0".to_owned(),
        expect: Expect::Anything,
    }]);
    world.ask(prepare("p", 3)).unwrap();
    let topics = world.ask(topics_of("public/default")).unwrap();
    let all = (0..3).map(|index| format!("persistent://public/default/p-partition-{index}"));
    assert_eq!(topics, json!(all.collect::<Vec<_>>()));
}

#[test]
fn of_a_crowd_that_changes_the_same_everybody_has_his_turn() {
    const CROWD: usize = 100;
    let mut world = World::new();
    let errand = |number: usize| {
        Errand::new(Question::SetPermission {
            namespace: namespace("public/default"),
            topic: None,
            role: format!("role-{number}"),
            actions: json!(["produce"]),
        })
    };
    let mut crowd: Vec<Errand> = (0..CROWD).map(errand).collect();
    let mut replies: Vec<Vec<MetadataReply>> = vec![Vec::new(); CROWD];
    // All of them read, then all of them write.
    while !crowd.is_empty() {
        let steps = crowd.into_iter().zip(replies);
        let steps = steps.map(|(mut errand, replies)| (errand.go_on(replies), errand));
        let steps: Vec<(Step, Errand)> = steps.collect();
        (crowd, replies) = (Vec::new(), Vec::new());
        for (step, errand) in steps {
            match step {
                Step::Ask(requests) => {
                    replies.push(world.turn(requests));
                    crowd.push(errand);
                }
                Step::Done(result) => assert_eq!(result, Ok(Value::Null)),
            }
        }
    }
    let permissions = Question::Permissions {
        namespace: namespace("public/default"),
        topic: None,
    };
    let permissions = world.ask(permissions).unwrap();
    assert_eq!(permissions.as_object().map(Map::len), Some(CROWD));
}

#[test]
fn a_topic_is_not_both_with_partitions_and_without_whoever_comes_first() {
    let plain = || Question::CreateTopic { topic: topic("t") };
    let mut world = World::new();
    let made = world.ask_while(partitioned("t", 2), |world| {
        world.ask(plain()).unwrap();
    });
    assert_eq!(made.unwrap_err().why, Why::Conflict);
    let only = json!(["persistent://public/default/t"]);
    assert_eq!(world.ask(topics_of("public/default")).unwrap(), only);

    let mut world = World::new();
    let made = world.ask_while(plain(), |world| {
        world.ask(partitioned("t", 1)).unwrap();
    });
    assert_eq!(made.unwrap_err().why, Why::Conflict);
    let only = json!(["persistent://public/default/t-partition-0"]);
    assert_eq!(world.ask(topics_of("public/default")).unwrap(), only);
}

#[test]
fn no_topic_outlives_its_namespace() {
    let end = || Question::DeleteNamespace {
        namespace: namespace("public/default"),
    };
    for topic in [
        Question::CreateTopic { topic: topic("t") },
        partitioned("t", 2),
        partitioned("non-persistent://public/default/t", 2),
    ] {
        let mut world = World::new();
        let made = world.ask_while(topic.clone(), |world| {
            world.ask(end()).unwrap();
            world.written = 0;
        });
        assert_eq!(made.unwrap_err().why, Why::NotFound);
        // Not even for a moment: a crash would leave it.
        assert_eq!(world.written, 0);

        let mut world = World::new();
        let ended = world.ask_while(end(), |world| {
            world.ask(topic).unwrap();
        });
        assert_eq!(ended.unwrap_err().why, Why::Conflict);
        world.ask(topics_of("public/default")).unwrap();
    }
}

#[test]
fn a_partition_is_made_only_where_its_parent_has_it() {
    let mut world = World::new();
    world.ask(partitioned("p", 2)).unwrap();
    let create = |name: &str| Question::CreateTopic { topic: topic(name) };
    assert_eq!(world.refused(create("p-partition-2")).0, Why::Precondition);
    assert_eq!(world.refused(create("q-partition-0")).0, Why::Precondition);
    assert_eq!(world.refused(create("p-partition-1")).0, Why::Conflict);
    world.ask(create("q")).unwrap();
}

#[test]
fn system_topics_are_not_listed() {
    let mut world = World::new();
    for name in ["a", "__change_events", "a-sub__transaction_pending_ack"] {
        world
            .ask(Question::CreateTopic { topic: topic(name) })
            .unwrap();
    }
    assert_eq!(
        world.ask(topics_of("public/default")).unwrap(),
        json!(["persistent://public/default/a"])
    );
}

#[test]
fn what_somebody_else_changed_meanwhile_is_decided_again() {
    let mut world = World::new();
    let mut errand = Errand::new(Question::SetPolicy {
        namespace: namespace("public/default"),
        field: "a",
        value: json!(1),
    });
    let Step::Ask(reads) = errand.go_on(Vec::new()) else {
        panic!("it reads first")
    };
    let replies = world.turn(reads);
    let Step::Ask(writes) = errand.go_on(replies) else {
        panic!("then it writes")
    };
    world.put("/admin/policies/public/default", r#"{"b":2}"#);
    let replies = world.turn(writes);
    let Step::Ask(reads) = errand.go_on(replies) else {
        panic!("it was too late, and reads again")
    };
    let replies = world.turn(reads);
    let Step::Ask(writes) = errand.go_on(replies) else {
        panic!("and writes again")
    };
    let replies = world.turn(writes);
    assert_eq!(errand.go_on(replies), Step::Done(Ok(Value::Null)));
    let field = |field| Question::Policy {
        namespace: namespace("public/default"),
        field,
    };
    assert_eq!(world.ask(field("a")).unwrap(), json!(1));
    assert_eq!(world.ask(field("b")).unwrap(), json!(2));
}

#[test]
fn damaged_values_are_named() {
    let mut world = World::new();
    world.put("/admin/policies/public/default", "not json");
    let (why, text) = world.refused(Question::Policies {
        namespace: namespace("public/default"),
    });
    assert_eq!(why, Why::Storage);
    assert!(text.contains("/admin/policies/public/default"), "{text}");
    world.put(
        "/admin/partitioned-topics/public/default/persistent/p",
        r#"{"partitions":-1}"#,
    );
    world.put("/admin/policies/public/default", "{}");
    assert_eq!(world.refused(prepare("p", 5)).0, Why::Storage);
}

#[test]
fn patterns_are_of_names_without_domain_and_partition() {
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
    assert!(TopicPattern::parse("(?=a)").is_err(), "no look-around");
    // Fifty characters are enough for half a megabyte.
    let huge = "(.{90}){3}";
    assert!(TopicPattern::parse(huge).is_err(), "bounded memory");
    // Digits and letters of all Unicode would not fit, and Java does not mean them.
    let long = r"public/default/\w+-[\w.]+-\d{8}-\w{8}-\W\D";
    assert!(matches(long, "a_1-b.c-20261224-abcdefgh-.."));
    assert!(!matches(r"public/default/\w", "\u{e9}"));
    assert!(!matches(r"public/default/\d", "\u{663}"));
}

#[test]
fn entries_of_policies_that_are_maps_come_and_go_alone() {
    let mut world = World::new();
    let set = |key: &str, value| Question::SetPolicyEntries {
        namespace: namespace("public/default"),
        fields: vec!["topicDispatchRate", "clusterDispatchRate"],
        entries: Map::from_iter([(key.to_owned(), value)]),
    };
    world.ask(set("here", json!({"rate": 1}))).unwrap();
    world.ask(set("there", json!({"rate": 2}))).unwrap();
    world.ask(set("here", Value::Null)).unwrap();
    for field in ["topicDispatchRate", "clusterDispatchRate"] {
        let get = Question::Policy {
            namespace: namespace("public/default"),
            field,
        };
        assert_eq!(world.ask(get).unwrap(), json!({"there": {"rate": 2}}));
    }
}

#[test]
fn permissions_of_a_topic_stand_beside_those_of_its_namespace() {
    let mut world = World::new();
    let name = || Some("persistent://public/default/t".to_owned());
    let set = |topic, role: &str, actions| Question::SetPermission {
        namespace: namespace("public/default"),
        topic,
        role: role.to_owned(),
        actions,
    };
    let get = |topic| Question::Permissions {
        namespace: namespace("public/default"),
        topic,
    };
    world.ask(set(None, "r", json!(["produce"]))).unwrap();
    world
        .ask(set(name(), "r", json!(["consume", "produce"])))
        .unwrap();
    world.ask(set(name(), "s", json!(["sinks"]))).unwrap();
    assert_eq!(world.ask(get(None)).unwrap(), json!({"r": ["produce"]}));
    let both = json!({"r": ["consume", "produce"], "s": ["sinks"]});
    assert_eq!(world.ask(get(name())).unwrap(), both);
    world.ask(set(name(), "r", Value::Null)).unwrap();
    let rest = json!({"r": ["produce"], "s": ["sinks"]});
    assert_eq!(world.ask(get(name())).unwrap(), rest);
    let (why, text) = world.refused(set(None, "r", json!(["fly"])));
    assert!(why == Why::Precondition && text.contains("fly"), "{text}");
}

/// An administrator makes it while a client makes it by using it.
#[test]
fn two_who_make_a_partitioned_topic_at_once_leave_only_the_partitions_that_it_has() {
    let mut world = World::new();
    let mut errands = [partitioned("t", 2), partitioned("t", 5)].map(Errand::new);
    let is_read = |step: &Step| {
        let Step::Ask(requests) = step else {
            return false;
        };
        !requests.iter().any(MetadataRequest::is_change)
    };
    let mut decided = errands.each_mut().map(|errand| {
        let mut step = errand.go_on(Vec::new());
        while is_read(&step) {
            let Step::Ask(requests) = step else { break };
            step = errand.go_on(world.turn(requests));
        }
        step
    });
    for (errand, step) in errands.iter_mut().zip(&mut decided) {
        while let Step::Ask(requests) = step {
            let replies = world.turn(std::mem::take(requests));
            *step = errand.go_on(replies);
        }
    }
    let refused = matches!(decided, [Step::Done(Ok(_)), Step::Done(Err(_))]);
    assert!(refused, "{decided:?}");
    // Lists of topics pass over the others, but the namespace could not be deleted for them.
    let logs = world.turn(vec![MetadataRequest::Children {
        ticket: 0,
        path: "/managed-ledgers/public/default/persistent".to_owned(),
    }]);
    let [MetadataReply::Children { result, .. }] = &logs[..] else {
        panic!("{logs:?}")
    };
    assert_eq!(result.as_ref().map(Vec::len), Ok(2), "{result:?}");
}
