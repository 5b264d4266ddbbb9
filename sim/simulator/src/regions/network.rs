//! The connections from the replicators of one region to the sessions of another.

use super::{Event, NAMES, Process, RegionSimulation};
use crate::broker::{Sessions, SimBroker};
use crate::link::{Arrival, Direction, Stream};
use crate::violation::Violation;
use bytes::{Bytes, BytesMut};
use hulse_model::{Instant, SessionId};
use hulse_pulsar_wire::frame::{decode_frame, encode_command, encode_payload_header};
use hulse_replicator::{NetworkEvent, NetworkRequest};

/// A connection. `up` leads to the receiving broker.
pub(super) struct Link {
    sender: Sender,
    receiver: Process,
    up: Stream,
    down: Stream,
    /// Bytes for the sender that are not a whole frame yet.
    inbound: BytesMut,
    /// How many of the two streams have not ended.
    open_streams: u8,
}

/// A shard, and its id for a connection.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Sender {
    process: Process,
    shard: usize,
    link: u64,
}

impl Link {
    pub(super) fn is_between(&self, from: usize, to: usize) -> bool {
        (self.sender.process.region, self.receiver.region) == (from, to)
    }

    pub(super) fn involves(&self, region: usize) -> bool {
        self.sender.process.region == region || self.receiver.region == region
    }
}

impl RegionSimulation {
    /// Carries out the requests of a broker's replicators, and writes its sessions' frames.
    pub(super) fn send_frames(&mut self, process: Process) {
        let requests = self.broker(process).map(SimBroker::take_network_requests);
        for (shard, request) in requests.unwrap_or_default() {
            self.handle_request(process, shard, request);
        }
        let now = self.events.now();
        let Some(broker) = self.broker(process) else {
            return;
        };
        let mut frames = Vec::new();
        for session in broker.with_sessions(Sessions::writers) {
            broker.with_sessions(|sessions| {
                while let Some(frame) = sessions.take_frame(session) {
                    frames.push((session, frame));
                }
                sessions.frames_written(session, now);
            });
        }
        for (session, frame) in frames {
            self.send(session.0, Direction::Down, frame);
        }
    }

    fn handle_request(&mut self, process: Process, shard: usize, request: NetworkRequest) {
        let sender = |link| Sender {
            process,
            shard,
            link,
        };
        let mut links = self.links.iter();
        let mut find = |link| Some(*links.find(|(_, it)| it.sender == sender(link))?.0);
        match request {
            NetworkRequest::Connect { after, .. } => {
                (self.events).schedule_after(after, Event::Connect(process, shard, request));
            }
            NetworkRequest::Send { link, frames } => {
                let mut bytes = BytesMut::new();
                for frame in frames {
                    match frame.payload {
                        None => encode_command(&frame.command, &mut bytes),
                        Some(payload) => {
                            encode_payload_header(&frame.command, payload.len(), &mut bytes);
                            bytes.extend_from_slice(&payload);
                        }
                    }
                }
                if let Some(id) = find(link) {
                    self.send(id, Direction::Up, bytes.freeze());
                }
            }
            NetworkRequest::Close { link } => {
                if let Some(id) = find(link) {
                    self.break_link(id);
                }
            }
            // The remote creates the topic for the producer.
            NetworkRequest::CreateTopic { op_id, .. } => {
                let result = Ok(false);
                self.notify(sender(op_id), NetworkEvent::TopicCreated { op_id, result });
            }
            NetworkRequest::RefreshCredentials { .. } => unreachable!("no broker authenticates"),
        }
    }

    pub(super) fn connect(&mut self, process: Process, shard: usize, request: NetworkRequest) {
        let NetworkRequest::Connect { link, remote, .. } = request else {
            return;
        };
        let to = NAMES.iter().position(|name| *name == remote);
        let (Some(to), Some(_)) = (to, self.broker(process)) else {
            return;
        };
        let (receiver, now) = (self.process(to), self.events.now());
        let sender = Sender {
            process,
            shard,
            link,
        };
        let partition = self.partitions.get(&(process.region, to));
        let is_reachable = partition.is_none_or(|until| *until <= now.instant);
        self.last_link_id += 1;
        let id = self.last_link_id;
        let Some(broker) = self.broker(receiver).filter(|_| is_reachable) else {
            let reason = "connection refused".to_owned();
            return self.notify(sender, NetworkEvent::Closed { link, reason });
        };
        broker.with_sessions(|sessions| sessions.handle_connect(SessionId(id), now));
        let connection = Link {
            sender,
            receiver,
            up: Stream::default(),
            down: Stream::default(),
            inbound: BytesMut::new(),
            open_streams: 2,
        };
        self.links.insert(id, connection);
        self.counts.add("links opened");
        self.log(format_args!(
            "link {id}: {} to {remote}",
            NAMES[process.region]
        ));
        let connected = NetworkEvent::Connected {
            link,
            address: format!("{remote}:6650"),
            is_tls: false,
            auth_data: None,
        };
        self.notify(sender, connected);
    }

