//! Geo-replication and replicated subscriptions between real brokers. `cargo xtask test replication`
//! runs the ignored tests.

mod apache_edge;
mod clients;
mod regions;
mod scenarios;

use clients::{connect, finish, producer, publish, read_to_end, subscribe};
use hulse_client::schema::Utf8;
use regions::{Mesh, Region, wait_until};
use scenarios::{Load, fail_over, migrate};
use serde_json::{Value, json};
use std::time::Duration;

fn three_standalones() -> Mesh {
    Mesh::replicated(vec![Region::hulse(), Region::hulse(), Region::hulse()])
}

#[test]
fn a_mesh_of_three_survives_cut_links_and_kills() {
    let mut mesh = three_standalones();
    let load = Load::start(&mesh);
    load.cut_link(&mesh, 0, 1);
    mesh.regions[2].kill_and_restart();
    load.wait_for_progress();
    load.cut_link(&mesh, 1, 0);
    // A source is killed with a backlog.
    mesh.link(0, 2).cut();
    load.wait_for_progress();
    mesh.regions[0].kill_and_restart();
    mesh.link(0, 2).heal();
    load.verify(&mesh, None);
}

#[test]
fn a_failover_in_a_mesh_of_three_skips_nothing() {
    let mesh = three_standalones();
    fail_over(&mesh, 0);
    let metrics = mesh.regions[0].call("GET", "/metrics", "").1;
    let name = "pulsar_replicated_subscriptions_snapshot_ms_count";
    let count = metrics.lines().find(|line| line.starts_with(name));
    assert!(count.is_some_and(|line| !line.ends_with(" 0")), "{count:?}");
}

/// The consumer moves before it has acknowledged anything, and asks for the latest position.
fn fail_over_at_once(mesh: &Mesh) {
    let consumer = subscribe(&mesh.regions[0], &mesh.topic, "early", true);
    publish(&producer(&mesh.regions[0], &mesh.topic), 0, 0..10);
    mesh.wait_until_replicated();
    finish(consumer.close());
    wait_until("the subscription is created", || {
        mesh.regions[1].stats(&mesh.topic)["subscriptions"]["early"].is_object()
    });
    let numbers = read_to_end(&mesh.regions[1], &mesh.topic, "early", 1);
    assert_eq!(numbers, [Vec::from_iter(0..10)]);
}

#[test]
fn a_failover_before_the_first_ack_skips_nothing() {
    fail_over_at_once(&Mesh::replicated(vec![Region::hulse(), Region::hulse()]));
}

#[test]
fn an_application_migrates_between_two_standalones() {
    migrate(&Mesh::new(vec![Region::hulse(), Region::hulse()]));
}

fn hulse_and_apache() -> Mesh {
    Mesh::replicated(vec![Region::hulse(), Region::apache()])
}

#[test]
#[ignore = "needs Apache Pulsar"]
fn apache_exchanges_messages_across_cut_links_and_a_kill_of_hulse() {
    let mut mesh = hulse_and_apache();
    let load = Load::start(&mesh);
    load.cut_link(&mesh, 0, 1);
    load.cut_link(&mesh, 1, 0);
    mesh.regions[0].kill_and_restart();
    load.verify(&mesh, None);
}

#[test]
#[ignore = "needs Apache Pulsar"]
fn apache_takes_over_a_subscription() {
    fail_over(&hulse_and_apache(), 0);
}

#[test]
#[ignore = "needs Apache Pulsar"]
fn apache_takes_over_a_subscription_before_the_first_ack() {
    fail_over_at_once(&hulse_and_apache());
}

#[test]
#[ignore = "needs Apache Pulsar"]
fn apache_hands_over_a_subscription_in_a_mesh_of_three() {
    let regions = vec![Region::apache(), Region::hulse(), Region::hulse()];
    fail_over(&Mesh::replicated(regions), 0);
}

#[test]
#[ignore = "needs Apache Pulsar"]
fn apache_and_hulse_create_and_expand_each_others_partitioned_topics() {
    let mesh = hulse_and_apache();
    for (from, to) in [(0, 1), (1, 0)] {
        let path = format!("persistent/{}/of-{from}/partitions", mesh.namespace);
        for (method, count) in [("PUT", 2), ("POST", 3)] {
            mesh.regions[from].admin(method, &path, &json!(count));
            wait_until(&format!("region {to} has {count} partitions"), || {
                let found = mesh.regions[to].call("GET", &format!("/admin/v2/{path}"), "");
                serde_json::from_str(&found.1).is_ok_and(|it: Value| it["partitions"] == count)
            });
        }
    }
}

