//! A consumer's permits against a model of the broker's count, for any order of deliveries,
//! failures, receives, window changes and reconnects.

use super::{Command, Reply, State, channel};
use crate::channel::Receiver;
use crate::consumer::{Mailbox, Options, Partition, Queue, Unpacker, Use};
use crate::{OnUnreadable, SubscriptionType};
use bytes::Bytes;
use hulse_model::{AckSet, Now, Position, TopicName};
use hulse_pulsar_wire::batch::BatchBuilder;
use hulse_pulsar_wire::client::{
    ClientEffect, ClientInput, ClientSettings, Pool, SubType, Subscribe,
};
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::frame::Frame;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::*;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

const WINDOW_MAX: u32 = 12;

#[derive(Clone, Copy, Debug)]
enum Content {
    Plain,
    Compressed,
    BadChecksum,
    BadMetadata,
    BadCompression,
    Encrypted,
    /// The batch ends after its first message.
    Truncated,
    CompactedOut,
    /// Of three; a wrong order gives duplicates and gaps.
    Chunk(i32),
    OldEpoch,
    /// It precedes a reader's start.
    Repeated,
}

#[derive(Clone, Debug)]
enum Action {
    /// If the broker has permits. The bits of `acked` remove indexes of a batch.
    Deliver {
        content: Content,
        batch: Option<u32>,
        acked: u8,
    },
    Receive {
        nack: bool,
    },
    ReceiveBatch(usize),
    /// Until then, the driver does not see the application's commands.
    RunDriver,
    SetLimit(u32),
    ClosedByBroker,
    Disconnect,
    Wait,
}

#[derive(Clone, Copy, Debug)]
struct Setup {
    sends_permit_count: bool,
    is_shared: bool,
    is_reader: bool,
    discards: bool,
    has_byte_budget: bool,
}

struct World {
    setup: Setup,
    state: State,
    commands: Receiver<Command>,
    partition: Arc<Partition>,
    unpacker: Unpacker,
    /// The broker's count for the current incarnation, if there is one.
    balance: Option<i64>,
    /// The entries that were asked for again.
    requested: i64,
    /// What the broker reports as its backlog.
    backlog: u64,
    epoch: u64,
    next_entry: i64,
    /// Whether another consumer holds the partition's place.
    has_placeholder: bool,
    /// For each close of the partition's consumer, whether it left the subscription with another.
    closes: Vec<bool>,
}

impl World {
    fn new(setup: Setup) -> World {
        World::with(setup, |_| {})
    }

    fn with(setup: Setup, adjust: impl FnOnce(&mut Options)) -> World {
        let mut options = Options::new("s".to_owned());
        options.is_reader = setup.is_reader && !setup.is_shared;
        options.nack_backoff = (Duration::ZERO, Duration::ZERO);
        options.prefetch_bytes = Some(if setup.has_byte_budget {
            5000
        } else {
            usize::MAX
        });
        if setup.is_shared {
            options.subscription_type = SubscriptionType::Shared;
        }
        if setup.discards {
            options.on_unreadable = OnUnreadable::Discard;
        }
        adjust(&mut options);
        let subscribe = Subscribe {
            consumer_id: 1,
            topic: "t".to_owned(),
            subscription_type: if setup.is_shared {
                SubType::Shared
            } else {
                SubType::Exclusive
            },
            start: options.is_reader.then_some(Position::EARLIEST),
            whole_entries: true,
            ..Subscribe::default()
        };
        let (queue, options) = (Arc::new(Queue::new(options.budget())), Arc::new(options));
        let (driver, commands, _) = channel();
        let (mailbox, _) = Mailbox::new(queue.clone());
        let topic = TopicName::parse("t").unwrap();
        let settings = ClientSettings {
            keepalive_interval: Duration::from_secs(1_000_000),
            ..ClientSettings::default()
        };
        let mut world = World {
            setup,
            state: State::new(Pool::new(settings, true), &super::channel().0),
            commands,
            partition: Partition::new(1, topic, options.clone(), queue.clone(), driver),
            unpacker: Unpacker::new(queue, options, None, mailbox),
            balance: None,
            requested: 0,
            backlog: 0,
            epoch: 0,
            next_entry: 0,
            has_placeholder: false,
            closes: Vec::new(),
        };
        let partition = world.partition.clone();
        partition.window_limit.store(WINDOW_MAX, Relaxed);
        (world.state).open_consumer(partition, subscribe, Reply::new().0);
        world.exchange();
        world
    }

