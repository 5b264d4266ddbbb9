//! The checks that are not about a single delivery, in the order of a run.

mod brokers;
mod health;
mod orphans;
mod placement;
mod slow_link;
mod storage;
mod takeover;
mod topic_list;
mod topics;
mod trimming;

pub use brokers::watch_brokers;
pub use health::check_health;
pub use placement::check_placement;
pub use slow_link::check_slow_link;
pub use storage::check_leaks;
pub use takeover::{Inherited, check_hold, see_takeover, used_ledgers};
pub use topic_list::check_topic_list;
pub use topics::{check_drain, check_statistics, check_topics};
pub use trimming::check_trimming;

use crate::client::{Transaction, admin, coordinator_topic};
use crate::outcome;
use crate::switches::Switch;
use crate::world::{Activity, World};
use hulse_reference_model::{Known, TOPICS, topic_name};

const TERMINATED_DESTINATION: Known = Known::exception(
    "TerminatedDestination",
    "A terminated topic refuses the messages of other sites. Their backlog stays there, and counts towards a quota.",
);

const TERMINATED_REGION: Known = Known::exception(
    "TerminatedRegion",
    "A terminated topic takes no markers, so a replicated subscription stays behind in the regions without its consumer, and fills their quota.",
);

const RELAYED_INCOMPLETE: Known = Known::exception(
    "RelayedIncomplete",
    "Only later messages of its source show that a relayed chunked message will not be continued. A terminated topic has none.",
);

/// Fails with what is still under way.
pub fn is_done(world: &World, activity: Activity) -> Result<(), String> {
    let names = world.activities(activity);
    names
        .is_empty()
        .then_some(())
        .ok_or_else(|| format!("{} does not end", names.join(", ")))
}

/// Ends a run in which something never happens, with what `hulse why` says.
pub async fn stuck(world: &World, check: &str, mut text: String) -> ! {
    for (site, topic) in all_topics(world) {
        let why = admin::get(
            world,
            site,
            &format!("/hulse/why/persistent/{}", topic_name(topic)),
        )
        .await;
        for reason in why
            .as_ref()
            .ok()
            .and_then(|it| it.as_array())
            .into_iter()
            .flatten()
        {
            let field = |name| reason[name].as_str().unwrap_or_default();
            if field("reason") != "caught-up"
                && !field("about").contains("'reader-")
                && !field("about").contains("__compaction")
            {
                let topic = field("topic").rsplit('/').next().unwrap_or_default();
                text += &format!(
                    "; {topic}@{site}, {} {}: {}",
                    field("about"),
                    field("message"),
                    field("text")
                );
            }
        }
        text += &why
            .err()
            .map_or(String::new(), |error| format!("; {error}"));
    }
    for site in (0..world.sites.len()).filter(|_| world.has(Switch::Transactions)) {
        for coordinator in 0..Transaction::coordinators(world, site) {
            let path = format!("persistent/{}/stats", coordinator_topic(coordinator));
            let error = admin::get(world, site, &path).await.err();
            text.extend(error.map(|it| format!("; {it}")));
        }
    }
    outcome::stuck(check, text.clone(), explain(world, &text))
}

/// The exception that leaves a run stuck in this way.
fn explain(world: &World, text: &str) -> Option<Known> {
    // The edge broker pulls the second topic.
    let is_edge_terminated =
        (world.plan.edge()).is_some_and(|edge| world.model(|it| it.may_be_terminated(edge, 1)));
    if world.plan.sites() > 1
        && text.contains("whose producer has not sent the rest")
        && all_topics(world)
            .any(|(site, topic)| world.model(|it| it.may_be_terminated(site, topic)))
    {
        Some(RELAYED_INCOMPLETE)
    } else if text.contains("the remote refused the producer: Topic was already terminated")
        && (text.contains("producers are rejected until") || text.contains("entries to replay"))
        || is_edge_terminated && text.contains("producers are rejected until subscription 'edge'")
    {
        Some(TERMINATED_DESTINATION)
    } else if awaits_terminated_region(world, text) {
        Some(TERMINATED_REGION)
    } else {
        None
    }
}

/// Whether a replicated subscription fills the quota of a log where it has no consumer, while its topic
/// is terminated in a region.
fn awaits_terminated_region(world: &World, text: &str) -> bool {
    let reasons = || text.split("; ").filter_map(|it| it.split_once(", "));
    let all = world.model(|it| it.subscriptions());
    all.iter().filter(|it| it.is_replicated).any(|one| {
        let name = format!("subscription '{}'", one.name);
        let is_unused =
            |why: &str| why.starts_with(&name) && why.ends_with("no consumer is connected");
        let mut blocked = reasons().filter(|it| it.1.contains(&format!("rejected until {name}")));
        let mut regions = 0..world.plan.regions();
        blocked.any(|(log, _)| reasons().any(|it| it.0 == log && is_unused(it.1)))
            && regions.any(|site| world.model(|it| it.may_be_terminated(site, one.topic)))
    })
}

fn all_topics(world: &World) -> impl Iterator<Item = (usize, usize)> + use<> {
    (0..world.sites.len()).flat_map(|site| (0..TOPICS).map(move |topic| (site, topic)))
}
