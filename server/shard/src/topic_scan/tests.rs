use super::{NAME_BATCH_SIZE, READ_BATCH_DELAY, READ_BATCH_SIZE, SCAN_LOG_NUMBER, TopicScan};
use bytes::Bytes;
use hulse_managed_ledger::formats::ledger_list::{LedgerList, ListedLedger};
use hulse_metadata_store::{MetadataReply, MetadataRequest, Stat};
use hulse_model::{BundleRange, NamespaceName, Now, ShardId, TopicName};
use std::collections::BTreeSet;

const TOPICS: usize = 100;

/// Every other topic has a ledger.
fn list_of(path: &str) -> Bytes {
    let number: usize = path.rsplit('t').next().unwrap().parse().unwrap();
    let ledgers = (0..number % 2).map(|_| ListedLedger::open(7));
    let list = LedgerList {
        ledgers: ledgers.collect(),
        ..LedgerList::default()
    };
    list.encode()
}

fn reply_to(request: MetadataRequest) -> MetadataReply {
    match request {
        MetadataRequest::Children { op_id, path } => {
            let names: Vec<String> = match path.matches('/').count() {
                1 => vec!["public".to_owned()],
                2 => vec!["default".to_owned()],
                3 => vec!["persistent".to_owned()],
                _ => (0..TOPICS).map(|number| format!("t{number}")).collect(),
            };
            let result = Ok(names);
            MetadataReply::Children {
                op_id,
                path,
                result,
            }
        }
        MetadataRequest::Get { op_id, path } => {
            let stat = Stat {
                incarnation: 0,
                version: 0,
                created_ms: 0,
                modified_ms: 0,
                ephemeral: false,
            };
            let result = Ok(Some((list_of(&path), stat)));
            MetadataReply::Got {
                op_id,
                path,
                result,
            }
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn each_shard_finds_its_topics_with_ledgers_in_batches() {
    let mut found = BTreeSet::new();
    for shard in 0..3 {
        let mut scan = TopicScan::new((ShardId(shard), 3));
        let mut now = Now::at_millis(5);
        for topic in run_scan(&mut scan, &mut now) {
            assert!(found.insert(topic));
        }
    }
    assert_eq!(found.len(), TOPICS / 2);
}

/// Runs the scan to completion and returns the topics found.
fn run_scan(scan: &mut TopicScan, now: &mut Now) -> Vec<TopicName> {
    let (mut found, mut requests) = (Vec::new(), Vec::new());
    scan.poll(*now, &mut requests);
    while let Some(due) = scan.due() {
        assert!(requests.is_empty());
        assert!(due.since(now.instant) >= READ_BATCH_DELAY);
        now.instant = due;
        scan.poll(*now, &mut requests);
        assert!(requests.len() <= READ_BATCH_SIZE);
        for request in requests.drain(..) {
            let reply = reply_to(request);
            assert!(TopicScan::owns(&reply), "{SCAN_LOG_NUMBER:x}");
            found.extend(scan.handle_reply(*now, reply, |_| false));
        }
    }
    found
}

#[test]
fn namespace_or_topic_can_be_rescanned() {
    let namespace = NamespaceName::parse("public/default").unwrap();
    let mut scan = TopicScan::new((ShardId(0), 1));
    let mut now = Now::at_millis(5);
    // Already covered by the initial scan.
    scan.rescan(now, &namespace, None, &[BundleRange::FULL]);
    assert_eq!(run_scan(&mut scan, &mut now).len(), TOPICS / 2);
    assert!(run_scan(&mut scan, &mut now).is_empty());
    let t7 = "persistent://public/default/t7";
    scan.rescan(now, &namespace, Some(t7), &[BundleRange::FULL]);
    let found = run_scan(&mut scan, &mut now);
    assert_eq!(
        found.iter().map(TopicName::as_str).collect::<Vec<_>>(),
        [t7]
    );
    // One scan serves them all.
    for all in [
        [None, Some(t7), None],
        [Some(t7), Some("persistent://public/default/t9"), Some(t7)],
    ] {
        for only in all {
            scan.rescan(now, &namespace, only, &[BundleRange::FULL]);
        }
        assert_eq!(run_scan(&mut scan, &mut now).len(), TOPICS / 2);
    }
}

/// Rescanning one topic in a large namespace must not block the shard.
#[test]
fn names_are_examined_in_batches() {
    let namespace = NamespaceName::parse("public/default").unwrap();
    let mut scan = TopicScan::new((ShardId(0), 1));
    let mut now = Now::at_millis(5);
    run_scan(&mut scan, &mut now);
    scan.rescan(
        now,
        &namespace,
        Some("persistent://public/default/t7"),
        &[BundleRange::FULL],
    );
    let (mut requests, mut iterations) = (Vec::new(), 0);
    while let Some(due) = scan.due() {
        now.instant = due;
        scan.poll(now, &mut requests);
        iterations += 1;
        if let Some(MetadataRequest::Children { op_id, path }) = requests.pop() {
            let names = (0..NAME_BATCH_SIZE * 5).rev();
            let result = Ok(names.map(|number| format!("t{number}")).collect());
            let reply = MetadataReply::Children {
                op_id,
                path,
                result,
            };
            scan.handle_reply(now, reply, |_| false);
        }
    }
    // One listing, then five batches. The last one reads the topic.
    assert_eq!(iterations, 6);
}
