//! Statistics are paginated so that collecting them does not block the shard.

use super::Fixture;
use crate::{ShardInput, ShardRequest, ShardResponse, TopicStatsEntry};
use hulse_events::{ToTopic, TopicCommand};
use hulse_model::{SessionId, TopicName};

impl Fixture {
    /// One page, and whether it is the last.
    fn stats_after(&mut self, last: Option<TopicName>) -> (Vec<TopicStatsEntry>, bool) {
        let request = ShardRequest::Stats { id: 1, last };
        self.node.inputs[0].push(ShardInput::Request(request));
        let (_, mut responses) = self.run_until_idle();
        match responses.pop() {
            Some(ShardResponse::Stats { topics, logs, .. }) => (topics, logs.is_some()),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn stats_are_paginated_without_duplicates() {
    let mut fixture = Fixture::new();
    let mut names: Vec<TopicName> = (0..900)
        .map(|number| TopicName::parse(&format!("t{number}")).unwrap())
        .collect();
    for topic in &names {
        let command = TopicCommand::Prepare {
            request_id: 1,
            may_create: true,
        };
        fixture.node.inputs[0].push(ShardInput::Command(ToTopic {
            topic: topic.clone(),
            session: SessionId(1),
            command,
        }));
    }
    fixture.run_until_idle();
    let (mut found, mut pages) = (Vec::new(), Vec::new());
    loop {
        let (topics, is_last) = fixture.stats_after(found.last().cloned());
        pages.push(topics.len());
        found.extend(topics.into_iter().map(|stats| stats.topic));
        if is_last {
            break;
        }
    }
    names.sort();
    assert_eq!(found, names);
    assert_eq!(pages, [400, 400, 100]);

    let mut query = |request| {
        fixture.node.inputs[0].push(ShardInput::Request(request));
        fixture.run_until_idle().1.pop()
    };
    let known = |last| ShardRequest::KnownTopics { id: 2, last };
    let last = names.get(99).cloned();
    match query(known(last)) {
        Some(ShardResponse::KnownTopics { topics, .. }) => assert_eq!(topics, names[100..600]),
        other => panic!("{other:?}"),
    }
    let mut topics = names[..450].to_vec();
    topics.insert(0, TopicName::parse("nobody-knows-it").unwrap());
    match query(ShardRequest::StatsOf { id: 3, topics }) {
        Some(ShardResponse::Stats { topics, .. }) => {
            let returned: Vec<TopicName> = topics.into_iter().map(|one| one.topic).collect();
            assert_eq!(returned, names[..400]);
        }
        other => panic!("{other:?}"),
    }
}
