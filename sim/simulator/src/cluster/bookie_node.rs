//! The request handling and storage of `hulse bookie`, on a simulated disk. Requests and responses
//! pass through their frames.

use crate::violation::Violation;
use bytes::{Buf, BytesMut};
use hulse_bookie::node::{Admission, Node, NodeReader, Session};
use hulse_bookkeeper_wire::server::{Call, Operation};
use hulse_bookkeeper_wire::{Request, Response};
use hulse_disk_log::LogSettings;
use hulse_io::Rng;
use hulse_sim_io::{SimDisk, SimRng};
use std::sync::Arc;

const CHECK: &str = "a bookie recovers from a power cut";

pub(super) struct BookieNode {
    disk: SimDisk,
    settings: LogSettings,
    /// Decides what a power cut keeps.
    rng: SimRng,
    running: Option<(Node, NodeReader)>,
}

impl BookieNode {
    pub(super) fn new(seed: u64, segment_bytes: u32) -> BookieNode {
        BookieNode {
            disk: SimDisk::new(),
            settings: LogSettings {
                // Leaves room for the digest of the largest message.
                segment_bytes: 2 * segment_bytes,
                ..LogSettings::new("log", *b"simulator bookie")
            },
            rng: SimRng::new(seed),
            running: None,
        }
    }

    /// Starts, after a power cut if the bookie has run before.
    pub(super) fn start(&mut self) -> Result<(), Violation> {
        self.running = None;
        self.disk.restart(&mut self.rng);
        let node = Node::open(Arc::new(self.disk.clone()), self.settings.clone());
        let mut node = node.map_err(|error| Violation::new(CHECK, error.to_string()))?;
        if node.lookup().may_be_incomplete() {
            return Err(Violation::new(CHECK, "its log counts as damaged"));
        }
        node.bookie().compact_now();
        let reader = NodeReader::new(node.lookup());
        self.running = Some((node, reader));
        Ok(())
    }

    /// Handles a request whose write or sync the power cut interrupts. Returns whether it did.
    pub(super) fn cut_power_during(&mut self, request: &Request) -> bool {
        if self.running.is_none() || !matches!(request, Request::Add { .. }) {
            return false;
        }
        let operation = self.disk.operations() + 1 + self.rng.below(2);
        self.disk.cut_at(operation);
        self.handle(request);
        self.running = None;
        self.disk.is_off()
    }

    pub(super) fn handle(&mut self, request: &Request) -> Response {
        let (node, reader) = self.running.as_mut().expect("the bookie is running");
        let mut frame = BytesMut::new();
        let tail = request.encode(&mut frame);
        frame.extend_from_slice(tail.map_or(&[][..], |tail| tail));
        let call = Call::decode(&mut frame, usize::MAX).ok().flatten();
        let Call { tag, operation } = call.expect("a broker's request decodes");
        let mut session = Session::default();
        match operation {
            Operation::Write(write) => session.write(tag, write),
            Operation::Read(read) => session.read(tag, read, None),
            Operation::FencingRead(key, read) => session.read(tag, read, Some(key)),
            other => unreachable!("brokers do not send {other:?}"),
        }
        let writes = session.take_writes();
        session.on_written(node.write(writes, Admission::All));
        let reads = session.take_reads();
        session.on_read(reader.read(reads));
        let output = session.output();
        let mut frame = output.copy_to_bytes(output.remaining()).into();
        let response = Response::decode(&mut frame, usize::MAX).ok().flatten();
        response.expect("the request is answered")
    }
}