#[test]
#[ignore = "needs Apache Pulsar"]
fn apache_and_hulse_replicate_schemas_and_chunks() {
    let mesh = hulse_and_apache();
    // Apache Pulsar's replicator gives the id 0 to chunks that wait for their schema's registration.
    let texts = ["registers the schema".to_owned(), "chunk".repeat(1000)];
    for (from, to) in [(0, 1), (1, 0)] {
        let path = format!("persistent/{}/of-{from}", mesh.namespace);
        let topic = path.replacen('/', "://", 1);
        // A consumer without a schema does not register one.
        let consumer = subscribe(&mesh.regions[to], &topic, "s", false);
        let producer = connect(&mesh.regions[from]).producer(&topic).schema(Utf8);
        let producer = producer.batching(None).chunking(true).max_chunk_bytes(1000);
        let producer = finish(producer.create());
        for text in &texts {
            finish(producer.send(&text[..]));
            assert_eq!(finish(consumer.receive()).payload(), text.as_bytes());
        }
        let schema = format!("/admin/v2/{}/schema", path.replace("persistent", "schemas"));
        let (_, schema) = mesh.regions[to].call("GET", &schema, "");
        assert!(schema.contains("STRING"), "{schema}");
    }
}

#[test]
#[ignore = "needs Apache Pulsar"]
fn apache_gets_an_entry_that_it_first_rejected() {
    // Long numbers, so that only its delay sets the rejected entry apart.
    const LATER: u64 = 1 << 60;
    let mesh = Mesh::new(vec![Region::hulse(), Region::apache()]);
    let (hulse, apache) = (&mesh.regions[0], &mesh.regions[1]);
    let limit_delay = |millis: u64| {
        let policy = json!({"active": true, "tickTime": 1000, "maxDeliveryDelayInMillis": millis});
        let path = format!("namespaces/{}/delayedDelivery", mesh.namespace);
        apache.admin("POST", &path, &policy);
    };
    limit_delay(1);
    for region in &mesh.regions {
        mesh.create_subscription(region, "all");
    }
    mesh.start_replication();
    let producer = producer(hulse, &mesh.topic);
    mesh.link(0, 1).cut();
    let delayed = producer.message(b"0:0".to_vec());
    finish(delayed.deliver_after(Duration::from_millis(500)).send());
    publish(&producer, 0, LATER..LATER + 2);
    mesh.link(0, 1).heal();
    let (namespace, remote) = (&mesh.namespace, &apache.name);
    let why = format!("/hulse/why/persistent/{namespace}/t?subscription=pulsar.repl.{remote}");
    wait_until("the entry is rejected", || {
        hulse.call("GET", &why, "").1.contains("delivery delay")
    });
    limit_delay(60_000);
    mesh.wait_until_replicated();
    let mut numbers = read_to_end(apache, &mesh.topic, "all", 1).remove(0);
    numbers.sort_unstable();
    assert_eq!(numbers, [0, LATER, LATER + 1]);
}

#[test]
#[ignore = "needs Apache Pulsar"]
fn apache_is_migrated_to_hulse_with_a_live_producer_and_consumer() {
    migrate(&Mesh::new(vec![Region::apache(), Region::hulse()]));
}

#[test]
#[ignore = "needs Apache Pulsar"]
fn apache_drops_no_message_of_a_restored_standalone() {
    let mut mesh = Mesh::replicated(vec![Region::hulse(), Region::apache()]);
    let replicate = |mesh: &Mesh, numbers| {
        publish(&producer(&mesh.regions[0], &mesh.topic), 0, numbers);
        mesh.wait_until_replicated();
    };
    replicate(&mesh, 0..20);
    let backup = mesh.regions[0].back_up();
    replicate(&mesh, 20..60);
    mesh.regions[0].restore(backup);
    replicate(&mesh, 60..80);
    let numbers = read_to_end(&mesh.regions[1], &mesh.topic, "all", 1);
    assert_eq!(numbers, [Vec::from_iter(0..80)]);
}

/// Apache Pulsar 4.0.8 does not replay source positions after a crash, so it may store resent
/// messages again.
#[test]
#[ignore = "needs Apache Pulsar"]
fn long_a_kill_of_apache_loses_nothing() {
    let mut mesh = Mesh::replicated(vec![Region::hulse(), Region::own_apache()]);
    let load = Load::start(&mesh);
    mesh.regions[1].kill_and_restart();
    load.verify(&mesh, Some(1));
}

#[test]
#[ignore = "needs ZooKeeper and bookies"]
fn long_bundle_moves_lose_and_repeat_nothing() {
    let mesh = Mesh::replicated(vec![Region::hulse_cluster(), Region::hulse()]);
    let load = Load::start(&mesh);
    for _ in 0..6 {
        mesh.regions[0].move_bundle(&mesh.topic);
        load.wait_for_progress();
    }
    load.verify(&mesh, None);
}
