//! The request handling and storage of `hulse bookie`, on a simulated disk. Requests and responses
//! pass through their frames.

use super::metadata::MetadataServer;
use crate::violation::Violation;
use bytes::{Buf, BytesMut};
use hulse_bookie::node::{Admission, Gate, Generation, Lookup, Node, NodeReader, Session};
use hulse_bookkeeper_wire::extensions::{IDENTITY_LEDGER, encode_identity};
use hulse_bookkeeper_wire::server::{Call, Operation, Reply};
use hulse_bookkeeper_wire::{EncodedEntry, Request, Response, Status};
use hulse_disk_log::LogSettings;
use hulse_model::paths::ledgers::ledger_path;
use hulse_sim_io::SimDisk;
use std::sync::Arc;

pub(super) const CHECK: &str = "a bookie recovers from a power cut";

/// One bookie process.
pub(super) struct BookieNode {
    node: Node,
    reader: NodeReader,
    pub lookup: Lookup,
    pub gate: Gate,
    /// Without one it acts as Apache's bookies do, and uses neither its gate nor its generation.
    pub identity: Option<String>,
    pub generation: Generation,
    /// Whether the disk has changed since the last raise of the generation.
    pub has_changed: bool,
    /// Whether the gate has seen an id that an older ledger has here.
    pub has_seen_reuse: bool,
    pub is_suspended: bool,
    pub is_full: bool,
}

impl BookieNode {
    pub(super) fn open(
        disk: &SimDisk,
        segment_bytes: u32,
        id: &str,
        identity: Option<String>,
    ) -> Result<BookieNode, Violation> {
        let settings = LogSettings {
            // Leaves room for the digest of the largest message.
            segment_bytes: 2 * segment_bytes,
            ..LogSettings::new("log", *b"simulator bookie")
        };
        let node = Node::open(Arc::new(disk.clone()), settings);
        let mut node = node.map_err(|error| Violation::new(CHECK, error.to_string()))?;
        node.bookie().compact_now();
        let lookup = node.lookup();
        Ok(BookieNode {
            node,
            reader: NodeReader::new(lookup.clone()),
            gate: Gate::new(lookup.clone(), id),
            lookup,
            identity,
            generation: Generation::load(disk).expect("the disk works"),
            has_changed: true,
            has_seen_reuse: false,
            is_suspended: false,
            is_full: false,
        })
    }

    pub(super) fn is_read_only(&self) -> bool {
        self.is_suspended || self.is_full
    }

    pub(super) fn delete_ledger(&mut self, ledger: i64) {
        self.gate.forget(ledger);
        self.node.delete_ledger(ledger);
        self.has_changed = true;
    }

    pub(super) fn read(
        &mut self,
        (ledger, entry): (i64, i64),
        store: &MetadataServer,
    ) -> Result<EncodedEntry, Status> {
        let request = Request::Read {
            ledger,
            entry,
            fence: None,
            high_priority: false,
        };
        let Response::Read { result, .. } = self.handle(&request, store) else {
            unreachable!("a response has the kind of its request")
        };
        result.map(|stored| EncodedEntry::parse(stored).expect("an entry has a header"))
    }

    pub(super) fn handle(&mut self, request: &Request, store: &MetadataServer) -> Response {
        let mut frame = BytesMut::new();
        let tail = request.encode(&mut frame);
        frame.extend_from_slice(tail.map_or(&[][..], |tail| tail));
        let call = Call::decode(&mut frame, usize::MAX).ok().flatten();
        let call = call.expect("a broker's request decodes");
        let (mut session, tag) = (Session::default(), call.tag);
        if let Some(identity) = &self.identity
            && tag.ledger == IDENTITY_LEDGER
        {
            let reply = Reply::Entry(encode_identity(identity), None);
            tag.respond(Ok(reply), session.output());
        } else if let Err(status) = self.admit(&call, store) {
            session.refuse(call, status);
        } else {
            match call.operation {
                Operation::Write(write) => session.write(tag, write),
                Operation::Read(read) => session.read(tag, read, None),
                Operation::FencingRead(key, read) => session.read(tag, read, Some(key)),
                other => unreachable!("brokers do not send {other:?}"),
            }
        }
        let admission = match self.is_read_only() {
            true => Admission::HighPriority,
            false => Admission::All,
        };
        let writes = session.take_writes();
        self.has_changed |= !writes.is_empty();
        session.on_written(self.node.write(writes, admission));
        let reads = session.take_reads();
        session.on_read(self.reader.read(reads));
        let output = session.output();
        let mut frame = output.copy_to_bytes(output.remaining()).into();
        let response = Response::decode(&mut frame, usize::MAX).ok().flatten();
        response.expect("the request is answered")
    }

    /// Runs the gate, whose read of the metadata takes no time here. All clients are Hulse's, and
    /// so have asked for the identity.
    fn admit(&mut self, call: &Call, store: &MetadataServer) -> Result<(), Status> {
        if self.identity.is_none() || self.gate.passes(call, true) {
            return Ok(());
        }
        let value = store.get(&ledger_path(call.tag.ledger));
        let finding = self.gate.examine(call.tag.ledger, value.as_deref());
        self.has_seen_reuse |= finding.is_reused();
        self.gate.admit(call, true, &finding)
    }
}
