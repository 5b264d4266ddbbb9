//! `cargo xtask test cluster`: the tests that need real metadata stores and bookies.
//!
//! Each store gets three metadata servers and four bookies, behind proxies that inject network
//! faults. All parts use these servers, and the two stores are tested at the same time.

pub mod faults;
mod moves;
pub mod offload;
mod operator_faults;
pub mod transfers;

use super::guests;
use crate::support::cluster::{BookieKind, Cluster, Store, initialize};
use crate::support::{eventually, java};
use anyhow::{Result, anyhow, bail, ensure};
use hulse_test_servers::{Broker, Metadata, Server};
use std::path::{Path, PathBuf};
use std::process::Command;
use xtask::artifacts::Tests;
use xtask::client_setup::CLIENTS;
use xtask::prepare;
use xtask::report::Report;
use xtask::run::{LONG_TIMEOUT, run_checked};
use xtask::workspace::Workspace;

/// Options of `cargo xtask test cluster`.
///
/// `--long` implies `--all-clients`. Without `--only` and `--bookie-kind`, it first runs each fault
/// twice on ensembles of both kinds of bookie.
#[derive(clap::Args)]
pub struct Options {
    #[arg(from_global)]
    long: bool,

    /// Only this metadata store.
    #[arg(long, value_enum)]
    metadata: Option<Store>,
    /// Whose bookies to use [default: Apache's on ZooKeeper, Hulse's on etcd].
    #[arg(long, value_enum)]
    bookie_kind: Option<BookieKind>,
    /// Only these parts, on each store.
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Part>,
    /// Fault rounds on each store [default: 12, or 200 with --long].
    #[arg(long)]
    rounds: Option<u32>,
    /// Seed for the order, targets and timing of the faults.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Runs the scenarios of all clients that follow redirects on each store, not only Java's on one;
    /// also Apache's proxy, and the moves on each store.
    #[arg(long)]
    all_clients: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Part {
    /// The client scenarios against three brokers.
    Clients,
    /// The Java client's scenarios through Apache Pulsar's proxy.
    Proxy,
    /// The console in Chromium, on a broker that does not own the topic.
    Console,
    /// Topic state across an unload, a split and a drain.
    Moves,
    /// Uploads to tiered storage across a move and a kill.
    Offload,
    /// Faults under load.
    Faults,
    /// The crates' integration tests in the module `servers`.
    Servers,
    /// A start beside Apache's brokers or on their topics is refused.
    JavaBrokers,
}

impl Options {
    fn includes(&self, store: Store, part: Part) -> bool {
        let all_clients = self.long || self.all_clients;
        match part {
            _ if !self.only.is_empty() => self.only.contains(&part),
            Part::Clients => store == Store::Zookeeper || all_clients,
            Part::Proxy => store == Store::Etcd && all_clients,
            Part::Moves => store == Store::Etcd || all_clients,
            // So that both stores take about as long.
            Part::Console | Part::Offload => store == Store::Etcd,
            Part::JavaBrokers => store == Store::Zookeeper,
            Part::Faults | Part::Servers => true,
        }
    }
}

/// Runs the selected parts.
pub fn run(workspace: &Workspace, options: &Options, report: &mut Report) -> Result<()> {
    if options.long && options.only.is_empty() && options.bookie_kind.is_none() {
        let mixed = Options {
            bookie_kind: Some(BookieKind::Mixed),
            only: vec![Part::Faults],
            rounds: Some(2 * faults::EACH_FAULT_ONCE),
            ..*options
        };
        run(workspace, &mixed, report)?;
    }
    let hulse = workspace.hulse()?;
    let mut stores = Vec::new();
    for store in [Store::Zookeeper, Store::Etcd] {
        match store.check_programs() {
            _ if options.metadata.is_some_and(|wanted| wanted != store) => {}
            Ok(()) => stores.push(store),
            Err(reason) => report.skip(&step_name(store, "all tests"), &format!("{reason:#}")),
        }
    }
    let class_path = match java::build(workspace) {
        _ if stores.is_empty() => return Ok(()),
        Ok(class_path) => class_path,
        Err(error) => {
            report.fail("cluster: the Java programs", &format!("{error:#}"));
            return Ok(());
        }
    };
    let suite = Suite {
        workspace,
        options,
        hulse: &hulse,
        class_path: &class_path,
        logs: workspace.scratch("cluster-logs")?,
    };
    let mut clusters = Vec::new();
    std::thread::scope(|scope| {
        let suite = &suite;
        let run = |store| scope.spawn(move || (store, suite.run_with_brokers(store)));
        for thread in stores.into_iter().map(run).collect::<Vec<_>>() {
            let (store, (cluster, results)) =
                thread.join().map_err(|_| anyhow!("a test panicked"))?;
            report.merge(results);
            clusters.extend(cluster.map(|cluster| (store, cluster)));
        }
        anyhow::Ok(())
    })?;
    if !clusters.is_empty() && options.includes(Store::Zookeeper, Part::Servers) {
        report.step("cluster: the crates' tests with real servers", || {
            run_server_targets(workspace, &clusters)
        });
    }
    // Last, because no Hulse broker starts afterwards.
    for (store, cluster) in &clusters {
        if options.includes(*store, Part::JavaBrokers) {
            let name = step_name(*store, "a start beside Java brokers is refused");
            report.step(&name, || refuses_java_brokers(cluster));
        }
    }
    Ok(())
}

fn step_name(store: Store, what: &str) -> String {
    format!("cluster on {}: {what}", store.name())
}

struct Suite<'a> {
    workspace: &'a Workspace,
    options: &'a Options,
    hulse: &'a Path,
    class_path: &'a str,
    /// Gets the servers' logs after each group of parts.
    logs: PathBuf,
}

