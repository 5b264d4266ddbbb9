//! Drives the transactional load of `hulse-client-driver transfers`.

use crate::support::cluster::{Cluster, service_url};
use crate::support::java::Program;
use crate::support::{admin, eventually};
use anyhow::{Result, ensure};
use std::path::Path;
use std::process::Command;

/// In the namespaces of `faults::start_load`, whose bundles the faults move.
const INPUT: &str = "public/deduplicated/transfers";
const OUTPUT: &str = "public/striped/postings";

pub fn start(cluster: &Cluster, driver: &Path) -> Result<Program> {
    for topic in [INPUT, OUTPUT] {
        let path = format!("/admin/v2/persistent/{topic}/partitions");
        admin::call(&cluster.brokers[0], "PUT", &path, "2")?;
    }
    let url = service_url(&cluster.brokers);
    let mut load = Program::spawn(Command::new(driver).args(["transfers", &url]))?;
    load.request(&format!("start {INPUT} {OUTPUT}"))?;
    load.request("progress")?;
    Ok(load)
}

/// Checks the postings, and that every transfer is acknowledged.
pub fn finish(cluster: &Cluster, mut load: Program) -> Result<String> {
    let counts = load.request("finish")?;
    let path = format!("/admin/v2/persistent/{INPUT}/partitioned-stats?getPreciseBacklog=true");
    eventually(|| {
        let stats = admin::call(&cluster.brokers[0], "GET", &path, "")?;
        let backlog = &stats["subscriptions"]["s"]["msgBacklog"];
        ensure!(backlog == 0, "{backlog} entries of transfers are left");
        Ok(())
    })?;
    Ok(counts)
}
