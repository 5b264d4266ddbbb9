//! What the topics must report and deliver once the faults have ended.

use super::brokers::check_idle;
use super::{all_topics, is_done, stuck};
use crate::client::{self, Client, Transaction, admin};
use crate::switches::Switch;
use crate::world::{Activity, World, eventually};
use crate::{operator, outcome};
use futures_util::future::{join_all, try_join_all};
use hulse_reference_model::{Log, SubscriptionKind};
use serde_json::Value;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::sleep;

/// How long a site may take to serve again, and its backlog to drain.
const RECOVERY_SECONDS: u64 = 150;

/// The logs that the topics' names lead to.
async fn all_logs(client: &Client) -> Result<Vec<Log>, String> {
    let mut all = Vec::new();
    for (site, topic) in all_topics(client.world) {
        let logs = client.logs(site, topic, false).await;
        all.extend(logs.map_err(|error| format!("topic {topic} of site {site}: {error:?}"))?);
    }
    Ok(all)
}

/// While nothing is acknowledged, `lag`, `why` and the permits agree with what clients know.
pub async fn check_statistics(world: &'static World) {
    let client = Client::new(world);
    let has_recovered = async || {
        if let Some(machine) = world
            .machines()
            .find(|it| !it.is_ready() && !it.is_retired())
        {
            return Err(format!("{} does not start", machine.name));
        }
        // Without auto-recovery, entries that have moved since a backup are unreadable until a repair.
        if world.has(Switch::ApacheBookies) && world.model(|it| it.was_restored(0)) {
            let _ = operator::check_ledgers(&world.sites[0], true).await;
        }
        let mut errors = Vec::new();
        for (site, topic) in all_topics(world) {
            errors.extend(operator::provision(world, site, topic).await.err());
        }
        errors
            .is_empty()
            .then_some(())
            .ok_or_else(|| errors.join("; "))?;
        all_logs(&client).await
    };
    let logs = match eventually(RECOVERY_SECONDS, has_recovered).await {
        Ok(logs) => logs,
        Err(error) => stuck(world, "no recovery", error).await,
    };
    // Producers and consumers may be coming and going, but no difference may last.
    let compare = async |log| eventually(60, async || compare_statistics(world, log).await).await;
    if let Err((check, error)) = try_join_all(logs.into_iter().map(compare)).await {
        stuck(world, check, error).await;
    }
}

async fn compare_statistics(world: &World, log: Log) -> Result<(), (&'static str, String)> {
    let get = async |path: String| {
        admin::get(world, log.site, &path)
            .await
            .map_err(|it| ("no recovery", it))
    };
    let (name, asked_at) = (format!("persistent/{}", log.name()), world.now());
    let subscriptions = world.model(|it| it.subscriptions());
    for lag in items(&get(format!("/hulse/lag/{name}")).await?) {
        let number = subscriptions
            .iter()
            .position(|it| lag["subscription"] == *it.name && it.kind.has_consumers());
        if let Some(number) = number.filter(|_| lag["guessed"] == 0) {
            let expected = world.model(|it| it.backlog(number, log, asked_at));
            if !expected.contains(&(lag["messages"].as_u64().unwrap_or(0) as usize)) {
                return Err((
                    "wrong lag",
                    format!("{lag} in site {}, not {expected:?}", log.site),
                ));
            }
        }
    }
    if let Some(reason) =
        items(&get(format!("/hulse/why/{name}")).await?).find(|it| it["reason"] == "unknown")
    {
        return Err(("unexplained wait", reason.to_string()));
    }
    let stats = get(format!("{name}/stats")).await?;
    for subscription in items(&stats["subscriptions"]) {
        if subscription["type"] == "Exclusive" && items(&subscription["consumers"]).count() > 1 {
            return Err(("two exclusive consumers", subscription.to_string()));
        }
        for consumer in items(&subscription["consumers"]) {
            let granted = world
                .permits
                .borrow()
                .get(consumer["consumerName"].as_str().unwrap_or_default())
                .copied();
            // As in Pulsar, permits that arrive while it is blocked are not shown.
            let available = &consumer["availablePermits"];
            if granted.is_some_and(|it| *available != it)
                && consumer["blockedConsumerOnUnackedMsgs"] == false
            {
                return Err((
                    "wrong permits",
                    format!(
                        "{} has {available}, not {granted:?}",
                        consumer["consumerName"]
                    ),
                ));
            }
        }
    }
    Ok(())
}

