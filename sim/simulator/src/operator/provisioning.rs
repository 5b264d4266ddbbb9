//! Creates the namespace, the topics and the subscriptions, and again whenever they are missing.

use crate::client::admin::{self, call};
use crate::client::{self, Client, DEAD_LETTER_SUBSCRIPTION, DEAD_LETTER_TOPIC};
use crate::deployment::Role;
use crate::plan::Plan;
use crate::switches::Switch;
use crate::world::{Phase, World, eventually};
use crate::{dice, outcome};
use hulse_reference_model::{
    Known, Log, Policy, Scope, Subscription, SubscriptionKind, TOPICS, topic_name,
};
use serde_json::{Value, json};

/// The namespace of the model's topics.
pub const NAMESPACE: &str = "sim/ns";
/// The namespace of topics that get one message and are never used again.
pub const IDLE_NAMESPACE: &str = "quiet/idle";

const IDLE_TOPICS: usize = 6;

const PROPERTIES_NOT_REPLICATED: Known = Known::exception(
    "PropertiesNotReplicated",
    "The markers that create a replicated subscription in another region have no field for its properties.",
);

/// Creates everything, and starts the tasks that keep it.
pub async fn set_up(world: &'static World) {
    let sites = 0..world.sites.len();
    let all = async || {
        for site in sites.clone() {
            if world.has(Switch::Racks) {
                set_racks(world, site).await?;
            }
            create_namespace(world, site).await?;
        }
        for (site, topic) in sites
            .clone()
            .flat_map(|site| (0..TOPICS).map(move |it| (site, it)))
        {
            provision(world, site, topic).await?;
        }
        Ok::<_, String>(())
    };
    if let Err(error) = eventually(60, all).await {
        outcome::fail("cannot set up", error);
    }
    if world.has(Switch::IdleTopics) {
        // A small second tenant makes a filling disk keep its reserve from the first.
        let tenant = json!({"allowedClusters": [world.sites[0].name()]});
        call(world, 0, "PUT tenants/quiet", tenant).await;
        let created = call(
            world,
            0,
            &format!("PUT namespaces/{IDLE_NAMESPACE}"),
            Value::Null,
        )
        .await;
        let client = Client::new(world);
        for topic in 0..IDLE_TOPICS {
            if let Err(error) =
                client::publish(&client, 0, &format!("{IDLE_NAMESPACE}/t{topic}")).await
            {
                outcome::fail("cannot set up", format!("{created:?}, {error:?}"));
            }
        }
    }
    for (site, topic) in sites.flat_map(|site| (0..TOPICS).map(move |it| (site, it))) {
        tokio::task::spawn_local(keep(world, site, topic));
    }
}

async fn set_racks(world: &World, site: usize) -> Result<(), String> {
    let racks = world.plan.racks();
    for (index, bookie) in world.sites[site].all(Role::Bookie).iter().enumerate() {
        let request = format!("POST bookies/racks-info/{}?group=default", bookie.name);
        let rack = json!({"rack": format!("r{}", index % racks)});
        call(world, site, &request, rack).await.accept(&[])?;
        outcome::exercised(Switch::Racks);
    }
    Ok(())
}

async fn keep(world: &'static World, site: usize, topic: usize) {
    let mut partitions = Some(world.partitions[topic].get());
    while world.phase() != Phase::Closed {
        dice::pause(700).await;
        let wanted = world.partitions[topic].get();
        if world.model(|it| it.is_changing(Scope::topic(site, topic))) {
            partitions = None;
        } else if partitions != Some(wanted) || !missing(world, site, topic).is_empty() {
            crate::faults::provoke(world, site);
            partitions = provision(world, site, topic).await.ok().map(|()| wanted);
        }
    }
}

fn missing(world: &World, site: usize, topic: usize) -> Vec<(usize, Subscription)> {
    let mut all = Vec::from_iter(world.model(|it| it.subscriptions()).into_iter().enumerate());
    all.retain(|(number, it)| {
        // Only retention keeps messages for a reader.
        let is_kept = it.kind != SubscriptionKind::Reader || world.plan.retention().is_none();
        (it.site, it.topic) == (site, topic)
            && is_kept
            && it.latest_from.is_none_or(|start| start < world.now())
            && world.model(|it| it.exists_since(*number).is_none())
    });
    all
}

