use super::{LIFETIME, RECORDS_MAX, RECORDS_PER_CODE_MAX, WarningLog};
use crate::{Code, Observation, Warning};
use hulse_model::{Instant, NamespaceName, Now, TopicName, WallTime};
use std::time::Duration;

const ORDERS: &str = "persistent://shop/prod/orders";

#[derive(Default)]
struct Fixture {
    log: WarningLog,
    now: Now,
}

impl Fixture {
    fn wait(&mut self, duration: Duration) {
        self.now = Now {
            instant: self.now.instant.after(duration),
            wall: WallTime(self.now.wall.0 + duration.as_millis() as u64),
        };
    }

    fn apply(&mut self, topic: &str, observation: Observation) {
        let topic = TopicName::parse(topic).unwrap();
        self.log.apply(&topic, observation, self.now);
    }

    fn raise(&mut self, topic: &str, warning: Warning) {
        self.apply(topic, Observation::Raised(warning));
    }

    fn shown(&self) -> Vec<(String, Warning)> {
        let records = self.log.records(self.now.instant);
        Vec::from_iter(records.map(|(topic, it)| (topic.to_string(), it.warning().clone())))
    }

    fn count(&self, topic_prefix: &str, code: Code) -> usize {
        let matches = |(topic, warning): &(String, Warning)| {
            topic.starts_with(topic_prefix) && warning.code == code
        };
        self.shown().into_iter().filter(matches).count()
    }
}

fn delay(client: &str) -> Warning {
    Warning::new(Code::IgnoredDelay)
        .subscription("s")
        .client(client, "v", "address")
}

#[test]
fn a_repeat_is_counted_and_keeps_the_record_for_another_day() {
    let mut fixture = Fixture::default();
    fixture.raise(ORDERS, delay("a"));
    fixture.raise(ORDERS, delay("b"));
    fixture.wait(LIFETIME / 2);
    fixture.raise(ORDERS, delay("a").count(4));
    fixture.wait(LIFETIME / 2);
    assert_eq!(fixture.shown(), [(ORDERS.to_owned(), delay("a").count(5))]);
    let (_, record) = fixture.log.records(Instant(0)).next().unwrap();
    assert_eq!(record.first_seen(), WallTime(0));
    assert_eq!(record.last_seen(), WallTime(12 * 3_600_000));
}

#[test]
fn a_withdrawal_takes_only_what_it_names() {
    let mut fixture = Fixture::default();
    fixture.raise(ORDERS, delay("a"));
    fixture.raise(ORDERS, delay("b"));
    fixture.raise(ORDERS, delay("a").subscription("other"));
    fixture.raise(ORDERS, Warning::new(Code::MovedKeys));
    let all = Warning::new(Code::IgnoredDelay);
    for (withdrawn, left) in [
        (delay("a"), 3),
        (all.clone().subscription("s"), 2),
        (all, 1),
    ] {
        fixture.apply(ORDERS, Observation::Withdrawn(withdrawn));
        assert_eq!(fixture.shown().len(), left);
    }
    fixture.apply(ORDERS, Observation::TopicDeleted);
    assert!(fixture.log.topics.is_empty() && fixture.log.shares.total() == 0);
}

#[test]
fn a_suspicion_is_shown_only_once_it_has_lasted() {
    let mut fixture = Fixture::default();
    fixture.raise(ORDERS, Warning::new(Code::EndlessBatch));
    fixture.wait(Duration::from_secs(29));
    assert_eq!(fixture.shown(), []);
    fixture.wait(Duration::from_secs(1));
    assert_eq!(fixture.shown().len(), 1);
}

#[test]
fn a_topics_policy_replaces_its_namespaces_and_covers_its_partitions() {
    let mut fixture = Fixture::default();
    let (partition, other) = (format!("{ORDERS}-partition-3"), format!("{ORDERS}2"));
    fixture.raise(&partition, delay("a"));
    let names = ["ignored-delay".to_owned(), "of-a-later-release".to_owned()];
    fixture.log.set_silenced("shop/prod", Some(&names));
    assert_eq!(fixture.shown(), []);

    fixture.log.set_silenced(ORDERS, Some(&[]));
    fixture.raise(&partition, delay("a"));
    fixture.raise(&other, delay("a"));
    assert_eq!(fixture.shown(), [(partition, delay("a"))]);

    fixture.log.set_silenced(ORDERS, None);
    assert_eq!(fixture.shown(), []);
}

#[test]
fn a_deleted_namespace_leaves_no_warnings() {
    let mut fixture = Fixture::default();
    fixture.raise(ORDERS, delay("a"));
    fixture.raise("persistent://shop/prod2/orders", delay("a"));
    let namespace = NamespaceName::parse("shop/prod").unwrap();
    fixture.log.forget_namespace(&namespace);
    assert_eq!(fixture.count(ORDERS, Code::IgnoredDelay), 0);
    assert_eq!(fixture.shown().len(), 1);
}

#[test]
fn a_topic_keeps_the_latest_clients_of_a_code() {
    let mut fixture = Fixture::default();
    for client in 0..100 {
        fixture.wait(Duration::from_millis(1));
        fixture.raise(ORDERS, delay(&client.to_string()));
    }
    let shown = fixture.shown();
    assert_eq!(shown.len(), RECORDS_PER_CODE_MAX);
    assert_eq!(shown[0].1, delay("90"));
}

#[test]
fn a_flood_displaces_neither_another_tenant_nor_another_code() {
    let mut fixture = Fixture::default();
    let flood = |fixture: &mut Fixture, tenant: &str, round: u32| {
        for topic in 0..2 * RECORDS_MAX {
            let topic = format!("persistent://{tenant}/n/{round}-{topic}");
            fixture.raise(&topic, Warning::new(Code::UnretainedMessages));
        }
    };
    flood(&mut fixture, "greedy", 1);
    fixture.raise(ORDERS, delay("a"));
    fixture.raise("persistent://greedy/n/t", delay("a"));
    flood(&mut fixture, "greedy", 2);
    assert_eq!(fixture.count("", Code::IgnoredDelay), 2);

    flood(&mut fixture, "second", 1);
    assert_eq!(fixture.shown().len(), RECORDS_MAX);
    let second = fixture.count("persistent://second", Code::UnretainedMessages);
    assert!(second.abs_diff(RECORDS_MAX / 2) <= 1, "{second}");

    fixture.wait(LIFETIME);
    fixture.raise(ORDERS, delay("b"));
    assert_eq!(fixture.log.shares.total(), 1);
}
