//! An operator pauses subscriptions, skips and releases single messages, and returns dead letters.

use super::topics::change;
use crate::client::DEAD_LETTER_TOPIC;
use crate::client::admin::{self, call};
use crate::dice;
use crate::switches::Switch;
use crate::world::{World, eventually};
use hulse_reference_model::{Effect, Log, Scope};
use serde_json::Value;
use std::collections::BTreeSet;

fn request(world: &World, log: Log, subscription: usize, route: &str) -> String {
    let name = &world.model(|it| it.subscriptions())[subscription].name;
    format!(
        "POST /hulse/control/persistent/{}/subscription/{name}/{route}",
        log.name()
    )
}

async fn control(
    world: &'static World,
    log: Log,
    subscription: usize,
    effect: Effect,
    route: &str,
) -> Option<()> {
    let request = request(world, log, subscription, route);
    // The name may have become that of a partitioned topic.
    let scope = match (effect, log.partition) {
        (Effect::Resume | Effect::Release(None), None) => Scope::topic(log.site, log.topic),
        _ => Scope::log(log),
    };
    change(world, scope.of(subscription), effect, &request, Value::Null).await
}

pub async fn pause(world: &'static World, log: Log, subscription: usize) -> Option<()> {
    let paused = control(world, log, subscription, Effect::Pause, "pause").await;
    dice::pause(5000).await;
    control(world, log, subscription, Effect::Resume, "resume")
        .await
        .and(paused)
}

pub async fn skip(world: &'static World, log: Log, subscription: usize) -> Option<()> {
    let delivery = world.model(|it| it.some_message(log, dice::below))?;
    let ((ledger, entry), index) = delivery.place;
    let route = format!("skip?message={ledger}:{entry}:-1:{index}");
    control(
        world,
        log,
        subscription,
        Effect::SkipMessage(delivery),
        &route,
    )
    .await
}

pub async fn clear_backlog(world: &'static World, log: Log, name: &str) {
    let request = format!(
        "POST persistent/{}/subscription/{name}/skip_all",
        log.name()
    );
    if let Some(subscription) = world.model(|model| model.find_subscription(log, name)) {
        let scope = Scope::log(log).of(subscription);
        change(world, scope, Effect::ClearBacklog, &request, Value::Null).await;
    } else {
        call(world, log.site, &request, Value::Null).await;
    }
}

pub async fn release(world: &'static World, log: Log, subscription: usize) -> Option<()> {
    let position = world
        .model(|it| it.some_message(log, dice::below))
        .map(|it| it.place.0)
        .filter(|_| !dice::one_in(4));
    let route = position.map_or("release".to_owned(), |(ledger, entry)| {
        format!("release?message={ledger}:{entry}")
    });
    control(world, log, subscription, Effect::Release(position), &route).await
}

/// Returns all of a subscription's dead letters, often after some of them.
pub async fn redrive(world: &'static World, log: Log, subscription: usize) -> Option<()> {
    let topic = Log {
        partition: None,
        ..log
    };
    // Only the broker's own policy tells it where the dead letters are.
    let mut query = Vec::new();
    if world.model(|model| model.subscriptions()[subscription].has_client_dead_letters) {
        query.push(format!("from={DEAD_LETTER_TOPIC}"));
    }
    let asked_at = world.model(|model| model.begin_redrive());
    if dice::one_in(2)
        && let Some(selection) = draw_selection(world, topic, subscription).await
    {
        let query = [query.clone(), vec![selection]].concat();
        run_redrive(world, topic, subscription, &query).await;
    }
    if dice::one_in(4) {
        query.push("rate=100".to_owned());
    }
    run_redrive(world, topic, subscription, &query).await?;
    world.model(|model| model.see_redrive(subscription, log.site, asked_at));
    Some(())
}

/// A limit, or one of the dead letters that the broker lists.
async fn draw_selection(world: &'static World, topic: Log, subscription: usize) -> Option<String> {
    if dice::one_in(2) {
        return Some(format!("limit={}", 1 + dice::below(5)));
    }
    let route = format!("dead-letters?from={DEAD_LETTER_TOPIC}");
    let request = request(world, topic, subscription, &route).replacen("POST", "GET", 1);
    let answer = call(world, topic.site, &request, Value::Null).await;
    let listed = answer.accept(&[]).ok()?;
    let last = listed["messages"].as_array()?.last()?;
    Some(format!("message={}", last["messageId"].as_str()?))
}

/// Waits for the end, or else calls it off.
async fn run_redrive(
    world: &'static World,
    topic: Log,
    subscription: usize,
    query: &[String],
) -> Option<()> {
    let site = topic.site;
    let route = format!("redrive?{}", query.join("&"));
    let request = request(world, topic, subscription, route.trim_end_matches('?'));
    let started = call(world, site, &request, Value::Null).await.accept(&[]);
    let path = format!("persistent/{DEAD_LETTER_TOPIC}");
    let name = &world.model(|it| it.subscriptions())[subscription].name;
    let find = async || {
        let stats = admin::get(world, site, &format!("{path}/stats")).await?;
        let mut all = stats["subscriptions"].as_object().into_iter().flatten();
        let own = all.find(|it| it.0.starts_with(&format!("hulse.redrive.{name}.")));
        Ok::<_, String>(own.map(|(cursor, it)| (cursor.clone(), it["msgBacklog"] == 0)))
    };
    let has_ended = async || find().await.ok().flatten().filter(|it| it.1).ok_or(());
    if started.is_ok() && eventually(20, has_ended).await.is_ok() {
        return Some(());
    }
    world.model(|model| model.forget_redrives(subscription));
    let call_off = async || match find().await? {
        Some((cursor, _)) => call(
            world,
            site,
            &format!("DELETE {path}/subscription/{cursor}"),
            Value::Null,
        )
        .await
        .accept(&[404])
        .map(drop),
        None => Ok(()),
    };
    eventually(20, call_off).await.ok().and(None)
}

/// Resumes all subscriptions, and releases what is delayed beyond the run.
pub async fn lift_holds(world: &'static World, logs: &[Log]) {
    let actions = [
        (Switch::Pause, Effect::Resume, "resume"),
        (Switch::Release, Effect::Release(None), "release"),
    ];
    for (number, subscription) in world.model(|it| it.subscriptions()).into_iter().enumerate() {
        let mut all = BTreeSet::new();
        for site in world.model(|it| it.sites_of(number)) {
            // Clients may be on partitions that the topic no longer has.
            all.extend(world.model(|it| it.used_logs(site, subscription.topic)));
            all.extend(
                logs.iter()
                    .filter(|log| (log.site, log.topic) == (site, subscription.topic)),
            );
        }
        for log in all {
            for (switch, effect, route) in actions {
                // A needless request could wake a dispatcher that has stalled.
                if world.has(switch)
                    && subscription.kind.has_consumers()
                    && world.model(|model| model.may_be_held(number, log, effect))
                {
                    control(world, log, number, effect, route).await;
                }
            }
        }
    }
}
