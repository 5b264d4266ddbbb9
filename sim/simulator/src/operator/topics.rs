//! An operator's requests about topics, subscriptions and the namespace.

use super::provisioning::{NAMESPACE, logs};
use super::{control, policies};
use crate::client::SeekTarget;
use crate::client::admin::{self, NOT_SENT, call};
use crate::switches::Switch;
use crate::world::{World, eventually};
use crate::{audit, dice, faults, outcome};
use hulse_reference_model::{Answer, Effect, Scope, Subscription, TOPICS, topic_name};
use serde_json::{Value, json};
use std::time::Duration;

/// Returns `None` if the action was refused, or found nothing to do.
pub async fn act(world: &'static World, site: usize, action: Switch) -> Option<()> {
    let topic = dice::below(TOPICS);
    act_on(world, site, topic, action).await?;
    outcome::exercised_in(site, topic, action);
    Some(())
}

async fn act_on(world: &'static World, site: usize, topic: usize, action: Switch) -> Option<()> {
    let mut subscriptions =
        Vec::from_iter(world.model(|it| it.subscriptions()).into_iter().enumerate());
    subscriptions.retain(|(_, it)| (it.site, it.topic) == (site, topic) && it.kind.has_consumers());
    let suits = |it: &Subscription| match action {
        Switch::Redrive => it.has_dead_letters,
        Switch::Release => !it.kind.is_ordered(),
        _ => true,
    };
    if subscriptions.iter().any(|it| suits(&it.1)) {
        subscriptions.retain(|it| suits(&it.1));
    }
    let (number, subscription) = dice::pick(&subscriptions);
    let all = logs(world, site, topic).await.ok()?;
    let (log, whole) = (
        dice::pick(&all),
        format!("persistent/{}", topic_name(topic)),
    );
    let of_log = format!(
        "persistent/{}/subscription/{}",
        log.name(),
        subscription.name
    );
    let is_forced = world.acts(Switch::Force, 1) && !dice::one_in(4);
    let deletion = Effect::Deletion { is_forced };
    match action {
        Switch::PartitionGrowth => {
            let wanted = &world.partitions[topic];
            wanted.set((wanted.get() + 1).min(5));
            let began_at = world.model(|model| model.begin_growth(topic));
            let has_grown = async || {
                logs(world, site, topic)
                    .await
                    .ok()
                    .filter(|it| it.len() > all.len())
                    .ok_or(())
            };
            eventually(5, has_grown).await.ok()?;
            world.model(|model| model.end_growth(site, began_at));
            Some(())
        }
        Switch::RateLimits => policies::limit_rate(world, site, topic).await,
        Switch::PolicyChanges => policies::change(world, site, topic).await,
        Switch::SchemaDeletion => {
            let is_forced = dice::one_in(2);
            let request = format!(
                "DELETE schemas/{}/schema?force={is_forced}",
                topic_name(topic)
            );
            change(
                world,
                Scope::topic(site, topic),
                Effect::SchemaDeletion,
                &request,
                Value::Null,
            )
            .await
        }
        Switch::Compaction => {
            faults::provoke(world, site);
            call(world, site, &format!("PUT {whole}/compaction"), Value::Null).await;
            // It counts when its result is read.
            None
        }
        Switch::Seek => {
            let target = SeekTarget::draw(world, log)?;
            let (request, body) = match target {
                SeekTarget::Entry((ledger, entry)) => (
                    format!("POST {of_log}/resetcursor"),
                    json!({"ledgerId": ledger, "entryId": entry}),
                ),
                SeekTarget::Time { unix_millis, .. } => (
                    format!("POST {of_log}/resetcursor/{unix_millis}"),
                    Value::Null,
                ),
            };
            change(
                world,
                Scope::log(log).of(number),
                target.effect(),
                &request,
                body,
            )
            .await
        }
        Switch::Pause => control::pause(world, log, number).await,
        Switch::Release => control::release(world, log, number).await,
        Switch::Redrive => control::redrive(world, log, number).await,
        Switch::Skip if dice::one_in(2) => control::skip(world, log, number).await,
        Switch::Skip => {
            let (route, effect) = dice::pick(&[
                ("skip/1", Effect::Skip(1)),
                ("skip/3", Effect::Skip(3)),
                ("skip/10", Effect::Skip(10)),
                ("skip_all", Effect::ClearBacklog),
                ("expireMessages/1", Effect::Expire(Duration::from_secs(1))),
            ]);
            change(
                world,
                Scope::log(log).of(number),
                effect,
                &format!("POST {of_log}/{route}"),
                Value::Null,
            )
            .await
        }
        Switch::Termination => {
            let route = if log.partition.is_some() {
                "terminate/partitions"
            } else {
                "terminate"
            };
            let ended = all.iter().map(|log| {
                world.model(|it| it.begin_change(Scope::log(*log), Effect::Termination))
            });
            let ended = Vec::from_iter(ended);
            let (answer, is_in_flight) = ask(
                world,
                site,
                &format!("POST {whole}/{route}"),
                Value::Null,
                10,
            )
            .await;
            // Partitions that were added meanwhile may be terminated too.
            let added =
                world.model(|it| it.begin_change(Scope::topic(site, topic), Effect::Termination));
            world
                .end_change(
                    added,
                    if answer == Answer::Done {
                        Answer::Unknown
                    } else {
                        answer
                    },
                    is_in_flight,
                )
                .await;
            ended
                .into_iter()
                .for_each(|change| world.model(|it| it.end_change(change, answer)));
            (answer == Answer::Done).then_some(())
        }
        Switch::SubscriptionDeletion => {
            let request = format!(
                "DELETE {whole}/subscription/{}?force={is_forced}",
                subscription.name
            );
            let scope = Scope::topic(site, topic).of(number);
            without_clients(
                world,
                scope,
                is_forced,
                change(world, scope, deletion, &request, Value::Null),
            )
            .await
        }
        Switch::TopicDeletion => delete_topic(world, site, topic, is_forced).await,
        Switch::NamespaceDeletion => {
            let (scope, request) = (
                Scope::site(site),
                format!("DELETE namespaces/{NAMESPACE}?force={is_forced}"),
            );
            let delete = async {
                for topic in (0..TOPICS).filter(|_| !is_forced) {
                    delete_topic(world, site, topic, false).await;
                }
                change(world, scope, deletion, &request, Value::Null).await
            };
            without_clients(world, scope, is_forced, delete).await
        }
        _ => unreachable!("{action} is not about a topic"),
    }
}

