//! `cargo xtask bench scale`: what each process of a cluster costs, at several sizes of the cluster.
//!
//! Each process reaches the metadata store through its own [`Meter`], so any release can be measured. The
//! load grows with the cluster: a figure that grows too is quadratic for the whole cluster.

mod load;
mod meter;

use super::monitor::memory_mib;
use super::runner::{self, Round, highest, mean};
use crate::support::admin;
use crate::support::cluster::{Store, initialize};
use anyhow::{Result, ensure};
use hulse_auto_recovery::bookies::Bookies;
use hulse_auto_recovery::{ledger, marks};
use hulse_model::metadata::Expect;
use hulse_model::paths::ledgers::{RACKS, ROOT};
use hulse_test_servers::{Broker, Metadata, Server, free_port, wait_until_every};
use load::Load;
use meter::Meter;
use serde_json::json;
use std::path::Path;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;
use xtask::workspace::Workspace;

const BROKER_SETTINGS: [&str; 4] = [
    "managedLedgerDefaultEnsembleSize=3",
    "managedLedgerDefaultWriteQuorum=3",
    "managedLedgerDefaultAckQuorum=2",
    "hulse.shards=1",
];

const BOOKIE_SETTINGS: [&str; 5] = [
    "zkTimeout=30000",
    "lostBookieRecoveryDelay=10",
    "openLedgerRereplicationGracePeriod=5000",
    "hulse.segmentSizeMb=1",
    "nettyMaxFrameSizeBytes=200000",
];

/// The length of a steady phase, in which the metrics of each broker are scraped once.
const SCRAPE_INTERVAL: Duration = Duration::from_secs(15);

const REPAIR_TIMEOUT: Duration = Duration::from_secs(300);

/// Options of `cargo xtask bench scale`.
#[derive(clap::Args)]
pub struct Options {
    /// The metadata store.
    #[arg(long, default_value = "etcd")]
    metadata: Store,
    /// The number of brokers, and of bookies, in each run.
    #[arg(long, value_delimiter = ',', default_value = "5,50", value_parser = clap::value_parser!(u16).range(5..))]
    sizes: Vec<u16>,
    /// How many brokers, and bookies, the rolling restart covers.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    restarts: u16,
}

/// Runs each size and prints one table.
pub fn measure(workspace: &Workspace, options: &Options) -> Result<()> {
    match options.metadata {
        Store::Etcd => xtask::prepare::etcd()?,
        store => store.check_programs()?,
    }
    let hulse = workspace.hulse()?;
    let names = Vec::from_iter(options.sizes.iter().map(|size| format!("{size} + {size}")));
    runner::compare(
        &Vec::from_iter(names.iter().map(String::as_str)),
        |runner| {
            runner.alternate(1..=1, |round| {
                let size = options.sizes[round.side];
                Cluster::start(&hulse, options.metadata, size)?
                    .run(options.restarts.min(size), round)
            })
        },
    )
}

struct Cluster {
    brokers: Vec<Broker>,
    bookies: Vec<Server>,
    /// Of the brokers and of the bookies, in their order.
    meters: [Vec<Meter>; 2],
    /// Runs the meters.
    runtime: Runtime,
    keys: hulse_auto_recovery::Store,
    _metadata: Metadata,
}

impl Cluster {
    fn start(hulse: &Path, store: Store, size: u16) -> Result<Cluster> {
        let (metadata, runtime) = (Metadata::start(store.kind(), 1)?, Runtime::new()?);
        initialize(hulse, &metadata)?;
        let address = metadata.servers[0].address();
        let (mut brokers, mut bookies, mut meters) =
            (Vec::new(), Vec::new(), [Vec::new(), Vec::new()]);
        let mut metered = |role: usize, setting: String| {
            let meter = runtime.block_on(Meter::start(store, address))?;
            let setting = setting.replace(address, meter.address());
            meters[role].push(meter);
            anyhow::Ok(setting)
        };
        for _ in 0..size {
            let uri = metered(1, format!("metadataServiceUri={}", metadata.ledgers_uri()))?;
            let settings = [&BOOKIE_SETTINGS[..], &[&uri]].concat();
            bookies.push(metadata.spawn_hulse_bookie(hulse, free_port()?, &settings)?);
        }
        bookies.iter_mut().try_for_each(Server::wait_until_ready)?;
        let options = hulse_remote_metadata::Options::default();
        let connecting = hulse_remote_metadata::connect(metadata.url(), &options);
        let keys = hulse_auto_recovery::Store::new(runtime.block_on(connecting)?, ROOT);
        runtime.block_on(keys.write(RACKS, racks(&bookies).into(), Expect::Anything))?;
        for _ in 0..size {
            let url = metered(0, format!("metadataStoreUrl={}", metadata.url()))?;
            let settings = [&BROKER_SETTINGS[..], &[&url]].concat();
            brokers.push(metadata.start_hulse_broker(hulse, &settings)?);
        }
        admin::wait_until_joined(&brokers)?;
        Ok(Cluster {
            brokers,
            bookies,
            meters,
            runtime,
            keys,
            _metadata: metadata,
        })
    }

