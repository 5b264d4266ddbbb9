//! The scenarios in `guests/java-5` on a standalone, on clusters, and on Apache Pulsar 5.

use super::Missing;
use crate::support::broker::RestartableBroker;
use crate::support::cluster::{Cluster, Store, initialize};
use crate::support::java::FAST_START;
use crate::support::pulsar::{Endpoints, Pulsar, fetch_current};
use anyhow::{Context, Result};
use hulse_test_servers::Metadata;
use std::process::Command;
use xtask::run::{LONG_TIMEOUT, run_checked};
use xtask::workspace::Workspace;

const SETTINGS: [&str; 2] = [
    "brokerEntryMetadataInterceptors=org.apache.pulsar.common.intercept.AppendIndexMetadataInterceptor,\
     org.apache.pulsar.common.intercept.AppendBrokerTimestampMetadataInterceptor",
    "exposingBrokerEntryMetadataToClientEnabled=true",
];

/// Pulsar has scalable topics, and no stream consumers on regular ones.
const NOT_ON_PULSAR: &[&str] = &[
    "refusals",
    "stream",
    "stream-group",
    "added-partitions",
    "recreated",
];

/// The scenarios check their own results.
pub fn run(workspace: &Workspace) -> Result<()> {
    let (java, jars) = fetch_current(workspace).context(Missing("Pulsar 5"))?;
    Store::Etcd.check_programs().context(Missing("etcd"))?;
    let classes = workspace.scratch("ecosystem/pulsar-5/classes")?;
    let mut javac = Command::new(java.with_file_name("javac"));
    javac.current_dir(workspace.root.join("guests/java-5/src"));
    // The two exceptions are about Pulsar's jars.
    javac.args(["-Xlint:all,-path,-classfile", "-Werror", "-proc:none"]);
    javac.args(["-sourcepath", ".", "-cp", &jars, "Scenarios.java"]);
    run_checked(javac.arg("-d").arg(&classes), LONG_TIMEOUT)?;
    let run = |name: &str, broker: Endpoints, skipped: &[&str]| {
        let mut command = Command::new(&java);
        command.args(FAST_START);
        command.args(["-cp", &format!("{jars}:{}", classes.display())]);
        command.args(["Scenarios", &broker.url, &format!("http://{}", broker.web)]);
        let output = run_checked(command.args(skipped), LONG_TIMEOUT).context(name.to_owned())?;
        let passed = output.lines().filter(|line| line.starts_with("ok "));
        println!("{name}: {} scenarios", passed.count());
        anyhow::Ok(())
    };
    let standalone = RestartableBroker::start(workspace, "ecosystem/pulsar-5/hulse", &SETTINGS)?;
    run("Hulse standalone", standalone.endpoints(), &[])?;
    for store in [Store::Zookeeper, Store::Etcd] {
        let (hulse, metadata) = (workspace.hulse()?, Metadata::start(store.kind(), 1)?);
        initialize(&hulse, &metadata)?;
        let bookies = metadata.start_hulse_bookies(&hulse, 2, &[])?;
        let mut cluster = Cluster::new(hulse, metadata, bookies);
        cluster.start_brokers(2, &SETTINGS)?;
        let first = Endpoints::new(&cluster.brokers[0].url, &cluster.brokers[0].http);
        run(&format!("Hulse on {}", store.name()), first, &[])?;
        cluster.stop_brokers()?;
    }
    let pulsar = Pulsar::start_current(workspace, &SETTINGS)?;
    run("Apache Pulsar", pulsar.endpoints(), NOT_ON_PULSAR)
}
