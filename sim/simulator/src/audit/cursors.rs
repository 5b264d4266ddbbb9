//! No cursor passes a message that nobody has processed. The check reads the brokers' memory, because a
//! request would load the topic.

use super::brokers::ask;
use crate::dice;
use crate::discards::position_after;
use crate::world::{Phase, World};
use hulse_reference_model::Log;
use hulse_shard::{ShardRequest, ShardResponse};

/// Runs until the faults end.
pub async fn watch_cursors(world: &'static World, site: usize) {
    while world.phase() <= Phase::Faults {
        dice::pause(1200).await;
        check_cursors(world, site).await;
    }
}

pub async fn check_cursors(world: &World, site: usize) {
    for machine in &world.sites[site].machines {
        if world.logs_at(machine).is_empty() {
            continue;
        }
        let asked_at = world.now();
        for response in ask(machine, |id| ShardRequest::Stats { id, last: None }).await {
            let ShardResponse::Stats { topics, .. } = response else {
                continue;
            };
            for topic in topics
                .iter()
                .filter(|topic| topic.is_loaded && topic.stats.is_open)
            {
                let Some(log) = Log::parse(site, &topic.topic.to_string()) else {
                    continue;
                };
                for found in &topic.stats.subscriptions {
                    let next = position_after(&found.mark_delete.to_string()).expect("a position");
                    world.model(|model| {
                        if let Some(subscription) = model.find_subscription(log, &found.name) {
                            model.see_cursor(subscription, log, next, asked_at);
                        }
                    });
                }
            }
        }
    }
}
