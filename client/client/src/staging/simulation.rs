//! Pods with real planners, a modelled broker and modelled memory, in simulated time.
//!
//! The model has an allocator that returns freed memory late, noisy measurements and a limit that
//! kills. `HULSE_STAGING_SEEDS` sets the number of seeds of the boot storms.

use super::partitions::mix;
use super::{Action, CoverageState, Observation, Planner, Staging};
use crate::memory::{Memory, MemoryUsage};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

const MIB: u64 = 1 << 20;
const LIMIT: u64 = 2048 * MIB;
const INFLOW_PER_SECOND: u64 = 120 * MIB;
const PREFETCH: u32 = 1000;
const UNEQUAL: [usize; 4] = [6, 12, 12, 24];
const DEEP: u64 = u64::MAX / 2;

struct Random(u64);

impl Random {
    /// In `0..1`.
    fn next(&mut self) -> f64 {
        self.0 = mix(self.0, 1);
        (self.0 >> 11) as f64 / (1u64 << 53) as f64
    }
}

fn fixed_size(_: &mut Random) -> u64 {
    38 * 1024
}

/// Log-normal with sigma 1.5, and one in 500 at the largest message size.
fn varied_size(random: &mut Random) -> u64 {
    let radius = (-2.0 * (1.0 - random.next()).ln()).sqrt();
    let normal = radius * (std::f64::consts::TAU * random.next()).cos();
    match random.next() < 0.002 {
        true => 5 * MIB,
        false => ((12_000.0 * (1.5 * normal).exp()) as u64).min(5 * MIB),
    }
}

#[derive(Default)]
struct Queue {
    window: u32,
    sizes: VecDeque<u64>,
    seen: Observation,
}

struct Pod {
    /// `None` subscribes to everything with a fixed window.
    planner: Option<Planner>,
    queues: BTreeMap<usize, Queue>,
    closing: Vec<usize>,
    /// The application's memory apart from its state per partition.
    baseline: u64,
    retained: u64,
    used: u64,
    peak: u64,
    /// The second and the partition of each release.
    releases: Vec<(u64, usize)>,
}

impl Pod {
    fn pressure(&self) -> f64 {
        self.planner.as_ref().unwrap().coverage().pressure
    }

    fn buffered(&self) -> u64 {
        let queues = self.queues.values();
        queues.map(|queue| queue.seen.buffered_bytes).sum()
    }
}

struct World {
    second: u64,
    random: Random,
    /// The topic and index of each partition.
    partitions: Vec<(usize, u32)>,
    backlogs: Vec<u64>,
    last_served: Vec<u64>,
    longest_wait: u64,
    pods: Vec<Pod>,
    size: fn(&mut Random) -> u64,
    state_per_partition: u64,
    handled_per_second: usize,
    /// What the broker answers when asked for a partition's backlog.
    lag: fn(usize, u64, u64) -> Option<u64>,
    is_dispatching: bool,
}

fn staged() -> Staging {
    Staging::new(Memory::limit(LIMIT)).pod_index(0)
}

impl World {
    fn new(topics: &[usize], seed: u64) -> World {
        let sizes = topics.iter().enumerate();
        let partitions: Vec<(usize, u32)> = sizes
            .flat_map(|(topic, size)| (0..*size as u32).map(move |index| (topic, index)))
            .collect();
        World {
            second: 0,
            random: Random(seed),
            backlogs: vec![DEEP; partitions.len()],
            last_served: vec![0; partitions.len()],
            longest_wait: 0,
            partitions,
            pods: Vec::new(),
            size: fixed_size,
            state_per_partition: 0,
            handled_per_second: 60,
            lag: |_, backlog, _| Some(backlog),
            is_dispatching: true,
        }
    }

    /// The application keeps `mebibytes` for each partition.
    fn stateful(topics: &[usize], mebibytes: u64) -> World {
        World {
            state_per_partition: mebibytes * MIB,
            ..World::new(topics, 1)
        }
    }

