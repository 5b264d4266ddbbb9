//! The bookies and the brokers' connections to them. A crash cuts a bookie's power.

use super::bookie_node::BookieNode;
use super::broker::Input;
use super::{ClusterSimulation, Defect, Event};
use crate::violation::Violation;
use hulse_bookkeeper_wire::registration::Address;
use hulse_bookkeeper_wire::{Request, Response, Status};
use hulse_io::Rng;
use hulse_model::Instant;
use hulse_quorum::{ConnectionId, Effect};
use hulse_sim_io::SimDisk;
use std::collections::BTreeSet;

#[derive(Default)]
pub(super) struct Bookie {
    pub id: String,
    pub port: u16,
    /// The bookie that this one's address leads to instead, and until when.
    pub stale_name: (usize, Instant),
    pub disk: SimDisk,
    /// Differs in each copy of the files.
    pub origin: u64,
    /// An earlier state of the disk, which will replace it, and the stored generation then.
    pub backup: Option<(SimDisk, u64)>,
    /// Whether that has happened since the last start.
    pub is_outdated: bool,
    /// Stays after a crash, for a write that the power cut interrupts.
    pub node: Option<BookieNode>,
    pub is_up: bool,
    /// Counts its crashes, each of which ends its connections.
    pub crashes: u32,
    /// The ledgers in limbo, during a rebuild.
    pub to_rebuild: Option<BTreeSet<i64>>,
    /// The ledger and entry of each damaged record that awaits its repair.
    pub flipped: BTreeSet<(i64, i64)>,
    /// Whether the log may have a damaged record, even if its entry was repaired.
    pub has_bit_rot: bool,
}

impl Bookie {
    pub fn new(number: usize) -> Bookie {
        Bookie {
            id: format!("bookie-{number}"),
            port: number as u16,
            origin: 1,
            ..Bookie::default()
        }
    }

    pub fn node(&mut self) -> &mut BookieNode {
        self.node.as_mut().expect("the bookie runs")
    }

    /// Whether its disk lacks something, or may do so later.
    pub fn is_impaired(&self) -> bool {
        self.has_bit_rot || self.backup.is_some() || self.to_rebuild.is_some() || self.is_outdated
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
    /// The bookie that a connection to this address reaches.
    pub(super) fn resolve(&self, address: &Address) -> usize {
        let found = self.bookies.iter().position(|it| it.port == address.port);
        let number = found.expect("bookies only swap their ports");
        match self.bookies[number].stale_name {
            (other, until) if self.now() < until => other,
            _ => number,
        }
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

    pub(super) fn apply_bookie_effect(&mut self, instance: u32, shard: usize, effect: Effect) {
        let earliest = self.arrival_time();
        let peer = match &effect {
            Effect::Connect(_, address) => self.resolve(address),
            _ => 0,
        };
        let Some(process) = self.processes.get_mut(&instance) else {
            return;
        };
        let connections = &mut process.bookie_connections;
        match effect {
            Effect::Connect(id, _) => {
                let bookie = peer;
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

    pub(super) fn serve_bookie_request(
        &mut self,
        mut sent: BookieRequest,
    ) -> Result<(), Violation> {
        let bookie = &mut self.bookies[sent.bookie];
        if bookie.crashes != sent.crashes {
            let was_connected = bookie.crashes == sent.crashes + 1 && !bookie.is_up;
            if was_connected
                && matches!(sent.request, Request::Add { .. })
                && let Some(mut node) = bookie.node.take()
            {
                (bookie.disk).cut_at(bookie.disk.operations() + 1 + self.rng.below(2));
                node.handle(&sent.request, &self.metadata);
                let is_cut = bookie.disk.is_off();
                self.counts
                    .add_many("a bookie loses power during a write", is_cut.into());
            }
            return Ok(());
        }
        if let Request::Read { fence, .. } = &mut sent.request
            && self.defect == Some(Defect::IgnoresFences)
        {
            *fence = None;
        }
        let response = bookie.node().handle(&sent.request, &self.metadata);
        if let Request::Add {
            recovery: false, ..
        } = sent.request
            && let Response::Add {
                ledger,
                entry,
                result: Ok(()),
            } = response
        {
            self.copies.on_stored((ledger, entry), &bookie.id);
            (self.ledger_ids).on_stored(sent.bookie, sent.instance, ledger)?;
        }
        if matches!(&response, Response::Add { result: Err(status), .. } if *status == Status::FENCED)
        {
            self.counts.add("adds refused by a fence");
        }
        let input = hulse_quorum::Input::Response(sent.connection.1, response);
        self.send_from_bookie(sent.instance, sent.connection, input);
        Ok(())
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
