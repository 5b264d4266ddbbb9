use crate::memory::MemoryUsage;
use crate::staging::partitions::mix;
use crate::staging::*;
use std::collections::{BTreeMap, BTreeSet};

const LIMIT: u64 = 1 << 30;

/// A planner whose releases complete at the next tick. Partition `i` of topic `t` has id `100t + i`.
struct Driver {
    planner: Planner,
    second: u64,
    windows: BTreeMap<u64, u32>,
    closing: Vec<u64>,
}

fn settings() -> Staging {
    Staging::new(Memory::limit(LIMIT)).pod_index(0)
}

impl Driver {
    fn new(staging: Staging, topics: &[u32]) -> Driver {
        let mut planner = Planner::new(&staging, "s", 1000);
        for (topic, size) in (0..).zip(topics) {
            for index in 0..*size {
                planner.add(100 * topic + u64::from(index), &format!("t{topic}"), index);
            }
        }
        Driver {
            planner,
            second: 0,
            windows: BTreeMap::new(),
            closing: Vec::new(),
        }
    }

    /// One tick with `percent` of the memory in use.
    fn tick(&mut self, percent: u64) -> Vec<Action> {
        let now = Duration::from_secs(self.second);
        self.second += 1;
        for id in self.closing.drain(..) {
            self.planner.released(now, id);
        }
        let (used, limit) = ((LIMIT * percent).div_ceil(100), LIMIT);
        let actions = self.planner.tick(now, MemoryUsage { used, limit });
        for action in &actions {
            match *action {
                Action::Subscribe { id, window } => {
                    assert_eq!(self.windows.insert(id, window), None);
                }
                Action::Window { id, window } => assert!(self.windows.insert(id, window).is_some()),
                Action::Release { id } => {
                    assert!(self.windows.remove(&id).is_some());
                    self.closing.push(id);
                }
            }
        }
        actions
    }

    /// Returns the number of partitions afterwards.
    fn run(&mut self, seconds: u64, percent: u64) -> usize {
        (0..seconds).for_each(|_| drop(self.tick(percent)));
        self.windows.len()
    }

    fn receive(&mut self, id: u64, messages: u64, size: u64) {
        let observation = Observation {
            buffered_bytes: 0,
            received_messages: messages,
            received_bytes: messages * size,
            largest_entry: size,
        };
        self.planner.observe(id, observation);
    }

    fn topics(&self) -> BTreeSet<u64> {
        self.windows.keys().map(|id| id / 100).collect()
    }

    fn state(&self) -> CoverageState {
        self.planner.coverage().state
    }
}

#[test]
fn partitions_are_added_in_batches_and_every_topic_comes_first() {
    let mut driver = Driver::new(settings(), &[1, 1, 1, 20]);
    assert_eq!(driver.run(2, 10), 4);
    assert_eq!(driver.topics().len(), 4);
    assert_eq!(driver.run(2, 10), 8);
    assert_eq!(driver.state(), CoverageState::Growing);
    assert_eq!(driver.run(10, 10), 23);
    assert_eq!(driver.state(), CoverageState::Full);
}

#[test]
fn growth_pauses_at_the_high_mark_and_resumes_below_the_low_one() {
    let mut driver = Driver::new(settings(), &[40]);
    assert_eq!(driver.run(4, 74), 8);
    assert_eq!(driver.run(2, 75), 8);
    assert_eq!(driver.run(20, 61), 8);
    assert_eq!(driver.state(), CoverageState::Paused);
    assert_eq!(driver.run(1, 59), 12);
}

#[test]
fn a_saturated_application_gets_no_more_partitions() {
    let mut driver = Driver::new(settings(), &[40]);
    driver.run(1, 10);
    driver.planner.set_saturated(true);
    assert_eq!(driver.run(400, 10), 4);
    assert_eq!(driver.state(), CoverageState::Saturated);
    let coverage = driver.planner.coverage();
    assert_eq!((coverage.pressure, coverage.pods_needed), (0.0, 1));
    driver.planner.set_saturated(false);
    assert_eq!(driver.run(1, 10), 8);
}

#[test]
fn windows_start_slowly_follow_the_message_size_and_shrink_under_pressure() {
    let mut driver = Driver::new(settings(), &[2]);
    driver.run(30, 10);
    assert_eq!(driver.windows[&0], 2);
    driver.receive(0, 2, 100);
    driver.run(1, 10);
    assert_eq!(driver.windows[&0], 6);
    driver.receive(0, 5000, 100);
    driver.receive(1, 5000, 4 << 20);
    driver.run(1, 10);
    // Half of 57.5% of the limit, less half of one entry, in messages of 4 MiB.
    assert_eq!((driver.windows[&0], driver.windows[&1]), (1000, 73));
    driver.run(1, 80);
    assert_eq!((driver.windows[&0], driver.windows[&1]), (184, 1));
    driver.run(1, 95);
    assert_eq!(driver.windows.values().collect::<Vec<_>>(), [&1]);
}

