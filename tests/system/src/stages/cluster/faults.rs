//! Injects faults into a cluster while `FaultLoad.java` publishes, consumes and checks, and
//! `transfers` runs transactions.
//!
//! A round injects one fault and repairs it. Where the other servers can take over, messages must
//! flow before the repair. The seed selects the order of the faults, their targets and their timing.

use super::operator_faults::{self, ACTIONS, Action};
use super::transfers;
use crate::support::cluster::{Cluster, service_url};
use crate::support::java::{FAST_START, Program};
use crate::support::{admin, eventually};
use anyhow::{Context, Result, ensure};
use hulse_test_servers::Broker;
use hulse_test_servers::{Proxy, Server};
use serde_json::json;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Short timeouts keep the rounds short, and small ledgers roll over during the faults.
pub const BROKER_SETTINGS: [&str; 7] = [
    "metadataStoreSessionTimeoutMillis=4000",
    "bookkeeperClientTimeoutInSeconds=3",
    "managedLedgerDefaultEnsembleSize=3",
    "managedLedgerDefaultWriteQuorum=3",
    "managedLedgerDefaultAckQuorum=2",
    "managedLedgerMaxEntriesPerLedger=500",
    "managedLedgerMinLedgerRolloverTimeMinutes=0",
];

/// Longer than both timeouts in [`BROKER_SETTINGS`].
pub const LONG_OUTAGE: Duration = Duration::from_millis(5500);

/// The client batches on topics named `batched` and expects no duplicates in `deduplicated`.
const TOPICS: [&str; 4] = [
    "public/deduplicated/batched",
    "public/deduplicated/single",
    "public/striped/batched",
    "public/striped/single",
];

#[derive(Clone, Copy, Debug)]
enum Fault {
    KillBroker,
    TerminateBroker,
    PauseBroker,
    PartitionBrokerFromMetadata,
    PartitionBrokerFromBookies,
    KillBookie,
    PauseBookie,
    PartitionBookie,
    KillMetadataLeader,
    PartitionMetadataLeader,
    Unload,
    Split,
    Operator(Action),
}

const FAULTS: [Fault; 12] = [
    Fault::KillBroker,
    Fault::TerminateBroker,
    Fault::PauseBroker,
    Fault::PartitionBrokerFromMetadata,
    Fault::PartitionBrokerFromBookies,
    Fault::KillBookie,
    Fault::PauseBookie,
    Fault::PartitionBookie,
    Fault::KillMetadataLeader,
    Fault::PartitionMetadataLeader,
    Fault::Unload,
    Fault::Split,
];

/// The number of rounds in which each fault occurs once.
pub const EACH_FAULT_ONCE: u32 = FAULTS.len() as u32;

/// SplitMix64.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let bits = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((bits ^ (bits >> 31)) % limit as u64) as usize
    }
}

/// Creates the topics and starts `FaultLoad.java` on them.
pub fn start_load(cluster: &Cluster, class_path: &str) -> Result<Program> {
    start_load_on(
        &cluster.brokers[0],
        &service_url(&cluster.brokers),
        class_path,
    )
}

/// Like [`start_load`], with a broker that creates the namespaces and the clients' URL.
pub fn start_load_on(broker: &Broker, url: &str, class_path: &str) -> Result<Program> {
    let deduplicated = json!({ "deduplicationEnabled": true });
    admin::create_namespace(broker, "public/deduplicated", 4, deduplicated)?;
    let striped = json!({ "persistence": {
        "bookkeeperEnsemble": 3,
        "bookkeeperWriteQuorum": 2,
        "bookkeeperAckQuorum": 2,
        "managedLedgerMaxMarkDeleteRate": 0.0,
    }});
    admin::create_namespace(broker, "public/striped", 4, striped)?;
    let arguments = [&FAST_START[..], &["FaultLoad", url], &TOPICS].concat();
    let mut client = Program::start(class_path, &arguments)?;
    client.request("progress")?;
    Ok(client)
}

/// Runs `rounds` rounds on brokers that have [`BROKER_SETTINGS`] and transactions.
/// `driver` is `hulse-client-driver`, and `label` begins each printed line.
/// With `has_operator`, every twelve rounds get six more, which need Hulse's bookies on etcd.
pub fn run(
    cluster: &mut Cluster,
    class_path: &str,
    driver: &Path,
    label: &str,
    (rounds, seed): (u32, u64),
    has_operator: bool,
) -> Result<()> {
    let mut client = start_load(cluster, class_path)?;
    let mut transfers = transfers::start(cluster, driver)?;
    let actions = ACTIONS
        .into_iter()
        .filter(|_| has_operator)
        .map(Fault::Operator);
    let faults: Vec<Fault> = FAULTS.into_iter().chain(actions).collect();
    let mut random = Random(seed);
    let mut pending = Vec::new();
    for round in 1..=rounds as usize * faults.len() / FAULTS.len() {
        if pending.is_empty() {
            pending.extend(&faults);
        }
        let fault = pending.swap_remove(random.below(pending.len()));
        let started = Instant::now();
        let sent = run_round(cluster, &mut client, fault, &mut random)
            .and_then(|sent| Ok(format!("{sent}; {}", transfers.request("progress")?)))
            .with_context(|| format!("seed {seed}, round {round}, {fault:?}"))?;
        let time = started.elapsed();
        println!("{label}: round {round}, {fault:?}, {time:.1?}: {sent}");
    }
    println!("{label}: {}", transfers::finish(cluster, transfers)?);
    let started = Instant::now();
    let read = client.request("finish")?;
    println!("{label}: {read}, read again in {:.1?}", started.elapsed());
    Ok(())
}

