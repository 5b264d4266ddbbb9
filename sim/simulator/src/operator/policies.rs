//! An operator sets a policy under load, and removes it a while later.

use super::provisioning::NAMESPACE;
use crate::client::admin::call;
use crate::switches::Switch;
use crate::world::{World, eventually};
use crate::{dice, faults};
use hulse_reference_model::{Policy, Scope, TOPICS, topic_name};
use serde_json::{Value, json};
use std::time::Duration;

#[derive(Clone)]
struct Setting {
    /// The route below the topic or the namespace.
    route: &'static str,
    body: Value,
    /// What it changes for the model.
    policy: Option<Policy>,
}

impl Setting {
    fn new(route: &'static str, body: Value) -> Setting {
        Setting {
            route,
            body,
            policy: None,
        }
    }

    fn with(self, policy: Policy) -> Setting {
        Setting {
            policy: Some(policy),
            ..self
        }
    }
}

pub async fn limit_rate(world: &'static World, site: usize, topic: usize) -> Option<()> {
    let rate = json!({"dispatchThrottlingRateInMsg": 20, "dispatchThrottlingRateInByte": -1, "ratePeriodInSecond": 1});
    let setting = dice::pick(&[
        Setting::new("dispatchRate", rate.clone()),
        Setting::new("subscriptionDispatchRate", rate.clone()),
        Setting::new("replicatorDispatchRate", rate),
        Setting::new(
            "publishRate",
            json!({"publishThrottlingRateInMsg": 5, "publishThrottlingRateInByte": -1}),
        ),
    ]);
    let scope = dice::pick(&[Scope::topic(site, topic), Scope::site(site)]);
    apply(world, scope, setting).await
}

/// Removes the rate limits that a backup has brought back, and under which no backlog would drain in time.
pub async fn remove_restored_rates(world: &'static World, site: usize) {
    if !world.has(Switch::RateLimits) {
        return;
    }
    let topics = (0..TOPICS).map(|topic| format!("persistent/{}", topic_name(topic)));
    for scope in topics.chain([format!("namespaces/{NAMESPACE}")]) {
        for route in [
            "dispatchRate",
            "subscriptionDispatchRate",
            "replicatorDispatchRate",
            "publishRate",
        ] {
            let request = format!("DELETE {scope}/{route}");
            let remove = async || {
                call(world, site, &request, Value::Null)
                    .await
                    .accept(&[404])
            };
            // The drain reports a limit that stays.
            let _ = eventually(60, remove).await;
        }
    }
}

/// Overrides one of the namespace's policies for a topic.
pub async fn change(world: &'static World, site: usize, topic: usize) -> Option<()> {
    let mut settings = vec![
        Setting::new("maxUnackedMessagesOnConsumer", json!(5)),
        Setting::new("maxUnackedMessagesOnSubscription", json!(10)),
        match world.has(Switch::Deduplication) {
            true => {
                Setting::new("deduplicationEnabled", json!(false)).with(Policy::NoDeduplication)
            }
            false => Setting::new("deduplicationEnabled", json!(true)).with(Policy::Deduplication),
        },
    ];
    if world.has(Switch::Delays) {
        settings.push(
            Setting::new("delayedDelivery", json!({"tickTime": 50, "active": false}))
                .with(Policy::NoDelays),
        );
    }
    if world.has(Switch::Compaction) {
        settings.push(Setting::new("compactionThreshold", json!(300)));
    }
    if world.has(Switch::Ttl) {
        settings.push(
            Setting::new("messageTTL?messageTTL=1", Value::Null)
                .with(Policy::Ttl(Duration::from_secs(1))),
        );
    }
    if world.has(Switch::Quotas) {
        let quota = |policy| {
            Setting::new(
                "backlogQuota",
                json!({"limitSize": 3000, "limitTime": -1, "policy": policy}),
            )
        };
        settings.push(quota("producer_exception"));
        if world.plan.may_discard() {
            settings.push(quota("consumer_backlog_eviction").with(Policy::Eviction(3000)));
        }
    }
    apply(world, Scope::topic(site, topic), dice::pick(&settings)).await
}

async fn apply(world: &'static World, scope: Scope, setting: Setting) -> Option<()> {
    let path = match scope.topic {
        Some(topic) => format!("persistent/{}/{}", topic_name(topic), setting.route),
        None => format!("namespaces/{NAMESPACE}/{}", setting.route),
    };
    let period = setting
        .policy
        .map(|policy| world.model(|model| model.begin_policy(scope, policy)));
    faults::provoke(world, scope.site);
    let set = call(world, scope.site, &format!("POST {path}"), setting.body)
        .await
        .accept(&[]);
    dice::pause(4000).await;
    if set.is_err() {
        world.let_requests_arrive().await;
    }
    let remove = async || {
        call(world, scope.site, &format!("DELETE {path}"), Value::Null)
            .await
            .accept(&[404])
    };
    eventually(60, remove).await.ok()?;
    if let Some(period) = period {
        // Other brokers hear of it through the metadata store.
        world.let_requests_arrive().await;
        world.model(|model| model.end_policy(period));
    }
    set.ok().map(drop)
}
