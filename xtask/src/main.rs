//! Development tasks; `cargo xtask --help` lists them.
//!
//! `cargo xtask test` runs all tests, reports what it skipped and why, and ends with a line `N
//! passed, N failed, N skipped`. With `CI=true` a skip is a failure.

mod authorization;
mod broker;
mod check;
mod check_client;
mod client_compat;
mod client_dependencies;
mod client_lints;
mod client_setup;
mod client_test;
mod clients;
mod cluster;
mod compaction_bench;
mod configuration;
mod console;
mod deploy;
mod dist;
mod lens_bench;
mod lens_test;
mod lessons;
mod mutants;
mod nats;
mod offload;
mod prepare;
mod pulsar;
mod pulsar_admin_clients;
mod pulsar_bench;
mod pulsar_compare;
mod readme;
mod recordings;
mod replication;
mod report;
mod run;
mod security;
mod simulator;
mod status;
mod strace;
mod tests;
mod workspace;

use anyhow::Result;
use clap::{Parser, Subcommand};
use report::Report;
use std::process::ExitCode;
use std::time::Instant;
use workspace::Workspace;

/// Checks, tests and simulations of this repository.
#[derive(Parser)]
#[command(name = "cargo xtask")]
struct Arguments {
    #[command(subcommand)]
    task: Task,
    /// Run the binaries of the test build instead of a release build, as `test` does without
    /// `--long`.
    #[arg(long, global = true)]
    test_build: bool,
}