    fn receive_frame(&mut self, command: Cmd, payload: Option<Bytes>) {
        let command = BaseCommand::new(command);
        let input = ClientInput::Frame(Frame { command, payload });
        self.state.pool.handle(self.state.now, Pool::SERVICE, input);
    }

    /// Applies the client's effects and the broker's responses until there are none.
    fn exchange(&mut self) {
        let (mut effects, mut responses) = (Vec::new(), VecDeque::new());
        loop {
            let now = self.state.now;
            if self.state.pool.take_effects(now, &mut effects).is_none()
                && !self.state.deliver_entries()
            {
                match responses.pop_front() {
                    Some(response) => self.receive_frame(response, None),
                    None => return,
                }
            }
            for effect in effects.drain(..) {
                match effect {
                    ClientEffect::SendFrame(it) => {
                        responses.extend(self.respond(it.command.cmd.unwrap()));
                    }
                    ClientEffect::Event(event) => self.state.handle_event(event),
                    ClientEffect::Reconnect { .. } => {
                        (self.state.pool).handle_connected(now, Pool::SERVICE, "b:1", None);
                    }
                    other => panic!("the shared connection was disturbed: {other:?}"),
                }
            }
        }
    }

    fn respond(&mut self, command: Cmd) -> Option<Cmd> {
        let success = |request_id| {
            Cmd::Success(CommandSuccess {
                request_id,
                schema: None,
            })
        };
        match command {
            Cmd::Connect(_) => {
                return Some(Cmd::Connected(CommandConnected {
                    server_version: self.setup.sends_permit_count.then(|| "Hulse/1".to_owned()),
                    ..CommandConnected::default()
                }));
            }
            Cmd::LookupTopic(lookup) => {
                return Some(Cmd::LookupTopicResponse(CommandLookupTopicResponse {
                    request_id: lookup.request_id,
                    response: Some(command_lookup_topic_response::LookupType::Connect as i32),
                    ..Default::default()
                }));
            }
            Cmd::Subscribe(subscribe) if subscribe.consumer_id() != 1 => {
                self.has_placeholder = true;
                return Some(success(subscribe.request_id));
            }
            Cmd::CloseConsumer(close) if close.consumer_id() != 1 => {
                self.has_placeholder = false;
                return Some(success(close.request_id));
            }
            Cmd::Subscribe(subscribe) => {
                assert_eq!(self.balance.replace(0), None);
                self.epoch = subscribe.consumer_epoch();
                return Some(success(subscribe.request_id));
            }
            Cmd::CloseConsumer(close) => {
                self.balance = None;
                self.closes.push(self.has_placeholder);
                return Some(success(close.request_id));
            }
            Cmd::ConsumerStats(stats) => {
                return Some(Cmd::ConsumerStatsResponse(CommandConsumerStatsResponse {
                    request_id: stats.request_id,
                    msg_backlog: Some(self.backlog),
                    ..Default::default()
                }));
            }
            Cmd::Flow(flow) => {
                assert_eq!(flow.consumer_id(), 1);
                let balance = self.balance.as_mut().expect("FLOW without an incarnation");
                *balance += i64::from(flow.message_permits());
            }
            Cmd::RedeliverUnacknowledgedMessages(it) => {
                self.requested += it.message_ids.len() as i64;
                self.epoch = it.consumer_epoch.unwrap_or(self.epoch);
            }
            Cmd::Ack(_) => {}
            other => panic!("{other:?}"),
        }
        None
    }

