use crate::known_topics::KnownTopics;
use crate::pattern::{MATCHES, TopicPattern};
use hulse_model::TopicName;
use hulse_pulsar_wire::topics_hash::topics_hash;
use std::collections::{BTreeMap, BTreeSet};

fn name(number: usize) -> String {
    format!("persistent://public/default/t{number}")
}

fn patterns() -> [TopicPattern; 3] {
    let parsed = |text| TopicPattern::parse(text).unwrap();
    [
        TopicPattern::any(),
        parsed("public/default/t.*7.*"),
        parsed("public/default/none"),
    ]
}

fn meant(pattern: &TopicPattern, names: &BTreeSet<String>) -> Vec<String> {
    let is_meant = |name: &&String| pattern.matches(&TopicName::parse(name).unwrap());
    names.iter().filter(is_meant).cloned().collect()
}

#[test]
fn each_pattern_knows_its_names_whatever_comes_and_goes() {
    let mut names: BTreeSet<String> = (0..100).map(name).collect();
    let mut known = KnownTopics::new(names.clone());
    let patterns = patterns();
    for pattern in &patterns {
        assert_eq!(known.join(pattern), meant(pattern, &names));
    }
    // Up to some hundreds and down to none, in an order that is not that of the names.
    for round in 0..60 {
        let touched = (0..29).map(|step| name((round * 29 + step) * 7919 % 997));
        let changes: BTreeMap<String, bool> = match round {
            59 => names.iter().map(|name| (name.clone(), false)).collect(),
            _ => touched.map(|name| (name, round % 3 != 2)).collect(),
        };
        let before = names.clone();
        for (name, is_there) in &changes {
            match is_there {
                true => names.insert(name.clone()),
                false => names.remove(name),
            };
        }
        let news = known.change(changes);
        for pattern in &patterns {
            let created = meant(pattern, &(&names - &before));
            let deleted = meant(pattern, &(&before - &names));
            let Some(news) = news.get(pattern.text()) else {
                assert!(created.is_empty() && deleted.is_empty());
                continue;
            };
            let all = meant(pattern, &names);
            assert_eq!((&news.created, &news.deleted), (&created, &deleted));
            assert_eq!(news.hash, topics_hash(all.iter().map(String::as_str)));
        }
        for pattern in &patterns {
            assert_eq!(known.join(pattern), meant(pattern, &names));
            known.leave(pattern);
        }
    }
    assert!(names.is_empty());
}

#[test]
fn a_new_topic_is_held_against_each_pattern_once() {
    let mut known = KnownTopics::new((0..1000).map(name).collect());
    for pattern in patterns().iter().chain(&patterns()) {
        known.join(pattern);
    }
    MATCHES.set(0);
    assert_eq!(known.change(BTreeMap::from([(name(1007), true)])).len(), 2);
    assert_eq!(MATCHES.get(), 3);
    assert_eq!(known.change(BTreeMap::from([(name(1007), false)])).len(), 2);
    assert_eq!(MATCHES.get(), 3);
    for pattern in patterns().iter().chain(&patterns()) {
        known.leave(pattern);
    }
    assert!(
        known
            .change(BTreeMap::from([(name(1008), true)]))
            .is_empty()
    );
    assert_eq!(MATCHES.get(), 3, "nobody wants to know it any more");
}
