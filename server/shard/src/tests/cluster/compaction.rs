//! Compaction and `readCompacted` on real logs.

use super::*;
use crate::tests::delivered;
use hulse_events::compaction::COMPACTION_SUBSCRIPTION;
use hulse_events::{AdminOp, AdminResult, InitialPosition, SeekTarget};
use hulse_model::AckSet;
use hulse_pulsar_wire::batch::BatchBuilder;
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::SingleMessageMetadata;
use hulse_topic::{CompactionStats, CompactionStatus, TopicStats};
use std::time::Duration;

/// Ledgers have two entries, and each entry of a compacted ledger has its own block.
fn cluster_with(adjust: impl Fn(&mut TopicSettings)) -> Cluster {
    cluster_retaining(None, adjust)
}

fn cluster_retaining(bytes: Option<u64>, adjust: impl Fn(&mut TopicSettings)) -> Cluster {
    let mut cluster = Cluster::with(|topic, log| {
        topic.compaction.block_bytes = 1;
        log.ledger_entries_max = 2;
        (log.retention_bytes, log.retention_age) = (bytes, bytes.map(|_| Duration::ZERO));
        log.rollover_age_min = Duration::ZERO;
        adjust(topic);
    });
    cluster.producer(A);
    cluster
}

fn cluster() -> Cluster {
    cluster_with(|_| {})
}

pub(super) fn reader(start: Position) -> AddConsumer {
    AddConsumer {
        durable: false,
        start: Some((start, None)),
        initial_position: InitialPosition::Latest,
        ..consumer()
    }
}

fn consumer() -> AddConsumer {
    AddConsumer {
        read_compacted: true,
        ..AddConsumer::with_defaults(2, "sub", SubscriptionType::Exclusive)
    }
}

impl Cluster {
    /// Publishes `key=value` messages, one per entry, a millisecond apart.
    fn put<const N: usize>(&mut self, messages: [&str; N]) -> [Position; N] {
        messages.map(|message| {
            let (key, value) = message.split_once('=').unwrap();
            self.put_entry(value.as_bytes(), |metadata| {
                metadata.partition_key = Some(key.to_owned())
            })
        })
    }

    pub(super) fn put_batch(&mut self, keys: &[&str]) -> Position {
        let mut batch = BatchBuilder::new();
        for key in keys {
            let metadata = SingleMessageMetadata {
                partition_key: Some((*key).to_owned()),
                ..SingleMessageMetadata::default()
            };
            batch.push(metadata, b"value");
        }
        self.put_entry(&batch.finish(), |metadata| {
            metadata.num_messages_in_batch = Some(keys.len() as i32)
        })
    }

    fn put_entry(&mut self, payload: &[u8], adjust: impl FnOnce(&mut MessageMetadata)) -> Position {
        self.millis += 1;
        let mut metadata = MessageMetadata {
            producer_name: Some("p".to_owned()),
            sequence_id: Some(self.millis),
            publish_time: Some(self.millis),
            ..Default::default()
        };
        adjust(&mut metadata);
        let publish = Publish {
            is_chunk: false,
            producer_id: 1,
            sequence_id: self.millis,
            highest_sequence_id: None,
            messages: 1,
            deliver_at_ms: None,
            transaction: None,
            entry: encode_entry(&metadata, payload),
        };
        receipts(&self.send(A, TopicCommand::Publish(publish)))[0]
    }

    fn queue_admin(&mut self, broker: usize, op: AdminOp) {
        let (request_id, op) = (5, Box::new(op));
        self.queue(broker, TopicCommand::Admin { request_id, op });
    }

    pub(super) fn admin_op(&mut self, broker: usize, op: AdminOp) -> Vec<SessionEvent> {
        self.queue_admin(broker, op);
        self.run(broker)
    }

    pub(super) fn topic_stats(&self, broker: usize) -> TopicStats {
        let manager = self.brokers[broker].shards[0].manager();
        manager.topic(&self.topic).unwrap().stats()
    }

    fn compaction(&self, broker: usize) -> CompactionStats {
        *self.topic_stats(broker).compaction.unwrap_or_default()
    }

