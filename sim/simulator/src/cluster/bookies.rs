//! The bookies and the brokers' connections to them. A crash cuts a bookie's power.

use super::bookie_node::BookieNode;
use super::broker::Input;
use super::{ClusterSimulation, Defect, Event};
use crate::violation::Violation;
use bytes::Bytes;
use hulse_bookkeeper_wire::{Request, Response, Status};
use hulse_model::Instant;
use hulse_model::paths::ledgers;
use hulse_quorum::{ConnectionId, Effect};

pub(super) struct Bookie {
    node: BookieNode,
    is_up: bool,
    /// Counts its crashes, each of which ends its connections.
    crashes: u32,
}

impl Bookie {
    pub(super) fn new(seed: u64, segment_bytes: u32) -> Bookie {
        Bookie {
            node: BookieNode::new(seed, segment_bytes),
            is_up: false,
            crashes: 0,
        }
    }
}

pub(super) struct BookieConnection {
    bookie: usize,
    /// The bookie's crashes before the connection was opened.
    crashes: u32,
    /// These keep each direction in order.
    last_request: Instant,
    last_response: Instant,
}

/// A request in flight. It still arrives if its broker disconnects or exits.
#[derive(Debug)]
pub(super) struct BookieRequest {
    instance: u32,
    connection: (usize, ConnectionId),
    bookie: usize,
    crashes: u32,
    request: Request,
}

impl ClusterSimulation {
    pub(super) fn start_bookie(&mut self, bookie: usize) -> Result<(), Violation> {
        self.log(format_args!("bookie {bookie} starts"));
        self.bookies[bookie].node.start()?;
        self.bookies[bookie].is_up = true;
        self.update_registration(bookie);
        Ok(())
    }

    /// Returns false if the bookie is already down.
    pub(super) fn crash_bookie(&mut self, bookie: usize) -> bool {
        if !std::mem::take(&mut self.bookies[bookie].is_up) {
            return false;
        }
        self.bookies[bookie].crashes += 1;
        let mut broken = Vec::new();
        for (instance, process) in &self.processes {
            let connections = process
                .bookie_connections
                .iter()
                .filter(|(_, it)| it.bookie == bookie);
            broken.extend(connections.map(|(connection, _)| (*instance, *connection)));
        }
        for (instance, connection) in broken {
            self.reset_connection(instance, connection);
        }
        true
    }

    /// Registers a running bookie, or removes the registration of one that is down.
    pub(super) fn update_registration(&mut self, bookie: usize) {
        // The port identifies the bookie.
        let path = format!(
            "{}/bookie:{bookie}",
            ledgers::writable_bookies(ledgers::ROOT)
        );
        self.write_key(&path, self.bookies[bookie].is_up.then(Bytes::new));
    }

    pub(super) fn apply_bookie_effect(&mut self, instance: u32, shard: usize, effect: Effect) {
        let earliest = self.arrival_time();
        let Some(process) = self.processes.get_mut(&instance) else {
            return;
        };
        let connections = &mut process.bookie_connections;
        match effect {
            Effect::Connect(id, address) => {
                let bookie = usize::from(address.port);
                let connection = BookieConnection {
                    bookie,
                    crashes: self.bookies[bookie].crashes,
                    last_request: Instant(0),
                    last_response: Instant(0),
                };
                connections.insert((shard, id), connection);
                if !self.bookies[bookie].is_up {
                    self.reset_connection(instance, (shard, id));
                }
            }
            Effect::Send(id, request) => {
                let Some(connection) = connections.get_mut(&(shard, id)) else {
                    return;
                };
                let at = earliest
                    .max(connection.last_request)
                    .max(process.bookie_partitions[connection.bookie]);
                connection.last_request = at;
                let request = BookieRequest {
                    instance,
                    connection: (shard, id),
                    bookie: connection.bookie,
                    crashes: connection.crashes,
                    request,
                };
                self.events
                    .schedule_at(at, Event::BookieRequest(Box::new(request)));
            }
            Effect::Disconnect(id) => _ = connections.remove(&(shard, id)),
            Effect::Reply(_) | Effect::Metadata(_) => {
                unreachable!("the broker routes these itself")
            }
        }
    }

    pub(super) fn serve_bookie_request(&mut self, mut sent: BookieRequest) {
        let bookie = &mut self.bookies[sent.bookie];
        if bookie.crashes != sent.crashes {
            let was_connected = bookie.crashes == sent.crashes + 1 && !bookie.is_up;
            if was_connected && bookie.node.cut_power_during(&sent.request) {
                self.counts.add("a bookie loses power during a write");
            }
            return;
        }
        if let Request::Read { fence, .. } = &mut sent.request
            && self.defect == Some(Defect::IgnoresFences)
        {
            *fence = None;
        }
        let response = bookie.node.handle(&sent.request);
        if matches!(&response, Response::Add { result: Err(status), .. } if *status == Status::FENCED)
        {
            self.counts.add("adds refused by a fence");
        }
        let input = hulse_quorum::Input::Response(sent.connection.1, response);
        self.send_from_bookie(sent.instance, sent.connection, input);
    }

    fn reset_connection(&mut self, instance: u32, connection: (usize, ConnectionId)) {
        let input = hulse_quorum::Input::Disconnected(connection.1, "connection reset".to_owned());
        self.send_from_bookie(instance, connection, input);
        if let Some(process) = self.processes.get_mut(&instance) {
            process.bookie_connections.remove(&connection);
        }
    }

    fn send_from_bookie(
        &mut self,
        instance: u32,
        key: (usize, ConnectionId),
        input: hulse_quorum::Input,
    ) {
        let earliest = self.arrival_time();
        if let Some(process) = self.processes.get_mut(&instance)
            && let Some(connection) = process.bookie_connections.get_mut(&key)
        {
            let at = earliest
                .max(connection.last_response)
                .max(process.bookie_partitions[connection.bookie]);
            connection.last_response = at;
            self.schedule_input(at, instance, Input::Ledgers(key.0, input));
        }
    }
}
