//! Tiered storage in a cluster: an upload is interrupted by a bundle move, and by the owner's death.

use crate::support::admin::{self, call, create_namespace, owner, transfer};
use crate::support::eventually;
use crate::support::offload::{self, LARGE, Topic, hold_upload, wait_for_objects};
use anyhow::Result;
use hulse_test_servers::{Broker, CLUSTER_NAME, Metadata, Minio, Proxy};
use serde_json::json;
use std::path::Path;

/// Starts two brokers of its own and MinIO.
pub fn run(metadata: &Metadata, hulse: &Path, minio: &Path) -> Result<()> {
    let minio = Minio::start(minio)?;
    let proxy = Proxy::start(minio.server.address())?;
    let mut settings = offload::settings(proxy.address());
    settings.push("metadataStoreSessionTimeoutMillis=6000".to_owned());
    let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
    let start = || metadata.start_hulse_broker(hulse, &settings);
    let mut brokers = vec![start()?, start()?];
    admin::wait_until_joined(&brokers)?;
    let tenant = format!("offload-{}", std::process::id());
    let clusters = json!({"allowedClusters": [CLUSTER_NAME]}).to_string();
    call(
        &brokers[0],
        "PUT",
        &format!("/admin/v2/tenants/{tenant}"),
        &clusters,
    )?;
    let namespace = format!("{tenant}/n");
    create_namespace(&brokers[0], &namespace, 1, json!({}))?;
    let policy = json!({"managedLedgerOffloadThresholdInSeconds": 0}).to_string();
    let on = |broker: &Broker, name: &str| Topic::new(hulse, &broker.url, &broker.http, name);

    for is_killed in [false, true] {
        let name = format!("{namespace}/killed-{is_killed}");
        let from = owner(&brokers, &name)?;
        let topic = on(&brokers[from], &name);
        topic.fill(LARGE)?;
        let set_threshold = || topic.call("POST", "/offloadPolicies", &policy).map(drop);
        hold_upload(&minio, &proxy, set_threshold)?;
        let topic = on(&brokers[1 - from], &name);
        match is_killed {
            true => brokers[from].server.kill()?,
            false => transfer(&brokers, &name, 1 - from)?,
        }
        proxy.cut();
        proxy.heal();
        topic.wait_until_offloaded()?;
        wait_for_objects(&minio, 2)?;
        topic.expect("s", LARGE)?;
        eventually(|| topic.call("DELETE", "?force=true", ""))?;
        wait_for_objects(&minio, 0)?;
    }
    for broker in &mut brokers {
        if broker.server.is_running() {
            broker.server.terminate()?;
        }
    }
    Ok(())
}
