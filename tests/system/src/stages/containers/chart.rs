//! Installs the chart of the first release, upgrades it to this one and rolls it back, with messages in it.

use super::kubernetes::Kubernetes;
use super::podman::{IMAGE, Podman, beside, consume, produce};
use crate::stages::deploy::{items, text, texts};
use crate::support::release::FIRST_CLUSTER;
use anyhow::{Result, ensure};
use std::process::Command;
use xtask::prepare;
use xtask::run::{LONG_TIMEOUT, run_checked};
use xtask::workspace::Workspace;

pub fn run(workspace: &Workspace, podman: &Podman) -> Result<()> {
    let (cluster, program) = (
        Kubernetes::start(podman)?,
        prepare::deployment_tool("helm")?,
    );
    let released = podman.directory().join("released.tgz");
    let mut archive = Command::new("git");
    archive.args([
        "archive",
        "--format=tgz",
        "--prefix=hulse/",
        &format!("{FIRST_CLUSTER}:deploy/helm/hulse"),
        "--output",
    ]);
    run_checked(
        archive.arg(&released).current_dir(&workspace.root),
        LONG_TIMEOUT,
    )?;
    // The released chart names an older etcd.
    let mut show_values = Command::new(&program);
    show_values.args(["show", "values"]).arg(&released);
    podman.build_etcd(&run_checked(&mut show_values, LONG_TIMEOUT)?)?;
    let current = podman.directory().join("current");
    std::os::unix::fs::symlink(workspace.root.join("deploy/helm/hulse"), &current)?;

    let helm = |line: &str| {
        println!("helm {line}");
        cluster.client(&program, &format!("{line} --wait --timeout=5m"))
    };
    let upgrade = |values: &str| {
        helm(&format!(
            "upgrade east {} --reuse-values {values}",
            current.display()
        ))
    };
    let hulse = |line: &str| {
        let pod = text(&cluster.get("pod east-bookie-0")?["metadata"]["uid"]);
        podman.run(&format!("podman exec {pod} hulse {line} --url=pulsar://east-pulsar.default.svc.cluster.local:6650"))
    };
    let work = || {
        helm(&format!(
            "install east {} --set=image={IMAGE},bookie.replicas=3,etcd.replicas=1",
            released.display()
        ))?;
        produce(hulse, "installed")?;
        consume(hulse, "installed")?;
        produce(hulse, "upgraded")?;

        upgrade("--set=broker.podAnnotations.team=a")?;
        let etcd = texts(&cluster.get("pod east-etcd-0")?["spec"]["containers"][0]["command"]);
        for option in [
            "--auto-compaction-retention=1h",
            "--quota-backend-bytes=2147483648",
        ] {
            ensure!(etcd.iter().any(|it| it == option), "etcd runs as {etcd:?}");
        }
        ensure!(
            cluster.get("pod east-broker-1")?["metadata"]["annotations"]["team"] == "a",
            "the annotation is missing"
        );
        consume(hulse, "upgraded")?;
        produce(hulse, "restored")?;

        for key in [
            "etcd.replicas",
            "clusterName",
            "clusterDomain",
            "bookie.storageClass",
        ] {
            let value = if key == "etcd.replicas" { "3" } else { "other" };
            let error = upgrade(&format!("--set={key}={value}"))
                .err()
                .map(|it| format!("{it:#}"));
            let is_named = |it: &String| it.contains(key) && it.contains("cannot be changed");
            ensure!(
                error.as_ref().is_some_and(is_named),
                "a change of {key}: {error:?}"
            );
        }
        upgrade("--set=bookie.storage=200Gi,bookie.replicas=4")?;
        let claims = cluster.get("pvc")?;
        let sizes = items(&claims["items"])
            .iter()
            .map(|it| text(&it["spec"]["resources"]["requests"]["storage"]));
        let sizes = Vec::from_iter(sizes);
        ensure!(
            sizes == ["200Gi", "200Gi", "200Gi", "200Gi", "8Gi"],
            "the claims have {sizes:?}"
        );

        helm("rollback east 1")?;
        consume(hulse, "restored")
    };
    beside(|| cluster.sync(), work).inspect_err(|_| drop(cluster.describe()))
}
