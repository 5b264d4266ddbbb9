//! One run, from the first start of the servers to the last check.

use crate::deployment::{CLIENT_HOST, Machine};
use crate::plan::Plan;
use crate::switches::Switch;
use crate::world::{Activity, Phase, World, eventually};
use crate::{audit, client, dice, faults, operator, outcome, power_cuts};
use std::time::Duration;
use tokio::task::{LocalSet, spawn_local};
use tokio::time::sleep;

/// How soon a program that has ended is started again.
const SUPERVISION_INTERVAL: Duration = Duration::from_millis(250);

/// Turns this process into the simulation, prints the outcome and exits.
pub fn run(plan: Plan) -> ! {
    std::panic::set_hook(Box::new(|panic| {
        trace!("{}", std::backtrace::Backtrace::capture());
        outcome::fail("panic", panic.to_string().replace('\n', " "));
    }));
    hulse_sim_os::start(plan.seed, CLIENT_HOST);
    dice::seed(plan.seed);
    trace!(
        "seed {} with {}",
        plan.seed,
        crate::switches::list(&plan.switches)
    );
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let runtime = runtime.expect("a simulated runtime starts");
    LocalSet::new().block_on(&runtime, async {
        phases(World::new(plan)).await;
        outcome::finish()
    })
}

async fn phases(world: &'static World) {
    start_servers(world).await;
    client::add_subscriptions(world);
    operator::set_up(world).await;

    world.set_phase(Phase::Faults);
    client::start(world);
    operator::start(world);
    faults::start(world);
    spawn_local(audit::watch_brokers(world));
    match &world.plan.cuts {
        Some(syncs) => power_cuts::run(world, syncs).await,
        None => sleep(Duration::from_millis(world.plan.fault_millis() as u64)).await,
    }

    world.set_phase(Phase::Settling);
    if let Err(error) = eventually(400, async || audit::is_done(world, Activity::Disturbance)).await
    {
        audit::stuck(world, "operation does not end", error).await;
    }
    operator::finish_takeover(world, &world.sites[0]).await;
    audit::check_statistics(world).await;

    world.set_phase(Phase::Draining);
    audit::check_drain(world).await;
    audit::check_topics(world).await;

    world.set_phase(Phase::Closed);
    audit::check_placement(world);
    audit::check_trimming(world).await;
    audit::check_health(world).await;
    audit::check_machine_loss(world).await;
    audit::check_topic_list(world).await;
    audit::check_slow_link(world).await;
    audit::check_leaks(world).await;
    outcome::current().counts.insert(
        "simulated seconds".to_owned(),
        hulse_sim_os::elapsed().as_secs(),
    );
}

/// Starts them in any order, also before the cluster is initialized, and keeps them running.
async fn start_servers(world: &'static World) {
    if let Some(syncs) = &world.plan.cuts {
        power_cuts::watch_syncs(&world.sites[0].machines[0], syncs);
    }
    for machine in world.machines() {
        let held = machine.hold().await;
        spawn_local(async move {
            dice::pause(300).await;
            world.start(machine);
            drop(held);
        });
    }
    spawn_local(async move {
        loop {
            sleep(SUPERVISION_INTERVAL).await;
            let free = world.machines().filter(|it| it.try_hold().is_some());
            free.for_each(|it| world.start(it));
            (world.sites.iter().flat_map(|it| &it.metadata)).for_each(|it| it.expire_sessions());
        }
    });
    for site in world.sites.iter().filter(|it| it.metadata.is_some()) {
        dice::pause(300).await;
        site.initialize().await;
    }
    let are_ready = async || {
        world
            .machines()
            .all(Machine::is_ready)
            .then_some(())
            .ok_or(())
    };
    if eventually(30, are_ready).await.is_err() {
        outcome::fail("servers do not start", String::new());
    }
    // A power cut that has missed the first start must not hit the set-up.
    (world.machines()).for_each(|it| it.disk().cut_when(Box::new(|_| false)));
    // These act on everything that follows.
    let settings = [
        Switch::Cluster,
        Switch::Shards,
        Switch::SmallLimits,
        Switch::InactiveRollover,
    ];
    (settings.into_iter().filter(|it| world.has(*it))).for_each(outcome::exercised);
}
