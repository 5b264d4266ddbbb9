//! What a staged consumer reports about itself, also as Prometheus metrics.

use crate::memory::MemoryUsage;

/// What a staged consumer is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CoverageState {
    /// It is adding partitions.
    Growing,
    /// It has every partition that the broker allows it.
    Full,
    /// It has no memory for more partitions, or has shed some recently.
    Paused,
    /// The application has paused it.
    Saturated,
    /// Memory is above the high-water mark: it has shrunk its prefetch, and sheds partitions as long
    /// as that frees memory.
    Shedding,
    /// Memory is above the high-water mark, and it may not shed more.
    AtFloor,
}

const STATES: [(CoverageState, &str); 6] = [
    (CoverageState::Growing, "growing"),
    (CoverageState::Full, "full"),
    (CoverageState::Paused, "paused"),
    (CoverageState::Saturated, "saturated"),
    (CoverageState::Shedding, "shedding"),
    (CoverageState::AtFloor, "at_floor"),
];

/// A snapshot of a staged consumer.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Coverage {
    /// The subscription's name.
    pub subscription: String,
    /// What the consumer is doing.
    pub state: CoverageState,
    /// The partitions of all its topics.
    pub partitions: usize,
    /// The partitions that it has subscribed.
    pub active: usize,
    /// How many more it should serve but cannot. Partitions that wait for their batch do not count.
    pub unmet: usize,
    /// Unmet demand for memory in units of pods like this one: `unmet / active`. It falls only after two
    /// cooldowns.
    pub pressure: f64,
    /// How many pods like this one, with the [indexes](crate::Staging::pod_index) from 0, serve every partition:
    /// a power of two. It rises and falls as the pressure does.
    pub pods_needed: u32,
    /// The partitions shed so far.
    pub shed: u64,
    /// The last measurement of the memory.
    pub memory: MemoryUsage,
    /// The bytes of messages that wait for the application.
    pub prefetched_bytes: u64,
    /// The bytes that prefetching may use.
    pub prefetch_budget_bytes: u64,
}

type Metric = (&'static str, &'static str, fn(&Coverage) -> f64);

const METRICS: [Metric; 10] = [
    ("pressure", "Unmet demand in pods", |c| c.pressure),
    ("pods_needed", "Pods that serve every partition", |c| {
        c.pods_needed.into()
    }),
    ("partitions", "Partitions of all topics", |c| {
        c.partitions as f64
    }),
    ("partitions_active", "Subscribed partitions", |c| {
        c.active as f64
    }),
    ("partitions_unmet", "Partitions that do not fit", |c| {
        c.unmet as f64
    }),
    ("shed_total", "Partitions shed", |c| c.shed as f64),
    ("memory_used_bytes", "Memory in use", |c| {
        c.memory.used as f64
    }),
    ("memory_limit_bytes", "Memory limit", |c| {
        c.memory.limit as f64
    }),
    ("prefetched_bytes", "Size of prefetched messages", |c| {
        c.prefetched_bytes as f64
    }),
    ("prefetch_budget_bytes", "Budget for prefetching", |c| {
        c.prefetch_budget_bytes as f64
    }),
];

impl Coverage {
    /// The snapshot in Prometheus's text format.
    pub fn prometheus(&self) -> String {
        Coverage::prometheus_of(std::slice::from_ref(self))
    }

    /// The snapshots of several consumers, which must have different subscription names, as one
    /// page in Prometheus's text format.
    pub fn prometheus_of(consumers: &[Coverage]) -> String {
        let mut page = String::new();
        for (name, help, value) in METRICS {
            page += &header(name, help);
            for consumer in consumers {
                let label = consumer.label();
                page += &format!("pulsar_client_{name}{{{label}}} {}\n", value(consumer));
            }
        }
        page += &header("coverage_state", "1 for the current state");
        for consumer in consumers {
            for (state, name) in STATES {
                let (label, value) = (consumer.label(), u8::from(state == consumer.state));
                page +=
                    &format!("pulsar_client_coverage_state{{{label},state=\"{name}\"}} {value}\n");
            }
        }
        page
    }

    fn label(&self) -> String {
        let name = self.subscription.replace('\\', r"\\");
        let name = name.replace('"', "\\\"").replace('\n', r"\n");
        format!("subscription=\"{name}\"")
    }
}

fn header(name: &str, help: &str) -> String {
    let kind = match name.ends_with("_total") {
        true => "counter",
        false => "gauge",
    };
    format!("# HELP pulsar_client_{name} {help}\n# TYPE pulsar_client_{name} {kind}\n")
}
