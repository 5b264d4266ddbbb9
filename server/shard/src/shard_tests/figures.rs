//! Figures come in parts, so that nobody waits while many topics are described.

use super::House;
use crate::{ShardAnswer, ShardAsk, ShardInput, TopicFigures};
use hulse_events::{ToTopic, TopicLetter};
use hulse_model::{SessionId, TopicName};

impl House {
    /// One part, and whether it is the last.
    fn figures_after(&mut self, last: Option<TopicName>) -> (Vec<TopicFigures>, bool) {
        let ask = ShardAsk::Figures { id: 1, last };
        self.inputs.push(ShardInput::Ask(ask));
        let (_, mut answers) = self.settle();
        match answers.pop() {
            Some(ShardAnswer::Figures { topics, logs, .. }) => (topics, logs.is_some()),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn figures_of_many_topics_come_in_parts_and_none_comes_twice() {
    let mut house = House::new();
    let mut names: Vec<TopicName> = (0..900)
        .map(|number| TopicName::parse(&format!("t{number}")).unwrap())
        .collect();
    for topic in &names {
        let letter = TopicLetter::Prepare {
            request_id: 1,
            may_create: true,
        };
        house.inputs.push(ShardInput::Letter(ToTopic {
            topic: topic.clone(),
            session: SessionId(1),
            letter,
        }));
    }
    house.settle();
    let (mut found, mut parts) = (Vec::new(), Vec::new());
    loop {
        let (topics, is_last) = house.figures_after(found.last().cloned());
        parts.push(topics.len());
        found.extend(topics.into_iter().map(|figures| figures.topic));
        if is_last {
            break;
        }
    }
    names.sort();
    assert_eq!(found, names);
    assert_eq!(parts, [400, 400, 100]);

    let mut asked = |ask| {
        house.inputs.push(ShardInput::Ask(ask));
        house.settle().1.pop()
    };
    let known = |last| ShardAsk::Known { id: 2, last };
    let last = names.get(99).cloned();
    match asked(known(last)) {
        Some(ShardAnswer::Known { topics, .. }) => assert_eq!(topics, names[100..]),
        other => panic!("{other:?}"),
    }
    let mut topics = names[..450].to_vec();
    topics.insert(0, TopicName::parse("nobody-knows-it").unwrap());
    match asked(ShardAsk::FiguresOf { id: 3, topics }) {
        Some(ShardAnswer::Figures { topics, .. }) => {
            let told: Vec<TopicName> = topics.into_iter().map(|one| one.topic).collect();
            assert_eq!(told, names[..400]);
        }
        other => panic!("{other:?}"),
    }
}
