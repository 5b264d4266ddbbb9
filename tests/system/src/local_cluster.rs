//! `cargo xtask cluster`: runs a cluster until Ctrl-C.

use crate::support::cluster::{BookieKind, Cluster, Store, initialize, service_url};
use anyhow::Result;
use hulse_test_servers::{CLUSTER_NAME, Metadata};
use xtask::prepare;
use xtask::workspace::Workspace;

/// Options of `cargo xtask cluster`.
#[derive(clap::Parser)]
#[command(bin_name = "cargo xtask cluster", no_binary_name = true)]
pub struct Options {
    /// The metadata store.
    #[arg(long, value_enum, default_value = "zookeeper")]
    metadata: Store,
    /// Number of brokers.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..))]
    brokers: u8,
    /// Number of bookies.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    bookies: u8,
    /// Whose bookies to start. Hulse's on etcd need no Java.
    #[arg(long, value_enum, default_value = "apache")]
    bookie_kind: BookieKind,
    /// A broker setting.
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
}

/// Starts a cluster and prints its URLs. The servers are killed when this process ends.
pub fn run(workspace: &Workspace, options: &Options) -> Result<()> {
    match (options.metadata, options.bookie_kind) {
        (Store::Etcd, BookieKind::Hulse) => prepare::etcd()?,
        (store, _) => store.check_programs()?,
    }
    let hulse = workspace.hulse()?;
    println!("starting {}", options.metadata.name());
    let metadata = Metadata::start(options.metadata.kind(), 1)?;
    initialize(&hulse, &metadata)?;
    println!("starting the bookies and brokers");
    let count = options.bookies.into();
    let bookies = options
        .bookie_kind
        .start(&hulse, &metadata, count, [&[], &[]])?;
    let mut settings = Vec::new();
    if options.bookies == 1 {
        settings.extend([
            "managedLedgerDefaultEnsembleSize=1",
            "managedLedgerDefaultWriteQuorum=1",
            "managedLedgerDefaultAckQuorum=1",
        ]);
    }
    settings.extend(options.set.iter().map(String::as_str));
    let mut cluster = Cluster::new(hulse, metadata, bookies);
    cluster.start_brokers(options.brokers.into(), &settings)?;
    for (name, server) in cluster.servers() {
        let (address, pid, log) = (server.address(), server.pid(), server.log_path());
        println!("{name:<10} {address}  pid {pid}  {}", log.display());
    }
    let web: Vec<&str> = cluster.brokers.iter().map(|b| b.http.as_str()).collect();
    println!("\nmetadata store  {}", cluster.metadata.url());
    println!("service URL     {}", service_url(&cluster.brokers));
    println!("admin URLs      {}", web.join(" "));
    println!("\nCtrl-C stops cluster '{CLUSTER_NAME}' and deletes its data.");
    loop {
        std::thread::park();
    }
}