    fn add_pod(&mut self, staging: Option<Staging>) {
        let mut planner = staging.map(|staging| Planner::new(&staging, "s", PREFETCH));
        let mut queues = BTreeMap::<usize, Queue>::new();
        for (id, (topic, index)) in self.partitions.iter().enumerate() {
            match &mut planner {
                Some(planner) => planner.add(id as u64, &format!("topic-{topic}"), *index),
                None => queues.entry(id).or_default().window = PREFETCH,
            }
        }
        self.pods.push(Pod {
            planner,
            queues,
            closing: Vec::new(),
            baseline: 220 * MIB,
            retained: 0,
            used: 220 * MIB,
            peak: 0,
            releases: Vec::new(),
        });
    }

    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            let mut pods = std::mem::take(&mut self.pods);
            for pod in pods.iter_mut().filter(|pod| pod.peak <= LIMIT) {
                self.plan(pod);
                self.deliver(pod);
                self.handle(pod);
                self.measure(pod);
            }
            self.pods = pods;
            let oldest = self.last_served.iter().min().unwrap();
            self.longest_wait = self.longest_wait.max(self.second - oldest);
            self.second += 1;
        }
    }

    fn plan(&mut self, pod: &mut Pod) {
        let now = Duration::from_secs(self.second);
        let Some(planner) = &mut pod.planner else {
            return;
        };
        for id in pod.closing.drain(..) {
            planner.released(now, id as u64);
        }
        for (id, queue) in &mut pod.queues {
            let seen = std::mem::take(&mut queue.seen);
            queue.seen.buffered_bytes = seen.buffered_bytes;
            planner.observe(*id as u64, seen);
            if let Some(lag) = (self.lag)(*id, self.backlogs[*id], self.second) {
                planner.observe_lag(now, *id as u64, lag);
            }
        }
        let (used, limit) = (pod.used, LIMIT);
        for action in planner.tick(now, MemoryUsage { used, limit }) {
            match action {
                Action::Subscribe { id, window } => {
                    let before = pod.queues.insert(id as usize, Queue::default());
                    assert!(before.is_none(), "partition {id} was subscribed twice");
                    pod.queues.get_mut(&(id as usize)).unwrap().window = window;
                }
                Action::Window { id, window } => {
                    pod.queues.get_mut(&(id as usize)).unwrap().window = window;
                }
                Action::Release { id } => {
                    let queue = pod.queues.remove(&(id as usize)).unwrap();
                    self.backlogs[id as usize] += queue.sizes.len() as u64;
                    pod.closing.push(id as usize);
                    pod.releases.push((self.second, id as usize));
                }
            }
        }
    }

    fn deliver(&mut self, pod: &mut Pod) {
        let share = INFLOW_PER_SECOND / pod.queues.len().max(1) as u64;
        for (id, queue) in &mut pod.queues {
            self.last_served[*id] = self.second;
            let mut bytes = 0;
            while self.is_dispatching
                && bytes < share
                && self.backlogs[*id] > 0
                && queue.sizes.len() < queue.window as usize
            {
                let size = (self.size)(&mut self.random);
                self.backlogs[*id] -= 1;
                queue.sizes.push_back(size);
                queue.seen.received_messages += 1;
                queue.seen.largest_entry = queue.seen.largest_entry.max(size);
                bytes += size;
            }
            queue.seen.received_bytes += bytes;
            queue.seen.buffered_bytes += bytes;
        }
    }

    fn handle(&mut self, pod: &mut Pod) {
        let busy = pod.queues.values().filter(|queue| !queue.sizes.is_empty());
        let each = self.handled_per_second.div_ceil(busy.count().max(1));
        for queue in pod.queues.values_mut() {
            let count = each.min(queue.sizes.len());
            queue.seen.buffered_bytes -= queue.sizes.drain(..count).sum::<u64>();
        }
    }

    fn measure(&mut self, pod: &mut Pod) {
        let live = pod.buffered() + self.state_per_partition * pod.queues.len() as u64;
        pod.retained = live + pod.retained.saturating_sub(live) * 3 / 4;
        let noise = (self.random.next() * 4.0 * MIB as f64) as u64;
        pod.used = pod.baseline + pod.retained + noise;
        pod.peak = pod.peak.max(pod.used);
    }

    fn active_by_topic(&self, pod: usize) -> [usize; 4] {
        let mut counts = [0; 4];
        for id in self.pods[pod].queues.keys() {
            counts[self.partitions[*id].0] += 1;
        }
        counts
    }

    /// The partitions that no pod has.
    fn holes(&self) -> usize {
        let served = self.last_served.iter();
        served.filter(|at| **at + 1 < self.second).count()
    }

    fn peak(&self) -> f64 {
        self.pods.iter().map(|pod| pod.peak).max().unwrap() as f64 / LIMIT as f64
    }
}