#[test]
fn partitions_with_large_entries_are_not_added_beyond_the_budget() {
    let mut driver = Driver::new(settings().batch(1), &[40]);
    for _ in 0..100 {
        driver.tick(50);
        for id in driver.windows.clone().into_keys() {
            driver.receive(id, 1, 20 << 20);
        }
    }
    // Each can hold one message and one entry beyond it, and 256 MiB are free.
    assert_eq!(driver.windows.len(), 6);
}

#[test]
fn equal_topics_are_shed_one_partition_each_in_turn() {
    let mut driver = Driver::new(settings(), &[10; 4]);
    driver.run(30, 10);
    assert_eq!(driver.run(10, 80), 40);
    driver.tick(80);
    let topics: BTreeSet<u64> = driver.closing.iter().map(|id| id / 100).collect();
    assert_eq!((driver.closing.len(), topics.len()), (4, 4));
}

#[test]
fn shedding_that_frees_nothing_stops_unless_memory_is_critical() {
    let mut driver = Driver::new(settings().floor(7), &[40]);
    driver.run(30, 10);
    assert_eq!(driver.run(250, 80), 32);
    driver.run(200, 95);
    assert_eq!(driver.windows.len() + driver.closing.len(), 7);
    assert_eq!(driver.state(), CoverageState::AtFloor);
}

#[test]
fn growth_that_ends_in_shedding_waits_twice_as_long_each_time() {
    let mut driver = Driver::new(settings(), &[40]);
    driver.run(30, 10);
    let waits = [(); 3].map(|()| {
        let active = driver.run(1, 95);
        (1..999).find(|_| driver.run(1, 10) > active).unwrap()
    });
    assert_eq!(waits, [30, 60, 120]);
}

#[test]
fn a_refused_partition_is_replaced_and_tried_again_after_the_cooldown() {
    let mut driver = Driver::new(settings(), &[3]);
    driver.run(1, 10);
    driver.windows.remove(&1);
    driver.planner.refused(Duration::from_secs(1), 1);
    assert_eq!(driver.run(30, 10), 2);
    assert_eq!(driver.state(), CoverageState::Full);
    assert_eq!(driver.run(1, 10), 3);
    driver.planner.remove(1);
    driver.planner.add(3, "t0", 3);
    assert!(matches!(
        driver.tick(10)[..],
        [Action::Subscribe { id: 3, .. }]
    ));
}

#[test]
fn a_pod_at_its_floor_that_serves_every_partition_has_no_pressure() {
    let mut driver = Driver::new(settings(), &[1, 1]);
    driver.run(5, 10);
    driver.run(100, 80);
    let coverage = driver.planner.coverage();
    assert_eq!(
        (coverage.state, coverage.pressure),
        (CoverageState::AtFloor, 0.0)
    );
}

#[test]
fn pressure_at_the_floor_rises_at_once_and_falls_late() {
    let mut driver = Driver::new(settings().batch(1).interval(Duration::from_secs(10)), &[2]);
    driver.run(5, 10);
    driver.run(1, 80);
    driver.run(59, 10);
    assert_eq!(driver.planner.coverage().pressure, 1.0);
    driver.run(1, 10);
    assert_eq!(driver.planner.coverage().pressure, 0.0);
}

#[test]
fn the_order_of_the_topics_changes_no_decision() {
    let kept = |names: [&str; 3]| {
        let mut driver = Driver::new(settings().pod_index(3), &[]);
        for id in (0..3).flat_map(|topic| (0..8).map(move |index| 100 * topic + index)) {
            driver
                .planner
                .add(id, names[id as usize / 100], id as u32 % 100);
        }
        driver.run(10, 10);
        driver.run(20, 95);
        let ids = driver.windows.keys();
        ids.map(|id| (names[*id as usize / 100].to_owned(), id % 100))
            .collect::<BTreeSet<_>>()
    };
    assert_eq!(kept(["a", "b", "c"]), kept(["c", "a", "b"]));
}