fn run_round(
    cluster: &mut Cluster,
    client: &mut Program,
    fault: Fault,
    random: &mut Random,
) -> Result<String> {
    let topic = TOPICS[random.below(TOPICS.len())];
    let owner = admin::owner(&cluster.brokers, topic)?;
    let other = (owner + 1 + random.below(cluster.brokers.len() - 1)) % cluster.brokers.len();
    let broker_pid = cluster.brokers[owner].server.pid();
    let bookie = random.below(cluster.bookies.len());
    client.request("surge")?;
    sleep(Duration::from_millis(100 + random.below(300) as u64));
    let mut progress = || client.request("progress").context("during the fault");
    match fault {
        Fault::KillBroker | Fault::TerminateBroker => {
            let server = &mut cluster.brokers[owner].server;
            match fault {
                Fault::KillBroker => server.kill()?,
                _ => ensure!(server.terminate()?, "the broker did not exit cleanly"),
            }
            progress()?;
            server.restart()?;
        }
        Fault::PauseBroker => {
            cluster.brokers[owner].server.pause()?;
            progress()?;
            cluster.brokers[owner].server.resume()?;
        }
        Fault::PartitionBrokerFromMetadata => {
            proxies(&cluster.metadata.servers).for_each(|proxy| proxy.black_hole_from(broker_pid));
            sleep(LONG_OUTAGE);
            progress()?;
        }
        // The broker keeps its session and its topics, so these wait for the repair.
        Fault::PartitionBrokerFromBookies => {
            proxies(&cluster.bookies).for_each(|proxy| proxy.black_hole_from(broker_pid));
            sleep(LONG_OUTAGE);
        }
        Fault::KillBookie => {
            cluster.bookies[bookie].kill()?;
            progress()?;
            cluster
                .metadata
                .restart_bookie(&mut cluster.bookies[bookie])?;
        }
        Fault::PauseBookie => {
            cluster.bookies[bookie].pause()?;
            // The new owner reads and writes ledgers while the bookie does not answer.
            admin::transfer(&cluster.brokers, topic, other)?;
            progress()?;
            cluster.bookies[bookie].resume()?;
        }
        Fault::PartitionBookie => {
            isolate(cluster, &cluster.bookies[bookie]);
            sleep(LONG_OUTAGE);
            progress()?;
        }
        Fault::KillMetadataLeader => {
            let leader = eventually(|| cluster.metadata.leader())?;
            cluster.metadata.servers[leader].kill()?;
            // A move needs the new leader.
            eventually(|| admin::unload(&cluster.brokers[other], topic))?;
            progress()?;
            cluster.metadata.servers[leader].restart()?;
        }
        // Apache's bookies may lose their registrations until the repair, so messages need not flow.
        Fault::PartitionMetadataLeader => {
            let leader = eventually(|| cluster.metadata.leader())?;
            isolate(cluster, &cluster.metadata.servers[leader]);
            sleep(LONG_OUTAGE);
        }
        Fault::Unload => admin::transfer(&cluster.brokers, topic, other)?,
        Fault::Split => admin::split(&cluster.brokers[other], topic, random.below(2) == 0)?,
        Fault::Operator(action) => {
            operator_faults::run(
                cluster,
                action,
                &mut |limit| random.below(limit),
                &mut progress,
            )?;
        }
    }
    let all = proxies(&cluster.metadata.servers).chain(proxies(&cluster.bookies));
    all.for_each(Proxy::heal);
    for server in &mut cluster.metadata.servers {
        server.wait_until_ready()?;
    }
    admin::wait_until_joined(&cluster.brokers)?;
    client.request("check")
}

fn proxies(servers: &[Server]) -> impl Iterator<Item = &Proxy> {
    servers.iter().flat_map(Server::proxies)
}

/// Black-holes all connections from and to a bookie or a metadata server.
fn isolate(cluster: &Cluster, server: &Server) {
    proxies(&cluster.metadata.servers).for_each(|proxy| proxy.black_hole_from(server.pid()));
    server.proxies().iter().for_each(Proxy::black_hole);
}
