//! Every send is confirmed, every backlog is delivered, and nothing that is owed is missing then.
//!
//! Nothing is published before that, because a new entry would wake a dispatcher that has stalled.

use super::brokers::check_idle;
use super::stalls::{self, Backlog};
use super::topics::{RECOVERY_SECONDS, all_logs, items};
use super::{all_topics, is_done, stuck};
use crate::client::{self, Client, admin};
use crate::switches::Switch;
use crate::world::{Activity, World, eventually};
use crate::{operator, outcome};
use hulse_reference_model::{Log, SubscriptionKind};
use serde_json::Value;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

pub async fn check_drain(world: &'static World) {
    let client = Client::new(world);
    let logs = drain(&client).await;
    check_losses(world).await;

    trace!("every log gets one more message");
    for log in &logs {
        client::send_one(&client, *log);
    }
    sleep(Duration::from_millis(200)).await;
    drain(&client).await;
    let have_followed = async || follow_replicated_subscriptions(&client, &logs).await;
    if let Err(error) = eventually(RECOVERY_SECONDS, have_followed).await {
        stuck(world, "backlog does not drain", error).await;
    }
    for (site, topic) in all_topics(world) {
        if let Ok(logs) = client.logs(site, topic, false).await {
            world.model(|model| model.see_partitions(site, topic, &logs));
        }
    }
    check_losses(world).await;
    record_excuses(world);
    if let Err(error) = eventually(60, async || check_idle(world).await).await {
        stuck(world, "resource leak", error).await;
    }
}

/// Waits until no work and no backlog is left. Returns all logs.
async fn drain(client: &Rc<Client>) -> Vec<Log> {
    let (world, started) = (client.world, Instant::now());
    let is_drained = async || {
        let logs = all_logs(client).await?;
        operator::lift_holds(world, &logs).await;
        let work = is_done(world, Activity::Work);
        let is_stalled = started.elapsed() > stalls::PATIENCE;
        if !is_stalled {
            work.clone()?;
        }
        check_redrives(world).await?;
        let mut backlogs = Vec::new();
        // A message can pass three sites, which are not read at one instant.
        for log in logs
            .iter()
            .cycle()
            .take(logs.len() * world.sites.len().min(3))
        {
            if backlogs.is_empty() || is_stalled {
                backlogs.extend(find_backlogs(world, *log).await?);
            }
        }
        if is_stalled && (work.is_err() || !backlogs.is_empty()) {
            stalls::relieve(client.world, &logs).await?;
        }
        match backlogs.first() {
            Some(backlog) => Err(backlog.to_string()),
            None => work.map(|()| logs),
        }
    };
    match eventually(RECOVERY_SECONDS, is_drained).await {
        Ok(logs) => logs,
        Err(error) => stuck(world, "backlog does not drain", error).await,
    }
}

/// Fails while a redrive still returns messages. A restore can bring one back that no operator waits for.
async fn check_redrives(world: &World) -> Result<(), String> {
    if !world.has(Switch::Redrive) {
        return Ok(());
    }
    let path = format!("persistent/{}/stats", client::DEAD_LETTER_TOPIC);
    for site in &world.sites {
        if !world.model(|model| model.was_restored(site.number)) {
            continue;
        }
        // The topic does not exist before its first dead letter.
        let stats = admin::get(world, site.number, &path).await;
        let stats = stats.unwrap_or_default();
        for (name, cursor) in stats["subscriptions"].as_object().into_iter().flatten() {
            if name.starts_with("hulse.redrive.") && cursor["msgBacklog"] != 0 {
                return Err(format!("{name} in site {} has not ended", site.number));
            }
        }
    }
    Ok(())
}