impl Suite<'_> {
    /// Starts the servers of a store and runs the parts that need Hulse brokers. Returns the servers
    /// if they are fit for more tests.
    fn run_with_brokers(&self, store: Store) -> (Option<Cluster>, Report) {
        let mut report = Report::default();
        let mut started = None;
        report.step(&step_name(store, "the servers start"), || {
            started = Some(self.start(store)?);
            Ok(())
        });
        let Some(mut cluster) = started else {
            return (None, report);
        };
        let includes = |part| self.options.includes(store, part);
        if [Part::Clients, Part::Proxy, Part::Console, Part::Moves].map(includes) != [false; 4] {
            report.step(&step_name(store, "three brokers start"), || {
                cluster.start_brokers(3, &[])
            });
            if cluster.brokers.len() == 3 {
                self.run_scenarios(store, &mut cluster, &mut report);
            }
            self.stop_brokers(store, "scenarios", &mut cluster, &mut report);
        }
        if includes(Part::Offload) {
            let name = step_name(store, "an upload survives a move and a kill");
            match prepare::minio_binary() {
                Ok(minio) => report.step(&name, || {
                    offload::run(&cluster.metadata, self.hulse, &minio)
                }),
                Err(reason) => report.skip(&name, &format!("{reason:#}")),
            }
        }
        let mut is_fit = true;
        if includes(Part::Faults) {
            let Options {
                long, rounds, seed, ..
            } = *self.options;
            let rounds = rounds.unwrap_or(if long { 200 } else { faults::EACH_FAULT_ONCE });
            let has_operator = (store, self.bookie_kind(store)) == (Store::Etcd, BookieKind::Hulse);
            let more = if has_operator { " and an operator" } else { "" };
            let name = step_name(store, &format!("{rounds} faults{more} under load"));
            report.step(&name, || {
                let driver = match self.hulse.with_file_name("hulse-client-driver") {
                    beside if self.workspace.given_hulse.is_some() && beside.exists() => beside,
                    _ => self.workspace.program("hulse-client-driver")?,
                };
                let transactions = ["transactionCoordinatorEnabled=true"];
                cluster
                    .start_brokers(3, &[&faults::BROKER_SETTINGS[..], &transactions].concat())?;
                let (class_path, label) = (self.class_path, store.name());
                let result = faults::run(
                    &mut cluster,
                    class_path,
                    &driver,
                    label,
                    (rounds, seed),
                    has_operator,
                );
                is_fit = result.is_ok();
                result
            });
            match is_fit {
                true => self.stop_brokers(store, "faults", &mut cluster, &mut report),
                false => self.save_logs(store, "faults", &cluster),
            }
        }
        (is_fit.then_some(cluster), report)
    }

    fn bookie_kind(&self, store: Store) -> BookieKind {
        self.options.bookie_kind.unwrap_or(match store {
            Store::Zookeeper => BookieKind::Apache,
            Store::Etcd => BookieKind::Hulse,
        })
    }

    fn start(&self, store: Store) -> Result<Cluster> {
        let options = hulse_test_servers::Options {
            proxied: true,
            for_benchmark: false,
            release: None,
        };
        let metadata = Metadata::start_with(store.kind(), 3, options)?;
        // One store for each of the two tools.
        match store {
            Store::Zookeeper => metadata.initialize()?,
            Store::Etcd => initialize(self.hulse, &metadata)?,
        }
        let session = match store {
            // A restarted bookie waits for its old session to expire.
            Store::Zookeeper => "zkTimeout=6000",
            // Apache's bookies may never register again after their lease has expired.
            Store::Etcd => "zkTimeout=120000",
        };
        let kind = self.bookie_kind(store);
        // Hulse's bookies lose their sessions, collect garbage and repair ledgers during the faults.
        let of_hulse = ["zkTimeout=4000", "gcWaitTime=5000", "hulse.segmentSizeMb=1"];
        let bookies = kind.start(self.hulse, &metadata, 4, [&[session], &of_hulse])?;
        Ok(Cluster::new(self.hulse.to_owned(), metadata, bookies))
    }

    fn run_scenarios(&self, store: Store, cluster: &mut Cluster, report: &mut Report) {
        let java_only = ["java".to_owned()];
        let run_clients = |only: &[String], what: &str, broker: &Broker, report: &mut Report| {
            let (label, urls) = (step_name(store, what), [&broker.url, &broker.http]);
            guests::run_against(
                self.workspace,
                only,
                urls.map(String::clone),
                &label,
                report,
            );
        };
        // First, because load moves bundles.
        if self.options.includes(store, Part::Console) {
            let urls = Vec::from_iter(cluster.brokers.iter().map(|broker| broker.http.as_str()));
            super::console::run_on_cluster(self.workspace, &urls, report);
        }
        if self.options.includes(store, Part::Clients) {
            // The Node client pulsar-flex does not follow lookup redirects.
            let all = CLIENTS.into_iter().filter(|name| *name != "node");
            let all: Vec<String> = all.map(str::to_owned).collect();
            let only = match self.options.long || self.options.all_clients {
                true => &all[..],
                false => &java_only,
            };
            run_clients(only, "clients", &cluster.brokers[0], report);
        }
        if self.options.includes(store, Part::Proxy) {
            match cluster.metadata.start_apache_proxy(&[]) {
                Ok(proxy) => run_clients(&java_only, "through Apache's proxy", &proxy, report),
                Err(error) => report.fail(&step_name(store, "proxy"), &format!("{error:#}")),
            }
        }
        if self.options.includes(store, Part::Moves) {
            let name = step_name(store, "topic state survives unload, split and drain");
            report.step(&name, || moves::run(cluster, self.class_path));
        }
    }

    fn stop_brokers(&self, store: Store, after: &str, cluster: &mut Cluster, report: &mut Report) {
        self.save_logs(store, after, cluster);
        let name = step_name(
            store,
            &format!("the brokers stop cleanly after the {after}"),
        );
        report.step(&name, || cluster.stop_brokers());
        cluster.brokers.clear();
    }

    fn save_logs(&self, store: Store, after: &str, cluster: &Cluster) {
        let prefix = format!("{}-{after}", store.name()).to_lowercase();
        for (name, server) in cluster.servers() {
            let copy = self.logs.join(format!("{prefix}-{name}.log"));
            std::fs::copy(server.log_path(), copy).ok();
        }
        println!("server logs: {}/{prefix}-*", self.logs.display());
    }
}