    fn deliver(&mut self, content: Content, batch: Option<u32>, acked: u8) {
        let Some(balance) = self.balance.as_mut().filter(|balance| **balance > 0) else {
            return;
        };
        let batch = batch.filter(|_| !matches!(content, Content::Chunk(_)));
        let mut unacked = AckSet::full(batch.unwrap_or(1));
        let indexes = (1..8).filter(|index| acked & (1 << index) != 0);
        indexes.for_each(|index| unacked.clear(index));
        let permits = unacked.count_within(8);
        *balance -= i64::from(permits);
        self.next_entry += 1;
        let is_repeated = matches!(content, Content::Repeated);
        let position = Position::new(1, if is_repeated { 0 } else { self.next_entry });
        let is_old = matches!(content, Content::OldEpoch);
        let is_partial = permits < batch.unwrap_or(1);
        let command = CommandMessage {
            consumer_id: Some(1),
            message_id: Some(crate::message_id::to_wire(position)),
            redelivery_count: None,
            ack_set: if is_partial {
                unacked.to_wire()
            } else {
                Vec::new()
            },
            consumer_epoch: Some(self.epoch.saturating_sub(is_old.into())),
            message_permits: self.setup.sends_permit_count.then_some(permits),
        };
        self.receive_frame(Cmd::Message(command), Some(entry(content, batch)));
    }

    fn act(&mut self, action: Action) {
        match action {
            Action::Deliver {
                content,
                batch,
                acked,
            } => self.deliver(content, batch, acked),
            Action::Receive { nack } => match self.unpacker.take() {
                Some(Ok(message)) if nack => message.nack(),
                Some(Ok(message)) => message.ack().unwrap(),
                _ => {}
            },
            Action::ReceiveBatch(count) => drop(self.unpacker.take_batch(count, false)),
            Action::RunDriver => {
                while let Ok(Command::Run(action)) = self.commands.try_recv() {
                    action(&mut self.state);
                }
            }
            Action::SetLimit(limit) => {
                self.partition.window_limit.store(limit, Relaxed);
                self.state.replenish(1);
            }
            Action::ClosedByBroker if self.balance.take().is_some() => {
                let close = CommandCloseConsumer {
                    consumer_id: Some(1),
                    ..Default::default()
                };
                self.receive_frame(Cmd::CloseConsumer(close), None);
            }
            Action::ClosedByBroker => {}
            Action::Disconnect => {
                self.balance = None;
                let (now, reason) = (self.state.now, String::new());
                (self.state.pool).handle_disconnected(now, Pool::SERVICE, reason);
            }
            Action::Wait => {
                self.state.now = Now::at_millis(self.state.now.wall.0 + 1000);
                self.state.handle_deadlines();
            }
        }
        self.exchange();
    }
}

fn entry(content: Content, batch: Option<u32>) -> Bytes {
    let mut metadata = MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(0),
        publish_time: Some(1),
        num_messages_in_batch: batch.map(u32::cast_signed),
        ..MessageMetadata::default()
    };
    let mut messages = BatchBuilder::new();
    let is_truncated = matches!(content, Content::Truncated);
    for index in 0..batch.filter(|_| !is_truncated).unwrap_or(1) {
        let single = SingleMessageMetadata {
            compacted_out: Some(matches!(content, Content::CompactedOut) && index % 2 == 0),
            ..SingleMessageMetadata::default()
        };
        messages.push(single, b"payload");
    }
    let mut payload = messages.finish().to_vec();
    metadata.uncompressed_size = Some(payload.len() as u32);
    match content {
        Content::Compressed => {
            metadata.compression = Some(CompressionType::Lz4 as i32);
            payload = lz4_flex::block::compress(&payload);
        }
        Content::BadCompression => metadata.compression = Some(CompressionType::Zstd as i32),
        Content::Encrypted => metadata.encryption_keys.push(EncryptionKeys::default()),
        Content::BadMetadata => return Bytes::from_static(&[0, 0, 0, 1, 0xff]),
        Content::Chunk(index) => {
            (metadata.chunk_id, metadata.num_chunks_from_msg) = (Some(index), Some(3));
        }
        _ => {}
    }
    let mut entry = encode_entry(&metadata, &payload).to_vec();
    *entry.last_mut().unwrap() ^= u8::from(matches!(content, Content::BadChecksum));
    entry.into()
}

