//! The checks that look inside the brokers, because no client can see them: memory and leases.

use crate::deployment::{Machine, Role, Site, cache_bytes, unwritten_bytes_max};
use crate::outcome;
use crate::world::{Phase, World};
use hulse_shard::{ShardRequest, ShardResponse};
use std::time::Duration;
use tokio::time::{sleep, timeout};

const INTERVAL: Duration = Duration::from_millis(500);

/// A consumer's unwritten bytes can pass their limit by one entry.
const ENTRY_BYTES_MAX: u64 = 8 * 1024;

/// Runs until the clients leave.
pub async fn watch_brokers(world: &'static World) {
    let mut suspects = Vec::new();
    while world.phase() != Phase::Closed {
        sleep(INTERVAL).await;
        // A broker may hear of a new session just before it hears of the loss of the old one.
        let found = Vec::from_iter(
            world
                .sites
                .iter()
                .filter_map(|it| double_ownership(world, it)),
        );
        if let Some(text) = found.iter().find(|it| suspects.contains(*it)) {
            outcome::fail("two owners", text.clone());
        }
        suspects = found;
        let brokers = Vec::from_iter(world.machines().filter(|it| it.role == Role::Broker));
        for response in ask(crate::dice::pick(&brokers), |id| ShardRequest::Stats {
            id,
            last: None,
        })
        .await
        {
            check_memory(world, &response);
        }
    }
}

/// What an idle broker still has in flight.
pub async fn check_idle(world: &World) -> Result<(), String> {
    for machine in world.machines() {
        for response in ask(machine, |id| ShardRequest::LeftoverState { id }).await {
            if let ShardResponse::LeftoverState {
                state: Some((what, count)),
                ..
            } = response
            {
                return Err(format!("{} has {count} {what}", machine.name));
            }
        }
    }
    Ok(())
}

/// The answers of those shards that answer at once.
pub(super) async fn ask(
    machine: &Machine,
    request: impl Fn(u64) -> ShardRequest,
) -> Vec<ShardResponse> {
    let mut responses = Vec::new();
    if let Some(context) = machine.context() {
        for inbox in &context.inboxes {
            let response =
                timeout(INTERVAL / 10, context.shard_client.request(inbox, &request)).await;
            responses.extend(response.ok().flatten());
        }
    }
    responses
}

fn check_memory(world: &World, response: &ShardResponse) {
    let ShardResponse::Stats { topics, logs, .. } = response else {
        return;
    };
    let subscriptions = topics.iter().flat_map(|it| &it.stats.subscriptions);
    // Replicators share a window instead.
    let consumers = subscriptions
        .filter(|it| it.remote().is_none())
        .flat_map(|it| &it.consumers);
    let unwritten = consumers.map(|it| it.unwritten_bytes).max().unwrap_or(0);
    for (what, bytes, limit) in [
        (
            "the cache",
            logs.as_ref().map_or(0, |it| it.cache_bytes),
            cache_bytes(&world.plan),
        ),
        (
            "a consumer",
            unwritten,
            unwritten_bytes_max(&world.plan) + ENTRY_BYTES_MAX,
        ),
    ] {
        if bytes > limit {
            outcome::fail(
                "memory limit exceeded",
                format!("{what} has {bytes} bytes of {limit}"),
            );
        }
    }
}

/// Two brokers with live sessions that serve one topic.
fn double_ownership(world: &World, site: &Site) -> Option<String> {
    let server = site.metadata.as_ref()?;
    if world.model(|it| it.is_restore_pending(site.number)) {
        return None;
    }
    let mut all: Vec<(&str, hulse_model::Bundle)> = Vec::new();
    for broker in site
        .all(Role::Broker)
        .into_iter()
        .filter(|it| it.process().is_some_and(|it| server.has_session(it)))
    {
        let owned = broker
            .context()
            .and_then(|it| it.cluster.as_ref())
            .map(|it| it.owned_bundles());
        for bundle in owned.unwrap_or_default() {
            let overlaps = |(owner, other): &&(&str, hulse_model::Bundle)| {
                *owner != broker.name
                    && other.namespace == bundle.namespace
                    && other.range.overlaps(bundle.range)
            };
            if let Some((owner, other)) = all.iter().find(overlaps) {
                return Some(format!(
                    "{owner} has {other}, and {} has {bundle}",
                    broker.name
                ));
            }
            all.push((&broker.name, bundle));
        }
    }
    None
}