    pub(super) fn compact(&mut self, broker: usize) {
        self.admin_op(broker, AdminOp::Compact);
        self.advance(broker, 1000);
        assert_eq!(self.compaction(broker).status, CompactionStatus::Succeeded);
    }

    /// Compacts twice, so far apart that only the tombstones stay that a cursor needs.
    fn compact_past_grace_period(&mut self) {
        self.compact(A);
        self.advance(A, 2 * 3_600_000);
        self.put_entry(b"without a key", |_| {});
        self.compact(A);
    }

    fn receive_one(&mut self) -> Vec<Position> {
        let (consumer_id, permits) = (2, 1);
        positions(&self.send(
            A,
            TopicCommand::Flow {
                consumer_id,
                permits,
            },
        ))
    }

    /// Deletes every ledger that no subscription needs, and returns how many entries remain.
    pub(super) fn trim_all(&mut self, broker: usize) -> u64 {
        self.admin_op(broker, AdminOp::Unload);
        let ignore_retention = true;
        self.admin_op(broker, AdminOp::Trim { ignore_retention });
        self.admin_op(broker, AdminOp::Unload);
        self.admin_op(broker, AdminOp::Open);
        let manager = self.brokers[broker].shards[0].manager();
        manager.topic(&self.topic).unwrap().details().entries
    }

    pub(super) fn attach(&mut self, broker: usize, add: AddConsumer) {
        let events = self.send(broker, TopicCommand::AddConsumer(Box::new(add)));
        let is_news = |it: &SessionEvent| matches!(it, SessionEvent::ActiveConsumerChanged { .. });
        assert!(
            matches!(&events[..], [SessionEvent::Subscribed { .. }, rest @ ..] if rest.iter().all(is_news)),
            "{events:?}"
        );
    }

    pub(super) fn detach(&mut self, broker: usize) {
        let (request_id, consumer_id) = (3, 2);
        let close = TopicCommand::CloseConsumer {
            request_id,
            consumer_id,
            is_by_broker: false,
        };
        self.send(broker, close);
    }

    /// What a consumer receives.
    pub(super) fn read_all(&mut self, broker: usize, add: AddConsumer) -> Vec<Position> {
        self.attach(broker, add);
        let read = positions(&self.send(broker, flow(2)));
        self.detach(broker);
        read
    }

    pub(super) fn table(&mut self, broker: usize) -> Vec<Position> {
        self.read_all(broker, reader(Position::EARLIEST))
    }

    /// The last message id, and the mark-delete position that comes with it.
    pub(super) fn last_message_id(&mut self) -> (Position, Option<u32>, Position) {
        let (request_id, consumer_id) = (4, 2);
        let get = TopicCommand::GetLastMessageId {
            request_id,
            consumer_id,
        };
        match self.send(A, get)[..] {
            [
                SessionEvent::LastMessageId {
                    position,
                    batch_index,
                    mark_delete,
                    ..
                },
            ] => (position, batch_index, mark_delete),
            ref events => panic!("{events:?}"),
        }
    }

    pub(super) fn backlog_of(&self, name: &str) -> u64 {
        let mut all = self.topic_stats(A).subscriptions.into_iter();
        all.find(|one| one.name == name).unwrap().backlog_entries
    }

    /// The compacted ledgers that exist in the store.
    fn compacted_ledgers(&mut self) -> Vec<i64> {
        let mut existing = self.compacted_ids.clone();
        existing.retain(|&ledger| {
            self.ledgers.submit(vec![LedgerRequest::Read {
                op_id: 0,
                ledger,
                first: 0,
                last: 0,
                bytes_max: 1,
            }]);
            let reply = self.ledgers.step(&mut SimRng::new(1)).pop();
            !matches!(
                reply,
                Some(LedgerReply::Read {
                    result: Err(LedgerError::NoSuchLedger(_)),
                    ..
                })
            )
        });
        existing
    }

    /// Compacts until `calls` storage calls are executed. Returns whether more follow.
    fn compact_partly(&mut self, calls: usize) -> bool {
        let left = std::cell::Cell::new(calls);
        self.queue_admin(A, AdminOp::Compact);
        loop {
            self.run_until(A, |_| left.replace(left.get().saturating_sub(1)) == 0);
            if !self.brokers[A].calls.is_empty() {
                return true;
            }
            if self.compaction(A).status != CompactionStatus::Running {
                return false;
            }
            self.brokers[A].inputs[0].push(ShardInput::Timeout);
        }
    }
}

