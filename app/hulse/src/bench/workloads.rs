//! The loads, one after another.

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

/// Messages of a batch: as many as the Java client puts into 128 KiB.
const BATCH: usize = 127;

/// Entries without receipt that each producer may have.
const WINDOW: usize = 8;

const PRODUCERS: usize = 4;

/// After a rush the broker gives its memory back.
const SETTLE_TIME: Duration = Duration::from_secs(10);

/// How often raw disk and broker take turns; the best of each counts.
const ROUNDS: usize = 3;

/// When a load runs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Selection {
    /// Unless others are named; against any broker.
    AnyBroker,
    /// Unless others are named; against a broker of its own.
    OwnBroker,
    /// It takes its time: only for those who name it, against a broker of its own.
    OptIn,
}

/// What a load works with.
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

/// The names of all loads.
pub fn names() -> impl Iterator<Item = &'static str> {
    WORKLOADS.iter().map(|(name, ..)| *name)
}

/// What is run, and where.
pub struct Bench {
    /// On the disk that is measured.
    pub directory: PathBuf,
    /// How long each load runs.
    pub duration: Duration,
    /// How many messages a load stores that is about their number.
    pub messages: u64,
    /// The names of loads; none: all.
    pub only: Vec<String>,
    /// Settings for the broker.
    pub sets: Vec<String>,
    /// A broker that is there already; none: each load starts its own.
    pub external: Option<ExternalBroker>,
}

impl Bench {
    /// Runs everything that is wanted.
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

/// For a client that measures how long something takes: with more threads, each answer would go through two of them.
fn single_thread_runtime() -> Result<Runtime, BenchError> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| BenchError::File("the client's thread".to_owned(), error))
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
