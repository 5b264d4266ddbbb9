//! The applications. They speak the binary protocol and HTTP over the simulated network, as Pulsar's
//! clients do, and tell the model what they see.

pub mod admin;
mod connection;
mod consumer;
mod entries;
mod joiner;
mod library;
mod producer;
mod reader;
mod receiver;
mod transaction;

pub use connection::Client;
pub use consumer::SeekTarget;
pub use entries::MARKER;
pub use producer::{publish, publish_payload};
pub use reader::{Selection, read_all, read_selection};
pub use transaction::{Transaction, coordinator_topic};

use crate::dice;
use crate::switches::Switch;
use crate::world::{Phase, World};
use hulse_reference_model::{Backoff, Log, Subscription, SubscriptionKind, TOPICS};
use library::Library;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use tokio::task::{JoinHandle, spawn_local};

/// Where every site's dead letters go.
pub const DEAD_LETTER_TOPIC: &str = "public/default/dead-letters";
pub const DEAD_LETTER_SUBSCRIPTION: &str = "collector";

/// More than the chunked messages that Java and C++ join at a time.
const MANY_PRODUCERS: usize = 16;

/// Chooses the subscriptions. The first topic gets every type that is switched on.
pub fn add_subscriptions(world: &World) {
    use SubscriptionKind::*;
    let types = [
        (Switch::Exclusive, Exclusive),
        (Switch::Failover, Failover),
        (Switch::Shared, Shared),
        (Switch::KeyShared, KeyShared),
    ];
    let mut kinds = Vec::from_iter(types.iter().filter(|it| world.has(it.0)).map(|it| it.1));
    let needs_shared = [Switch::DeadLetters, Switch::Backoff, Switch::Delays];
    if world.plan.has_any(&needs_shared) && kinds.iter().all(|it| it.is_ordered()) {
        kinds.push(dice::pick(&[Shared, KeyShared]));
    }
    if kinds.is_empty() || world.has(Switch::CumulativeAcks) && !kinds[0].is_ordered() {
        let choices = if world.has(Switch::CumulativeAcks) {
            2
        } else {
            4
        };
        kinds.push(types[dice::below(choices)].1);
    }
    let backoff = Backoff {
        // The longer one outlasts an unload or a restart.
        first: Duration::from_millis(world.plan.choose("backoff", &[50, 400])),
        max: Duration::from_millis(800),
    };
    for (site, topic) in
        (0..world.sites.len()).flat_map(|site| (0..TOPICS).map(move |it| (site, it)))
    {
        let mut own = match (site, topic) {
            (0, 0) => kinds.clone(),
            _ => vec![dice::pick(&kinds)],
        };
        let latest = (world.has(Switch::Latest) && site == 0).then_some(own.len());
        own.extend(latest.map(|_| dice::pick(&kinds)));
        own.extend(world.has(Switch::Readers).then_some(Reader));
        own.extend(world.has(Switch::Compaction).then_some(Table));
        own.extend((world.has(Switch::EdgeLink) && (site, topic) == (0, 1)).then_some(Edge));
        for (number, kind) in own.into_iter().enumerate() {
            let has = |switch| world.has(switch) && kind.has_consumers() && !dice::one_in(3);
            let is_latest = latest == Some(number);
            let has_dead_letters = has(Switch::DeadLetters) && !kind.is_ordered();
            let mut subscription = Subscription {
                site,
                topic,
                name: match kind {
                    Table => "__compaction".to_owned(),
                    Edge => crate::deployment::EDGE_NAME.to_owned(),
                    _ if is_latest => format!("latest-{kind:?}-{site}-{topic}").to_lowercase(),
                    _ => format!("{kind:?}-{site}-{topic}").to_lowercase(),
                },
                kind,
                has_filter: has(Switch::Filters),
                has_dead_letters,
                has_client_dead_letters: has_dead_letters && has(Switch::ClientDeadLetters),
                latest_from: is_latest
                    .then(|| world.now() + dice::millis(world.plan.fault_millis() * 3 / 4)),
                backoff: (has(Switch::Backoff) && !kind.is_ordered()).then_some(backoff),
                counts_lost_connections: false,
                is_replicated: world.has(Switch::ReplicatedSubscriptions)
                    && (site, number) == (0, 0),
            };
            subscription.counts_lost_connections =
                has_policy(&subscription) && has(Switch::CountLostConnections);
            trace!("{subscription:?}");
            world.model(|it| it.add_subscription(subscription));
        }
    }
}

/// Whether the broker moves its dead letters.
fn has_policy(subscription: &Subscription) -> bool {
    subscription.has_dead_letters && !subscription.has_client_dead_letters
}