fn quota_bytes(plan: &Plan) -> usize {
    plan.choose("quota bytes", &[3000, 10_000])
}

/// Those of the namespace's policies that remove messages.
pub fn initial_policies(plan: &Plan) -> Vec<Policy> {
    let mut policies = Vec::from_iter(plan.ttl().map(Policy::Ttl));
    if plan.quota_policy() == Some("consumer_backlog_eviction") {
        policies.push(Policy::Eviction(quota_bytes(plan)));
    }
    policies
}

async fn create_namespace(world: &World, site: usize) -> Result<(), String> {
    let regions = if world.plan.edge() == Some(site) {
        site..site + 1
    } else {
        0..world.plan.regions()
    };
    let regions = &world.sites[regions];
    let clusters = Vec::from_iter(regions.iter().map(|it| it.name()));
    if world.phase() == Phase::Setup {
        for other in regions.iter().filter(|it| it.number != site) {
            call(
                world,
                site,
                &format!("PUT clusters/{}", other.name()),
                other.urls(),
            )
            .await
            .accept(&[409])?;
        }
        call(
            world,
            site,
            "PUT tenants/sim",
            json!({"allowedClusters": clusters}),
        )
        .await
        .accept(&[409])?;
    }
    if world.phase() == Phase::Setup && world.has(Switch::DeadLetters) {
        let request =
            format!("PUT persistent/{DEAD_LETTER_TOPIC}/subscription/{DEAD_LETTER_SUBSCRIPTION}");
        call(world, site, &request, Value::Null)
            .await
            .accept(&[409])?;
    }
    let plan = &world.plan;
    let is_partitioned = plan.has(Switch::Partitions)
        && (plan.regions() > 1 || plan.choose("auto-created type", &[true, false]));
    let quota = plan.quota_policy().map(|policy| {
        let limit = quota_bytes(plan);
        json!({"destination_storage": {"limitSize": limit, "limitTime": -1, "policy": policy}})
    });
    let strategy = match plan.has(Switch::SchemaEvolution) {
        // As the manual says, a link stops at a schema that its remote refuses.
        true if plan.sites() > 1 => "ALWAYS_COMPATIBLE",
        true => "BACKWARD",
        false => "UNDEFINED",
    };
    let policies = json!({
        "schema_compatibility_strategy": strategy,
        "replication_clusters": clusters,
        "bundles": {"numBundles": plan.choose("bundles", &[1, 2, 4])},
        "deduplicationEnabled": plan.has(Switch::Deduplication),
        "message_ttl_in_seconds": plan.ttl().map(|it| it.as_secs()),
        "backlog_quota_map": quota.unwrap_or(json!({})),
        "compaction_threshold": plan.has(Switch::Compaction).then(|| plan.choose("compaction threshold", &[0, 1500])),
        "autoTopicCreationOverride": {
            "allowAutoTopicCreation": plan.has(Switch::AutoCreation),
            "topicType": if is_partitioned { "partitioned" } else { "non-partitioned" },
            "defaultNumPartitions": is_partitioned.then_some(1),
        },
    });
    call(
        world,
        site,
        &format!("PUT namespaces/{NAMESPACE}"),
        policies,
    )
    .await
    .accept(&[409])
    .map(drop)
}

/// Creates what is missing of a topic.
pub async fn provision(world: &World, site: usize, topic: usize) -> Result<(), String> {
    let asked_at = world.now();
    create_namespace(world, site).await?;
    create_topic(world, site, topic).await?;
    for (number, subscription) in missing(world, site, topic) {
        for site in world.model(|it| it.sites_of(number)) {
            for log in logs(world, site, topic).await? {
                create_subscription(world, log, &subscription).await?;
            }
        }
        world.model(|it| it.see_subscription(number, asked_at));
    }
    let subscriptions = world.model(|it| it.subscriptions()).into_iter();
    let is_restored = world.model(|it| it.was_restored(site));
    for subscription in subscriptions
        .filter(|it| it.topic == topic && (it.is_replicated || it.site == site && is_restored))
    {
        let known = subscription
            .is_replicated
            .then_some(PROPERTIES_NOT_REPLICATED);
        if world.plan.edge() != Some(site) || !subscription.is_replicated {
            restore_properties(world, site, &subscription, known).await?;
        }
    }
    Ok(())
}

