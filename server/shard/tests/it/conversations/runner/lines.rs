//! Parses and executes transcript lines.

use super::clients::{Consumer, Handle, Producer, Role};
use super::entries;
use super::test_broker::Socket;
use super::{Request, RunResult, TranscriptRunner, clients, test_broker};
use hulse_events::AdminOp;
use hulse_model::{AckSet, TopicName};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_ack::AckType;
use hulse_pulsar_wire::proto::command_subscribe::{InitialPosition, SubType};
use hulse_pulsar_wire::proto::{
    CommandAck, CommandCloseConsumer, CommandCloseProducer, CommandLookupTopic,
    CommandPartitionedTopicMetadata, CommandRedeliverUnacknowledgedMessages, KeyValue,
    MessageIdData, ProducerAccessMode,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

impl TranscriptRunner {
    pub(super) fn execute(&mut self, line: &str) -> RunResult<()> {
        if let Some(names) = line.strip_suffix(" share a connection") {
            return self.share_connection(&list_of(names));
        }
        if let Some(topics) = line.strip_suffix(" are on different shards") {
            return self.on_different_shards(&list_of(topics));
        }
        let (main, options) = match line.split_once(", ") {
            Some((main, options)) => (main, options.split(", ").collect()),
            None => (line, Vec::new()),
        };
        let words: Vec<&str> = main.split_whitespace().collect();
        match words[..] {
            ["with", ..] => self.set(&words[1..]),
            ["time", "passes", millis, "ms"] => self.advance_time(number(millis)?),
            ["broker", "is", "killed"] => self.restart(false),
            ["disk", "is", "nearly", "full"] => self.change_disk(true),
            ["disk", "has", "room", "again"] => self.change_disk(false),
            ["power", "is", "cut"] => self.restart(true),
            ["broker", "shuts", "down"] => self.shut_down(),
            ["broker", "starts"] => self.restart(false),
            ["disk", "stalls"] => {
                self.broker.disk_stalls = true;
                Ok(())
            }
            ["disk", "goes", "on"] => {
                self.broker.disk_stalls = false;
                Ok(())
            }
            ["a", "byte", "of", name, "rots"] => {
                let text = entries::payload(name, 0);
                let found = self.broker.corrupt(&text);
                found.then_some(()).ok_or(format!("{name} is not on disk"))
            }
            ["reads", "of", name, "fail"] => {
                let text = entries::payload(name, 0);
                let found = self.broker.fail_reads(&text);
                found.then_some(()).ok_or(format!("{name} is not on disk"))
            }
            ["disk", "reads", "again"] => {
                self.broker.heal_disk();
                Ok(())
            }
            ["a", "cursor", "snapshot", "rots"] => {
                // The header of the first snapshot in a cursor ledger: version, kind, base, part 0
                // of 1.
                let head = [&[1u8, 1][..], &[0; 8], &[0; 4], &[0, 0, 0, 1]].concat();
                let found = self.broker.corrupt(&head);
                found
                    .then_some(())
                    .ok_or("no cursor snapshot is on disk".to_owned())
            }
            ["record", "of", topic, "turns", "to", "garbage"] => {
                let name = topic_name(topic)?;
                let path = format!(
                    "/managed-ledgers/public/default/persistent/{}",
                    name.local()
                );
                self.broker.overwrite_metadata(&path, b"garbage");
                Ok(())
            }
            [topic, "has", count, "partitions"] => {
                let (topic, count) = (topic_name(topic)?, number(count)? as u32);
                self.broker.create_partitioned_topic(topic, count);
                Ok(())
            }
            [topic, "is", "terminated"] => {
                let topic = topic_name(topic)?;
                self.broker.submit_admin_op(0, topic, AdminOp::Terminate);
                Ok(())
            }
            ["the", "cluster", "migrates", "to", url] => {
                self.broker.migrate(Some(url.to_owned()));
                Ok(())
            }
            ["the", "cluster", "is", "back"] => {
                self.broker.migrate(None);
                Ok(())
            }
            ["messages", "live", seconds, "s"] => {
                self.broker.set_message_ttl(number(seconds)?);
                Ok(())
            }
            ["why", "does", topic, "wait"] => self.request_explanation(topic, None, None),
            ["why", "does", subscription, "wait", "on", topic] => {
                self.request_explanation(topic, Some(subscription), None)
            }
            [
                "why",
                "does",
                label,
                "not",
                "come",
                "to",
                subscription,
                "on",
                topic,
            ] => self.request_explanation(topic, Some(subscription), Some(label)),
            ["cursor", "of", subscription, "on", topic] => self.show_cursor(subscription, topic),
            ["consumers", "of", subscription, "on", topic] => {
                self.show_consumers(subscription, topic)
            }
            ["memory", "of", topic] => self.show_memory(topic),
            ["socket", "of", name] => self.show_socket(name),
            ["producer", name, "opens", "on", topic] => {
                self.add_producer(name, topic, &options);
                self.open(name)
            }
            [
                "consumer",
                name,
                "subscribes",
                kind,
                subscription,
                "to",
                topic,
            ] => {
                self.add_consumer(name, kind, subscription, topic, &options)?;
                self.open(name)
            }
            [name, "sends", ..] => {
                let labels = line.split_once(" sends ").map_or("", |(_, labels)| labels);
                self.send_messages(name, labels)
            }
            [name, "grants", permits] => {
                let permits = number(permits)? as u32;
                self.send_command(name, |handle| handle.flow_command(permits))
            }
            [name, "acks", "up", "to", label] => {
                self.ack(name, AckType::Cumulative, &[label], &options)
            }
            [name, "acks", ref labels @ ..] => {
                self.ack(name, AckType::Individual, labels, &options)
            }
            [name, "wants", ref labels @ .., "again"] => self.redeliver(name, labels),
            [name, "closes"] => self.close(name),
            [name, "subscribes", "again"] => self.open(name),
            [name, "seeks", "to", "time", time] => self.seek_time(name, time),
            [name, "seeks", "to", label] => self.seek(name, label),
            [name, "unsubscribes"] => self.unsubscribe(name, options.contains(&"by force")),
            [name, "asks", "for", "the", "last", "message"] => self.get_last_message_id(name),
            ["reader", name, "opens", "on", topic, "at", start] => {
                self.add_consumer(name, "exclusive", name, topic, &options)?;
                let start = self.resolve_message_id(name, start)?;
                if let Role::Consumer(consumer) = &mut self.handle(name)?.role {
                    consumer.start = Some(start);
                }
                self.open(name)
            }
            [name, "looks", "up", topic] => self.look_up(name, topic),
            [name, "asks", "for", "the", "partitions", "of", topic] => {
                self.request_partitions(name, topic)
            }
            [name, "stops", "reading"] => self.set_socket(name, Socket::Full),
            [name, "reads", "again"] => self.set_socket(name, Socket::Read),
            ["answers", "to", name, "get", "lost"] => self.set_socket(name, Socket::Lost),
            [name, "falls", "silent"] => {
                let connection = self.handle(name)?.connection.clone();
                let found = self.connections.get_mut(&connection);
                found.ok_or("not connected")?.is_silent = true;
                Ok(())
            }
            [name, "hangs", "up"] => {
                let connection = self.handle(name)?.connection.clone();
                let leaving = self.handles.iter_mut();
                leaving
                    .filter(|handle| handle.connection == connection)
                    .for_each(|handle| handle.reconnects = false);
                self.disconnect(name)
            }
            [name, "reconnects"] => self.reconnect(name),
            _ => Err("invalid transcript line".to_owned()),
        }
    }

    fn set(&mut self, pairs: &[&str]) -> RunResult<()> {
        for pair in pairs {
            let (name, value) = pair.split_once('=').ok_or("name=value")?;
            let topic = &mut self.broker.topic_settings;
            match name {
                "unacked_per_consumer_max" => topic.unacked_per_consumer_max = number(value)?,
                "unacked_per_subscription_max" => {
                    topic.unacked_per_subscription_max = number(value)?
                }
                "round_robin_entries_max" => topic.round_robin_entries_max = number(value)? as u32,
                "delayed_bucket_entries" => topic.delayed_bucket_entries = number(value)? as usize,
                "delayed_strictly" => topic.delayed_delivery_strict = value == "true",
                "deduplication" => topic.deduplication.is_enabled = value == "true",
                "failover_delay_ms" => topic.failover_delay = test_broker::millis(number(value)?),
                "auto_create_subscriptions" => topic.auto_create_subscriptions = value == "true",
                "auto_create_topics" => topic.auto_create_topics = value == "true",
                "message_permits" => {
                    self.broker.session_settings.message_permits_enabled = value == "true"
                }
                other => return Err(format!("unknown setting {other}")),
            }
        }
        Ok(())
    }

    fn share_connection(&mut self, names: &[&str]) -> RunResult<()> {
        let connection = names.join(" ");
        for name in names {
            let handle = self.get_or_add_handle(name);
            handle.connection.clone_from(&connection);
        }
        Ok(())
    }

    fn on_different_shards(&mut self, names: &[&str]) -> RunResult<()> {
        let mut shards = BTreeSet::new();
        for name in names {
            shards.insert(self.broker.shard_of(&topic_name(name)?));
        }
        let expected = names.len().min(self.broker.shard_count());
        (shards.len() == expected)
            .then_some(())
            .ok_or(format!("they are on {} shards", shards.len()))
    }

    fn change_disk(&mut self, is_full: bool) -> RunResult<()> {
        self.broker.change_disk(is_full);
        Ok(())
    }

    fn restart(&mut self, power_loss: bool) -> RunResult<()> {
        self.broker.kill(power_loss);
        self.connections.clear();
        self.broker.open();
        self.reopen(|_| true)
    }

    fn shut_down(&mut self) -> RunResult<()> {
        self.broker.shut_down();
        self.is_shutting_down = true;
        Ok(())
    }

    /// Reconnects the matching producers and consumers that were accepted before and have not
    /// closed.
    fn reopen(&mut self, predicate: impl Fn(&Handle) -> bool) -> RunResult<()> {
        let mut names = Vec::new();
        for handle in self.handles.iter_mut().filter(|handle| predicate(handle)) {
            handle.is_open = false;
            if handle.reconnects {
                names.push(handle.name.clone());
            }
        }
        for name in names {
            self.open(&name)?;
            // One at a time, so that the order does not depend on the shard count.
            self.process_responses()?;
        }
        Ok(())
    }

    /// Moves all clients of a connection to a new one. A silent connection is left half-open; any
    /// other is closed.
    fn reconnect(&mut self, name: &str) -> RunResult<()> {
        let connection = self.handle(name)?.connection.clone();
        match self.connections.get(&connection) {
            Some(old) if old.is_silent => drop(self.connections.remove(&connection)),
            Some(_) => self.disconnect(name)?,
            None => {}
        }
        self.process_responses()?;
        self.reopen(|handle| handle.connection == connection)
    }

    fn get_or_add_handle(&mut self, name: &str) -> &mut Handle {
        let at = match self.handles.iter().position(|handle| handle.name == name) {
            Some(at) => at,
            None => {
                self.handles.push(Handle {
                    name: name.to_owned(),
                    id: self.handles.len() as u64 + 1,
                    connection: name.to_owned(),
                    topic: "t".to_owned(),
                    role: Role::LookupOnly,
                    is_open: false,
                    reconnects: false,
                    output: Vec::new(),
                });
                self.handles.len() - 1
            }
        };
        &mut self.handles[at]
    }

    fn add_producer(&mut self, name: &str, topic: &str, options: &[&str]) {
        let called = options
            .iter()
            .find_map(|option| option.strip_prefix("called "));
        let unnamed = options.contains(&"without a name");
        let initial = options
            .iter()
            .find_map(|option| option.strip_prefix("with a subscription "));
        let schema = options
            .iter()
            .find_map(|option| option.strip_prefix("of schema "));
        let access_mode = match () {
            () if options.contains(&"for itself") => ProducerAccessMode::Exclusive,
            () if options.contains(&"waiting for its turn") => ProducerAccessMode::WaitForExclusive,
            () if options.contains(&"throwing others out") => {
                ProducerAccessMode::ExclusiveWithFencing
            }
            () => ProducerAccessMode::Shared,
        };
        let handle = self.get_or_add_handle(name);
        topic.clone_into(&mut handle.topic);
        handle.role = Role::Producer(Producer {
            name: (!unnamed).then(|| called.unwrap_or(name).to_owned()),
            is_named_by_user: !unnamed,
            epoch: 0,
            access_mode,
            topic_epoch: None,
            initial_subscription: initial.map(str::to_owned),
            schema: schema.map(clients::schema),
            next_sequence_id: 0,
            pending: VecDeque::new(),
        });
    }

    fn add_consumer(
        &mut self,
        name: &str,
        kind: &str,
        subscription: &str,
        topic: &str,
        options: &[&str],
    ) -> RunResult<()> {
        let mut consumer = Consumer {
            subscription: subscription.to_owned(),
            kind: match kind {
                "shared" => SubType::Shared,
                "exclusive" => SubType::Exclusive,
                "failover" => SubType::Failover,
                "key-shared" => SubType::KeyShared,
                other => return Err(format!("unknown subscription type {other}")),
            },
            initial: InitialPosition::Latest,
            flow: 1000,
            priority: 0,
            schema: None,
            name: name.to_owned(),
            start: None,
            rollback: None,
            properties: Vec::new(),
            received: BTreeMap::new(),
            remaining: BTreeMap::new(),
        };
        for option in options {
            match option.split_once(' ') {
                Some(("flow", permits)) => consumer.flow = number(permits)? as u32,
                Some(("of", schema)) => {
                    let name = schema.strip_prefix("schema ").ok_or("of schema NAME")?;
                    consumer.schema = Some(clients::schema(name));
                }
                Some(("priority", level)) => consumer.priority = number(level)? as i32,
                Some(("rollback", seconds)) => consumer.rollback = Some(number(seconds)?),
                Some(("property", pair)) => {
                    let (key, value) = pair.split_once('=').ok_or("property KEY=VALUE")?;
                    consumer.properties.push(KeyValue {
                        key: Some(key.to_owned()),
                        value: Some(value.to_owned()),
                    });
                }
                None if *option == "earliest" => consumer.initial = InitialPosition::Earliest,
                None if *option == "latest" => consumer.initial = InitialPosition::Latest,
                _ => return Err(format!("unknown option {option}")),
            }
        }
        let handle = self.get_or_add_handle(name);
        topic.clone_into(&mut handle.topic);
        handle.role = Role::Consumer(consumer);
        Ok(())
    }

    fn open(&mut self, name: &str) -> RunResult<()> {
        let connection = self.handle(name)?.connection.clone();
        self.connect(&connection);
        let request_id = self.new_request(name, Request::Open);
        match self.handle(name)?.open_command(request_id) {
            Some(command) => self.send(&connection, command, None),
            None => Ok(()),
        }
    }

    fn send_messages(&mut self, name: &str, labels: &str) -> RunResult<()> {
        let now_ms = self.broker.now().wall.0;
        for token in entries::tokens(labels) {
            let handle = self.handle(name)?;
            let connection = handle.connection.clone();
            let (command, payload) = handle.publish(&token, now_ms).ok_or("not a producer")?;
            // While disconnected, messages stay queued for the next connection.
            if self.handle(name)?.is_open {
                self.send(&connection, command, payload)?;
            }
        }
        Ok(())
    }

    pub(super) fn send_command(
        &mut self,
        name: &str,
        command: impl Fn(&Handle) -> Cmd,
    ) -> RunResult<()> {
        let handle = self.handle(name)?;
        let (connection, command) = (handle.connection.clone(), command(handle));
        self.send(&connection, command, None)
    }

    fn ack(
        &mut self,
        name: &str,
        ack_type: AckType,
        labels: &[&str],
        options: &[&str],
    ) -> RunResult<()> {
        let handle = self.handle(name)?;
        let id = handle.id;
        let Role::Consumer(consumer) = &mut handle.role else {
            return Err("not a consumer".to_owned());
        };
        let mut ids: BTreeMap<(u64, u64), MessageIdData> = BTreeMap::new();
        for label in labels {
            let received = consumer.received.get(*label);
            let received = received.ok_or(format!("{name} has no {label}"))?.clone();
            let position = (received.id.ledger_id(), received.id.entry_id());
            let mut id = received.id;
            if let Some((index, size)) = received.batch {
                let left = consumer
                    .remaining
                    .entry(position)
                    .or_insert(AckSet::full(size));
                match ack_type {
                    AckType::Individual => left.clear(index),
                    AckType::Cumulative => (0..=index).for_each(|index| left.clear(index)),
                }
                id.ack_set = left.to_wire();
            }
            ids.insert(position, id);
        }
        let waits = options.contains(&"with a receipt");
        let what = labels.join(" ");
        let request_id = waits.then(|| self.new_request(name, Request::Ack(what)));
        self.send_command(name, |_| {
            Cmd::Ack(CommandAck {
                consumer_id: Some(id),
                ack_type: Some(ack_type as i32),
                message_id: ids.values().cloned().collect(),
                request_id,
                ..Default::default()
            })
        })
    }

    fn redeliver(&mut self, name: &str, labels: &[&str]) -> RunResult<()> {
        let handle = self.handle(name)?;
        let Role::Consumer(consumer) = &handle.role else {
            return Err("not a consumer".to_owned());
        };
        let mut ids = Vec::new();
        for label in labels.iter().filter(|label| **label != "all") {
            let received = consumer.received.get(*label);
            ids.push(received.ok_or(format!("{name} has no {label}"))?.id.clone());
        }
        self.send_command(name, |handle| {
            Cmd::RedeliverUnacknowledgedMessages(CommandRedeliverUnacknowledgedMessages {
                consumer_id: Some(handle.id),
                message_ids: ids.clone(),
                consumer_epoch: None,
            })
        })
    }

    fn close(&mut self, name: &str) -> RunResult<()> {
        let request_id = Some(self.new_request(name, Request::Close));
        let handle = self.handle(name)?;
        handle.is_open = false;
        handle.reconnects = false;
        self.send_command(name, |handle| match handle.role {
            Role::Producer(_) => Cmd::CloseProducer(CommandCloseProducer {
                producer_id: Some(handle.id),
                request_id,
                ..Default::default()
            }),
            Role::Consumer(_) | Role::LookupOnly => Cmd::CloseConsumer(CommandCloseConsumer {
                consumer_id: Some(handle.id),
                request_id,
                ..Default::default()
            }),
        })
    }

    fn look_up(&mut self, name: &str, topic: &str) -> RunResult<()> {
        let connection = self.get_or_add_handle(name).connection.clone();
        self.connect(&connection);
        let request_id = self.new_request(name, Request::Lookup(topic.to_owned()));
        let command = CommandLookupTopic {
            topic: Some(topic.to_owned()),
            request_id: Some(request_id),
            ..Default::default()
        };
        self.send(&connection, Cmd::LookupTopic(command), None)
    }

    fn request_partitions(&mut self, name: &str, topic: &str) -> RunResult<()> {
        let connection = self.get_or_add_handle(name).connection.clone();
        self.connect(&connection);
        let request_id = self.new_request(name, Request::Partitions(topic.to_owned()));
        let command = CommandPartitionedTopicMetadata {
            topic: Some(topic.to_owned()),
            request_id: Some(request_id),
            ..Default::default()
        };
        self.send(&connection, Cmd::PartitionMetadata(command), None)
    }

    fn set_socket(&mut self, name: &str, socket: Socket) -> RunResult<()> {
        let connection = self.handle(name)?.connection.clone();
        let found = self.connections.get(&connection).ok_or("not connected")?;
        self.broker.set_socket(found.session, socket);
        Ok(())
    }

    fn disconnect(&mut self, name: &str) -> RunResult<()> {
        let connection = self.handle(name)?.connection.clone();
        let found = self
            .connections
            .remove(&connection)
            .ok_or("not connected")?;
        self.broker.disconnect(found.session);
        for handle in &mut self.handles {
            if handle.connection == connection {
                handle.is_open = false;
            }
        }
        Ok(())
    }
}

pub(super) fn topic_name(text: &str) -> RunResult<TopicName> {
    TopicName::parse(text).map_err(|error| error.to_string())
}

/// `a, b and c`
fn list_of(names: &str) -> Vec<&str> {
    names
        .split(", ")
        .flat_map(|part| part.split(" and "))
        .collect()
}

pub(super) fn number(text: &str) -> RunResult<u64> {
    text.parse().map_err(|_| format!("{text} is not a number"))
}