#[test]
fn compacted_readers_get_the_latest_values_then_the_tail() {
    let mut cluster = cluster();
    let all = cluster.put(["a=1", "b=1", "a=2", "c=1", "c="]);
    assert_eq!(cluster.table(A), all);
    cluster.compact(A);
    let [tail] = cluster.put(["a=3"]);
    assert_eq!(cluster.table(A), [all[1], all[2], tail]);
    // A reader that starts at an id may be resuming, so it gets the tombstone.
    assert_eq!(cluster.read_all(A, reader(all[2])), [all[2], all[4], tail]);
    assert_eq!(cluster.read_all(A, reader(all[3])), [all[4], tail]);
    let plain = AddConsumer {
        read_compacted: false,
        ..reader(Position::EARLIEST)
    };
    assert_eq!(cluster.read_all(A, plain).len(), 6);
    let stats = cluster.compaction(A);
    assert_eq!(
        (stats.last.removed, stats.ledger.unwrap().summary.entries),
        (3, 2)
    );
    assert_eq!(cluster.backlog_of(COMPACTION_SUBSCRIPTION), 1);
}

#[test]
fn a_subscription_gets_the_tombstone_of_a_value_that_it_read_just_before_a_crash() {
    let mut cluster = cluster();
    let [value] = cluster.put(["a=1"]);
    cluster.compact(A);
    cluster.attach(A, consumer());
    assert_eq!(positions(&cluster.send(A, flow(2))), [value]);
    cluster.crash();
    cluster.producer(A);
    let [tombstone] = cluster.put(["a="]);
    cluster.compact(A);
    assert_eq!(cluster.read_all(A, consumer()), [tombstone]);
}

#[test]
fn the_last_message_id_skips_a_deleted_tail_and_outlives_the_ledgers() {
    let mut cluster = cluster();
    let batch = cluster.put_batch(&["a", "b", "c"]);
    cluster.put(["c=", "d=1", "d="]);
    cluster.compact(A);
    for is_trimmed in [false, true] {
        if is_trimmed {
            assert_eq!(cluster.trim_all(A), 0);
        }
        cluster.attach(A, reader(Position::EARLIEST));
        let (position, index, mark_delete) = cluster.last_message_id();
        assert_eq!((position, index), (batch, Some(1)));
        assert!(mark_delete.ledger >= 0 && mark_delete < batch);
        let [delivery] = &delivered(&cluster.send(A, flow(2)))[..] else {
            panic!()
        };
        assert_eq!(delivery.ack_set, Some(AckSet::from_wire(&[0b011])));
        assert_eq!(delivery.permits, 2);
        cluster.detach(A);
        cluster.attach(A, reader(Position::LATEST));
        assert!(cluster.last_message_id().2 > batch, "nothing is available");
        cluster.detach(A);
    }
    cluster.producer(A);
    let [_, last] = cluster.put(["a=", "b="]);
    cluster.attach(A, reader(Position::EARLIEST));
    assert_eq!(cluster.last_message_id().0, last);
    cluster.compact(A);
    assert_eq!(cluster.last_message_id().0, Position::EARLIEST);
    assert_eq!(positions(&cluster.send(A, flow(2))), []);
}

#[test]
fn uncompacted_entries_outlast_trimming_ttl_and_expiry() {
    let mut cluster = cluster_with(|topic| {
        topic.message_ttl = Duration::from_secs(1);
        topic.subscription_expiry = Duration::from_secs(1);
        topic.subscriptions_max = 1;
    });
    let [a, _] = cluster.put(["a=1", "b=1"]);
    cluster.compact(A);
    let tail = cluster.put(["b=", "c=1", "d=1"]);
    cluster.advance(A, 1_000_000);
    assert_eq!(cluster.trim_all(A), 3);
    cluster.compact(A);
    assert_eq!(cluster.table(A), [a, tail[1], tail[2]]);
}