#[derive(Subcommand)]
enum Task {
    /// Checks formatting, lints, documentation, layers and crate packaging.
    Check,
    /// Runs the checks, Rust tests, power cuts, simulator, client tests, kill tests, cluster tests
    /// and README examples.
    Test {
        /// Runs the full counts (200 kills, 200 cluster faults, 2,000 seeds, 20,000 power cuts),
        /// tests `cargo package` and `cargo install`, and runs the mutation tests.
        #[arg(long)]
        long: bool,
    },
    /// Runs the compatibility tests with real Pulsar clients.
    Guests {
        /// Only these: python-new, python-3.5.0, java, go, rust, node.
        #[arg(long)]
        only: Vec<String>,
        /// Regenerates docs/reference/clients.md from the results.
        #[arg(long, conflicts_with = "only")]
        write: bool,
    },
    /// Tests hulse-client: the boot storm, the Java client as its peer, and Apache Pulsar.
    ClientTest(client_test::Options),
    /// Runs `hulse lens check-client` on real clients and compares with their recorded results.
    CheckClient(check_client::Options),
    /// Compares the CPU time per message of hulse-client and the Java, Go and `pulsar` clients.
    ClientBench(client_test::bench::Options),
    /// Records protocol transcripts of client scenarios into `conversations/recorded`.
    Record {
        /// The client, named as for `guests --only`.
        client: String,
        /// The scenarios to record.
        #[arg(required = true)]
        scenarios: Vec<String>,
        /// Use this binary instead of a release build.
        #[arg(long)]
        hulse: Option<std::path::PathBuf>,
    },
    /// Sends the same requests to Apache Pulsar and Hulse and compares the responses.
    Oracle(pulsar_compare::Options),
    /// Checks that Apache Pulsar allows and denies the calls that the tests expect it to.
    Authorization(authorization::Options),
    /// Benchmarks Apache Pulsar and Hulse alternately with the same clients.
    Beside(pulsar_bench::Options),
    /// Times a topic compaction beside Apache Pulsar's and measures its memory.
    CompactionBench(compaction_bench::Options),
    /// Tests the console in headless Chromium.
    ConsoleTest(console::Options),
    /// Measures the console's memory in an idle broker, and its list of many topics.
    ConsoleBench(console::BenchOptions),
    /// Kills the broker repeatedly under load from the Java client.
    Kills {
        /// Number of kills.
        #[arg(long, default_value_t = 200)]
        count: u32,
        /// Seed for the timing of the kills.
        #[arg(long, default_value_t = 1)]
        seed: u64,
    },
    /// Runs real clients over TLS with each authentication method, standalone and in a cluster.
    SecurityTest(security::Options),
    /// Runs a local cluster of brokers, bookies and a metadata store until Ctrl-C.
    Cluster(cluster::Options),
    /// Tests a cluster on real ZooKeeper, etcd and bookies: clients, moves and faults under load.
    ClusterTest(cluster::tests::Options),
    /// Destroys, fills, moves and restores the stores of a cluster, and checks its recovery.
    RecoveryTest(cluster::recovery::Options),
    /// Upgrades a cluster from the last release under load, and downgrades it again.
    UpgradeTest(cluster::upgrade::Options),
    /// Builds etcd 3.5 and 3.6 with Go, and runs the crates' etcd tests on them.
    EtcdTest,
    /// Lints and renders the compose file and the Helm chart, and runs them as local processes.
    DeployTest(deploy::Options),
    /// Benchmarks Apache Pulsar's and Hulse's brokers alternately on the same bookies.
    ClusterBench(cluster::bench::Options),
    /// Benchmarks Apache's bookie and Hulse's alternately under the same adds.
    BookieBench(cluster::bookie_bench::Options),
    /// Tests tiered storage against MinIO and Apache Pulsar's reader.
    OffloadTest(offload::tests::Options),
    /// Measures memory while offloading, and reading an offloaded backlog beside a plain download.
    OffloadBench(offload::bench::Options),
    /// Tests `hulse standalone` on NATS JetStream with real clients, and with either process killed.
    NatsTest(nats::Options),
    /// Compares publishing through Hulse into JetStream with a native JetStream client.
    NatsBench(nats::bench::Options),
    /// Tests geo-replication and replicated subscriptions with Apache Pulsar and with a cluster.
    ReplicationTest(replication::Options),
    /// Measures replication's CPU time beside Apache Pulsar's, its window and an edge's memory.
    ReplicationBench(replication::bench::Options),
    /// Tests recovery from simulated power cuts.
    Cuts {
        /// Number of power cuts.
        #[arg(long, default_value_t = 20_000)]
        count: u64,
    },
    /// Runs the deterministic simulator of a broker and its clients.
    Sim {
        /// Simulate several brokers and bookies, with modelled metadata.
        #[arg(long)]
        cluster: bool,
        /// Simulate two or three regions that replicate to each other.
        #[arg(long, conflicts_with = "cluster")]
        regions: bool,
        /// Number of seeds.
        #[arg(long, default_value_t = 2000)]
        seeds: u64,
        /// The first seed.
        #[arg(long, default_value_t = 1)]
        from: u64,
        /// A progress file from which a later run resumes.
        #[arg(long)]
        state: Option<std::path::PathBuf>,
        /// Number of threads.
        #[arg(long, default_value_t = 2)]
        threads: u64,
        /// Run only this seed.
        #[arg(long)]
        seed: Option<u64>,
    },
    /// Mutation testing: enables one injected bug at a time and shows what detects it.
    Mutants {
        /// Only these, by the names in xtask/mutants.
        names: Vec<String>,
        /// Writes the results to docs/internals/mutants.md.
        #[arg(long)]
        write: bool,
    },
    /// Verifies with strace that each receipt is sent after the fsync that covers it.
    Strace,
    /// Runs every block of the tours in the README and docs/operate/security.md.
    Readme {
        /// Only the tours of these pages.
        pages: Vec<String>,
        /// Use this binary instead of a release build.
        #[arg(long)]
        hulse: Option<std::path::PathBuf>,
    },
    /// Runs every block of the pages in docs/lessons.
    Lessons(lessons::Options),
    /// Tests `hulse record` and `hulse lens` with Apache Pulsar.
    LensTest(lens_test::Options),
    /// Measures the proxy beside a direct connection, and `hulse lens explain` on a large recording.
    LensBench(lens_bench::Options),
    /// Writes a tarball, a Debian package and a container image to `target/packages`.
    Dist {
        /// Package this binary instead of building one.
        #[arg(long, value_name = "BINARY")]
        hulse: Option<std::path::PathBuf>,
        /// Also run a broker from each package.
        #[arg(long)]
        test: bool,
    },
    /// Generates docs/reference/status.md and docs/reference/configuration.md from their tables.
    Status,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let started = Instant::now();
    let mut report = Report::default();
    if let Err(error) = run(arguments, &mut report) {
        report.fail("xtask", &format!("{error:#}"));
    }
    report.record_time("total", started);
    report.finish()
}