fn action() -> impl Strategy<Value = Action> {
    use Content::*;
    let content = prop::sample::select(vec![
        Plain,
        Plain,
        Compressed,
        BadChecksum,
        BadMetadata,
        BadCompression,
        Encrypted,
        Truncated,
        CompactedOut,
        Chunk(0),
        Chunk(1),
        Chunk(2),
        OldEpoch,
        Repeated,
    ]);
    let acked = prop_oneof![Just(0), any::<u8>()];
    let deliver = (content, prop::option::of(1..=8_u32), acked);
    prop_oneof![
        16 => deliver.prop_map(|(content, batch, acked)| Action::Deliver { content, batch, acked }),
        10 => any::<bool>().prop_map(|nack| Action::Receive { nack }),
        1 => (1..20_usize).prop_map(Action::ReceiveBatch),
        6 => Just(Action::RunDriver),
        2 => (0..=WINDOW_MAX).prop_map(Action::SetLimit),
        1 => Just(Action::ClosedByBroker),
        1 => Just(Action::Disconnect),
        4 => Just(Action::Wait),
    ]
}

#[test]
fn a_redelivery_after_the_window_has_shrunk_does_not_stall() {
    let mut world = World::new(Setup {
        sends_permit_count: true,
        is_shared: false,
        is_reader: false,
        discards: false,
        has_byte_budget: false,
    });
    let deliver_half = |world: &mut World, content: Content| {
        for _ in 0..WINDOW_MAX / 2 {
            world.deliver(content, None, 0);
            world.exchange();
        }
    };
    deliver_half(&mut world, Content::Plain);
    world.act(Action::SetLimit(2));
    world.act(Action::Receive { nack: true });
    world.act(Action::RunDriver);
    world.act(Action::Wait);
    world.act(Action::RunDriver);
    assert_eq!(world.epoch, 1);
    // The broker had used the other permits before it saw the redelivery request.
    deliver_half(&mut world, Content::OldEpoch);
    world.act(Action::RunDriver);
    assert_eq!(world.balance, Some(2));
}

#[test]
fn redelivered_chunks_leave_apache_pulsar_the_permits_that_it_had() {
    for (is_hulse, extra) in [(false, 3), (true, 0)] {
        let mut world = World::new(Setup {
            sends_permit_count: is_hulse,
            is_shared: true,
            is_reader: false,
            discards: false,
            has_byte_budget: false,
        });
        for index in 0..3 {
            world.deliver(Content::Chunk(index), None, 0);
            world.exchange();
        }
        let message = world.unpacker.take().unwrap().unwrap();
        world.act(Action::RunDriver);
        let before = world.balance.unwrap();
        message.nack();
        world.act(Action::RunDriver);
        world.act(Action::Wait);
        assert_eq!(world.balance, Some(before + extra));
    }
}

#[test]
fn a_shared_subscription_of_apache_pulsar_keeps_a_consumer_while_one_subscribes_again() {
    for is_hulse in [false, true] {
        let setup = Setup {
            sends_permit_count: is_hulse,
            is_shared: true,
            is_reader: false,
            discards: false,
            has_byte_budget: true,
        };
        let mut world = World::new(setup);
        // Other partitions fill the budget.
        let other = world.partition.budget().charge(Use::Queued, 1 << 30);
        world.deliver(Content::Plain, None, 0);
        world.exchange();
        drop(other);
        for _ in 0..4 {
            world.act(Action::Wait);
        }
        assert_eq!(world.closes, [!is_hulse]);
        assert!(!world.has_placeholder && world.balance > Some(0));
    }
}

