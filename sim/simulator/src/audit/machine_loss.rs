//! While one machine is gone, and an ack quorum of bookies lives, old and new topics take messages.

use crate::client::{self, Client};
use crate::deployment::{Role, Site};
use crate::switches::Switch;
use crate::world::{World, eventually};
use crate::{dice, faults, outcome};
use futures_util::future::join_all;
use std::time::Duration;
use tokio::time::timeout;

/// What the lookups, recoveries and the attempts of a client may add to the session timeout.
const GRACE_SECONDS: u64 = 10;

/// A client can meet the lost broker, and then waits this long.
const ATTEMPT: Duration = Duration::from_secs(2);

pub async fn check_machine_loss(world: &'static World) {
    let site = &world.sites[0];
    if !world.has(Switch::MachineLosses) || site.metadata.is_none() {
        return;
    }
    let mut bookies = site.all(Role::Bookie);
    bookies.retain(|bookie| !bookie.is_retired());
    let lost = bookies.swap_remove(dice::below(bookies.len()));
    let others = Vec::from_iter(bookies.iter().map(|bookie| bookie.name.clone()));
    if !site.can_write_without_one(&world.plan, &others) {
        return;
    }
    publish_to(world, site, 4, 60).await;
    let _period = site.disturbances.begin(Switch::MachineLosses);
    let seconds = world.plan.session_timeout().as_secs() + GRACE_SECONDS;
    faults::lose_machine(world, site, lost, publish_to(world, site, 6, seconds)).await;
}

/// Fails the run unless each of the first `count` topics confirms a message within `seconds`.
async fn publish_to(world: &'static World, site: &Site, count: usize, seconds: u64) {
    let publish = async |number| {
        let topic = format!("public/default/survivor-{number}");
        let attempt = async || {
            let client = Client::new(world);
            match timeout(ATTEMPT, client::publish(&client, site.number, &topic)).await {
                Ok(Ok(())) => Ok(()),
                failure => Err(format!("{topic} gets {failure:?}")),
            }
        };
        if let Err(text) = eventually(seconds, attempt).await {
            outcome::fail("no writes without one machine", text);
        }
    };
    join_all((0..count).map(publish)).await;
}
