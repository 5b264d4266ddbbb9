//! Applications that only read: readers, table views, and the consumer of the dead letters.

use super::connection::{Client, Failure, Result};
use super::entries::property;
use super::library::Library;
use super::receiver::{Bookmark, Received, Receiver, message_id};
use super::{DEAD_LETTER_SUBSCRIPTION, DEAD_LETTER_TOPIC, admin};
use crate::switches::Switch;
use crate::world::Phase;
use crate::{dice, outcome};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_ack::AckType;
use hulse_pulsar_wire::proto::command_subscribe::SubType;
use hulse_pulsar_wire::proto::{
    CommandAck, CommandSubscribe, IntRange, KeySharedMeta, KeySharedMode, ServerError,
};
use hulse_reference_model::{Delivery, Log, Position, Subscription, SubscriptionKind};
use serde_json::Value;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::timeout;

const QUEUE: usize = 50;

/// A reader has reached the end when nothing has come for this long.
const SILENCE: Duration = Duration::from_secs(2);

/// A reader that mostly goes on after its last message when it has lost its connection. That of a
/// table reads the compacted view.
pub async fn run(client: Rc<Client>, number: usize, subscription: Subscription, log: Log) {
    let (world, mut orders) = (client.world, client.world.orders());
    let is_table = subscription.kind == SubscriptionKind::Table;
    let name = if is_table {
        "reader-of-table"
    } else {
        &subscription.name
    };
    let mut next = None;
    // As with a stored id of `hulse-client`, it goes back to the messages that its last one has interrupted.
    let mut start = None;
    // That library's own reconnect goes on at the next entry instead, even within a message.
    let mut bookmark: Option<Bookmark> = None;
    let is_hulse = client.library == Library::Hulse;
    while world.phase() != Phase::Closed {
        let reading = async {
            if is_table && next.is_none() {
                world.table_views.borrow_mut().insert(log, Vec::new());
            }
            let mut command = subscribe(name, start, is_table);
            // The broker may begin with the entry before the start.
            let mut first = start.map(|(ledger, entry)| (ledger, entry.saturating_sub(1)));
            if let Some(bookmark) = &bookmark {
                command.start_message_id = Some(message_id(bookmark.next_entry()));
                // That entry is before the start if the reader has got only chunks of a message that it cuts.
                first = first.min(Some(bookmark.next_entry()));
            }
            // A table must drop all repeats or none, or an old value replaces a later one.
            let repeats = first..next;
            let mut receiver = Receiver::attach(
                &client,
                (log.site, &log.name()),
                Some((number, log)),
                command,
            )
            .await?;
            receiver.is_leaving = true;
            if let Some(bookmark) = &bookmark {
                receiver.resume(bookmark.clone());
            } else if is_hulse && is_table && start.is_some() {
                receiver.allow_missing_starts();
            }
            while !world.acts(Switch::ConsumerChurn, 40) {
                for message in receive(&mut receiver).await? {
                    let position = Some(message.delivery.place.0);
                    if repeats.contains(&position) {
                        continue;
                    }
                    next = position;
                    start = receiver.first_open_chunk().or(position);
                    if is_table {
                        outcome::exercised_on(log, Switch::TableViews);
                        world
                            .table_views
                            .borrow_mut()
                            .entry(log)
                            .or_default()
                            .push(message.delivery);
                        acknowledge_up_to(&receiver, message.delivery.place.0);
                        if world.acts(Switch::SlowConsumers, 10) {
                            dice::pause(2500).await;
                        }
                    } else if let Some((_, session)) = &receiver.session {
                        outcome::exercised_on(log, Switch::Readers);
                        world.model(|it| it.acknowledge(session, &[message.delivery], None, true));
                    }
                }
                if is_hulse {
                    bookmark = receiver.bookmark();
                }
            }
            Ok::<_, Failure>(())
        };
        tokio::select! {
            biased;
            _ = orders.wait_for(|it| !it.may_use(log)) => {}
            result = reading => trace!("the reader of {log} has got {result:?}"),
        }
        dice::pause(600).await;
        // The application may be restarted, and read everything again.
        if next.is_some() && dice::one_in(3) {
            (start, next, bookmark) = (None, None, None);
        } else if bookmark.is_some() && dice::one_in(3) {
            bookmark = None;
        }
    }
}

/// Reads a log, or its compacted view, from the start.
pub async fn read_all(
    client: &Client,
    number: usize,
    log: Log,
    is_compacted: bool,
) -> Result<Vec<Delivery>> {
    let command = subscribe("audit", None, is_compacted);
    read_to_end(client, Some(number), log, command).await
}

/// The part of a topic that a reader asks for.
#[derive(Clone, Copy, Debug)]
pub enum Selection {
    /// The messages whose property `passes` has this value.
    Filter(bool),
    /// The keys with a hash up to this.
    HashesUpTo(i32),
}

impl Selection {
    pub fn draw() -> Selection {
        if dice::one_in(2) {
            Selection::Filter(dice::one_in(2))
        } else {
            Selection::HashesUpTo(dice::pick(&[10_000, 30_000, 50_000]))
        }
    }
}