fn run(arguments: Arguments, report: &mut Report) -> Result<()> {
    let is_short_tier = matches!(arguments.task, Task::Test { long: false });
    let workspace = Workspace::find(arguments.test_build || is_short_tier)?;
    match arguments.task {
        Task::Check => {
            check::all(&workspace, report);
            check::lints(&workspace, report);
        }
        Task::Test { long } => {
            let tier = if long { tests::LONG } else { tests::SHORT };
            tests::all(&workspace, &tier, report)?;
        }
        Task::Guests { only, write } => client_compat::run(&workspace, &only, write, report)?,
        Task::ClientTest(options) => client_test::run(&workspace, &options, report)?,
        Task::CheckClient(options) => check_client::run(&workspace, &options, report)?,
        Task::ClientBench(options) => client_test::bench::measure(&workspace, &options)?,
        Task::Record {
            client,
            scenarios,
            hulse,
        } => recordings::record(&workspace, hulse, &client, &scenarios)?,
        Task::Oracle(options) => drop(pulsar_compare::run(&workspace, options, report)?),
        Task::Authorization(options) => authorization::run(&workspace, &options, report),
        Task::Beside(options) => pulsar_bench::measure(&workspace, &options, report)?,
        Task::CompactionBench(options) => compaction_bench::measure(&workspace, &options, report)?,
        Task::ConsoleTest(options) => console::run(&workspace, &options, report),
        Task::ConsoleBench(options) => console::measure(&workspace, &options)?,
        Task::Kills { count, seed } => client_compat::kills(&workspace, count, seed, report)?,
        Task::SecurityTest(options) => security::run(&workspace, &options, report)?,
        Task::Cluster(options) => cluster::run(&workspace, &options)?,
        Task::ClusterTest(options) => cluster::tests::run(&workspace, &options, report)?,
        Task::RecoveryTest(options) => cluster::recovery::run(&workspace, &options, report)?,
        Task::UpgradeTest(options) => cluster::upgrade::run(&workspace, &options, report)?,
        Task::EtcdTest => cluster::newer_etcd::run(&workspace, report),
        Task::DeployTest(options) => deploy::run(&workspace, &options, report)?,
        Task::BookieBench(options) => cluster::bookie_bench::measure(&workspace, &options, report)?,
        Task::ClusterBench(options) => cluster::bench::measure(&workspace, &options, report)?,
        Task::OffloadTest(options) => offload::tests::run(&workspace, &options, report)?,
        Task::OffloadBench(options) => offload::bench::measure(&workspace, &options)?,
        Task::NatsTest(options) => nats::run(&workspace, &options, report)?,
        Task::NatsBench(options) => nats::bench::measure(&workspace, &options)?,
        Task::ReplicationTest(options) => replication::run(&workspace, &options, report)?,
        Task::ReplicationBench(options) => {
            replication::bench::measure(&workspace, &options, report)?
        }
        Task::Cuts { count } => simulator::power_cuts(&workspace, count, report)?,
        Task::Sim {
            seeds,
            from,
            state,
            threads,
            seed,
            cluster,
            regions,
        } => {
            let mode = match cluster {
                true => simulator::Mode::Cluster,
                false if regions => simulator::Mode::Regions,
                false => simulator::Mode::Standalone,
            };
            let range = simulator::SeedRange {
                seeds,
                from,
                threads,
                state,
            };
            match seed {
                Some(seed) => simulator::seed(&workspace, mode, seed, report)?,
                None => simulator::run_seeds(&workspace, mode, &range, report)?,
            }
        }
        Task::Mutants { names, write } => mutants::run(&workspace, &names, write, report)?,
        Task::Strace => strace::receipts_after_syncs(&workspace, report)?,
        Task::Readme { pages, hulse } => {
            readme::tour(&workspace, hulse.as_deref(), &pages, report)?
        }
        Task::Lessons(options) => lessons::run(&workspace, &options, report)?,
        Task::LensTest(options) => lens_test::run(&workspace, &options, report)?,
        Task::LensBench(options) => lens_bench::measure(&workspace, &options)?,
        Task::Dist { hulse, test } => {
            let packages = dist::build(&workspace, hulse)?;
            if test {
                dist::verify::all(&packages, report);
            }
        }
        Task::Status => status::write(&workspace, report)?,
    }
    Ok(())
}
