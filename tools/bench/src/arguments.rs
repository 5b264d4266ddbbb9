//! The command line of `hulse bench`.

use crate::workloads;
use clap::builder::PossibleValuesParser;
use clap::{Args, value_parser};
use std::path::PathBuf;

/// Maximum duration of a workload in seconds (one day).
const SECONDS_MAX: u64 = 24 * 60 * 60;

/// Arguments of `hulse bench`.
#[derive(Args)]
pub struct BenchArguments {
    /// A directory on the disk to measure
    #[arg(long, value_name = "DIR", default_value = ".")]
    pub(crate) dir: PathBuf,
    /// Duration of each workload; storm-overload runs 20 times as long
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = value_parser!(u64).range(..=SECONDS_MAX))]
    pub(crate) seconds: u64,
    /// How many messages the `delayed` workload publishes
    #[arg(long, value_name = "N", default_value_t = 10_000_000)]
    pub(crate) messages: u64,
    /// Run only this workload; may be repeated. Slow workloads run only when named. `through`
    /// is end-to-end latency, `crowd` is many topics and consumers, `storm*` are stress tests
    #[arg(long, value_name = "LOAD", value_parser = PossibleValuesParser::new(workloads::names()))]
    pub(crate) only: Vec<String>,
    /// A setting for the broker; may be given more than once
    #[arg(long = "set", value_name = "KEY=VALUE")]
    pub(crate) sets: Vec<String>,
    /// Measure a running broker, Hulse or any other that speaks the Pulsar protocol. It uses its
    /// own data directory
    #[arg(long, value_name = "URL", requires = "pid", conflicts_with = "sets")]
    pub url: Option<String>,
    /// The local process id of the broker at --url
    #[arg(long, value_name = "PID", requires = "url")]
    pub(crate) pid: Option<u32>,
    /// Show the result as JSON
    #[arg(long)]
    pub(crate) json: bool,
    /// Compare two --json result files instead of measuring
    #[arg(long, num_args = 2, value_names = ["BEFORE", "AFTER"], exclusive = true)]
    pub(crate) compare: Vec<PathBuf>,
}