    fn notify(&mut self, sender: Sender, event: NetworkEvent) {
        if let Some(broker) = self.broker(sender.process) {
            broker.handle_network_event(sender.shard, event);
        }
    }

    fn send(&mut self, id: u64, direction: Direction, bytes: Bytes) {
        let Some(link) = self.links.get_mut(&id) else {
            return;
        };
        let stream = match direction {
            Direction::Up => &mut link.up,
            Direction::Down => &mut link.down,
        };
        let now = self.events.now().instant;
        for at in stream.send(now, bytes, &self.plan.network, &mut self.rng) {
            self.events.schedule_at(at, Event::Arrival(id, direction));
        }
    }

    pub(super) fn deliver(&mut self, id: u64, direction: Direction) -> Result<(), Violation> {
        let Some(connection) = self.links.get_mut(&id) else {
            return Ok(());
        };
        let arrival = match direction {
            Direction::Up => connection.up.take(),
            Direction::Down => connection.down.take(),
        };
        let (sender, receiver, now) = (connection.sender, connection.receiver, self.events.now());
        let link = sender.link;
        connection.open_streams -= u8::from(arrival == Some(Arrival::End));
        let has_ended = connection.open_streams == 0;
        match (direction, arrival) {
            (_, None) => {}
            (Direction::Up, Some(arrival)) => {
                if let Some(broker) = self.broker(receiver) {
                    broker.with_sessions(|sessions| match arrival {
                        Arrival::Bytes(bytes) => sessions.handle_bytes(SessionId(id), &bytes, now),
                        Arrival::End => sessions.handle_disconnect(SessionId(id), now),
                    });
                }
            }
            (Direction::Down, Some(Arrival::Bytes(bytes))) => {
                connection.inbound.extend_from_slice(&bytes);
                let next = || decode_frame(&mut connection.inbound, u32::MAX).transpose();
                let frames = std::iter::from_fn(next).collect::<Result<_, _>>();
                let frames =
                    frames.map_err(|it| Violation::new("invalid frame", it.to_string()))?;
                self.notify(sender, NetworkEvent::Frames { link, frames });
            }
            (Direction::Down, Some(Arrival::End)) => {
                let reason = "connection reset".to_owned();
                self.notify(sender, NetworkEvent::Closed { link, reason });
            }
        }
        if has_ended {
            self.links.remove(&id);
        }
        Ok(())
    }

    /// Breaks connections. With `unnoticed_until`, the receiving broker learns of it only then.
    pub(super) fn break_links(
        &mut self,
        matches: impl Fn(&Link) -> bool,
        unnoticed_until: Option<Instant>,
    ) {
        let mut ids = Vec::new();
        for (id, link) in self.links.iter_mut().filter(|(_, link)| matches(link)) {
            if let Some(until) = unnoticed_until {
                link.up.blackhole(until);
            }
            ids.push(*id);
        }
        ids.into_iter().for_each(|id| self.break_link(id));
    }

    pub(super) fn break_link(&mut self, id: u64) {
        let (now, Some(link)) = (self.events.now().instant, self.links.get_mut(&id)) else {
            return;
        };
        for (stream, direction) in [
            (&mut link.up, Direction::Up),
            (&mut link.down, Direction::Down),
        ] {
            if let Some(at) = stream.abort(now, &self.plan.network, &mut self.rng) {
                self.events.schedule_at(at, Event::Arrival(id, direction));
            }
        }
    }

    pub(super) fn stall_links(&mut self, from: usize, to: usize, until: Instant) {
        for link in self.links.values_mut().filter(|it| it.is_between(from, to)) {
            link.up.stall(until);
        }
    }
}
