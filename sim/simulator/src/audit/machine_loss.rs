//! While one machine is gone, and an ack quorum of bookies lives, old and new topics take messages.

use crate::client::{self, Client};
use crate::deployment::{Role, Site};
use crate::switches::Switch;
use crate::world::World;
use crate::{dice, faults, outcome};
use futures_util::future::{join_all, select_ok};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// What the lookups, recoveries and the attempts of a client may add to the session timeout.
const GRACE_SECONDS: u64 = 10;

/// Attempts overlap, because each asks a random broker, and may meet the lost one.
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(250);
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
        let attempt = async |index: u32| {
            sleep(ATTEMPT_INTERVAL * index).await;
            let client = Client::new(world);
            match timeout(ATTEMPT, client::publish(&client, site.number, &topic)).await {
                Ok(Ok(())) => Ok(()),
                failure => Err(format!("{topic} gets {failure:?}")),
            }
        };
        let count = Duration::from_secs(seconds).div_duration_f64(ATTEMPT_INTERVAL) as u32;
        if let Err(text) = select_ok((0..count).map(|index| Box::pin(attempt(index)))).await {
            outcome::fail("no writes without one machine", text);
        }
    };
    join_all((0..count).map(publish)).await;
}
