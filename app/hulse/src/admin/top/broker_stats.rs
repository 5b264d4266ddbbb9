//! An overview of one broker from Pulsar's `broker-stats/topics`.

use super::Arguments;
use crate::admin::Result;
use crate::admin::api::Api;
use crate::admin::report::{items, members};
use crate::admin::target::namespace_path;
use hulse_admin::overview::{Figures, Key, Overview, Sort};
use hulse_events::CursorRole;
use hulse_model::TopicName;
use serde_json::Value;

pub fn read(api: &Api, arguments: &Arguments) -> Result<Overview> {
    if let Some(namespace) = &arguments.namespace {
        // It fails for a namespace that does not exist.
        api.get(&format!("{}/bundles", namespace_path(namespace)?))?;
    }
    Ok(convert(&api.get("broker-stats/topics")?, arguments))
}

fn convert(stats: &Value, arguments: &Arguments) -> Overview {
    let (mut overview, filter) = (Overview::default(), arguments.filter.to_lowercase());
    let topics = members(stats)
        .flat_map(|(_, bundles)| members(bundles))
        .flat_map(|(_, domains)| members(domains))
        .flat_map(|(_, topics)| members(topics))
        .filter_map(|(name, stats)| Some((TopicName::parse(name).ok()?, stats)))
        .filter(|(name, _)| !name.local().starts_with("__"));
    let wanted = arguments.namespace.as_ref();
    for (topic, stats) in topics.filter(|(it, _)| wanted.is_none_or(|one| one == it.namespace())) {
        let key = |name: &str| Key {
            topic: topic.base().to_owned(),
            name: name.to_owned(),
            ..Key::default()
        };
        let mut total = Figures {
            rate_in: number(stats, "msgRateIn"),
            throughput_in: number(stats, "msgThroughputIn"),
            storage_bytes: number(stats, "storageSize") as u64,
            producers: number(stats, "producerCount") as u64,
            ..Figures::default()
        };
        for (name, stats) in members(&stats["subscriptions"]) {
            let (key, figures) = (key(name), of_subscription(stats));
            if !CursorRole::of(name).is_controllable() {
                continue;
            }
            total.add(&figures);
            if key.matches(&filter) {
                if figures.stalled {
                    overview.stalled.push(key.clone(), figures);
                }
                overview.subscriptions.push(key, figures);
            }
        }
        overview.total.add(&total);
        if key("").matches(&filter) {
            overview.topics.push(key(""), total);
        }
    }
    let ([topics, subscriptions], limit) = (arguments.orders(), arguments.limit.into());
    overview.topics.keep_first(topics, limit);
    overview.subscriptions.keep_first(subscriptions, limit);
    overview.stalled.keep_first(Sort::Lag, limit);
    overview
}

/// Without ages, a backlog is stalled if nothing was delivered or acknowledged in the broker's period.
fn of_subscription(stats: &Value) -> Figures {
    let (rate_out, ack_rate) = (number(stats, "msgRateOut"), number(stats, "messageAckRate"));
    let lag = number(stats, "msgBacklog") as u64;
    Figures {
        rate_out,
        throughput_out: number(stats, "msgThroughputOut"),
        ack_rate,
        lag,
        consumers: items(&stats["consumers"]).len() as u64,
        stalled: lag > 0 && rate_out + ack_rate == 0.0,
        ..Figures::default()
    }
}

fn number(stats: &Value, field: &str) -> f64 {
    stats[field].as_f64().unwrap_or(0.0)
}
