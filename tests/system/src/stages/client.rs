//! `cargo xtask test client`: tests `hulse-client` with real processes and both brokers.

mod boot_storm;
mod exchange;
mod external_project;
mod memory_limit;
mod page_cache;
mod plot;

use crate::support::broker::Broker;
use crate::support::pulsar::{self, Endpoints, Pulsar, SharedPulsar};
use anyhow::{Result, anyhow};
use xtask::artifacts::Tests;
use xtask::report::Report;
use xtask::workspace::Workspace;

const TRANSACTION_MODEL: &str = "transactions::model::";

/// The tests for which Apache Pulsar needs more than its default settings.
const NEED_SETTINGS: [&str; 2] = ["transactions::", "a_migrated_namespace"];

/// A part of the test.
#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Part {
    /// Consumers start against a deep backlog under a memory limit.
    BootStorm,
    /// A staged consumer runs beside a page cache that fills its memory limit.
    PageCache,
    /// Messages go to and from the Java client, on both brokers.
    Java,
    /// The crate's feature tests run against Apache Pulsar.
    Features,
    /// Its tests of transactions and migration run against an Apache Pulsar that has them on.
    Transactions,
    /// Many seeds of the model test run on both brokers.
    Model,
    /// A project elsewhere depends on the last commit by git URL and runs the README's example, and
    /// `cargo publish --dry-run` passes.
    ExternalProject,
}

/// Options of `cargo xtask test client`.
///
/// `--long` repeats the crate's tests on Apache Pulsar, adds the model test and the external project,
/// and runs the boot storm with 2 GiB and the `pulsar` crate.
#[derive(clap::Args)]
pub struct Options {
    #[arg(from_global)]
    long: bool,

    /// Only these parts.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Part>,
    /// The number of seeds of each model test; transactions on Apache Pulsar get a quarter. Default: 200.
    #[arg(long)]
    seeds: Option<u64>,
    /// Limits memory with RLIMIT_DATA even if a child cgroup can be created.
    #[arg(long)]
    rlimit: bool,
    /// Writes the boot storm's plot to docs/use/client-boot-storm.svg.
    #[arg(long)]
    write: bool,
    /// Use this running Pulsar standalone instead of starting one.
    #[arg(long, num_args = 2, value_names = ["SERVICE_URL", "WEB_URL"])]
    reference: Vec<String>,
}

impl Options {
    fn seeds(&self) -> u64 {
        self.seeds.unwrap_or(200)
    }

    fn includes(&self, part: Part) -> bool {
        match self.only.is_empty() {
            true => {
                self.long
                    || !matches!(
                        part,
                        Part::Features | Part::Transactions | Part::Model | Part::ExternalProject
                    )
            }
            false => self.only.contains(&part),
        }
    }
}

/// Runs the selected parts.
pub fn run(
    workspace: &Workspace,
    options: &Options,
    shared: &mut SharedPulsar,
    report: &mut Report,
) -> Result<()> {
    let binary = workspace.hulse()?;
    let data = workspace.scratch("client-test")?;
    let broker = Broker::start(&binary, &data)?;
    let hulse = broker.endpoints();
    if options.includes(Part::BootStorm) {
        report.step("hulse-client: boot storm", || {
            boot_storm::run(workspace, &hulse, options)
        });
    }
    if options.includes(Part::PageCache) {
        report.step("hulse-client: a full page cache", || {
            page_cache::run(workspace, &hulse, options)
        });
    }
    let needs_pulsar = [Part::Java, Part::Features, Part::Model];
    let needs_pulsar = needs_pulsar.into_iter().any(|part| options.includes(part));
    if needs_pulsar && pulsar::can_run("hulse-client: Java and Apache Pulsar", report) {
        let pulsar = shared.endpoints(workspace, &options.reference)?;
        with_both_brokers(workspace, &hulse, &pulsar, options, report);
    }
    let name = "hulse-client: transactions against Apache Pulsar";
    if options.includes(Part::Transactions) && pulsar::can_run(name, report) {
        // The two would use the same directory.
        *shared = SharedPulsar::default();
        report.step(name, || {
            run_transactions(workspace, &options.reference, options.seeds() / 4)
        });
    }
    if options.includes(Part::ExternalProject) {
        report.step("hulse-client: a project that depends on it by git", || {
            external_project::run(workspace)
        });
        report.step("hulse-client: cargo publish --dry-run", || {
            xtask::check::client_dependencies::publish_dry_run(workspace)
        });
    }
    drop(broker);
    Ok(std::fs::remove_dir_all(data)?)
}

