//! Keys that Apache's programs wrote.

use crate::servers::support::*;
use hulse_metadata_store::{Expect, KeyKind, MetadataError, MetadataReply};
use hulse_remote_metadata::Options;
use hulse_test_servers::{CLUSTER_NAME, MetadataKind, Storage};
use zookeeper_client::{Acls, CreateMode};

pub fn reads_the_keys_of_apaches_tool(kind: MetadataKind) {
    // A shared store may have been initialized by Hulse.
    let storage = Storage::start(kind, 1).unwrap();
    let client = Client::connect(storage.metadata.url(), "", &Options::default());
    let (cluster, stat) = client
        .get(&format!("/admin/clusters/{CLUSTER_NAME}"))
        .unwrap();
    // JSON fields have no fixed order.
    let cluster = String::from_utf8_lossy(&cluster);
    let field = r#""serviceUrl":"http://127.0.0.1:1""#;
    assert!(cluster.contains(field), "{cluster}");
    assert!(!stat.ephemeral);
    assert_eq!(client.get("/admin/clusters/global").unwrap().1.version, 0);
    let namespaces = client.children("/admin/policies/public");
    assert!(namespaces.contains(&"default".to_owned()));
    assert_eq!(client.get("/admin/policies"), None, "a parent is no key");
    // Bookies reach etcd through Pulsar's driver, which writes no layout.
    if kind == MetadataKind::ZooKeeper {
        assert!(client.get("/ledgers/LAYOUT").unwrap().0.starts_with(b"2\n"));
    }
    for bookie in storage.bookie_addresses() {
        let registration = client.get(&format!("/ledgers/available/{bookie}"));
        assert!(registration.unwrap().1.ephemeral);
    }

    // Apache's client takes its ledger ids from the same counter.
    let next_id = || {
        let kind = KeyKind::SequenceNumber;
        let reply = client.execute(write("/ledgers/idgen/ID-", "", Expect::Absent, kind));
        let MetadataReply::Put { result, .. } = reply else {
            panic!("Put returned {reply:?}");
        };
        let (path, _) = result.unwrap();
        client.change(delete(&path, Expect::Anything)).unwrap();
        path.rsplit('-').next().unwrap().parse::<u64>().unwrap()
    };
    let before = next_id();
    let command = ["simpletest", "-e", "1", "-w", "1", "-a", "1", "-n", "1"];
    // The test is about the id, not about whether Apache's shell succeeds on a new cluster at once.
    let attempts = (0..3).map(|_| storage.metadata.bookkeeper_shell(&command));
    let output = attempts
        .inspect(|attempt| println!("{attempt:?}"))
        .flatten()
        .find(|output| output.contains("Ledger ID: "))
        .expect("the shell created a ledger");
    let (_, rest) = output.split_once("Ledger ID: ").unwrap();
    let ledger: u64 = rest.split_whitespace().next().unwrap().parse().unwrap();
    let after = next_id();
    assert!(
        before < ledger && ledger < after,
        "{before} {ledger} {after}"
    );
}

#[test]
#[ignore = "needs ZooKeeper"]
fn creating_an_id_generator_again_keeps_its_counter() {
    let root = Root::new(MetadataKind::ZooKeeper);
    // The nodes as BookKeeper's client leaves them after its first ledger.
    block_on(async {
        let address = &server(root.kind).addresses()[0];
        let other = zookeeper_client::Client::connect(address).await.unwrap();
        let options = CreateMode::Persistent.with_acls(Acls::anyone_all());
        let id = format!("{}/idgen/ID-0000000000", root.path);
        other.mkdir(&id, &options).await.unwrap();
        other.delete(&id, None).await.unwrap();
    });
    let client = root.client();
    let created = client.change(write("/idgen", "", Expect::Absent, KeyKind::Persistent));
    assert!(matches!(created, Err(MetadataError::BadVersion(..))));
    let next = write("/idgen/ID-", "", Expect::Absent, KeyKind::Sequential);
    client.change(next).unwrap();
    assert_eq!(client.children("/idgen"), ["ID-0000000001"]);
}