#[test]
fn a_topic_with_compacted_messages_is_not_inactive() {
    for (last, is_kept) in [("a=2", true), ("a=", false)] {
        let mut cluster = cluster_with(|topic| {
            topic.idle_timeout = Duration::MAX;
            topic.idle_timeout_after_write = Duration::MAX;
            topic.inactive_topics = hulse_events::InactiveTopicPolicy {
                is_enabled: true,
                mode: hulse_events::InactiveTopicMode::SubscriptionsCaughtUp,
                duration_max: Duration::from_secs(60),
            };
        });
        cluster.put(["a=1", last]);
        cluster.compact(A);
        cluster.send(A, TopicCommand::SessionClosed);
        cluster.advance(A, 1_000_000);
        assert_eq!(
            cluster.brokers[A].outputs.inactive.is_empty(),
            is_kept,
            "{last}"
        );
    }
}

#[test]
fn individual_acks_pass_the_removed_entries_and_only_those() {
    let mut cluster = cluster();
    let all = cluster.put(["a=1", "a=2", "b=1", "b=2", "c=1", "c="]);
    cluster.compact(A);
    assert_eq!(cluster.read_all(A, consumer()), [all[1], all[3]]);
    assert_eq!(cluster.backlog_of("sub"), 6, "reading acknowledges nothing");
    cluster.attach(A, consumer());
    cluster.send(A, flow(2));
    let topic = cluster.brokers[A].shards[0].manager().topic(&cluster.topic);
    let why = topic.unwrap().why("sub", Some(all[2]), Now::default());
    assert_eq!(why.unwrap().reason, "compacted");
    cluster.send(A, ack(&[all[3]], Some(9)));
    cluster.detach(A);
    cluster.attach(A, consumer());
    assert_eq!(positions(&cluster.send(A, flow(2))), [all[1]]);
    cluster.send(A, ack(&[all[1]], Some(9)));
    assert_eq!(cluster.backlog_of("sub"), 0);
}

#[test]
fn a_durable_subscription_resumes_among_trimmed_entries() {
    let mut cluster = cluster();
    let all = cluster.put(["a=1", "b=1", "c=1", "d=1"]);
    cluster.compact(A);
    assert_eq!(cluster.trim_all(A), 0);
    cluster.attach(A, consumer());
    assert_eq!(positions(&cluster.send(A, flow(2))), all);
    cluster.send(A, ack(&all[..2], Some(9)));
    cluster.expire(A);
    cluster.acquire(B);
    cluster.attach(B, consumer());
    assert_eq!(positions(&cluster.send(B, flow(2))), all[2..]);
    cluster.send(B, ack(&all[2..], Some(9)));
    cluster.detach(B);
    assert_eq!(cluster.read_all(B, consumer()), []);
    let seeks = [
        (SeekTarget::Id(all[1], None), &all[1..]),
        (SeekTarget::Id(Position::EARLIEST, None), &all[..]),
        (SeekTarget::Time(1_000_003), &all[2..]),
        (SeekTarget::Time(2_000_000), &[]),
    ];
    for (target, expected) in seeks {
        let subscription = "sub".to_owned();
        let seek = AdminOp::Seek {
            subscription,
            target,
        };
        cluster.admin_op(B, seek);
        assert_eq!(cluster.read_all(B, consumer()), expected);
    }
}

#[test]
fn any_number_of_ack_holes_among_trimmed_entries_is_kept() {
    let mut cluster = Cluster::with(|_, log| log.rollover_age_min = Duration::ZERO);
    cluster.producer(A);
    let all = Vec::from_iter((0..600).flat_map(|key| cluster.put([&format!("{key}=1")])));
    cluster.compact(A);
    assert_eq!(cluster.trim_all(A), 0);
    cluster.attach(A, consumer());
    let permits = || TopicCommand::Flow {
        consumer_id: 2,
        permits: 1000,
    };
    assert_eq!(positions(&cluster.send(A, permits())), all);
    let every_other = |from| Vec::from_iter(all.iter().copied().skip(from).step_by(2));
    cluster.send(A, ack(&every_other(1), Some(9)));
    cluster.expire(A);
    cluster.acquire(B);
    cluster.attach(B, consumer());
    assert_eq!(positions(&cluster.send(B, permits())), every_other(0));
}

