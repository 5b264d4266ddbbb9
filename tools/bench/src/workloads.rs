//! The list of workloads and their runner.

mod acks;
mod cold_reads;
mod consume;
mod delayed;
mod end_to_end;
mod interleaved;
mod latency;
mod loopback;
mod publish;
mod recovery;
mod scaling;
mod startup;
mod stress_workloads;
mod topics;

use super::BenchError;
use super::broker::{Broker, ExternalBroker};
use super::clients::ProducerConfig;
use super::disk::DiskProbe;
use super::report::Report;
use std::path::PathBuf;
use std::time::Duration;
use tokio::runtime::Runtime;

const MESSAGE_BYTES: usize = 1024;
const MIB: f64 = 1024.0 * 1024.0;

/// Messages per batch: as many as the Java client fits into 128 KiB.
const BATCH: usize = 127;

/// Maximum entries awaiting a receipt, per producer.
const WINDOW: usize = 8;

const PRODUCERS: usize = 4;

/// Time allowed for the broker to release memory after a burst.
const SETTLE_TIME: Duration = Duration::from_secs(10);

/// Rounds of alternating raw disk and broker measurements. The best of each is reported.
const ROUNDS: usize = 3;

/// When a workload runs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Selection {
    /// Runs by default, against any broker.
    AnyBroker,
    /// Runs by default, against a child broker only.
    OwnBroker,
    /// Slow: runs only when named with `--only`, against a child broker.
    OptIn,
}

/// Resources shared by the workloads.
struct Context<'a> {
    runtime: &'a Runtime,
    probe: &'a mut DiskProbe,
    report: &'a mut Report,
}

type Workload = fn(&Bench, &mut Context<'_>) -> Result<(), BenchError>;

const WORKLOADS: [(&str, Selection, Workload); 17] = [
    ("loopback", Selection::AnyBroker, Bench::loopback),
    ("start", Selection::OwnBroker, Bench::start),
    ("publish", Selection::AnyBroker, Bench::publish),
    ("consume", Selection::AnyBroker, Bench::consume),
    ("latency", Selection::AnyBroker, Bench::latency),
    ("through", Selection::AnyBroker, Bench::end_to_end),
    ("topics", Selection::OptIn, Bench::topics),
    ("interleaved", Selection::OptIn, Bench::interleaved),
    ("stored", Selection::OptIn, Bench::stored),
    ("acks", Selection::OptIn, Bench::acks),
    ("crowd", Selection::OptIn, Bench::scaling),
    ("cold", Selection::OptIn, Bench::cold),
    ("delayed", Selection::OptIn, Bench::delayed),
    ("storm", Selection::OptIn, |bench, ctx| {
        bench.stress("storm", ctx)
    }),
    ("storm-overload", Selection::OptIn, |bench, ctx| {
        bench.stress("storm-overload", ctx)
    }),
    ("storm-clients", Selection::OptIn, |bench, ctx| {
        bench.stress("storm-clients", ctx)
    }),
    ("storm-topics", Selection::OptIn, |bench, ctx| {
        bench.stress("storm-topics", ctx)
    }),
];

/// The names of all workloads.
pub fn names() -> impl Iterator<Item = &'static str> {
    WORKLOADS.iter().map(|(name, ..)| *name)
}

/// The configuration of a benchmark run.
pub struct Bench {
    /// A directory on the disk under test.
    pub directory: PathBuf,
    /// How long each workload runs.
    pub duration: Duration,
    /// Message count for workloads that publish a fixed number.
    pub messages: u64,
    /// The workloads to run; empty selects the defaults.
    pub only: Vec<String>,
    /// Settings for the broker.
    pub sets: Vec<String>,
    /// An external broker. If `None`, each workload starts its own.
    pub external: Option<ExternalBroker>,
}

impl Bench {
    /// Runs the selected workloads.
    pub fn run(&self, runtime: &Runtime, report: &mut Report) -> Result<(), BenchError> {
        let mut probe = DiskProbe::new(&self.directory)?;
        for (name, selection, workload) in WORKLOADS {
            if !self.is_selected(name, selection) {
                continue;
            }
            if selection != Selection::AnyBroker && self.external.is_some() {
                return Err(BenchError::NeedsOwnBroker(name));
            }
            workload(
                self,
                &mut Context {
                    runtime,
                    probe: &mut probe,
                    report,
                },
            )?;
        }
        Ok(())
    }

    fn is_selected(&self, name: &str, selection: Selection) -> bool {
        match (self.only.is_empty(), selection) {
            (false, _) => self.only.iter().any(|wanted| wanted == name),
            (true, Selection::AnyBroker) => true,
            (true, Selection::OwnBroker) => self.external.is_none(),
            (true, Selection::OptIn) => false,
        }
    }

    fn broker(&self, name: &str) -> Result<Broker, BenchError> {
        match &self.external {
            Some(external) => Ok(Broker::external(external)),
            None => Broker::start(&self.directory.join(name), &self.sets),
        }
    }
}

/// A runtime for latency measurements. With more threads, each response would pay for a thread
/// handoff.
fn single_thread_runtime() -> Result<Runtime, BenchError> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| BenchError::File("client runtime".to_owned(), error))
}

fn producer_config(broker: &Broker, topic: &str, batch: usize, window: usize) -> ProducerConfig {
    ProducerConfig {
        url: broker.url.clone(),
        topic: broker.topic(topic),
        size: MESSAGE_BYTES,
        batch,
        window,
    }
}

fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1000.0
}

fn micros_per_item(time: Duration, count: u64) -> f64 {
    time.as_secs_f64() * 1_000_000.0 / count.max(1) as f64
}
