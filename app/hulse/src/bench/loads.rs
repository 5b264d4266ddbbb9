//! The loads, one after another.

mod acks;
mod cold;
mod consume;
mod crowd;
mod delayed;
mod interleaved;
mod latency;
mod loopback;
mod publish;
mod start;
mod stored;
mod storms;
mod through;
mod topics;

use super::BenchError;
use super::broker::{Broker, Running};
use super::disk::Probe;
use super::load::Sending;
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
const REST: Duration = Duration::from_secs(10);

/// How often raw disk and broker take turns; the best of each counts.
const ROUNDS: usize = 3;

/// When a load runs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum When {
    /// Unless others are named; against any broker.
    Usually,
    /// Unless others are named; against a broker of its own.
    Alone,
    /// It takes its time: only for those who name it, against a broker of its own.
    Named,
}

/// What a load works with.
struct With<'a> {
    runtime: &'a Runtime,
    probe: &'a mut Probe,
    report: &'a mut Report,
}

type Load = fn(&Bench, &mut With<'_>) -> Result<(), BenchError>;

const LOADS: [(&str, When, Load); 17] = [
    ("loopback", When::Usually, Bench::loopback),
    ("start", When::Alone, Bench::start),
    ("publish", When::Usually, Bench::publish),
    ("consume", When::Usually, Bench::consume),
    ("latency", When::Usually, Bench::latency),
    ("through", When::Usually, Bench::through),
    ("topics", When::Named, Bench::topics),
    ("interleaved", When::Named, Bench::interleaved),
    ("stored", When::Named, Bench::stored),
    ("acks", When::Named, Bench::acks),
    ("crowd", When::Named, Bench::crowd),
    ("cold", When::Named, Bench::cold),
    ("delayed", When::Named, Bench::delayed),
    ("storm", When::Named, |bench, with| {
        bench.storm("storm", with)
    }),
    ("storm-overload", When::Named, |bench, with| {
        bench.storm("storm-overload", with)
    }),
    ("storm-clients", When::Named, |bench, with| {
        bench.storm("storm-clients", with)
    }),
    ("storm-topics", When::Named, |bench, with| {
        bench.storm("storm-topics", with)
    }),
];

/// The names of all loads.
pub fn names() -> impl Iterator<Item = &'static str> {
    LOADS.iter().map(|(name, ..)| *name)
}

/// What is run, and where.
pub struct Bench {
    /// On the disk that is measured.
    pub directory: PathBuf,
    /// How long each load runs.
    pub each: Duration,
    /// How many messages a load stores that is about their number.
    pub messages: u64,
    /// The names of loads; none: all.
    pub only: Vec<String>,
    /// Settings for the broker.
    pub sets: Vec<String>,
    /// A broker that is there already; none: each load starts its own.
    pub running: Option<Running>,
}

impl Bench {
    /// Runs everything that is wanted.
    pub fn run(&self, runtime: &Runtime, report: &mut Report) -> Result<(), BenchError> {
        let mut probe = Probe::new(&self.directory)?;
        for (name, when, load) in LOADS {
            if !self.wants(name, when) {
                continue;
            }
            if when != When::Usually && self.running.is_some() {
                return Err(BenchError::OwnBroker(name));
            }
            load(
                self,
                &mut With {
                    runtime,
                    probe: &mut probe,
                    report,
                },
            )?;
        }
        Ok(())
    }

    fn wants(&self, name: &str, when: When) -> bool {
        match (self.only.is_empty(), when) {
            (false, _) => self.only.iter().any(|wanted| wanted == name),
            (true, When::Usually) => true,
            (true, When::Alone) => self.running.is_none(),
            (true, When::Named) => false,
        }
    }

    fn broker(&self, name: &str) -> Result<Broker, BenchError> {
        match &self.running {
            Some(running) => Ok(Broker::running(running)),
            None => Broker::start(&self.directory.join(name), &self.sets),
        }
    }
}

/// For a client that measures how long something takes: with more threads, each answer would go through two of them.
fn one_thread() -> Result<Runtime, BenchError> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| BenchError::File("the client's thread".to_owned(), error))
}

fn sending(broker: &Broker, topic: &str, batch: usize, window: usize) -> Sending {
    Sending {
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

fn micros_each(time: Duration, count: u64) -> f64 {
    time.as_secs_f64() * 1_000_000.0 / count.max(1) as f64
}
