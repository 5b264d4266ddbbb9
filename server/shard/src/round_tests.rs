use super::{NAMES_AT_ONCE, PAUSE, READ_AT_ONCE, ROUND, Round};
use bytes::Bytes;
use hulse_managed_ledger::forms::ledger_list::{LedgerList, ListedLedger};
use hulse_metadata_store::{MetadataReply, MetadataRequest, Stat};
use hulse_model::{NamespaceName, Now, ShardId, TopicName};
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

fn answer(request: MetadataRequest) -> MetadataReply {
    match request {
        MetadataRequest::Children { ticket, path } => {
            let names: Vec<String> = match path.matches('/').count() {
                1 => vec!["public".to_owned()],
                2 => vec!["default".to_owned()],
                3 => vec!["persistent".to_owned()],
                _ => (0..TOPICS).map(|number| format!("t{number}")).collect(),
            };
            let result = Ok(names);
            MetadataReply::Children {
                ticket,
                path,
                result,
            }
        }
        MetadataRequest::Get { ticket, path } => {
            let stat = Stat {
                version: 0,
                created_ms: 0,
                modified_ms: 0,
                ephemeral: false,
            };
            let result = Ok(Some((list_of(&path), stat)));
            MetadataReply::Got {
                ticket,
                path,
                result,
            }
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn each_shard_finds_its_own_topics_that_have_ledgers_a_few_at_a_time() {
    let mut found = BTreeSet::new();
    for shard in 0..3 {
        let mut round = Round::new((ShardId(shard), 3));
        let mut now = Now::at_millis(5);
        for topic in all_found(&mut round, &mut now) {
            assert!(found.insert(topic));
        }
    }
    assert_eq!(found.len(), TOPICS / 2);
}

/// Lets it go on until it has nothing more to do.
fn all_found(round: &mut Round, now: &mut Now) -> Vec<TopicName> {
    let (mut found, mut requests) = (Vec::new(), Vec::new());
    round.go_on(*now, &mut requests);
    while let Some(due) = round.due() {
        assert!(requests.is_empty());
        assert!(due.since(now.moment) >= PAUSE);
        now.moment = due;
        round.go_on(*now, &mut requests);
        assert!(requests.len() <= READ_AT_ONCE);
        for request in requests.drain(..) {
            let reply = answer(request);
            assert!(Round::owns(&reply), "{ROUND:x}");
            found.extend(round.answered(*now, reply));
        }
    }
    found
}

#[test]
fn a_namespace_or_a_topic_of_it_can_be_visited_again() {
    let namespace = NamespaceName::parse("public/default").unwrap();
    let mut round = Round::new((ShardId(0), 1));
    let mut now = Now::at_millis(5);
    // The first round comes there anyway.
    round.visit(now, &namespace, None);
    assert_eq!(all_found(&mut round, &mut now).len(), TOPICS / 2);
    assert!(all_found(&mut round, &mut now).is_empty());
    let t7 = "persistent://public/default/t7";
    round.visit(now, &namespace, Some(t7));
    let found = all_found(&mut round, &mut now);
    assert_eq!(
        found.iter().map(TopicName::as_str).collect::<Vec<_>>(),
        [t7]
    );
    for only in [None, Some(t7), None] {
        round.visit(now, &namespace, only);
    }
    assert_eq!(all_found(&mut round, &mut now).len(), TOPICS / 2);
}

/// One topic of very many: nobody else waits until all names were looked at.
#[test]
fn names_are_looked_at_a_part_at_a_time() {
    let namespace = NamespaceName::parse("public/default").unwrap();
    let mut round = Round::new((ShardId(0), 1));
    let mut now = Now::at_millis(5);
    all_found(&mut round, &mut now);
    round.visit(now, &namespace, Some("persistent://public/default/t7"));
    let (mut requests, mut turns) = (Vec::new(), 0);
    while let Some(due) = round.due() {
        now.moment = due;
        round.go_on(now, &mut requests);
        turns += 1;
        if let Some(MetadataRequest::Children { ticket, path }) = requests.pop() {
            let names = (0..NAMES_AT_ONCE * 5).rev();
            let result = Ok(names.map(|number| format!("t{number}")).collect());
            let reply = MetadataReply::Children {
                ticket,
                path,
                result,
            };
            round.answered(now, reply);
        }
    }
    // The list, then five parts of it, in the last of which its own is asked for.
    assert_eq!(turns, 6);
}