/// Every send is confirmed, every backlog is delivered, and nothing that is owed is missing then.
pub async fn check_drain(world: &'static World) {
    let client = Client::new(world);
    let logs = all_logs(&client).await.unwrap_or_default();
    logs.iter().for_each(|log| client::send_one(&client, *log));
    sleep(Duration::from_millis(100)).await;
    let is_drained = async || {
        operator::lift_holds(world).await;
        let sent = is_done(world, Activity::Work);
        if let Err(error) = &sent
            && error.contains("backlog quota exceeded")
            && world.has(Switch::ReplicatedSubscriptions)
        {
            // The backlog may wait for a snapshot, which now only another region's message can start.
            for blocked in logs.iter().filter(|it| error.contains(&it.to_string())) {
                let others = logs
                    .iter()
                    .filter(|it| it.name() == blocked.name() && *it != blocked);
                others.for_each(|it| client::send_one(&client, *it));
            }
            sleep(Duration::from_secs(3)).await;
        }
        sent?;
        let mut behind = BTreeSet::new();
        // A message can pass three sites, which are not read at one instant.
        for _ in 0..world.sites.len() {
            behind.clear();
            for log in all_logs(&client).await? {
                let checked = check_backlogs(world, log).await;
                if checked.is_err() && world.has(Switch::Chunks) && world.sites.len() > 1 {
                    // Only later messages show that a relayed one will not be continued.
                    let others = logs
                        .iter()
                        .filter(|it| it.topic == log.topic && it.site != log.site);
                    others.for_each(|it| client::send_one(&client, *it));
                    sleep(Duration::from_secs(3)).await;
                }
                behind.extend(checked?.then_some(log));
            }
        }
        // The other regions follow a subscription by snapshots, which are taken while messages arrive.
        for log in &behind {
            client::send_one(&client, *log);
        }
        sleep(Duration::from_secs(if behind.is_empty() { 0 } else { 3 })).await;
        behind.first().map_or(Ok(()), |log| {
            Err(format!("a replicated subscription stays behind on {log}"))
        })
    };
    if let Err(error) = eventually(RECOVERY_SECONDS, is_drained).await {
        stuck(world, "backlog does not drain", error).await;
    }
    for (site, topic) in all_topics(world) {
        if let Ok(logs) = client.logs(site, topic, false).await {
            world.model(|it| it.see_partitions(site, topic, &logs));
        }
    }
    // Readers and the consumer of the dead letters have no backlog, and may be reconnecting.
    let patience = if world.plan.has_any(&[Switch::Readers, Switch::DeadLetters]) {
        40
    } else {
        0
    };
    let _ = eventually(patience, async || {
        (!world.model(|it| it.has_outstanding()))
            .then_some(())
            .ok_or(())
    })
    .await;
    world.model(|it| it.check_losses());
    if let Err(error) = eventually(60, async || check_idle(world).await).await {
        stuck(world, "resource leak", error).await;
    }
}

