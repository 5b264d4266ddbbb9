//! Scenarios that run on any brokers.

use super::clients::{LiveProducer, finish, parse, producer, publish, read_to_end, subscribe};
use super::regions::{Mesh, wait_until};
use serde_json::json;

/// A producer in each region of a mesh.
pub struct Load(Vec<LiveProducer>);

impl Load {
    pub fn start(mesh: &Mesh) -> Load {
        let regions = mesh.regions.iter().enumerate();
        let start = |(origin, region)| LiveProducer::start(region, &mesh.topic, origin, 0);
        let load = Load(regions.map(start).collect());
        load.wait_for_progress();
        load
    }

    pub fn wait_for_progress(&self) {
        self.0.iter().for_each(LiveProducer::wait_for_progress);
    }

    /// Loses the entries and receipts in flight on a link, while its regions continue.
    pub fn cut_link(&self, mesh: &Mesh, from: usize, to: usize) {
        let link = mesh.link(from, to);
        link.black_hole_after(1000);
        wait_until("a link carries entries", || link.is_black_hole());
        self.wait_for_progress();
        link.cut();
        wait_until("a replicator notices the cut", || {
            mesh.replicator(from, to)["connected"] == false
        });
        self.wait_for_progress();
        link.heal();
    }

    /// Stops, and checks that every region has each confirmed message once, in its origin's order.
    /// The region `may_repeat` may have a message again.
    pub fn verify(self, mesh: &Mesh, may_repeat: Option<usize>) {
        self.wait_for_progress();
        let counts: Vec<u64> = self.0.into_iter().map(LiveProducer::stop).collect();
        mesh.wait_until_replicated();
        for (index, region) in mesh.regions.iter().enumerate() {
            let stored = read_to_end(region, &mesh.topic, "all", counts.len());
            for (origin, mut numbers) in stored.into_iter().enumerate() {
                if may_repeat == Some(index) {
                    drop_repeats(&mut numbers);
                }
                let expected: Vec<u64> = (0..counts[origin]).collect();
                assert_eq!(numbers, expected, "from region {origin} in {index}");
            }
        }
    }
}

fn drop_repeats(numbers: &mut Vec<u64>) {
    let mut seen = std::collections::BTreeSet::new();
    numbers.retain(|number| seen.insert(*number));
}

/// A consumer in region `from` acknowledges all messages but one of each origin. In every other
/// region its subscription then starts after the first messages, and before those.
pub fn fail_over(mesh: &Mesh, from: usize) {
    const ROUND: u64 = 100;
    const UNACKED: u64 = 150;
    let (topic, origins) = (&mesh.topic, mesh.regions.len());
    let source = &mesh.regions[from];
    let consumer = subscribe(source, topic, "s", true);
    // It acknowledges everything, and so shows when an update for `s` would have arrived.
    let witness = subscribe(source, topic, "witness", true);
    let producers: Vec<_> = mesh.regions.iter().map(|it| producer(it, topic)).collect();
    let targets = || mesh.regions.iter().filter(|it| it.name != source.name);
    for first in [0, ROUND] {
        // The source publishes last. A snapshot need not cover what is in flight between two other
        // regions, and only a new message causes another.
        for origin in (1..=origins).map(|offset| (from + offset) % origins) {
            publish(&producers[origin], origin, first..first + ROUND);
            mesh.wait_until_replicated();
        }
        for _ in 0..ROUND * origins as u64 {
            witness.ack(&finish(witness.receive())).unwrap();
            let message = finish(consumer.receive());
            if parse(&message).1 != UNACKED {
                consumer.ack(&message).unwrap();
            }
        }
        // Markers remain in the backlog, so wait for the last message to leave it.
        for target in targets() {
            for name in ["witness", "s"]
                .into_iter()
                .take(if first == 0 { 2 } else { 1 })
            {
                wait_until("a subscription follows", || mesh.is_consumed(target, name));
            }
        }
    }
    finish(consumer.close());
    finish(witness.close());
    for target in targets() {
        assert_eq!(
            target.stats(topic)["subscriptions"]["s"]["replicated"],
            true
        );
        for numbers in read_to_end(target, topic, "s", origins) {
            let first = numbers[0];
            assert!((ROUND..=UNACKED).contains(&first), "resumed at {first}");
            assert_eq!(numbers, Vec::from_iter(first..2 * ROUND));
        }
    }
}

/// The steps of the migration in `docs/operate/replication.md`, from region 0 to region 1 of a mesh that is
/// not replicated yet. The consumer must see every message, and each for the first time in order.
pub fn migrate(mesh: &Mesh) {
    let (topic, old, new) = (&mesh.topic, &mesh.regions[0], &mesh.regions[1]);
    let mut consumer = subscribe(old, topic, "billing", false);
    let live = LiveProducer::start(old, topic, 0, 0);
    let mut seen: Vec<u64> = Vec::new();
    let mut consume_up_to = |consumer: &hulse_client::Consumer, end: u64| {
        while seen.last().is_none_or(|last| last + 1 < end) {
            let message = finish(consumer.receive());
            seen.push(parse(&message).1);
            consumer.ack(&message).unwrap();
        }
    };
    consume_up_to(&consumer, 30);

    // Create the subscription, replicate the namespace, and mark the subscription.
    mesh.create_subscription(new, "billing");
    mesh.start_replication();
    let path = format!("persistent/{}/t/subscription/billing", mesh.namespace);
    old.admin(
        "POST",
        &format!("{path}/replicatedSubscriptionStatus"),
        &json!(true),
    );

    // Wait until the consumer is past the messages that were not replicated, and its position
    // arrives.
    wait_until("the position arrives", || {
        consume_up_to(&consumer, live.confirmed());
        mesh.mark_delete(new, "billing").1 >= 0
    });

    // Move the consumer, which leaves unacknowledged messages behind.
    live.wait_for_progress();
    finish(consumer.close());
    consumer = subscribe(new, topic, "billing", false);
    consume_up_to(&consumer, live.confirmed() + 30);

    // Move the producer once its messages have arrived.
    let next = live.stop();
    mesh.wait_until_replicated();
    let live = LiveProducer::start(new, topic, 0, next);
    consume_up_to(&consumer, next + 30);

    // Stop replicating.
    for region in [new, old] {
        let path = format!("namespaces/{}/replication", mesh.namespace);
        region.admin("POST", &path, &json!([region.name]));
    }
    wait_until("the replicator is gone", || mesh.replicator(1, 0).is_null());
    live.wait_for_progress();
    let end = live.stop();
    consume_up_to(&consumer, end);
    drop_repeats(&mut seen);
    assert_eq!(seen, Vec::from_iter(0..end));
}
