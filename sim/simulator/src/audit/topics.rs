//! What the topics must report and deliver once the faults have ended.

use super::{all_topics, stuck};
use crate::client::{self, Client, Transaction, admin};
use crate::switches::Switch;
use crate::world::{World, eventually};
use crate::{operator, outcome};
use futures_util::future::{join_all, try_join_all};
use hulse_reference_model::{Delivery, Log, SubscriptionKind};
use serde_json::Value;
use std::rc::Rc;
use std::time::Duration;

/// How long a site may take to serve again, and its backlog to drain.
pub(super) const RECOVERY_SECONDS: u64 = 150;

/// The logs that the topics' names lead to.
pub(super) async fn all_logs(client: &Client) -> Result<Vec<Log>, String> {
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
            let found = lag["messages"].as_u64().unwrap_or(0) as usize;
            if !expected.contains(&found) {
                let text = format!("{lag} in site {}, not {expected:?}", log.site);
                return Err(("wrong lag", text));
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
        read_selections(client, log, true).await;
        let all = read(table, true).await;
        world.model(|it| it.check_table(table, log, &all));
        if world.has(Switch::TableViews) {
            check_table_view(world, table, log, &all).await;
        }
        let stats = admin::get(
            world,
            log.site,
            &format!("persistent/{}/internalStats", log.name()),
        )
        .await;
        if stats.is_ok_and(|it| it["compactedLedger"]["entries"].as_i64() > Some(0)) {
            outcome::exercised_on(log, Switch::Compaction);
        }
    }
    read_selections(client, log, false).await;
    if world.plan.retention().is_none() {
        let reader = world.model(|it| it.add_late_reader(log));
        let all = read(reader, false).await;
        world.model(|it| it.check_retained(reader, log, &all));
        outcome::exercised_on(log, Switch::Retention);
    }
}

/// A reader with a filter or a hash range reaches the last message id that it is given.
async fn read_selections(client: &Client, log: Log, is_compacted: bool) {
    if client.world.has(Switch::LastMessageId) {
        // It is drawn once, so that a repetition cannot pass with another.
        let selection = client::Selection::draw();
        let read = async || client::read_selection(client, log, is_compacted, selection).await;
        if let Err(error) = eventually(30, read).await {
            let text = format!("a reader of {log} with {selection:?}: {error:?}");
            stuck(client.world, "no recovery", text).await;
        }
    }
}

/// The reader that has followed a compacted view ends up with what a new one gets.
async fn check_table_view(world: &World, table: usize, log: Log, fresh: &[Delivery]) {
    let caught_up = async || {
        let live = world
            .table_views
            .borrow()
            .get(&log)
            .cloned()
            .unwrap_or_default();
        if world.model(|model| model.has_caught_up(&live, fresh)) {
            Ok(live)
        } else {
            Err(live)
        }
    };
    let (Ok(live) | Err(live)) = eventually(40, caught_up).await;
    world.model(|model| model.check_live_table(table, log, &live, fresh));
}

/// The elements of an array, or the values of an object.
pub(super) fn items(value: &Value) -> impl Iterator<Item = &Value> {
    let values = value.as_object().into_iter().flat_map(|it| it.values());
    value.as_array().into_iter().flatten().chain(values)
}