fn seeds() -> std::ops::Range<u64> {
    0..std::env::var("HULSE_STAGING_SEEDS").map_or(2, |count| count.parse().unwrap())
}

#[test]
fn subscribing_to_everything_at_once_is_killed() {
    for seed in seeds() {
        let mut world = World::new(&UNEQUAL, seed);
        world.add_pod(None);
        world.run(30);
        assert!(world.peak() > 1.0, "seed {seed}");
    }
}

#[test]
fn a_staged_pod_takes_every_partition_and_uses_its_memory() {
    for seed in seeds() {
        let mut world = World::new(&UNEQUAL, seed);
        world.add_pod(Some(staged()));
        world.run(120);
        for _ in 0..120 {
            world.run(1);
            let used = world.pods[0].used as f64 / LIMIT as f64;
            assert!((0.60..0.75).contains(&used), "seed {seed}: {used}");
        }
        assert!(world.peak() < 0.80, "seed {seed}: {}", world.peak());
        assert_eq!(world.active_by_topic(0), UNEQUAL);
        assert_eq!(world.pods[0].pressure(), 0.0);
    }
}

#[test]
fn sizes_that_vary_widely_stay_within_the_limit() {
    for seed in seeds() {
        let mut world = World::new(&UNEQUAL, seed);
        world.size = varied_size;
        world.add_pod(Some(staged()));
        world.run(240);
        assert!(world.peak() < 0.90, "seed {seed}: {}", world.peak());
        assert_eq!(world.holes(), 0, "seed {seed}");
    }
}

#[test]
fn a_step_in_the_applications_memory_is_absorbed_by_smaller_windows() {
    let mut world = World::new(&UNEQUAL, 1);
    world.handled_per_second = 1000;
    world.add_pod(Some(staged()));
    world.run(60);
    world.pods[0].baseline += 400 * MIB;
    world.run(60);
    assert!(world.pods[0].used < LIMIT * 3 / 4);
    assert_eq!(world.pods[0].releases, []);
}

/// Pods with all partitions and empty queues, at about 63% of their limit.
fn idle_pods(topics: &[usize], settings: impl IntoIterator<Item = Staging>) -> World {
    let mut world = World::stateful(topics, 20);
    world.backlogs.fill(0);
    for staging in settings {
        world.add_pod(Some(staging));
    }
    world.run(30);
    world
}

#[test]
fn shedding_keeps_topics_in_proportion_and_is_undone() {
    let mut world = idle_pods(&UNEQUAL, [staged()]);
    world.pods[0].baseline += 700 * MIB;
    world.run(200);
    let active = world.active_by_topic(0);
    assert!(world.peak() < 1.0 && active.iter().sum::<usize>() <= 30);
    let kept = [0, 1, 2, 3].map(|topic| active[topic] as f64 / UNEQUAL[topic] as f64);
    for (a, b) in kept.iter().flat_map(|a| kept.iter().map(move |b| (a, b))) {
        assert!(a - b <= 1.0 / 6.0 + 1e-9, "{active:?}");
    }
    assert!(world.pods[0].pressure() > 0.5);
    world.pods[0].baseline -= 700 * MIB;
    world.run(120);
    assert_eq!(world.active_by_topic(0), UNEQUAL);
    assert_eq!(world.pods[0].pressure(), 0.0);
}

