//! A broker's health is `ok` if and only if a publish can succeed, also under a lasting fault.

use crate::client::admin::{call, call_broker};
use crate::client::{self, Client};
use crate::deployment::{Machine, Role, Site, quorum};
use crate::switches::Switch;
use crate::world::{World, eventually};
use crate::{dice, faults, outcome};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long the two may disagree after a change.
const SECONDS: u64 = 20;

/// Its tenant stores next to nothing. A large tenant is blocked before the disk is full, as if by a quota.
const PROBE_NAMESPACE: &str = "health/probes";

pub async fn check_health(world: &'static World) {
    let site = &world.sites[0];
    create_probe_namespace(world, site).await;
    compare(world, site, None).await;
    let lasting = [
        Switch::FullDisks,
        Switch::FullMetadataStore,
        Switch::UnreachableBookies,
    ];
    let lasting = Vec::from_iter(lasting.into_iter().filter(|it| world.has(*it)));
    let Some(&fault) = lasting.get(dice::below(lasting.len())) else {
        return;
    };
    trace!("lasting fault {fault}");
    let under_fault = async {
        sleep(Duration::from_secs(3)).await;
        compare(world, site, Some(fault)).await;
    };
    match fault {
        Switch::FullDisks => faults::fill_disks(&faults::with_disks(site), 0, under_fault).await,
        Switch::FullMetadataStore => faults::fill_metadata_store(site, under_fault).await,
        _ => {
            let hosts = |role| {
                Vec::from_iter(
                    site.all(role)
                        .into_iter()
                        .filter(|it| !it.is_retired())
                        .map(Machine::host),
                )
            };
            // Just enough bookies stay reachable, or one too few.
            let reachable = quorum(&world.plan).ensemble as usize - dice::below(2);
            faults::partition(
                &hosts(Role::Bookie)[reachable..],
                &hosts(Role::Broker),
                under_fault,
            )
            .await;
        }
    }
    compare(world, site, None).await;
}

async fn create_probe_namespace(world: &'static World, site: &Site) {
    let create = async || {
        let tenant = json!({"allowedClusters": [site.name()]});
        let response = call(world, site.number, "PUT tenants/health", tenant).await;
        response.accept(&[409])?;
        let request = format!("PUT namespaces/{PROBE_NAMESPACE}");
        let response = call(world, site.number, &request, Value::Null).await;
        response.accept(&[409])
    };
    if let Err(error) = eventually(SECONDS, create).await {
        outcome::fail("cannot set up", error);
    }
}

async fn compare(world: &'static World, site: &Site, fault: Option<Switch>) {
    let agree = async || {
        // A new topic needs everything that any publish can need.
        let (client, topic) = (
            Client::new(world),
            format!("{PROBE_NAMESPACE}/probe-{}", world.now().as_nanos()),
        );
        // Striped entries go to different bookies.
        let publish = async {
            for _ in 1..quorum(&world.plan).ensemble {
                client::publish(&client, site.number, &topic).await?;
            }
            client::publish(&client, site.number, &topic).await
        };
        let published = timeout(Duration::from_secs(8), publish).await;
        let can_publish = matches!(published, Ok(Ok(())));
        for broker in site.all(Role::Broker) {
            let health = call_broker(broker.host(), "GET brokers/health", Value::Null).await;
            if (health.status == 200) != can_publish || fault.is_none() && !can_publish {
                let text = format!(
                    "under {fault:?}, {} has {health:?}, and a publish gets {published:?}",
                    broker.name
                );
                return Err(text);
            }
        }
        Ok(())
    };
    if let Err(text) = eventually(SECONDS, agree).await {
        outcome::violated("wrong health", text, None);
    }
}
