//! Requests that one client has in flight at the same time, which etcd gets in batches.

use crate::servers::support::*;
use hulse_metadata_store::{
    Condition, Expect, KeyKind, MetadataError, MetadataReply, MetadataRequest,
};
use hulse_remote_metadata::Options;
use hulse_test_servers::{Metadata, MetadataKind};

fn results(replies: Vec<MetadataReply>) -> Vec<Result<(), MetadataError>> {
    let result = |reply| match reply {
        MetadataReply::Put { result, .. } => result.map(drop),
        MetadataReply::Deleted { result, .. } => result,
        other => panic!("a change returned {other:?}"),
    };
    replies.into_iter().map(result).collect()
}

fn create(path: &str) -> MetadataRequest {
    write(path, "v", Expect::Absent, KeyKind::Persistent)
}

pub fn concurrent_changes_keep_their_own_conditions(kind: MetadataKind) {
    let client = Root::new(kind).client();
    client.change(create("/lease/held")).unwrap();
    let lease = |n: usize| format!("/lease/{}", if n % 7 == 3 { "lost" } else { "held" });
    let path = |n| format!("/topics/{n}");
    let under_lease = |change: &dyn Fn(&str) -> MetadataRequest| {
        let guarded = |n| {
            only_if(
                Condition::Key(lease(n), Expect::Version(0)),
                change(&path(n)),
            )
        };
        let results = results(client.execute_all((0..300).map(guarded).collect()));
        for (n, result) in results.into_iter().enumerate() {
            match result {
                Ok(()) => assert_eq!(lease(n), "/lease/held"),
                Err(MetadataError::BadVersion(unmet, _)) => {
                    assert_eq!([unmet, lease(n)], ["/lease/lost"; 2]);
                }
                Err(error) => panic!("{n}: {error}"),
            }
        }
    };
    let versions = || Vec::from_iter((0..300).map(|n| Some(client.get(&path(n))?.1.version)));
    let if_held =
        |held, lost| Vec::from_iter((0..300).map(|n| if n % 7 == 3 { lost } else { held }));
    under_lease(&create);
    assert_eq!(versions(), if_held(Some(0), None));
    let all = client.execute_all((0..300).map(|n| put(&path(n), "w")).collect());
    assert_eq!(results(all), vec![Ok(()); 300]);
    assert_eq!(versions(), if_held(Some(1), Some(0)));
    under_lease(&|path| delete(path, Expect::Anything));
    assert_eq!(versions(), if_held(None, Some(0)));
}

pub fn concurrent_changes_that_exclude_each_other_do_not_both_succeed(kind: MetadataKind) {
    let client = Root::new(kind).client();
    let only_child = |n| {
        let parent = format!("/locks/{}", n / 3);
        let child = create(&format!("{parent}/{n}"));
        only_if(Condition::NoChildren(parent), child)
    };
    let results = results(client.execute_all((0..30).map(only_child).collect()));
    for (lock, results) in results.chunks(3).enumerate() {
        assert_eq!(results.iter().flatten().count(), 1, "{results:?}");
        assert_eq!(client.children(&format!("/locks/{lock}")).len(), 1);
    }
}

pub fn concurrent_sequential_keys_are_numbered_in_order(kind: MetadataKind) {
    let client = Root::new(kind).client();
    let take = |op_id| MetadataRequest::Put {
        op_id,
        path: "/ids/ID-".to_owned(),
        value: "".into(),
        expect: Expect::Absent,
        kind: KeyKind::EphemeralSequential,
    };
    let mut names = Vec::new();
    for (expected, reply) in (0..).zip(client.execute_all((0..600).map(take).collect())) {
        let MetadataReply::Put { op_id, result } = reply else {
            panic!("Put returned {reply:?}");
        };
        assert_eq!(op_id, expected);
        names.push(result.unwrap().0.replace("/ids/", ""));
    }
    assert_eq!(client.children("/ids"), names);
}

#[test]
#[ignore = "needs etcd"]
fn etcd_gets_few_requests_for_many_keys() {
    let etcd = Metadata::start(MetadataKind::Etcd, 1).unwrap();
    let client = Client::connect(etcd.url(), "", &Options::default());
    let paths = Vec::from_iter((0..1000).map(|n| format!("/keys/{n}")));
    let remove = |path: &str| delete(path, Expect::Anything);
    for request in [&create as &dyn Fn(&str) -> MetadataRequest, &get, &remove] {
        let before = etcd.requests().unwrap();
        client.execute_all(paths.iter().map(|path| request(path)).collect());
        let count = etcd.requests().unwrap() - before;
        assert!((1..100).contains(&count), "{count} of {:?}", request("/"));
    }
    assert_eq!(client.children("/keys"), [""; 0]);
}

#[test]
#[ignore = "needs etcd"]
fn without_batching_etcd_gets_each_request_alone() {
    let etcd = Metadata::start(MetadataKind::Etcd, 1).unwrap();
    let options = Options {
        batch_operations_max: 1,
        ..Options::default()
    };
    let client = Client::connect(etcd.url(), "", &options);
    let before = etcd.requests().unwrap();
    let replies = client.execute_all((0..50).map(|n| create(&format!("/keys/{n}"))).collect());
    assert_eq!(results(replies), vec![Ok(()); 50]);
    assert!(etcd.requests().unwrap() - before >= 50);
}

#[test]
#[ignore = "needs etcd"]
fn etcd_with_a_low_limit_of_operations_gets_single_requests() {
    let etcd = Metadata::start_small_etcd(&["--max-txn-ops=8"]).unwrap();
    let client = Client::connect(etcd.url(), "", &Options::default());
    let replies = client.execute_all((0..50).map(|n| create(&format!("/keys/{n}"))).collect());
    assert_eq!(results(replies), vec![Ok(()); 50]);
    assert_eq!(client.children("/keys").len(), 50);
}

#[test]
#[ignore = "needs etcd"]
fn a_number_costs_etcd_one_request_and_no_key() {
    let etcd = Metadata::start(MetadataKind::Etcd, 1).unwrap();
    let client = Client::connect(etcd.url(), "", &Options::default());
    let take = || write("/ids/ID-", "", Expect::Absent, KeyKind::SequenceNumber);
    client.change(take()).unwrap();
    let before = etcd.requests().unwrap();
    (0..50).for_each(|_| client.change(take()).unwrap());
    assert!((50..60).contains(&(etcd.requests().unwrap() - before)));
    assert_eq!(client.children("/ids"), [""; 0]);
    assert_eq!(client.get("/ids").unwrap().1.version, 50);
}