#[test]
fn pods_under_simultaneous_pressure_shed_different_partitions_at_different_times() {
    let run = |indexes: [u32; 6]| {
        let pods = indexes.map(|index| staged().pod_index(index));
        let mut world = idle_pods(&[13; 4], pods);
        for pod in &mut world.pods {
            pod.baseline += 320 * MIB;
        }
        world.run(40);
        let releases = || world.pods.iter().flat_map(|pod| &pod.releases);
        let times = || releases().map(|(second, _)| *second);
        let mut damage = [0; 4];
        releases().for_each(|(_, id)| damage[world.partitions[*id].0] += 1);
        let unevenness = damage.iter().max().unwrap() - damage.iter().min().unwrap();
        let spread = times().max().unwrap() - times().min().unwrap();
        (spread, unevenness, world.holes())
    };
    let (spread, unevenness, holes) = run([0, 1, 2, 3, 4, 5]);
    assert!(spread >= 15, "{spread}");
    assert!(unevenness <= 2, "{unevenness}");
    assert_eq!(holes, 0);
    assert_eq!(run([0; 6]), (0, 6, 6), "without pod indexes");
}

/// Three pods that sustain about 12 of 54 partitions each.
fn overloaded_ring(count: &Arc<AtomicU32>) -> (World, impl Fn(u32) -> Staging) {
    let pod = |index| {
        let count = count.clone();
        let staging = staged().batch(2).pod_index(index);
        staging.pod_count(move || count.load(Ordering::Relaxed))
    };
    let mut world = World::stateful(&UNEQUAL, 100);
    world.backlogs.fill(0);
    (0..3).for_each(|index| world.add_pod(Some(pod(index))));
    (world, pod)
}

#[test]
fn an_autoscaler_that_follows_the_pressure_closes_the_holes() {
    let count = Arc::new(AtomicU32::new(3));
    let (mut world, pod) = overloaded_ring(&count);
    world.run(150);
    assert!(world.holes() >= 54 - 3 * 13, "{}", world.holes());
    let pressure = |world: &World| world.pods.iter().map(Pod::pressure).sum::<f64>();
    let wanted = (3.0 + pressure(&world)).ceil() as u32;
    assert_eq!(wanted, 5);
    count.store(wanted, Ordering::Relaxed);
    (3..wanted).for_each(|index| world.add_pod(Some(pod(index))));
    world.run(140);
    assert_eq!((world.holes(), pressure(&world)), (0, 0.0));
    assert!(world.peak() < 0.90);
}

#[test]
fn without_a_pod_count_the_pressure_gives_the_pods_needed_in_all() {
    let mut world = World::stateful(&UNEQUAL, 100);
    world.backlogs.fill(0);
    (0..2).for_each(|index| world.add_pod(Some(staged().batch(2).pod_index(index))));
    world.run(150);
    for pod in &world.pods {
        assert_eq!((1.0 + pod.pressure()).ceil(), 5.0);
    }
    let taken: usize = world.pods.iter().map(|pod| pod.queues.len()).sum();
    assert_eq!(world.holes(), 54 - taken, "the pods overlap");
}

/// The manifests' query, for pods with room for 4 to 30 partitions.
#[test]
fn an_autoscaler_that_follows_the_pods_needed_leaves_no_partition_unserved() {
    let needed = |pod: &Pod| pod.planner.as_ref().unwrap().coverage().pods_needed;
    for topics in [&[24][..], &[18, 18, 18], &UNEQUAL, &[1, 1, 30]] {
        for (mebibytes, batch) in [(40, 4), (60, 4), (85, 1), (85, 2), (130, 1), (280, 1)] {
            let mut world = World::stateful(topics, mebibytes);
            world.backlogs.fill(0);
            let mut wanted = 1;
            while world.pods.len() < wanted as usize {
                for index in world.pods.len() as u32..wanted {
                    world.add_pod(Some(staged().batch(batch).pod_index(index)));
                }
                world.run(150);
                wanted = world.pods.iter().map(needed).max().unwrap();
            }
            let case = format!("{wanted} pods for {topics:?} of {mebibytes} MiB");
            assert_eq!(world.holes(), 0, "{case}");
            // Parked partitions get their turns in this time. A pod with one partition of each topic
            // has only its own to give up for them, however many pods there are.
            let has_spare_slot = world.pods[0].queues.len() > topics.len();
            for _ in (0..80).filter(|_| has_spare_slot) {
                world.run(5);
                assert_eq!(world.holes(), 0, "{case} at {} s", world.second);
            }
            let least = (1.0 + world.pods[0].pressure()).ceil() as u32;
            assert!(topics.len() > 1 || wanted < 3 * least, "{case}");
        }
    }
}