/// Runs the ignored tests of all `servers` modules, with the variables that name the running servers.
fn run_server_targets(workspace: &Workspace, clusters: &[(Store, Cluster)]) -> Result<()> {
    prepare::nats_server()?;
    let mut variables = Vec::new();
    for (store, cluster) in clusters {
        let name = store.kind().variable();
        let bookies: Vec<&str> = cluster.bookies.iter().map(Server::address).collect();
        variables.push((name.to_owned(), cluster.metadata.url().to_owned()));
        variables.push((format!("{name}_BOOKIES"), bookies.join(",")));
    }
    let variables: Vec<(&str, &str)> = variables.iter().map(|(k, v)| (&k[..], &v[..])).collect();
    workspace.test_build()?.run(&Tests {
        module: "servers::",
        // They mostly wait for sessions to expire.
        options: &["--ignored", "--test-threads=4"],
        beside: &["hulse-remote-metadata", "hulse-jetstream"],
        environment: &variables,
        ..Tests::default()
    })?;
    lint_bookie_client(workspace)
}

/// The test runs this program from its source, which skips the lints.
fn lint_bookie_client(workspace: &Workspace) -> Result<()> {
    let mut javac = Command::new("javac");
    javac.args(["-J-XX:TieredStopAtLevel=1", "-proc:none", "-Werror"]);
    javac.args(["-Xlint:all,-path,-classfile", "-cp"]);
    javac.arg(prepare::pulsar_jars(workspace)?.join("*"));
    javac
        .arg("-d")
        .arg(workspace.scratch("bookie-client-lints")?);
    let source = "server/bookie-server/tests/it/servers/ApacheClient.java";
    run_checked(javac.arg(workspace.root.join(source)), LONG_TIMEOUT).map(drop)
}

fn refuses_java_brokers(cluster: &Cluster) -> Result<()> {
    let expect_refusal = |cause: &str| {
        let Err(error) = cluster.metadata.start_hulse_broker(&cluster.hulse, &[]) else {
            bail!("the broker started although {cause}");
        };
        let message = format!("{error:#}");
        ensure!(
            message.contains(cause) && message.contains("cursor"),
            "the refusal does not say that {cause}, and why that matters: {message}"
        );
        Ok(())
    };
    let mut apache = cluster.metadata.start_apache_broker(&[])?;
    expect_refusal("a Java broker is registered")?;
    let mut produce = Command::new(&cluster.hulse);
    produce.args([
        "produce",
        "written-by-java",
        "-m",
        "m",
        "--url",
        &apache.url,
    ]);
    eventually(|| run_checked(&mut produce, LONG_TIMEOUT))?;
    apache.server.terminate()?;
    expect_refusal("a Java broker has written")
}