/// Like [`read_all`], for a reader that the model does not follow.
pub async fn read_selection(
    client: &Client,
    log: Log,
    is_compacted: bool,
    selection: Selection,
) -> Result<Vec<Delivery>> {
    let mut command = subscribe("selection", None, is_compacted);
    match selection {
        Selection::Filter(passes) => {
            let filter = format!("properties.passes == '{passes}'");
            command.metadata = vec![property("hulse.filter", filter)];
        }
        Selection::HashesUpTo(last) => {
            command.key_shared_meta = Some(KeySharedMeta {
                key_shared_mode: Some(KeySharedMode::Sticky as i32),
                hash_ranges: vec![IntRange {
                    start: Some(0),
                    end: Some(last),
                }],
                ..KeySharedMeta::default()
            });
        }
    }
    read_to_end(client, None, log, command).await
}

/// `number` is the model's subscription.
async fn read_to_end(
    client: &Client,
    number: Option<usize>,
    log: Log,
    command: CommandSubscribe,
) -> Result<Vec<Delivery>> {
    let about = format!("subscription '{}'", command.subscription());
    let mut receiver = Receiver::attach(
        client,
        (log.site, &log.name()),
        number.map(|number| (number, log)),
        command,
    )
    .await?;
    receiver.is_leaving = true;
    let mut all = Vec::new();
    // A restore can bring a rate limit back, under which a large batch takes four seconds.
    let is_limited = client.world.has(Switch::RateLimits) && client.world.has(Switch::Restore);
    let silence = SILENCE * if is_limited { 5 } else { 1 };
    while let Ok(received) = timeout(silence, receive(&mut receiver)).await {
        for message in received? {
            all.push(message.delivery);
            acknowledge_up_to(&receiver, message.delivery.place.0);
        }
    }
    if client.world.has(Switch::LastMessageId) {
        // An application reads for as long as the last message id is after its last message.
        let last = receiver.last_message_id().await?;
        if last > all.last().map(|delivery| delivery.place) {
            let text = format!(
                "it waits for the last message id {last:?} after {:?}",
                all.last()
            );
            return Err(Failure::Refused(ServerError::UnknownError, text));
        }
    }
    // The silence may be that of a failing read, or of a transaction that does not end.
    let path = format!("/hulse/why/persistent/{}", log.name());
    let why = admin::get(client.world, log.site, &path).await;
    let why = why.map_err(|_| Failure::NoAnswer)?;
    let is_failing = |it: &&Value| {
        it["about"] == *about && (it["reason"] == "unreadable" || it["reason"] == "transaction")
    };
    match why.as_array().into_iter().flatten().find(is_failing) {
        Some(it) => Err(Failure::Refused(
            ServerError::PersistenceError,
            it["text"].to_string(),
        )),
        None => Ok(all),
    }
}

/// Tells the model of each dead letter of a site. A subscription retains them for this reader.
pub async fn collect_dead_letters(client: Rc<Client>, site: usize) {
    let (world, mut seen) = (client.world, BTreeSet::new());
    let subscriptions = world.model(|it| it.subscriptions());
    while world.phase() != Phase::Closed {
        let command = subscribe(DEAD_LETTER_SUBSCRIPTION, None, false);
        if let Ok(mut receiver) =
            Receiver::attach(&client, (site, DEAD_LETTER_TOPIC), None, command).await
        {
            while let Ok(received) = receive(&mut receiver).await {
                for message in received
                    .into_iter()
                    .filter(|it| seen.insert((it.delivery.place, it.delivery.id)))
                {
                    let origin = subscriptions
                        .iter()
                        .position(|it| Some(&it.name) == message.origin.as_ref());
                    let origin = origin.unwrap_or_else(|| {
                        outcome::fail("damaged message", format!("{message:?}"))
                    });
                    let topic = subscriptions[origin].topic;
                    outcome::exercised_in(site, topic, Switch::DeadLetters);
                    if subscriptions[origin].counts_lost_connections {
                        outcome::exercised_in(site, topic, Switch::CountLostConnections);
                    }
                    world.model(|it| it.see_dead_letter(origin, message.delivery.id, site));
                }
            }
        }
        dice::pause(600).await;
    }
}

/// Starts at `first` or just before it.
fn subscribe(name: &str, first: Option<Position>, is_compacted: bool) -> CommandSubscribe {
    let start = first.map_or((u64::MAX, u64::MAX), |(ledger, entry)| {
        (ledger, entry.wrapping_sub(1))
    });
    CommandSubscribe {
        subscription: Some(format!("{name}-{}", dice::below(1 << 30))),
        sub_type: Some(SubType::Exclusive as i32),
        durable: Some(false),
        start_message_id: Some(message_id(start)),
        read_compacted: Some(is_compacted),
        ..Default::default()
    }
}

fn acknowledge_up_to(receiver: &Receiver, position: Position) {
    receiver.route.connection.send(Cmd::Ack(CommandAck {
        consumer_id: Some(receiver.route.id),
        ack_type: Some(AckType::Cumulative as i32),
        message_id: vec![message_id(position)],
        ..Default::default()
    }));
}

async fn receive(receiver: &mut Receiver) -> Result<Vec<Received>> {
    receiver.flow(QUEUE);
    match receiver.route.next().await {
        Some((Cmd::Message(command), entry)) => {
            Ok(receiver.receive(&command, &entry).await.messages)
        }
        Some((Cmd::ReachedEndOfTopic(_), _)) => Ok(Vec::new()),
        _ => Err(Failure::NoAnswer),
    }
}