async fn restore_properties(
    world: &World,
    site: usize,
    subscription: &Subscription,
    known: Option<Known>,
) -> Result<(), String> {
    let wanted = json!(client::properties(subscription));
    for log in logs(world, site, subscription.topic)
        .await?
        .into_iter()
        .filter(|_| wanted != json!({}))
    {
        let path = format!(
            "persistent/{}/subscription/{}/properties",
            log.name(),
            subscription.name
        );
        let found = call(world, site, &format!("GET {path}"), Value::Null).await;
        if found.status != 404 && found.accept(&[])? != wanted {
            outcome::violated(
                "subscription properties lost",
                format!("{path} in site {site}"),
                known,
            );
            call(world, site, &format!("PUT {path}"), wanted.clone())
                .await
                .accept(&[])?;
        }
    }
    Ok(())
}

async fn create_topic(world: &World, site: usize, topic: usize) -> Result<(), String> {
    let (path, wanted) = (
        format!("persistent/{}", topic_name(topic)),
        world.partitions[topic].get(),
    );
    let created = match wanted {
        0 => call(world, site, &format!("PUT {path}"), Value::Null).await,
        _ => {
            call(
                world,
                site,
                &format!("PUT {path}/partitions"),
                json!(wanted),
            )
            .await
        }
    };
    if created.status == 409
        && world.has(Switch::AutoCreation)
        && world.model(|it| it.was_deleted(topic))
    {
        outcome::exercised_in(site, topic, Switch::AutoCreation);
    }
    let status = created.status;
    created.accept(&[409])?;
    let found = logs(world, site, topic)
        .await
        .map_err(|error| format!("its creation gets {status}, and {error}"))?;
    if found[0].partition.is_some() && found.len() < wanted as usize {
        call(
            world,
            site,
            &format!("POST {path}/partitions"),
            json!(wanted),
        )
        .await
        .accept(&[])?;
    }
    Ok(())
}

/// The logs that a topic's name leads to.
pub(super) async fn logs(world: &World, site: usize, topic: usize) -> Result<Vec<Log>, String> {
    let metadata = admin::get(
        world,
        site,
        &format!("persistent/{}/partitions", topic_name(topic)),
    )
    .await?;
    let count = metadata["partitions"].as_u64().unwrap_or(0) as u32;
    let log = |index| Log {
        site,
        topic,
        partition: (count > 0).then_some(index),
    };
    Ok((0..count.max(1)).map(log).collect())
}

async fn create_subscription(
    world: &World,
    log: Log,
    subscription: &Subscription,
) -> Result<(), String> {
    let path = format!("persistent/{}", log.name());
    let id = if subscription.latest_from.is_some() {
        i64::MAX
    } else {
        -1
    };
    let start =
        json!({"ledgerId": id, "entryId": id, "properties": client::properties(subscription)});
    let request = format!(
        "PUT {path}/subscription/{}?replicated={}",
        subscription.name, subscription.is_replicated
    );
    let response = match subscription.kind {
        SubscriptionKind::Reader => return Ok(()),
        SubscriptionKind::Table => {
            call(
                world,
                log.site,
                &format!("PUT {path}/compaction"),
                Value::Null,
            )
            .await
            .accept(&[409])?;
            let stats = admin::get(world, log.site, &format!("{path}/internalStats")).await?;
            return stats["cursors"]
                .get(&subscription.name)
                .map(drop)
                .ok_or(format!("{log} is not compacted"));
        }
        _ => call(world, log.site, &request, start).await,
    };
    response.accept(&[409]).map(drop)
}