/// The subscription properties that give a subscription its features.
pub fn properties(subscription: &Subscription) -> BTreeMap<&'static str, String> {
    let mut all = BTreeMap::new();
    let mut set = |key, value: &str| all.insert(key, value.to_owned());
    if subscription.has_filter {
        set("hulse.filter", "properties.passes == 'true'");
    }
    if has_policy(subscription) {
        set("hulse.dead-letter.max-deliveries", "2");
        set("hulse.dead-letter.topic", DEAD_LETTER_TOPIC);
    }
    if subscription.counts_lost_connections {
        set("hulse.dead-letter.count-lost-connections", "true");
    }
    if let Some(Backoff { first, max }) = subscription.backoff {
        let millis = |duration: Duration| duration.as_millis().to_string();
        set("hulse.redelivery.backoff-ms", &millis(first));
        set("hulse.redelivery.backoff-max-ms", &millis(max));
    }
    all
}

/// The producers on each log of a topic.
fn producer_count(world: &World, site: usize, topic: usize) -> usize {
    if world.has(Switch::ManyProducers) && (site, topic) == (0, 0) {
        MANY_PRODUCERS
    } else {
        2
    }
}

/// Sends one more message, after the faults.
pub fn send_one(client: &Rc<Client>, log: Log) {
    let number = MANY_PRODUCERS + dice::below(1 << 20);
    spawn_local(producer::run(Rc::clone(client), Rc::default(), log, number));
}

/// Starts all applications.
pub fn start(world: &'static World) {
    for site in 0..world.sites.len() {
        start_site(world, site);
        spawn_local(crate::audit::watch_cursors(world, site));
    }
}

pub fn start_site(world: &'static World, site: usize) {
    let transactions = Rc::new(transaction::Pool::default());
    if world.has(Switch::Transactions) {
        world.spawn_application(site, Rc::clone(&transactions).run(Client::new(world), site));
    }
    if world.has(Switch::DeadLetters) {
        world.spawn_application(site, reader::collect_dead_letters(Client::new(world), site));
    }
    // Producers and consumers of several topics share each client's connections.
    let clients = [(); 2].map(|()| Client::of(world, Library::draw(world)));
    for topic in 0..TOPICS {
        world.spawn_application(
            site,
            follow_partitions(clients.clone(), Rc::clone(&transactions), site, topic),
        );
    }
}

/// Keeps producers and consumers on each partition of a topic. As in Pulsar's clients, they stay
/// when the topic's partitions become fewer.
async fn follow_partitions(
    clients: [Rc<Client>; 2],
    transactions: Rc<transaction::Pool>,
    site: usize,
    topic: usize,
) {
    let world = clients[0].world;
    let subscriptions = world.model(|it| it.subscriptions()).into_iter().enumerate();
    let subscriptions = subscriptions.filter(|(_, it)| (it.site, it.topic) == (site, topic));
    let mut users =
        Vec::from_iter((0..producer_count(world, site, topic)).map(|number| (None, number)));
    for (number, subscription) in subscriptions {
        let count = match subscription.kind {
            SubscriptionKind::Edge => 0,
            SubscriptionKind::Table => usize::from(world.has(Switch::TableViews)),
            SubscriptionKind::Reader => 1,
            _ if subscription.is_replicated => 1,
            _ if world.has(Switch::ManyConsumers) && number == 0 => {
                24 / world.partitions[0].get().max(1) as usize
            }
            _ => 1 + dice::below(3),
        };
        users.extend((0..count).map(|it| (Some((number, subscription.clone())), it)));
    }
    let mut tasks = BTreeMap::<(Log, usize), JoinHandle<()>>::new();
    let mut orders = world.orders();
    while world.phase() != Phase::Closed {
        let whole = Log {
            site,
            topic,
            partition: None,
        };
        let may_use = orders.borrow_and_update().may_use(whole);
        let logs = if may_use {
            clients[0].logs(site, topic, true).await.ok()
        } else {
            None
        };
        for (log, at) in logs
            .into_iter()
            .flatten()
            .flat_map(|log| (0..users.len()).map(move |it| (log, it)))
        {
            if tasks.get(&(log, at)).is_some_and(|it| !it.is_finished()) {
                continue;
            }
            let (client, pool) = (Rc::clone(&clients[at % 2]), Rc::clone(&transactions));
            let task = match users[at].clone() {
                (None, _) if world.phase() != Phase::Faults => continue,
                (None, number) => {
                    world.spawn_application(site, producer::run(client, pool, log, number))
                }
                (Some((number, it)), _) if !it.kind.has_consumers() => {
                    world.spawn_application(site, reader::run(client, number, it, log))
                }
                (Some((number, it)), _) => {
                    world.spawn_application(site, consumer::run(client, pool, number, it, log))
                }
            };
            tasks.insert((log, at), task);
        }
        tokio::select! {
            () = dice::pause(2500) => {}
            _ = orders.changed() => {}
        }
    }
}
