//! `cargo xtask train`: the run whose profile guides the optimization of the packages.
//!
//! Every server must exit cleanly, because that is when an instrumented program writes its counts.

mod loads;

use crate::support::broker::Broker;
use crate::support::cluster::{Cluster, initialize};
use crate::support::pulsar::Endpoints;
use anyhow::{Result, ensure};
use hulse_test_servers::{Metadata, MetadataKind};
use xtask::prepare;
use xtask::workspace::Workspace;

/// Runs the loads on standalone brokers and on a cluster.
pub fn run(workspace: &Workspace) -> Result<()> {
    prepare::etcd()?;
    let hulse = workspace.hulse()?;
    for shards in ["hulse.shards=1", "hulse.shards=2"] {
        println!("standalone, {shards}");
        let data = tempfile::tempdir_in(workspace.scratch("training")?)?;
        let broker = Broker::start_with(&hulse, data.path(), &[shards])?;
        loads::run(&broker.endpoints())?;
        broker.stop()?;
    }

    println!("a broker and two bookies on etcd");
    let metadata = Metadata::start(MetadataKind::Etcd, 1)?;
    initialize(&hulse, &metadata)?;
    let bookies = metadata.start_hulse_bookies(&hulse, 2, &[])?;
    let mut cluster = Cluster::new(hulse, metadata, bookies);
    cluster.start_brokers(1, &[])?;
    let broker = &cluster.brokers[0];
    loads::run(&Endpoints::new(&broker.url, &broker.http))?;
    cluster.stop_brokers()?;
    for bookie in &mut cluster.bookies {
        ensure!(bookie.terminate()?, "a bookie failed:\n{}", bookie.log());
    }
    Ok(())
}