    fn run(mut self, restarts: u16, round: &mut Round<'_>) -> Result<()> {
        self.steady("idle", round)?;
        let load = self.count("topic creation", round, |it| Load::start(&it.brokers))?;
        self.steady("light load", round)?;
        self.count("broker restarts", round, |it| {
            // The broker that restarts last has no bundles, so it must not be one that is lost below.
            for broker in it.brokers[..restarts.into()].iter_mut().rev() {
                restart(&mut broker.server)?;
            }
            load.wait_for_all_topics()
        })?;
        self.count("bookie restarts", round, |it| {
            it.bookies[..restarts.into()]
                .iter_mut()
                .try_for_each(restart)?;
            load.wait_for_all_topics()
        })?;
        self.footprint("after the restarts", round)?;
        self.count("loss of a tenth", round, |it| {
            let survivors = it.brokers.len() - it.brokers.len().div_ceil(10);
            let lost = Vec::from_iter(
                it.bookies
                    .drain(survivors..)
                    .map(|it| it.address().to_owned()),
            );
            it.brokers.truncate(survivors);
            it.meters.iter_mut().for_each(|all| all.truncate(survivors));
            load.wait_for_all_topics()?;
            it.wait_for_repair(&lost)
        })?;
        self.footprint("after the loss", round)
    }

    fn steady(&mut self, phase: &str, round: &mut Round<'_>) -> Result<()> {
        // The first scrape of a process reads more than the later ones.
        self.scrape(Duration::ZERO)?;
        self.count(phase, round, |it| it.scrape(SCRAPE_INTERVAL))?;
        self.footprint(phase, round)
    }

    /// Scrapes each broker, spread over `period`.
    fn scrape(&self, period: Duration) -> Result<()> {
        let mut due = Instant::now();
        for broker in &self.brokers {
            let (status, _) = admin::get(&broker.http, "/metrics/")?;
            ensure!(status == 200, "/metrics/ answered {status}");
            due += period / self.brokers.len() as u32;
            std::thread::sleep(due.saturating_duration_since(Instant::now()));
        }
        Ok(())
    }

    /// Waits until no ledger is marked or names a lost bookie.
    fn wait_for_repair(&self, lost: &[String]) -> Result<()> {
        let store = &self.keys;
        let check = async || {
            let bookies = Bookies::read(store).await?;
            ensure!(marks::list(store).await?.is_empty(), "ledgers are marked");
            for id in lost {
                ensure!(
                    bookies.is_gone(id) && ledger::naming(store, id).await?.is_empty(),
                    "{id} is in use"
                );
            }
            Ok(())
        };
        wait_until_every(Duration::from_secs(1), REPAIR_TIMEOUT, || {
            self.runtime.block_on(check())
        })
    }

    /// Records the traffic of a process with the metadata store during `work`.
    fn count<T>(
        &mut self,
        phase: &str,
        round: &mut Round<'_>,
        work: impl FnOnce(&mut Cluster) -> Result<T>,
    ) -> Result<T> {
        self.meters
            .iter()
            .flatten()
            .for_each(|meter| _ = meter.take());
        let started = Instant::now();
        let result = work(self)?;
        round.add(phase, started.elapsed().as_secs_f64(), "s");
        for (role, meters) in ["broker", "bookie"].iter().zip(&self.meters) {
            let counts = Vec::from_iter(meters.iter().map(Meter::take));
            let [requests, events, bytes] =
                [0, 1, 2].map(|at| Vec::from_iter(counts.iter().map(|it| it[at] as f64)));
            let mut add =
                |what, value, unit| round.add(&format!("{phase}, {role}: {what}"), value, unit);
            add("requests", mean(&requests), "");
            add("requests of the busiest", highest(&requests), "");
            add("watch events", mean(&events), "");
            add("received", mean(&bytes) / 1024.0, "KiB");
        }
        Ok(result)
    }

    /// Records the mean connections and memory of a process.
    fn footprint(&self, phase: &str, round: &mut Round<'_>) -> Result<()> {
        let table = std::fs::read_to_string("/proc/net/tcp")?;
        let rows = table
            .lines()
            .map(|line| Vec::from_iter(line.split_whitespace()));
        let established = rows
            .filter(|row| row[3] == "01")
            .map(|row| format!("socket:[{}]", row[9]));
        let established = std::collections::BTreeSet::from_iter(established);
        for (role, servers) in [
            (
                "broker",
                Vec::from_iter(self.brokers.iter().map(|it| &it.server)),
            ),
            ("bookie", Vec::from_iter(&self.bookies)),
        ] {
            let (mut connections, mut memory) = (Vec::new(), Vec::new());
            for pid in servers.into_iter().map(Server::pid) {
                let files = std::fs::read_dir(format!("/proc/{pid}/fd"))?;
                let links = files.filter_map(|file| std::fs::read_link(file.ok()?.path()).ok());
                let sockets = links.filter(|link| established.contains(&*link.to_string_lossy()));
                connections.push(sockets.count() as f64);
                memory.push(memory_mib(pid, "RssAnon:")?);
            }
            round.add(
                &format!("{phase}, {role}: connections"),
                mean(&connections),
                "",
            );
            round.add(&format!("{phase}, {role}: memory"), mean(&memory), "MiB");
        }
        Ok(())
    }
}

/// The tenth that is lost forms one rack: an open ledger cannot be recovered without two of its bookies.
fn racks(bookies: &[Server]) -> String {
    let mut racks = json!({});
    for (index, bookie) in bookies.iter().rev().enumerate() {
        let rack = index / bookies.len().div_ceil(10);
        racks["default"][bookie.address()] = json!({"rack": format!("r{rack}")});
    }
    racks.to_string()
}

fn restart(server: &mut Server) -> Result<()> {
    ensure!(
        server.terminate()?,
        "{} did not stop cleanly",
        server.address()
    );
    server.restart()
}
