use crate::Watchers;
use crate::pattern::TopicPattern;
use hulse_events::{SessionEvent, ToSession};
use hulse_model::paths::topic_of_log;
use hulse_model::{NamespaceName, SessionId, TopicName};
use hulse_pulsar_wire::topics_hash::topics_hash;

const PATTERNS_MAX: usize = 100;
const SESSION: SessionId = SessionId(1);

fn namespace() -> NamespaceName {
    NamespaceName::parse("public/default").unwrap()
}

fn topic(local: &str) -> TopicName {
    TopicName::parse(&format!("persistent://public/default/{local}")).unwrap()
}

fn names(locals: &[&str]) -> Vec<String> {
    let names = locals.iter().map(|local| topic(local).as_str().to_owned());
    names.collect()
}

fn pattern(text: &str) -> TopicPattern {
    TopicPattern::parse(text).unwrap()
}

/// A watcher 5 of `public/default/a.*` in a namespace with a1 and b1.
fn watched() -> Watchers {
    let mut watchers = Watchers::new(PATTERNS_MAX);
    watchers.begin(SESSION, 5, 10, &namespace(), pattern("public/default/a.*"));
    watchers.on_listed(SESSION, 5, 10, names(&["a1", "b1"]));
    assert_eq!(initial_list(&mut watchers, 5, 10), Some(names(&["a1"])));
    watchers
}

fn initial_list(watchers: &mut Watchers, watcher_id: u64, request_id: u64) -> Option<Vec<String>> {
    let mut events = Vec::new();
    let list = watchers.initial_list(SESSION, watcher_id, request_id, &mut events);
    assert_eq!(events, []);
    list
}

fn changed(watcher_id: u64, created: &[&str], deleted: &[&str], all: &[&str]) -> ToSession {
    let event = SessionEvent::TopicsChanged {
        watcher_id,
        created: names(created),
        deleted: names(deleted),
        hash: topics_hash(names(all).iter().map(String::as_str)),
    };
    ToSession {
        session: SESSION,
        event,
    }
}

#[test]
fn changes_are_batched_for_matching_watchers() {
    let mut watchers = watched();
    watchers.on_topic_changed(&topic("a2"), true);
    watchers.on_topic_changed(&topic("b2"), true);
    watchers.on_topic_changed(&topic("a1"), false);
    watchers.on_topic_changed(&topic("a3-partition-0"), true);
    let all = ["a2", "a3-partition-0"];
    assert_eq!(watchers.take_updates(), [changed(5, &all, &["a1"], &all)]);
    assert_eq!(watchers.take_updates(), []);
    watchers.on_topic_changed(&topic("b1"), false);
    assert_eq!(watchers.take_updates(), [], "the pattern does not match");
}

#[test]
fn no_update_without_a_net_change() {
    let mut watchers = watched();
    watchers.on_topic_changed(&topic("a1"), true);
    watchers.on_topic_changed(&topic("a9"), false);
    watchers.on_topic_changed(&topic("a2"), true);
    watchers.on_topic_changed(&topic("a2"), false);
    watchers.on_topic_changed(&topic("a__change_events"), true);
    assert_eq!(watchers.take_updates(), []);
}

#[test]
fn the_initial_list_includes_concurrent_changes() {
    let mut watchers = Watchers::new(PATTERNS_MAX);
    watchers.begin(SESSION, 5, 10, &namespace(), TopicPattern::any());
    assert!(watchers.needs_list(&namespace()));
    watchers.on_topic_changed(&topic("new"), true);
    watchers.on_topic_changed(&topic("old"), false);
    assert_eq!(watchers.take_updates(), [], "no watcher has a list yet");
    watchers.on_listed(SESSION, 5, 10, names(&["old", "other"]));
    assert!(!watchers.needs_list(&namespace()));
    assert_eq!(
        initial_list(&mut watchers, 5, 10),
        Some(names(&["new", "other"]))
    );
    assert_eq!(watchers.take_updates(), []);
}

#[test]
fn a_second_list_does_not_undo_changes() {
    let mut watchers = watched();
    watchers.on_topic_changed(&topic("a2"), true);
    watchers.on_listed(SESSION, 5, 10, names(&["a1", "b1"]));
    let all = ["a1", "a2"];
    assert_eq!(watchers.take_updates(), [changed(5, &["a2"], &[], &all)]);
}

#[test]
fn a_list_for_an_ended_watch_is_ignored() {
    let mut watchers = Watchers::new(PATTERNS_MAX);
    watchers.begin(SESSION, 5, 10, &namespace(), TopicPattern::any());
    watchers.end(SESSION, 5);
    // Without a watcher, this change is not recorded.
    watchers.on_topic_changed(&topic("new"), true);
    watchers.begin(SESSION, 5, 11, &namespace(), TopicPattern::any());
    watchers.on_listed(SESSION, 5, 10, names(&["old"]));
    assert!(watchers.needs_list(&namespace()));
    watchers.on_listed(SESSION, 5, 11, names(&["new", "old"]));
    assert_eq!(
        initial_list(&mut watchers, 5, 11),
        Some(names(&["new", "old"]))
    );
}