fn with_both_brokers(
    workspace: &Workspace,
    hulse: &Endpoints,
    pulsar: &Endpoints,
    options: &Options,
    report: &mut Report,
) {
    if options.includes(Part::Java) {
        report.step("hulse-client: messages to and from the Java client", || {
            exchange::run(workspace, &[("Hulse", hulse), ("Apache Pulsar", pulsar)])
        });
    }
    let admin = format!("http://{}", pulsar.web);
    let on_pulsar = [
        ("HULSE_TEST_SERVICE_URL", &pulsar.url[..]),
        ("HULSE_TEST_ADMIN_URL", &admin),
    ];
    if options.includes(Part::Features) {
        report.step("hulse-client: features against Apache Pulsar", || {
            // The ignored test starts an Apache Pulsar that requires credentials. All mostly wait.
            let options = ["--test-threads=4", "--include-ignored"];
            let others = NEED_SETTINGS.map(|filter| ["--skip", filter]);
            run_tests(workspace, others.as_flattened(), &options, &on_pulsar)
        });
    }
    if options.includes(Part::Model) {
        let seeds = options.seeds();
        for (name, broker) in [("Hulse", &[][..]), ("Apache Pulsar", &on_pulsar)] {
            report.step(&format!("hulse-client: {seeds} seeds on {name}"), || {
                run_model(workspace, "client::model::", seeds, broker)
            });
        }
        report.step(
            &format!("hulse-client: {seeds} seeds with transactions on Hulse"),
            || run_model(workspace, TRANSACTION_MODEL, seeds, &[]),
        );
    }
}

fn run_transactions(workspace: &Workspace, reference: &[String], seeds: u64) -> Result<()> {
    let started;
    let pulsar = match reference {
        [url, web] => Endpoints::new(url, web),
        _ => {
            let settings = [
                "transactionCoordinatorEnabled=true",
                "acknowledgmentAtBatchIndexLevelEnabled=true",
                "clusterMigrationCheckDurationSeconds=1",
            ];
            started = Pulsar::start(workspace, &settings)?;
            started.endpoints()
        }
    };
    let environment = [
        ("HULSE_TEST_SERVICE_URL", &pulsar.url[..]),
        ("HULSE_TEST_ADMIN_URL", &pulsar.web),
    ];
    run_tests(workspace, &NEED_SETTINGS, &[], &environment)?;
    run_model(workspace, TRANSACTION_MODEL, seeds, &environment)
}

/// Divides the seeds among several processes, because each mostly waits.
fn run_model(
    workspace: &Workspace,
    model: &str,
    seeds: u64,
    broker: &[(&str, &str)],
) -> Result<()> {
    const PROCESSES: u64 = 4;
    let run = |index: u64| {
        let [first, end] = [index, index + 1].map(|it| seeds * it / PROCESSES);
        let seeds = format!("{first}..{end}");
        let environment = [broker, &[("HULSE_MODEL_SEEDS", &seeds)]].concat();
        run_tests(workspace, &[model], &[], &environment)
    };
    std::thread::scope(|scope| {
        let threads = Vec::from_iter((0..PROCESSES).map(|index| scope.spawn(move || run(index))));
        let mut results = threads.into_iter().map(|thread| thread.join());
        results.try_for_each(|result| result.map_err(|_| anyhow!("the model test panicked"))?)
    })
}

fn run_tests(
    workspace: &Workspace,
    filters: &[&str],
    options: &[&str],
    environment: &[(&str, &str)],
) -> Result<()> {
    workspace.test_build()?.run(&Tests {
        beside: &[],
        packages: &["hulse"],
        module: "client::",
        filters,
        options,
        environment,
    })
}
