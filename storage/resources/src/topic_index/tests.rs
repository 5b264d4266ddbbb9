use crate::pattern::{MATCHES, TopicPattern};
use crate::topic_index::TopicIndex;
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

fn matching(pattern: &TopicPattern, names: &BTreeSet<String>) -> Vec<String> {
    let is_match = |name: &&String| pattern.matches(&TopicName::parse(name).unwrap());
    names.iter().filter(is_match).cloned().collect()
}

#[test]
fn matches_follow_creations_and_deletions() {
    let mut names: BTreeSet<String> = (0..100).map(name).collect();
    let mut index = TopicIndex::new(names.clone());
    let patterns = patterns();
    for pattern in &patterns {
        assert_eq!(index.watch(pattern), matching(pattern, &names));
    }
    // Grow to several hundred names and shrink to none, in unsorted order.
    for round in 0..60 {
        let touched = (0..29).map(|step| name((round * 29 + step) * 7919 % 997));
        let changes: BTreeMap<String, bool> = match round {
            59 => names.iter().map(|name| (name.clone(), false)).collect(),
            _ => touched.map(|name| (name, round % 3 != 2)).collect(),
        };
        let before = names.clone();
        for (name, exists) in &changes {
            match exists {
                true => names.insert(name.clone()),
                false => names.remove(name),
            };
        }
        let updates = index.apply(changes);
        for pattern in &patterns {
            let created = matching(pattern, &(&names - &before));
            let deleted = matching(pattern, &(&before - &names));
            let Some(updates) = updates.get(pattern.text()) else {
                assert!(created.is_empty() && deleted.is_empty());
                continue;
            };
            let all = matching(pattern, &names);
            assert_eq!((&updates.created, &updates.deleted), (&created, &deleted));
            assert_eq!(updates.hash, topics_hash(all.iter().map(String::as_str)));
        }
        for pattern in &patterns {
            assert_eq!(index.watch(pattern), matching(pattern, &names));
            index.unwatch(pattern);
        }
    }
    assert!(names.is_empty());
}

#[test]
fn a_new_topic_is_matched_once_per_pattern() {
    let mut index = TopicIndex::new((0..1000).map(name).collect());
    for pattern in patterns().iter().chain(&patterns()) {
        index.watch(pattern);
    }
    MATCHES.set(0);
    assert_eq!(index.apply(BTreeMap::from([(name(1007), true)])).len(), 2);
    assert_eq!(MATCHES.get(), 3);
    assert_eq!(index.apply(BTreeMap::from([(name(1007), false)])).len(), 2);
    assert_eq!(MATCHES.get(), 3);
    for pattern in patterns().iter().chain(&patterns()) {
        index.unwatch(pattern);
    }
    assert!(index.apply(BTreeMap::from([(name(1008), true)])).is_empty());
    assert_eq!(MATCHES.get(), 3, "unwatched patterns are not matched");
}