#[test]
fn updates_do_not_repeat_the_initial_list() {
    let mut watchers = watched();
    watchers.on_topic_changed(&topic("a2"), true);
    watchers.begin(SESSION, 6, 11, &namespace(), TopicPattern::any());
    let mut events = Vec::new();
    let list = watchers.initial_list(SESSION, 6, 11, &mut events);
    assert_eq!(list, Some(names(&["a1", "a2", "b1"])));
    assert_eq!(events, [changed(5, &["a2"], &[], &["a1", "a2"])]);
    assert_eq!(watchers.take_updates(), []);
}

#[test]
fn no_updates_before_the_initial_list() {
    let mut watchers = watched();
    watchers.begin(SESSION, 6, 11, &namespace(), TopicPattern::any());
    watchers.on_topic_changed(&topic("b2"), true);
    assert_eq!(watchers.take_updates(), []);
    let all = ["a1", "b1", "b2"];
    assert_eq!(initial_list(&mut watchers, 6, 11), Some(names(&all)));
}

#[test]
fn a_restarted_watch_uses_its_latest_request() {
    let mut watchers = watched();
    watchers.begin(SESSION, 5, 11, &namespace(), pattern("public/default/b.*"));
    watchers.on_listed(SESSION, 5, 11, names(&["a1", "b1"]));
    assert_eq!(initial_list(&mut watchers, 5, 10), None);
    assert_eq!(initial_list(&mut watchers, 5, 11), Some(names(&["b1"])));
}

#[test]
fn a_failed_list_ends_only_its_own_watch() {
    let mut watchers = watched();
    watchers.begin(SESSION, 5, 11, &namespace(), pattern("public/default/b.*"));
    watchers.on_list_failed(SESSION, 5, 10);
    watchers.on_listed(SESSION, 5, 11, names(&["a1", "b1"]));
    assert_eq!(initial_list(&mut watchers, 5, 11), Some(names(&["b1"])));
    watchers.on_list_failed(SESSION, 5, 11);
    assert!(watchers.is_empty());
}

#[test]
fn ended_watches_leave_no_state() {
    let mut watchers = watched();
    watchers.begin(SESSION, 6, 11, &namespace(), TopicPattern::any());
    let other = SessionId(2);
    watchers.begin(other, 5, 12, &namespace(), TopicPattern::any());
    watchers.end(SESSION, 5);
    watchers.end(SESSION, 5);
    assert_eq!(initial_list(&mut watchers, 5, 10), None);
    watchers.remove_session(SESSION);
    assert!(!watchers.is_empty());
    watchers.on_topic_changed(&topic("a2"), true);
    watchers.remove_session(other);
    assert!(watchers.is_empty());
    watchers.on_topic_changed(&topic("a3"), true);
    assert_eq!(watchers.take_updates(), []);
}

#[test]
fn a_tenant_gets_half_of_the_distinct_patterns() {
    let mut watchers = Watchers::new(PATTERNS_MAX);
    let begin = |watchers: &mut Watchers, watcher_id: u64, text: &str| {
        watchers.begin(SESSION, watcher_id, 1, &namespace(), pattern(text))
    };
    for id in 0..PATTERNS_MAX as u64 / 2 {
        assert!(begin(&mut watchers, id, &id.to_string()));
    }
    assert!(!begin(&mut watchers, 9_999, "new"));
    assert!(
        begin(&mut watchers, 10_000, "0"),
        "the pattern is already watched"
    );
    watchers.end(SESSION, 0);
    assert!(
        !begin(&mut watchers, 9_999, "new"),
        "the pattern still has a watcher"
    );
    watchers.end(SESSION, 10_000);
    assert!(begin(&mut watchers, 9_999, "new"));
}

#[test]
fn only_managed_ledger_paths_map_to_topics() {
    let found = topic_of_log("/managed-ledgers/public/default/persistent/a%3Ab");
    assert_eq!(
        found.map(|topic| topic.local().to_owned()),
        Some("a:b".to_owned())
    );
    for other in [
        "/managed-ledgers/public/default/persistent",
        "/managed-ledgers/public/default/persistent/a/sub",
        "/managed-ledgers/public/default/non-persistent/a",
        "/managed-ledgers/public/default/persistent/%ZZ",
        "/admin/policies/public/default/a",
    ] {
        assert_eq!(topic_of_log(other), None, "{other}");
    }
}