#[test]
fn partitions_that_do_not_fit_take_turns() {
    let mut world = World::stateful(&UNEQUAL, 70);
    world.backlogs.fill(0);
    world.add_pod(Some(staged()));
    world.run(120);
    let active = world.pods[0].queues.len() as u64;
    assert!(active < 20);
    for _ in 0..1400 {
        world.run(1);
        assert!(!world.active_by_topic(0).contains(&0) || !world.pods[0].closing.is_empty());
    }
    let bound = 300 + (54 - active).div_ceil(active / 4) * 31;
    assert!(world.longest_wait <= bound, "{}", world.longest_wait);
    assert!(world.peak() < 0.90);
}

#[test]
fn a_lag_aware_pod_keeps_the_lagging_partition_and_starves_no_other() {
    let run = |lagging: Option<usize>, lag_aware, seconds| {
        let mut world = idle_pods(&UNEQUAL, [staged().lag_aware(lag_aware)]);
        world.size = |_| 100;
        if let Some(id) = lagging {
            world.backlogs[id] = 1_000_000;
        }
        world.pods[0].baseline += 700 * MIB;
        world.run(seconds);
        world
    };
    let first_shed = run(None, false, 5).pods[0].releases[0].1;
    let was_released = |world: &World| {
        let mut releases = world.pods[0].releases.iter();
        releases.any(|(_, id)| *id == first_shed)
    };
    assert!(was_released(&run(Some(first_shed), false, 5)));
    let world = run(Some(first_shed), true, 700);
    assert!(!was_released(&world));
    let handled = 1_000_000 - world.backlogs[first_shed];
    assert!(handled as f64 * 1.2 >= 700.0 * 60.0, "{handled}");
    assert!(world.longest_wait <= 300 + 7 * 31, "{}", world.longest_wait);
}

#[test]
fn a_lag_source_that_fails_or_says_nothing_useful_changes_no_decision() {
    let run = |lag_aware, lag| {
        let mut world = World::stateful(&UNEQUAL, 20);
        world.backlogs.fill(0);
        world.lag = lag;
        world.add_pod(Some(staged().lag_aware(lag_aware)));
        world.run(100);
        world.pods[0].baseline += 700 * MIB;
        world.run(60);
        world.pods.remove(0).releases
    };
    let expected = run(false, |_, _, _| None);
    assert!(!expected.is_empty());
    assert_eq!(run(true, |_, _, _| None), expected);
    assert_eq!(run(true, |_, _, _| Some(u64::MAX)), expected);
    let stale = run(true, |id, _, second| (second < 35).then_some(1 << id));
    assert_eq!(stale, expected);
}

/// The broker's silence stands for a Failover standby, or for a broker restart.
#[test]
fn all_partitions_starting_to_deliver_at_once_stay_within_the_budget() {
    let mut world = World::new(&UNEQUAL, 1);
    world.handled_per_second = 1000;
    world.add_pod(Some(staged()));
    for _ in 0..2 {
        world.is_dispatching = false;
        world.run(60);
        let coverage = world.pods[0].planner.as_ref().unwrap().coverage();
        assert_eq!(coverage.state, CoverageState::Full);
        world.is_dispatching = true;
        world.run(40);
        assert!((0.55..0.75).contains(&world.peak()), "{}", world.peak());
    }
}