/// Fails on a backlog, except that of a replicated subscription whose consumer is elsewhere. Returns
/// whether there is such a one.
async fn check_backlogs(world: &World, log: Log) -> Result<bool, String> {
    let mut is_behind = false;
    let stats = admin::get(world, log.site, &format!("persistent/{}/stats", log.name())).await?;
    // A terminated topic refuses what other sites send.
    let is_ended = |site| world.model(|it| it.may_be_terminated(site, log.topic));
    let is_refused = (0..world.sites.len()).any(|site| site != log.site && is_ended(site));
    let (subscriptions, now) = (world.model(|it| it.subscriptions()), world.now());
    for (number, subscription) in subscriptions.iter().enumerate() {
        let found = &stats["subscriptions"][&subscription.name];
        let must_drain = match subscription.kind {
            SubscriptionKind::Table | SubscriptionKind::Reader => false,
            SubscriptionKind::Edge => !world.plan.edge().is_some_and(is_ended),
            _ if subscription.is_replicated && items(&found["consumers"]).count() == 0 => {
                // The markers after the last message stay in its backlog.
                let internal = admin::get(
                    world,
                    log.site,
                    &format!("persistent/{}/internalStats", log.name()),
                )
                .await?;
                let passed = internal["cursors"][&subscription.name]["markDeletePosition"].as_str();
                let passed = passed.and_then(|it| it.split_once(':'));
                let passed = passed.and_then(|(ledger, entry)| {
                    Some((ledger.parse().ok()?, entry.parse().unwrap_or(0)))
                });
                let has_backlog =
                    found["msgBacklog"].as_u64() > Some(0) && !is_refused && !is_ended(log.site);
                is_behind |= has_backlog && passed < world.model(|it| it.last_position(log));
                false
            }
            _ => true,
        };
        let (backlog, unacked) = (
            found["msgBacklog"].as_u64(),
            found["unackedMessages"].as_u64(),
        );
        if must_drain && (backlog > Some(0) || unacked > Some(0)) {
            return Err(format!(
                "{} on {log} has a backlog of {backlog:?}, {unacked:?} unacknowledged",
                subscription.name
            ));
        }
        let is_over =
            world.model(|it| it.is_terminated(log, now)) && subscription.kind.has_consumers();
        if is_over
            && items(&found["consumers"]).count() > 0
            && !world.ended.borrow().contains(&(number, log))
        {
            return Err(format!(
                "{} is not told that {log} has ended",
                subscription.name
            ));
        }
        if found["totalMsgExpired"].as_u64() > Some(0) && world.has(Switch::Ttl) {
            outcome::exercised(Switch::Ttl);
        }
    }
    let has_backlog = |(remote, replicator): &(&String, &Value)| {
        // The edge link's remote has no site's name, and is the first site.
        let site = world.sites.iter().position(|it| it.name() == **remote);
        replicator["replicationBacklog"].as_u64() > Some(0) && !is_ended(site.unwrap_or(0))
    };
    match stats["replication"]
        .as_object()
        .into_iter()
        .flatten()
        .find(has_backlog)
    {
        Some((remote, it)) => Err(format!("{log} has a backlog for {remote}: {it}")),
        None => Ok(is_behind),
    }
}

/// New clients find what is retained and what is compacted, and can use transactions.
pub async fn check_topics(world: &'static World) {
    let client = Client::new(world);
    let logs = all_logs(&client).await.unwrap_or_default();
    join_all(logs.into_iter().map(|log| read_again(&client, log))).await;
    for site in (0..world.sites.len()).filter(|_| world.has(Switch::Transactions)) {
        for coordinator in 0..Transaction::coordinators(world, site) {
            let commit = async || {
                let begun = Transaction::begin(
                    Rc::clone(&client),
                    site,
                    coordinator,
                    Duration::from_secs(60),
                );
                begun.await?.end(true).await
            };
            if let Err(error) = eventually(30, commit).await {
                stuck(
                    world,
                    "no recovery",
                    format!("transaction coordinator {coordinator}: {error:?}"),
                )
                .await;
            }
        }
    }
}

async fn read_again(client: &Client, log: Log) {
    let world = client.world;
    let read = async |number, is_compacted| match eventually(30, async || {
        client::read_all(client, number, log, is_compacted).await
    })
    .await
    {
        Ok(all) => all,
        Err(error) => {
            stuck(
                world,
                "no recovery",
                format!("a new reader of {log}: {error:?}"),
            )
            .await
        }
    };
    let subscriptions = world.model(|it| it.subscriptions());
    let is_table = |it: &hulse_reference_model::Subscription| {
        (it.site, it.topic, it.kind) == (log.site, log.topic, SubscriptionKind::Table)
    };
    if let Some(table) = subscriptions.iter().position(is_table) {
        let all = read(table, true).await;
        world.model(|it| it.check_table(table, log, &all));
        let stats = admin::get(
            world,
            log.site,
            &format!("persistent/{}/internalStats", log.name()),
        )
        .await;
        if stats.is_ok_and(|it| it["compactedLedger"]["entries"].as_i64() > Some(0)) {
            outcome::exercised(Switch::Compaction);
        }
    }
    if world.plan.retention().is_none() {
        let reader = world.model(|it| it.add_late_reader(log));
        let all = read(reader, false).await;
        world.model(|it| it.check_retained(reader, log, &all));
        outcome::exercised(Switch::Retention);
    }
}

/// The elements of an array, or the values of an object.
fn items(value: &Value) -> impl Iterator<Item = &Value> {
    let values = value.as_object().into_iter().flat_map(|it| it.values());
    value.as_array().into_iter().flatten().chain(values)
}