#[test]
fn acks_of_compacted_batches_hold_in_any_order_and_without_the_originals() {
    for is_trimmed in [false, true] {
        let mut cluster = cluster();
        let [first] = cluster.put(["x=1"]);
        let batches = [
            ["a", "b", "a", "c"],
            ["d", "e", "d", "f"],
            ["g", "h", "g", "i"],
        ];
        let [whole, by_index, partly] = batches.map(|keys| cluster.put_batch(&keys));
        cluster.compact(A);
        if is_trimmed {
            assert_eq!(cluster.trim_all(A), 0);
        }
        let reload = |cluster: &mut Cluster| {
            cluster.admin_op(A, AdminOp::Unload);
            cluster.attach(A, consumer());
            let events = cluster.send(A, flow(2));
            Vec::from_iter(
                delivered(&events)
                    .iter()
                    .map(|it| (it.position, it.ack_set.clone())),
            )
        };
        let ack_except = |position, bits| TopicCommand::Ack {
            consumer_id: 2,
            request_id: Some(9),
            kind: hulse_events::AckKind::Individual,
            ids: FromIterator::from_iter([hulse_events::AckId {
                position,
                remaining: Some(AckSet::from_wire(&[bits])),
            }]),
        };
        let all = [first, whole, by_index, partly].map(|it| (it, None));
        assert_eq!(reload(&mut cluster), all);
        cluster.send(A, ack(&[whole], Some(9)));
        cluster.send(A, ack_except(by_index, 0b0001));
        cluster.send(A, ack_except(partly, 0b1101));
        assert_eq!(cluster.backlog_of("sub"), if is_trimmed { 0 } else { 2 });
        let left = Some(AckSet::from_wire(&[0b1100]));
        assert_eq!(reload(&mut cluster), [(first, None), (partly, left)]);
        cluster.send(A, ack_except(partly, 0b0011));
        assert_eq!(reload(&mut cluster), [(first, None)]);
        let (subscription, target) = ("sub".to_owned(), SeekTarget::Time(0));
        cluster.admin_op(
            A,
            AdminOp::Seek {
                subscription,
                target,
            },
        );
        assert_eq!(reload(&mut cluster), all);
    }
}

#[test]
fn compaction_frees_the_originals_without_another_subscription() {
    let mut cluster = cluster_retaining(Some(0), |_| {});
    cluster.put(["a=1"; 12]);
    cluster.compact(A);
    let topic = cluster.brokers[A].shards[0].manager().topic(&cluster.topic);
    assert!(topic.unwrap().details().entries <= 2);
    assert_eq!(cluster.table(A).len(), 1);
}

#[test]
fn a_slow_reader_continues_across_a_compaction_and_a_trim() {
    let mut cluster = cluster();
    let all = cluster.put(["a=1", "b=1", "c=1", "d=1", "e=1"]);
    cluster.attach(A, reader(Position::EARLIEST));
    let one = || TopicCommand::Flow {
        consumer_id: 2,
        permits: 1,
    };
    assert_eq!(positions(&cluster.send(A, one())), all[..1]);
    cluster.compact(A);
    let ignore_retention = true;
    cluster.admin_op(A, AdminOp::Trim { ignore_retention });
    assert_eq!(positions(&cluster.send(A, one())), all[1..2]);
    let [c] = cluster.put(["c=2"]);
    cluster.compact(A);
    assert_eq!(positions(&cluster.send(A, flow(2))), [all[3], all[4], c]);
}

#[test]
fn filters_apply_to_trimmed_entries() {
    let mut cluster = cluster();
    let all = cluster.put(["a=1", "b=1"]);
    cluster.compact(A);
    assert_eq!(cluster.trim_all(A), 0);
    let mut add = consumer();
    add.properties = vec![("hulse.filter".to_owned(), "key == 'b'".to_owned())];
    assert_eq!(cluster.read_all(A, add), all[1..]);
}