#[test]
fn the_rules_hold_on_random_memory_walks() {
    for seed in 0..12 {
        let mut state = seed;
        let mut below = |bound: u64| {
            state = mix(state, 1);
            state % bound
        };
        let topics: Vec<u32> = (0..=below(5)).map(|_| 1 + below(8) as u32).collect();
        let total = topics.iter().sum::<u32>() as usize;
        let floor = (below(8) as usize).max(topics.len()).min(total);
        let staging = settings().floor(floor).pod_index(below(9) as u32);
        let staging = staging.lag_aware(true).max_parked(Duration::from_secs(40));
        let mut driver = Driver::new(staging, &topics);
        driver.run(8, 10);
        let (mut percent, mut last_shed, mut served) = (50, None, BTreeMap::new());
        for second in 0..1200 {
            if below(25) == 0 {
                percent = 40 + below(60);
            }
            let now = Duration::from_secs(driver.second);
            let (id, lag) = (100 * below(6) + below(8), 1 << below(30));
            driver.planner.observe_lag(now, id, lag);
            let shed = driver.planner.coverage().shed;
            let before = driver.windows.len() + driver.closing.len();
            driver.tick(percent);
            let after = driver.windows.len() + driver.closing.len();
            let since_shed = last_shed.map_or(u64::MAX, |at| second - at);
            if after > before {
                assert!(percent < 75 && since_shed >= 30, "seed {seed}: growth");
            }
            if driver.planner.coverage().shed > shed {
                let cooldown = if percent >= 90 { 15 } else { 30 };
                assert!(percent >= 75 && since_shed >= cooldown, "seed {seed}");
                last_shed = Some(second);
            }
            assert!(after >= floor, "seed {seed}: {after} < {floor}");
            if driver.closing.is_empty() {
                assert_eq!(driver.topics().len(), topics.len(), "seed {seed}");
            }
            served.extend(driver.windows.keys().map(|id| (*id, second)));
            let longest_wait = second - served.values().min().unwrap();
            assert!(longest_wait <= 40 + 32 * total as u64, "seed {seed}");
        }
        assert_eq!(served.len(), total, "seed {seed}");
    }
}

#[test]
fn invalid_settings_are_named() {
    let error = |staging: Staging| staging.validate().unwrap_err();
    assert_eq!(settings().validate(), Ok(()));
    for (low, high) in [(0.8, 0.7), (0.0, 0.5), (0.5, 1.0), (f64::NAN, 0.5)] {
        assert!(error(settings().water_marks(low, high)).contains("water marks"));
    }
    assert!(error(settings().batch(0)).contains("batch"));
    assert!(error(settings().cooldown(Duration::MAX)).contains("cooldown"));
    assert!(error(Staging::new(Memory::limit(0))).contains("limit is 0"));
}

#[test]
fn metrics_are_grouped_by_name_and_labels_are_escaped() {
    let coverage = |name| Planner::new(&settings(), name, 1).coverage();
    let page = Coverage::prometheus_of(&[coverage("a"), coverage("b\"\\\n")]);
    let expected = r#"# HELP pulsar_client_pressure Unmet demand in pods
# TYPE pulsar_client_pressure gauge
pulsar_client_pressure{subscription="a"} 0
pulsar_client_pressure{subscription="b\"\\\n"} 0
"#;
    assert!(page.starts_with(expected), "{page}");
    assert!(
        page.contains("pulsar_client_coverage_state{subscription=\"a\",state=\"growing\"} 1\n")
    );
    assert!(page.contains("# TYPE pulsar_client_shed_total counter\n"));
}

#[test]
fn only_a_statefulset_pod_takes_its_index_from_its_host_name() {
    let index = |host: &str, in_kubernetes: bool| {
        default_pod_index(|name| (in_kubernetes || name == "HOSTNAME").then(|| host.to_owned()))
    };
    assert_eq!(index("billing-v2-12", true), 12);
    for random in [index("billing-7d4b9-24567", true), index("host-1", false)] {
        assert!(random >= 1 << 31);
    }
}

#[test]
fn freed_memory_that_the_allocator_keeps_is_no_reason_to_shed_or_to_pause() {
    let mut driver = Driver::new(settings().batch(9), &[18]);
    let hold = |driver: &mut Driver, percent: u64| {
        driver.planner.observe_process(LIMIT * percent / 100, 1)
    };
    hold(&mut driver, 55);
    driver.tick(65);
    driver.tick(85);
    assert_eq!(driver.windows.len(), 9);
    hold(&mut driver, 0);
    driver.tick(85);
    assert!(driver.planner.should_trim());
    (0..60).for_each(|_| drop(driver.tick(85)));
    assert_eq!(
        (driver.windows.len(), driver.planner.coverage().shed),
        (18, 0)
    );
    // The application may have reused it.
    driver.tick(91);
    assert!(driver.planner.coverage().shed > 0);
}