/// The backlogs of a log that must drain.
async fn find_backlogs(world: &World, log: Log) -> Result<Vec<Backlog>, String> {
    let stats = admin::get(world, log.site, &format!("persistent/{}/stats", log.name())).await?;
    // A terminated topic refuses what other sites send.
    let refuses = |site| world.model(|model| model.may_be_terminated(site, log.topic));
    let count = |value: &Value| value.as_u64().unwrap_or(0);
    let mut backlogs = Vec::new();
    for (number, subscription) in world
        .model(|model| model.subscriptions())
        .into_iter()
        .enumerate()
    {
        let found = &stats["subscriptions"][&subscription.name];
        let must_drain = match subscription.kind {
            SubscriptionKind::Table | SubscriptionKind::Reader => false,
            SubscriptionKind::Edge => !world.plan.edge().is_some_and(refuses),
            _ => !subscription.is_replicated || items(&found["consumers"]).count() > 0,
        };
        let entries = count(&found["msgBacklog"]).max(count(&found["unackedMessages"]));
        if must_drain && entries > 0 {
            backlogs.push(Backlog {
                log,
                cursor: subscription.name,
                entries,
            });
        } else if subscription.kind.has_consumers() && misses_end(world, log, number, found) {
            return Err(format!(
                "{} is not told that {log} has ended",
                subscription.name
            ));
        }
    }
    for (remote, replicator) in stats["replication"].as_object().into_iter().flatten() {
        let entries = count(&replicator["replicationBacklog"]);
        if entries > 0 && !refuses(world.remote_site(remote)) {
            backlogs.push(Backlog {
                log,
                cursor: format!("pulsar.repl.{remote}"),
                entries,
            });
        }
    }
    Ok(backlogs)
}

/// Whether a subscription with these statistics has yet to hear that its log is terminated.
fn misses_end(world: &World, log: Log, subscription: usize, stats: &Value) -> bool {
    // The other libraries do not understand the command.
    let is_java = |consumer: &Value| {
        consumer["clientVersion"]
            .as_str()
            .is_some_and(|version| version.contains("Java"))
    };
    world.model(|model| model.is_terminated(log, model.now()))
        && items(&stats["consumers"]).any(is_java)
        && !world.ended.borrow().contains(&(subscription, log))
}

/// Fails until each replicated subscription has passed the last message in every region. As in Pulsar,
/// the regions follow by snapshots, which are taken only while messages arrive.
async fn follow_replicated_subscriptions(client: &Rc<Client>, logs: &[Log]) -> Result<(), String> {
    let world = client.world;
    let subscriptions = world.model(|model| model.subscriptions());
    let mut behind = Vec::new();
    for subscription in subscriptions.iter().filter(|one| one.is_replicated) {
        // A terminated topic takes no markers.
        if stalls::is_terminated_anywhere(world, subscription.topic) {
            continue;
        }
        for log in logs
            .iter()
            .filter(|log| log.topic == subscription.topic && log.site < world.plan.regions())
        {
            let path = format!("/hulse/lag/persistent/{}", log.name());
            let lags = admin::get(world, log.site, &path).await?;
            // The model does not know where a region without a consumer stores the messages of others.
            // Markers are in no lag, and the check of trimming sees that they are passed.
            let is_behind =
                |lag: &Value| lag["subscription"] == *subscription.name && lag["messages"] != 0;
            if items(&lags).any(is_behind) {
                behind.push(*log);
            }
        }
    }
    let Some(first) = behind.first() else {
        return Ok(());
    };
    for log in &behind {
        client::send_one(client, *log);
    }
    sleep(Duration::from_secs(3)).await;
    drain(client).await;
    Err(format!("a replicated subscription stays behind on {first}"))
}

async fn check_losses(world: &World) {
    // These consumers show no backlog while they reconnect.
    let unseen = [
        Switch::Readers,
        Switch::DeadLetters,
        Switch::ReplicatedSubscriptions,
    ];
    let patience = if world.plan.has_any(&unseen) { 40 } else { 0 };
    let is_complete = async || match world.model(|model| model.has_outstanding()) {
        true => Err(()),
        false => Ok(()),
    };
    let _ = eventually(patience, is_complete).await;
    world.model(|model| model.check_losses());
}

fn record_excuses(world: &World) {
    let (tally, excuses) = world.model(|model| (model.tally(), model.excuses()));
    for excuse in excuses {
        trace!("{excuse}");
    }
    let mut outcome = outcome::current();
    outcome.held = tally.held;
    for (name, count) in tally.excused {
        outcome.excused.insert(name.to_owned(), count);
    }
}
