//! Random requests under delays, timeouts, pauses, outages, restarts and session expiry.

use super::fixture::*;
use crate::*;
use hulse_io::Rng;
use hulse_sim_io::SimRng;

const BROKERS: usize = 4;

fn act(cluster: &mut Cluster, rng: &mut SimRng, expiring: &mut Vec<u64>) {
    let broker = rng.below(BROKERS as u64) as usize;
    let bundles = cluster.bundles();
    let bundle = &bundles[rng.below(bundles.len() as u64) as usize];
    match rng.below(100) {
        0..40 => {
            let assign = [Assign::No, Assign::Yes, Assign::Authoritative][rng.below(3) as usize];
            let target = topic(&rng.below(100).to_string());
            cluster.submit(broker, Request::Lookup(target, assign));
        }
        40..55 => {
            let destination = rng.below(2 * BROKERS as u64) as usize;
            let destination = Some(destination).filter(|it| *it < BROKERS);
            cluster.submit(broker, unload(bundle, destination));
        }
        55..62 if bundles.len() < 10 => _ = cluster.submit(broker, halve(bundle, rng.chance(1, 2))),
        62..66 => expiring.push(cluster.replace_session(broker)),
        66..69 => {
            let old = cluster.replace_session(broker);
            cluster.end_session(old);
        }
        69..73 => cluster.nodes[broker].is_paused = true,
        73..77 => cluster.nodes[broker].is_cut_off = true,
        77..79 => cluster.send(broker, Input::Drain),
        79..80 => expiring.push(cluster.restart(broker)),
        80..92 => recover(cluster, broker),
        _ => expiring.drain(..).for_each(|old| cluster.end_session(old)),
    }
}

fn recover(cluster: &mut Cluster, broker: usize) {
    cluster.nodes[broker].is_paused = false;
    if cluster.nodes[broker].is_cut_off {
        cluster.reconnect(broker);
    }
}

/// The fixture checks exclusion throughout.
fn run(seed: u64, sends_values: bool) {
    let mut cluster = Cluster::new(BROKERS);
    let (mut rng, mut expiring) = (SimRng::new(seed), Vec::new());
    cluster.sends_values = sends_values;
    cluster.rng = SimRng::new(!seed);
    (cluster.delays, cluster.timeouts) = (rng.below(500), rng.below(100));
    for _ in 0..120 {
        act(&mut cluster, &mut rng, &mut expiring);
        cluster.run(rng.below(25));
    }

    cluster.timeouts = 0;
    (0..BROKERS).for_each(|broker| recover(&mut cluster, broker));
    expiring
        .into_iter()
        .for_each(|old| cluster.end_session(old));
    cluster.run(1500);
    for broker in 0..BROKERS {
        let node = &cluster.nodes[broker];
        assert_eq!(node.has_left, node.machine.draining.is_some());
        if node.has_left {
            let old = cluster.restart(broker);
            cluster.end_session(old);
        }
    }
    cluster.run(500);
    assert!(cluster.pending.is_empty(), "{:?} wait", cluster.pending);

    cluster.skip(60_000);
    cluster.run(1000);
    let bundles = cluster.bundles();
    assert_eq!(cluster.keys_below("/hulse").len(), bundles.len());
    for bundle in &bundles {
        let server = cluster.server(bundle).expect("every bundle has an owner");
        for node in &cluster.nodes {
            assert_eq!(node.machine.owners()[bundle], id(server));
        }
    }
    let machines = cluster.nodes.iter().map(|node| &node.machine);
    assert!(machines.clone().all(Ownership::is_joined));
    assert_eq!(machines.filter(|machine| machine.is_leader()).count(), 1);
}

#[test]
fn no_topic_has_two_owners_and_every_request_ends_once_the_faults_stop() {
    let seeds = std::env::var("HULSE_OWNERSHIP_SEEDS").map_or(15, |it| it.parse().unwrap());
    for seed in 0..seeds {
        println!("seed {seed}");
        run(seed, false);
        run(seed, true);
    }
}