#[test]
fn the_threshold_starts_a_compaction() {
    let mut cluster = cluster();
    let policies = Box::new(hulse_events::Policies {
        compaction_threshold: Some(60),
        ..Default::default()
    });
    cluster.write(NAMESPACE_NODE, r#"{"compaction_threshold":60}"#);
    let namespace = bundle().namespace;
    let changed = ShardInput::PoliciesChanged {
        namespace,
        policies,
    };
    cluster.input(A, changed);
    cluster.put(["a=1"]);
    cluster.advance(A, 200_000);
    assert_eq!(cluster.compaction(A).status, CompactionStatus::NotRun);
    assert_eq!(cluster.trim_all(A), 1);
    cluster.producer(A);
    let [_, last] = cluster.put(["a=2", "a=3"]);
    cluster.advance(A, 200_000);
    assert_eq!(cluster.compaction(A).succeeded, 1);
    assert_eq!(cluster.table(A), [last]);
}

#[test]
fn the_topics_of_a_shard_take_turns() {
    let mut cluster = cluster();
    let names = ["t", "u", "v"].map(|name| TopicName::parse(name).unwrap());
    for name in &names {
        cluster.topic = name.clone();
        cluster.producer(A);
        cluster.put(["a=1", "a=2"]);
    }
    for name in &names {
        cluster.topic = name.clone();
        cluster.admin_op(A, AdminOp::Compact);
    }
    let again = cluster.admin_op(A, AdminOp::Compact);
    let result = Ok(AdminResult::NotDone);
    assert_eq!(
        again,
        [SessionEvent::AdminDone {
            request_id: 5,
            result
        }]
    );
    assert_eq!(cluster.compacted_ledgers().len(), 1);
    cluster.topic = names[0].clone();
    cluster.admin_op(A, AdminOp::Unload);
    cluster.advance(A, 1000);
    for name in &names[1..] {
        cluster.topic = name.clone();
        assert_eq!(cluster.table(A).len(), 1);
    }
    assert_eq!(cluster.compacted_ledgers().len(), 2);
}

#[test]
fn a_failed_compaction_keeps_the_old_ledger_and_deletes_its_own() {
    let mut cluster = cluster();
    let [a, b] = cluster.put(["a=1", "b=1"]);
    cluster.compact(A);
    let old = cluster.compacted_ledgers();
    let [c] = cluster.put(["a=2"]);
    cluster.corrupt = Some(Position::new(old[0], 1));
    cluster.admin_op(A, AdminOp::Compact);
    cluster.advance(A, 1000);
    let status = cluster.compaction(A).status;
    assert!(matches!(&status, CompactionStatus::Failed(why) if why.contains("damaged")));
    assert_eq!(cluster.compacted_ledgers(), old);
    cluster.attach(A, reader(Position::EARLIEST));
    assert_eq!(
        positions(&cluster.send(A, flow(2))),
        [a],
        "it skips nothing"
    );
    cluster.corrupt = None;
    assert_eq!(positions(&cluster.advance(A, 1000)), [b, c]);
}

#[test]
fn deleting_the_topic_or_the_subscription_deletes_the_ledger() {
    for calls in 0.. {
        let mut is_running = false;
        for deletes_topic in [false, true] {
            let mut cluster = cluster();
            cluster.put(["a=1", "a=2"]);
            cluster.compact(A);
            cluster.put(["b=1"]);
            is_running = cluster.compact_partly(calls);
            let (request_id, force) = (6, true);
            if deletes_topic {
                cluster.send(A, TopicCommand::DeleteTopic { request_id, force });
                assert!(!cluster.exists(LOG_NODE));
            } else {
                let subscription = COMPACTION_SUBSCRIPTION.to_owned();
                cluster.admin_op(
                    A,
                    AdminOp::Unsubscribe {
                        subscription,
                        force,
                    },
                );
                cluster.advance(A, 1000);
                assert_eq!(cluster.table(A).len(), 3);
            }
            let left = cluster.compacted_ledgers();
            assert!(left.is_empty(), "{left:?} {calls} {deletes_topic}");
        }
        if !is_running {
            return assert!(calls > 5, "{calls}");
        }
    }
}

/// The previous owner stops before each of its storage calls in turn. It stays away, as after a
/// crash, or continues after the takeover.
#[test]
fn a_takeover_at_any_point_leaves_the_old_or_the_new_ledger() {
    let (mut old_views, mut new_views) = (0, 0);
    for calls in 0.. {
        let mut is_running = false;
        for continues in [false, true] {
            let mut cluster = cluster();
            let [_, a, b] = cluster.put(["a=1", "a=2", "b=1"]);
            cluster.compact(A);
            let tail = cluster.put(["a=", "c=1", "c=2"]);
            is_running = cluster.compact_partly(calls);
            let is_unlisted = !continues && calls == 1;
            cluster.expire(A);
            cluster.acquire(B);
            cluster.admin_op(B, AdminOp::Open);
            if continues {
                cluster.run(A);
                cluster.advance(A, 1000);
            }
            let table = cluster.table(B);
            old_views += u32::from(table != [b, tail[2]]);
            new_views += u32::from(table == [b, tail[2]]);
            assert!(table == [b, tail[2]] || table == [&[a, b][..], &tail].concat());
            // An empty ledger that the list does not name yet is unknown to the next owner.
            let count = cluster.compacted_ledgers().len();
            assert_eq!(count, 1 + usize::from(is_unlisted), "{calls} {continues}");
            cluster.compact(B);
            assert_eq!(cluster.table(B), [b, tail[2]]);
        }
        if !is_running {
            return assert!(old_views > 8 && new_views > 2);
        }
    }
}

#[test]
fn a_reader_reaches_the_end_of_a_terminated_topic_that_compaction_has_emptied() {
    for (last, is_empty) in [("a=", true), ("a=2", false)] {
        let mut cluster = cluster();
        cluster.put(["a=1", last]);
        cluster.compact(A);
        cluster.admin_op(A, AdminOp::Terminate);
        cluster.attach(A, reader(Position::EARLIEST));
        let is_end = |it: &SessionEvent| matches!(it, SessionEvent::ReachedEndOfTopic { .. });
        assert_eq!(cluster.send(A, flow(2)).iter().any(is_end), is_empty);
    }
}

#[test]
fn a_slow_reader_gets_only_the_tombstones_of_values_that_it_may_have() {
    let mut cluster = cluster();
    let [a, b, ..] = cluster.put(["a=1", "b=1", "c=1", "c="]);
    cluster.compact(A);
    cluster.attach(A, reader(Position::EARLIEST));
    assert_eq!(cluster.receive_one(), [a]);
    let [tombstone] = cluster.put(["a="]);
    cluster.compact_past_grace_period();
    assert_eq!(cluster.last_message_id().0, tombstone);
    assert_eq!(positions(&cluster.send(A, flow(2))), [b, tombstone]);
    cluster.detach(A);
    assert_eq!(cluster.table(A), [b]);
}

#[test]
fn a_reader_that_was_disconnected_during_a_compaction_gets_the_tombstone() {
    let mut cluster = cluster();
    let [a, tombstone] = cluster.put(["a=1", "a="]);
    cluster.compact(A);
    assert_eq!(cluster.trim_all(A), 0);
    cluster.attach(A, reader(a));
    assert_eq!(cluster.last_message_id().0, tombstone);
    assert_eq!(positions(&cluster.send(A, flow(2))), [tombstone]);
    cluster.detach(A);
    assert_eq!(cluster.table(A), []);
}

#[test]
fn a_subscription_keeps_a_tombstone_from_its_first_read_until_its_ack() {
    let mut cluster = cluster();
    let unread = AddConsumer {
        subscription: "unread".to_owned(),
        ..consumer()
    };
    assert_eq!(cluster.read_all(A, unread.clone()), []);
    cluster.attach(A, consumer());
    let [a] = cluster.put(["a=1"]);
    assert_eq!(cluster.receive_one(), [a]);
    let [tombstone] = cluster.put(["a="]);
    cluster.advance(A, 1000);
    cluster.release(A, false);
    cluster.expire(A);
    cluster.acquire(A);
    cluster.producer(A);
    cluster.compact_past_grace_period();
    assert_eq!(cluster.read_all(A, unread), []);

    cluster.attach(A, consumer());
    assert_eq!(cluster.receive_one(), [tombstone]);
    cluster.send(A, ack(&[tombstone], None));
    cluster.detach(A);
    cluster.put_entry(b"without a key", |_| {});
    cluster.compact_past_grace_period();
    let late = AddConsumer {
        subscription: "late".to_owned(),
        ..reader(a)
    };
    assert_eq!(cluster.read_all(A, late), []);
}
