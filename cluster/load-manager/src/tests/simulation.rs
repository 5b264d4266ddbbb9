//! 100 brokers and 10,000 bundles, one round per minute.

use super::*;
use hulse_io::Rng;
use hulse_sim_io::SimRng;
use std::collections::BTreeMap;

const BROKERS: usize = 100;

struct Cluster {
    rng: SimRng,
    minute: u64,
    manager: LoadManager,
    brokers: BTreeMap<String, Broker>,
}

struct Broker {
    tracker: LoadTracker,
    /// Each bundle's true mean rate in messages of 1 KiB per second, and its counters.
    bundles: BTreeMap<Bundle, (u64, BundleCounters)>,
}

impl Cluster {
    /// Places all bundles at once. Their rates differ by a factor of up to 100.
    fn new(seed: u64) -> Cluster {
        let ids: Vec<String> = (0..BROKERS).map(|it| format!("b{it:02}:1")).collect();
        let names: Vec<&str> = ids.iter().map(String::as_str).collect();
        let broker = |id: &String| {
            let tracker = LoadTracker::new(Settings::default());
            let bundles = BTreeMap::new();
            (id.clone(), Broker { tracker, bundles })
        };
        let mut cluster = Cluster {
            rng: SimRng::new(seed),
            minute: 0,
            manager: manager(Settings::default(), &names),
            brokers: ids.iter().map(broker).collect(),
        };
        for index in 0..10_000 {
            let bundle = bundle(&format!("n{}", index / 40), index);
            let owner = cluster.manager.place(at(0), &bundle, None).unwrap();
            let rate = 50 * (1 + cluster.rng.below(10)) * (1 + cluster.rng.below(10));
            cluster.acquire(&owner, bundle, rate);
        }
        cluster
    }

    fn acquire(&mut self, id: &str, bundle: Bundle, rate: u64) {
        let bundles = &mut self.brokers.get_mut(id).unwrap().bundles;
        bundles.insert(bundle, (rate, BundleCounters::default()));
    }

    /// Each minute, a bundle's traffic varies by up to 50% and a broker's by up to 10% more.
    /// Returns the number of moves.
    fn run(&mut self, minutes: u64) -> usize {
        let mut count = 0;
        for _ in 0..minutes {
            self.minute += 1;
            let now = at(60 * self.minute);
            for (id, broker) in &mut self.brokers {
                let shared = 90 + self.rng.below(21);
                for (rate, counters) in broker.bundles.values_mut() {
                    let messages = 60 * *rate * (50 + self.rng.below(101)) * shared / 10_000;
                    counters.messages_in += messages;
                    counters.bytes_in += 1024 * messages;
                }
                let sample = broker.bundles.iter().map(|it| (it.0.clone(), it.1.1));
                broker.tracker.sample(now, sample);
                let report = filled(&broker.tracker);
                if broker.tracker.should_publish(now, &report, BROKERS) {
                    self.manager.update_broker(now, id, &report);
                }
            }
            for moved in self.manager.shed(now) {
                let owned = &mut self.brokers.get_mut(&moved.from).unwrap().bundles;
                let (rate, _) = owned.remove(&moved.bundle).unwrap();
                self.acquire(&moved.to, moved.bundle, rate);
                count += 1;
            }
        }
        count
    }

    /// The greatest distance of a broker's true load from the mean, in percent.
    fn deviation(&self) -> u64 {
        let load = |it: &Broker| it.bundles.values().map(|it| it.0).sum::<u64>();
        let mean = self.brokers.values().map(load).sum::<u64>() / BROKERS as u64;
        let distances = self.brokers.values().map(|it| load(it).abs_diff(mean));
        (100 * distances.max().unwrap()).div_ceil(mean)
    }
}

#[test]
fn a_skewed_cluster_comes_within_ten_percent_and_then_stays_still() {
    let mut cluster = Cluster::new(1);
    assert!(cluster.brokers.values().all(|it| it.bundles.len() == 100));
    cluster.run(10);
    for broker in cluster.brokers.values_mut().take(10) {
        broker.bundles.values_mut().for_each(|it| it.0 *= 4);
    }
    assert!(cluster.deviation() > 150, "{}%", cluster.deviation());
    let moves = cluster.run(30);
    assert!(cluster.deviation() <= 10, "{}%", cluster.deviation());
    let moves = moves + cluster.run(30);
    assert!(cluster.deviation() <= 10, "{}%", cluster.deviation());
    assert!(moves < 2000, "{moves} moves");
    assert_eq!(cluster.run(60), 0);
}
