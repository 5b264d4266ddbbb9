//! The operator, who uses the admin API and the commands of `hulse cluster`.

mod control;
mod decommissioning;
mod edge_restore;
mod policies;
mod provisioning;
mod restore;
mod servers;
mod takeover;
mod topics;

pub use control::{clear_backlog, lift_holds};
pub use provisioning::{IDLE_NAMESPACE, NAMESPACE, initial_policies, provision, set_up};
pub use servers::{check_copies, check_ledgers, flip_bit};
pub use takeover::finish as finish_takeover;

use crate::switches::{Kind, Switch};
use crate::world::{Phase, World};
use crate::{dice, outcome};
use tokio::task::spawn_local;

/// The features that need an operator's requests.
const REQUESTED: [Switch; 14] = [
    Switch::PolicyChanges,
    Switch::SchemaDeletion,
    Switch::PartitionGrowth,
    Switch::RateLimits,
    Switch::Compaction,
    Switch::Seek,
    Switch::Skip,
    Switch::Pause,
    Switch::Release,
    Switch::Redrive,
    Switch::Termination,
    Switch::SubscriptionDeletion,
    Switch::TopicDeletion,
    Switch::NamespaceDeletion,
];

/// The operations that do not meet a whole site.
const ON_SOME_TOPICS: [Switch; 4] = [
    Switch::Unloads,
    Switch::BundleMoves,
    Switch::BundleSplits,
    Switch::BrokerRestarts,
];

/// Starts a task for each kind of action.
pub fn start(world: &'static World) {
    let all = world.plan.switches.iter().copied();
    for action in all.filter(|it| it.kind() == Kind::Operation || REQUESTED.contains(it)) {
        let interval = match action {
            // Bookies are lost during a restore.
            Switch::LostBookies => continue,
            Switch::EdgeRestore => world.plan.fault_millis() / 3,
            Switch::Unloads | Switch::BundleMoves | Switch::Compaction | Switch::Release => {
                world.plan.fault_millis() / 3
            }
            Switch::Restore | Switch::Takeover => world.plan.fault_millis() / 2,
            _ => world.plan.fault_millis() * 9 / 10,
        };
        spawn_local(async move {
            dice::pause(interval).await;
            while world.phase() == Phase::Faults {
                let busy = world.disturb(action);
                let site = &world.sites[choose_site(world, action)];
                let period = site.disturbances.begin(action);
                trace!("action {action} in site {}", site.number);
                let done = match action {
                    Switch::Restore => restore::run(world, site).await,
                    Switch::EdgeRestore => edge_restore::run(world, site).await,
                    Switch::Takeover => takeover::run(world, site).await,
                    _ if action.kind() == Kind::Operation => {
                        servers::act(world, site, action).await
                    }
                    _ => topics::act(world, site.number, action).await,
                };
                trace!(
                    "action {action} in site {} has ended: {done:?}",
                    site.number
                );
                // The other actions know which topics they have met.
                if done.is_some()
                    && action.kind() == Kind::Operation
                    && !ON_SOME_TOPICS.contains(&action)
                {
                    for log in world.logs_in(site.number) {
                        outcome::exercised_on(log, action);
                    }
                }
                drop((busy, period));
                // The next hand-back is to meet a hold now and then.
                let pause = if action == Switch::Takeover {
                    interval / 2
                } else {
                    2 * interval
                };
                dice::pause(pause).await;
            }
        });
    }
}

fn choose_site(world: &World, action: Switch) -> usize {
    if action == Switch::EdgeRestore {
        world.plan.edge().expect("the switch needs an edge link")
    } else if action.needs() == Some(Switch::Cluster) || dice::one_in(2) {
        0
    } else {
        dice::below(world.sites.len())
    }
}
