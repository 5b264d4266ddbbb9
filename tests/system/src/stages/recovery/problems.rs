//! Health and `hulse cluster status` while bookies are registered but out of reach, or topics cannot load.

use super::operators::{broker, wait_for_problem};
use super::{BROKER_SETTINGS, Cluster};
use crate::support::{admin, eventually, with_client};
use anyhow::{Result, ensure};
use std::time::Duration;

pub(super) fn run(cluster: &mut Cluster) -> Result<()> {
    (0..2).try_for_each(|_| cluster.add_hulse_bookie(&[]))?;
    let settings = [
        &BROKER_SETTINGS[..],
        &["transactionCoordinatorEnabled=true"],
    ]
    .concat();
    cluster.broker = Some(
        cluster
            .metadata
            .start_hulse_broker(&cluster.hulse, &settings)?,
    );
    with_client(cluster.broker()?, async |client| {
        // The first record of each coordinator needs no ledger.
        for _ in 0..40 {
            drop(client.transaction(Duration::from_secs(3600)).await?);
        }
        Ok(())
    })?;
    expect_health(cluster, "ok")?;

    // A killed broker leaves the coordinator's ledger open, and no bookie can close it.
    broker(cluster)?.kill()?;
    cluster.bookies.iter_mut().try_for_each(|it| it.kill())?;
    broker(cluster)?.restart()?;
    wait_for_problem(cluster, "coordinatorUnavailable", true)?;
    expect_health(cluster, "transaction_coordinator_assign")?;
    cluster.bookies.iter_mut().try_for_each(|it| it.restart())?;
    wait_for_problem(cluster, "coordinatorUnavailable", false)?;
    expect_health(cluster, "ok")?;

    // Nothing listens at the address of the second writable bookie.
    cluster.bookies[1].terminate()?;
    cluster.add_hulse_bookie(&["bookieId=misplaced", "advertisedAddress=127.0.0.2"])?;
    expect_health(cluster, "bookie misplaced")?;
    wait_for_problem(cluster, "bookieUnreachable", true)?;
    wait_for_problem(cluster, "notEnoughBookies", true)?;

    // It is no spare for another bookie.
    cluster.bookies[1].restart()?;
    wait_for_problem(cluster, "notEnoughBookies", false)?;
    let id = cluster.bookies[0].address().to_owned();
    let refusal = format!("{:?}", cluster.run(&["decommission", &id]));
    ensure!(
        refusal.contains("others are writable; bookie misplaced"),
        "{refusal}"
    );
    Ok(())
}

fn expect_health(cluster: &Cluster, text: &str) -> Result<()> {
    eventually(|| {
        let (status, body) = admin::get(&cluster.broker()?.http, "/admin/v2/brokers/health")?;
        ensure!(
            body.contains(text) && (status == 200) == (text == "ok"),
            "{status} {body}"
        );
        Ok(())
    })
}
