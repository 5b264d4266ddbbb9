//! Runs `deploy/compose.yaml`.

use super::podman::{Podman, beside, consume, produce};
use crate::support::eventually;
use anyhow::Result;
use xtask::prepare;
use xtask::run::{LONG_TIMEOUT, run_checked};
use xtask::workspace::Workspace;

pub fn run(workspace: &Workspace, podman: &Podman) -> Result<()> {
    let (program, hulse) = (
        prepare::deployment_tool("docker-compose")?,
        workspace.hulse()?,
    );
    let compose = |line: &str| {
        let mut command = podman.command(&program);
        command.args(line.split(' ')).env_remove("HULSE_IMAGE");
        run_checked(
            command.current_dir(workspace.root.join("deploy")),
            LONG_TIMEOUT,
        )
    };
    // Without systemd, Podman runs no health checks.
    let check_health = || {
        for id in podman
            .run("podman ps --quiet --filter=health=starting")?
            .lines()
        {
            drop(podman.run(&format!("podman healthcheck run {id}")));
        }
        Ok(())
    };
    let up = || {
        beside(check_health, || {
            compose("up --pull never --wait --wait-timeout 180")
        })
    };
    let on_host = |line: &str| {
        let mut command = podman.command(&hulse);
        run_checked(
            command
                .args(line.split(' '))
                .arg("--url=pulsar://127.0.0.1:6650"),
            LONG_TIMEOUT,
        )
    };
    let inside = |line: &str| {
        podman.run(&format!(
            "podman exec hulse-bookie-1-1 hulse {line} --url=pulsar://broker-2:6640"
        ))
    };

    up()?;
    // A subscription keeps the next messages.
    produce(on_host, "first")?;
    consume(inside, "first")?;
    for lost in ["etcd-1", "bookie-2"] {
        podman.run(&format!("podman stop --time=0 hulse-{lost}-1"))?;
        // The topic then needs a new ledger.
        eventually(|| inside("namespaces unload public/default"))?;
        produce(inside, lost)?;
        consume(inside, lost)?;
        podman.run(&format!("podman start hulse-{lost}-1"))?;
    }
    up()?;
    produce(inside, "second")?;
    compose("stop broker-1 broker-2")?;
    // As when the machine shuts down. Docker allows ten seconds.
    podman.run("podman kill --signal=STOP hulse-etcd-1-1 hulse-etcd-2-1")?;
    let bookies = ["hulse-bookie-1-1", "hulse-bookie-2-1", "hulse-bookie-3-1"];
    podman.run(&format!("podman stop --time=10 {}", bookies.join(" ")))?;
    bookies
        .iter()
        .try_for_each(|it| podman.require_clean_exit(it))?;
    podman.run("podman kill --signal=CONT hulse-etcd-1-1 hulse-etcd-2-1")?;
    compose("down")?;
    up()?;
    consume(on_host, "second")?;
    compose("down --volumes").map(drop)
}