async fn delete_topic(
    world: &'static World,
    site: usize,
    topic: usize,
    is_forced: bool,
) -> Option<()> {
    let (path, asked_at) = (format!("persistent/{}", topic_name(topic)), world.now());
    let metadata = admin::get(world, site, &format!("{path}/partitions"))
        .await
        .ok()?;
    let route = if metadata["partitions"] == 0 {
        ""
    } else {
        "/partitions"
    };
    let scope = Scope::topic(site, topic);
    let attempt = async |is_forced| {
        let request = format!("DELETE {path}{route}?force={is_forced}");
        let effect = Effect::Deletion { is_forced };
        change(world, scope, effect, &request, Value::Null).await
    };
    let delete = async {
        let deleted = attempt(is_forced).await;
        if deleted.is_some() || route.is_empty() {
            return deleted;
        }
        let found = call(world, site, &format!("GET {path}/partitions"), Value::Null).await;
        if found.status == 404 && !world.model(|it| it.may_have_removed(scope, asked_at)) {
            let text = format!("{path} in site {site}");
            outcome::violated("refused deletion acts", text, None);
        }
        None
    };
    without_clients(world, scope, is_forced, delete).await
}

/// For a deletion without force, mostly sends the clients away first, and sometimes lets them return
/// too early.
async fn without_clients(
    world: &'static World,
    scope: Scope,
    is_forced: bool,
    delete: impl Future<Output = Option<()>>,
) -> Option<()> {
    if is_forced || dice::one_in(4) {
        return delete.await.inspect(|()| {
            if is_forced {
                outcome::exercised_in(scope.site, scope.topic.unwrap_or(0), Switch::Force);
            }
        });
    }
    let topics = scope.topic.map_or(0..TOPICS, |it| it..it + 1);
    topics
        .clone()
        .for_each(|it| world.keep_away(scope.site, it, true));
    dice::pause(500).await;
    let come_back = async {
        dice::pause(dice::pick(&[10, 1000])).await;
        topics.for_each(|it| world.keep_away(scope.site, it, false));
    };
    tokio::join!(delete, come_back).0
}

pub async fn change(
    world: &'static World,
    scope: Scope,
    effect: Effect,
    request: &str,
    body: Value,
) -> Option<()> {
    if matches!(
        effect,
        Effect::Deletion { .. } | Effect::Seek(_) | Effect::SeekTime(_)
    ) {
        audit::check_cursors(world, scope.site).await;
    }
    let change = world.model(|it| it.begin_change(scope, effect));
    // A deletion that has begun goes on without its caller, and that of a schema has two steps.
    let seconds = if matches!(effect, Effect::Deletion { .. } | Effect::SchemaDeletion) {
        200
    } else {
        0
    };
    let (answer, is_in_flight) = ask(world, scope.site, request, body, seconds).await;
    world.end_change(change, answer, is_in_flight).await;
    (answer == Answer::Done).then_some(())
}

/// Repeats a request until it is answered. Also returns whether an attempt may still be under way.
async fn ask(
    world: &'static World,
    site: usize,
    request: &str,
    body: Value,
    seconds: u64,
) -> (Answer, bool) {
    faults::provoke(world, site);
    let mut is_in_flight = false;
    let attempt = async || {
        let response = call(world, site, request, body.clone()).await;
        is_in_flight |= response.status >= 500;
        match response.status {
            200..300 => Ok(Answer::Done),
            // An earlier attempt is still being carried out.
            409 if is_in_flight => Err(()),
            NOT_SENT | 500.. => Err(()),
            // As in Pulsar, a subscription that one partition lacks is deleted on the others.
            404 if request.starts_with("DELETE")
                && response.body["reason"] == "Subscription not found" =>
            {
                Ok(Answer::Unknown)
            }
            _ => Ok(Answer::Refused),
        }
    };
    match eventually(seconds, attempt).await {
        Ok(Answer::Done) => (Answer::Done, is_in_flight),
        _ if is_in_flight => (Answer::Unknown, true),
        answer => (answer.unwrap_or(Answer::Refused), false),
    }
}
