//! The checks that are not about a single delivery, in the order of a run.

mod brokers;
mod cursors;
mod drain;
mod health;
mod machine_loss;
mod orphans;
mod placement;
mod slow_link;
mod stalls;
mod storage;
mod takeover;
mod topic_list;
mod topics;
mod trimming;

pub use brokers::watch_brokers;
pub use cursors::{acked_entries, check_cursors, watch_cursors};
pub use drain::check_drain;
pub use health::check_health;
pub use machine_loss::check_machine_loss;
pub use placement::check_placement;
pub use slow_link::check_slow_link;
pub use storage::check_leaks;
pub use takeover::{Inherited, check_hold, see_takeover, used_ledgers};
pub use topic_list::check_topic_list;
pub use topics::{check_statistics, check_topics};
pub use trimming::check_trimming;

use crate::client::{Transaction, admin, coordinator_topic};
use crate::outcome;
use crate::switches::Switch;
use crate::world::{Activity, World};
use hulse_reference_model::{TOPICS, topic_name};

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
    outcome::fail(check, text)
}

fn all_topics(world: &World) -> impl Iterator<Item = (usize, usize)> + use<> {
    (0..world.sites.len()).flat_map(|site| (0..TOPICS).map(move |topic| (site, topic)))
}