#[test]
fn a_dry_consumer_still_wakes_apache_pulsar_much_later() {
    for (is_hulse, kind, backlog, expected) in [
        (false, SubscriptionType::KeyShared, 0, [4, 4, 0]),
        (false, SubscriptionType::Shared, 1, [1, 4, 0]),
        (false, SubscriptionType::Shared, 0, [0; 3]),
        (true, SubscriptionType::KeyShared, 1, [0; 3]),
    ] {
        let setup = Setup {
            sends_permit_count: is_hulse,
            is_shared: true,
            is_reader: false,
            discards: false,
            has_byte_budget: false,
        };
        let mut world = World::with(setup, |options| options.subscription_type = kind);
        world.backlog = backlog;
        let mut granted_in = |checks| {
            let before = world.balance.unwrap();
            (0..checks).for_each(|_| world.act(Action::Wait));
            world.balance.unwrap() - before
        };
        assert_eq!([20, 300, 300].map(&mut granted_in), expected);
    }
}

#[test]
fn a_closing_consumer_asks_again_for_a_last_chunk_that_preceded_the_first() {
    for (indexes, requested) in [([2, 0, 1], 1), ([0, 1, 2], 0)] {
        let mut world = World::new(Setup {
            sends_permit_count: false,
            is_shared: true,
            is_reader: false,
            discards: false,
            has_byte_budget: false,
        });
        for index in indexes {
            world.deliver(Content::Chunk(index), None, 0);
            world.exchange();
        }
        world.state.drain(1);
        world.state.finish_chunks(1);
        world.exchange();
        assert_eq!(world.requested, requested);
    }
}

#[test]
fn a_shared_consumer_has_permits_for_the_rest_of_a_message_on_apache_pulsar() {
    for (is_hulse, is_draining, balance) in [
        (false, false, 2),
        (false, true, 2),
        (true, false, 0),
        (true, true, 0),
    ] {
        let mut world = World::new(Setup {
            sends_permit_count: is_hulse,
            is_shared: true,
            is_reader: false,
            discards: false,
            has_byte_budget: false,
        });
        world.act(Action::SetLimit(1));
        while world.balance > Some(1) {
            world.deliver(Content::Plain, None, 0);
        }
        if is_draining {
            world.state.drain(1);
        }
        world.deliver(Content::Chunk(0), None, 0);
        world.exchange();
        assert_eq!(world.balance, Some(balance));
        assert_eq!(world.state.finish_chunks(1), !is_hulse);
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 500,
        rng_seed: RngSeed::Fixed(491),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn the_broker_gets_back_exactly_what_it_debited(
        flags in any::<[bool; 5]>(),
        actions in prop::collection::vec(action(), 0..80),
    ) {
        let [sends_permit_count, is_shared, is_reader, discards, has_byte_budget] = flags;
        let setup = Setup { sends_permit_count, is_shared, is_reader, discards, has_byte_budget };
        let mut world = World::new(setup);
        let mut limit = WINDOW_MAX;
        for action in actions {
            if let Action::SetLimit(new) = action {
                limit = new;
            }
            world.act(action);
            let most = i64::from(WINDOW_MAX) + if sends_permit_count { 0 } else { world.requested };
            prop_assert!(world.balance <= Some(most), "{:?}", world.balance);
        }
        // Once the application has taken everything, only its wake-ups must get the broker going.
        world.act(Action::Wait);
        while world.unpacker.take().is_some() {}
        // A partition that has dropped entries asks for them again, possibly by subscribing again.
        for action in [Action::RunDriver, Action::Wait, Action::Wait, Action::Wait] {
            world.act(action);
        }
        let load = world.partition.load();
        prop_assert_eq!((load.held_permits, world.partition.queued_bytes()), (0, 0));
        prop_assert!(limit == 0 || world.balance > Some(0), "stalled at {:?}", world.balance);
        // A much larger window is granted in full, so any error in the count shows.
        if !has_byte_budget {
            world.act(Action::SetLimit(1000));
            // A partition without a window has not yet asked for its dropped entries.
            for _ in 0..3 {
                world.act(Action::Wait);
            }
            prop_assert_eq!(world.balance, Some(1000));
        }
    }
}
