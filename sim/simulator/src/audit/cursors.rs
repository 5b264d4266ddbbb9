//! No cursor passes a message that nobody has processed. The check reads the brokers' memory, because a
//! request would load the topic.

use super::brokers::ask;
use crate::deployment::{Machine, Role};
use crate::dice;
use crate::discards::position_after;
use crate::world::{Phase, World};
use hulse_model::TopicName;
use hulse_reference_model::{Log, Position};
use hulse_shard::{ShardRequest, ShardResponse};
use std::collections::BTreeMap;
use std::ops::Range;

/// Runs until the faults end.
pub async fn watch_cursors(world: &'static World, site: usize) {
    while world.phase() <= Phase::Faults {
        dice::pause(1200).await;
        check_cursors(world, site).await;
    }
}

pub async fn check_cursors(world: &World, site: usize) {
    for broker in world.sites[site].all(Role::Broker) {
        for log in world.logs_at(broker) {
            check_log(world, broker, log).await;
        }
    }
}

async fn check_log(world: &World, broker: &Machine, log: Log) {
    let asked_at = world.now();
    for (subscription, ranges) in read_cursors(world, broker, log).await {
        for acked in ranges {
            world.model(|model| model.see_cursor(subscription, log, acked, asked_at));
        }
    }
}

/// What a subscription has acknowledged, if its topic is loaded.
pub async fn acked_entries(
    world: &World,
    log: Log,
    subscription: usize,
) -> Option<Vec<Range<Position>>> {
    for broker in world.sites[log.site].all(Role::Broker) {
        if let Some(acked) = read_cursors(world, broker, log).await.remove(&subscription) {
            return Some(acked);
        }
    }
    None
}

/// The acknowledged entries of each subscription.
async fn read_cursors(
    world: &World,
    broker: &Machine,
    log: Log,
) -> BTreeMap<usize, Vec<Range<Position>>> {
    let topic = TopicName::parse(&format!("persistent://{}", log.name())).expect("a valid name");
    let mut cursors = BTreeMap::new();
    for response in ask(broker, |id| ShardRequest::Topic {
        id,
        topic: topic.clone(),
    })
    .await
    {
        let ShardResponse::Topic {
            stats: Some(found), ..
        } = response
        else {
            continue;
        };
        if !found.stats.is_open {
            continue;
        }
        for cursor in &found.stats.subscriptions {
            let Some(subscription) =
                world.model(|model| model.find_subscription(log, &cursor.name))
            else {
                continue;
            };
            let next = position_after(&cursor.mark_delete.to_string()).expect("a position");
            let details = found
                .details
                .subscriptions
                .iter()
                .filter(|details| details.name == cursor.name);
            let runs = details
                .flat_map(|details| &details.individually_acked)
                .map(|run| {
                    let ledger = run.ledger.cast_unsigned();
                    (ledger, run.first.cast_unsigned())..(ledger, run.last.cast_unsigned() + 1)
                });
            let acked = std::iter::once((0, 0)..next).chain(runs);
            cursors.insert(subscription, acked.collect());
        }
    }
    cursors
}
