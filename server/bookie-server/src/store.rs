//! A [`Node`] on the journal's threads.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use hulse_bookie::Bookie;
use hulse_bookie::node::{Node, NodeReader, ReadCall, ReadResults, WriteCall, WriteResult};
use hulse_bookkeeper_wire::server::Write;
use hulse_journal::{Caller, Route, Store};
use hulse_ledger_store::Wakeup;
use tokio::sync::{Notify, mpsc};

use crate::long_polls::LongPolls;
use crate::metrics::Metrics;
use crate::mode::Mode;

/// What a queued write is counted as, besides its entry.
pub(crate) const WRITE_OVERHEAD_BYTES: u64 = 256;

/// Work for the journal's threads, with the time of its arrival.
pub(crate) enum Request {
    Writes(Vec<WriteCall>, Instant),
    /// With the number of the connection, which selects the reader.
    Reads(Vec<ReadCall>, Instant, u64),
    Delete(Vec<i64>),
}

pub(crate) enum Reply {
    Written(Vec<WriteResult>),
    Read(ReadResults),
    Deleted,
}

/// Receives replies. The sender of the requests bounds their number and size.
pub(crate) struct Inbox(mpsc::UnboundedSender<Reply>);

impl Inbox {
    pub(crate) fn new() -> (Arc<Inbox>, mpsc::UnboundedReceiver<Reply>) {
        let (sender, receiver) = mpsc::unbounded_channel();
        (Arc::new(Inbox(sender)), receiver)
    }
}

impl Caller<Reply> for Inbox {
    fn complete(self: Arc<Self>, replies: Vec<Reply>, _: Wakeup) {
        for reply in replies {
            // The connection may have ended.
            let _ = self.0.send(reply);
        }
    }

    fn wait_for_read_capacity(&self) {}
}

pub(crate) struct NodeStore {
    pub(crate) node: Node,
    pub(crate) mode: Arc<Mode>,
    pub(crate) long_polls: Arc<LongPolls>,
    pub(crate) metrics: Arc<Metrics>,
    /// Told after each change of the disk.
    pub(crate) changed: Arc<Notify>,
}

impl NodeStore {
    /// Writes the calls of several requests with one sync, and replies to each request.
    fn write(&mut self, requests: Vec<(Vec<WriteCall>, Instant)>) -> Vec<Reply> {
        let calls = || requests.iter().flat_map(|(calls, _)| calls);
        let sizes: Vec<Option<u64>> = calls().map(entry_bytes).collect();
        let queue = &self.metrics.journal_queue;
        queue.fetch_sub(sizes.len() as u64, Ordering::Relaxed);
        let counts = requests.iter().map(|(calls, at)| (calls.len(), *at));
        let counts: Vec<(usize, Instant)> = counts.collect();
        let calls = requests.into_iter().flat_map(|(calls, _)| calls);
        let results = self.node.write(calls, self.mode.admission());
        self.long_polls
            .notify(results.iter().map(|done| done.tag.ledger));
        let (now, mut start) = (Instant::now(), 0);
        let reply = |(count, arrived): (usize, Instant)| {
            let own = start..start + count;
            start = own.end;
            let adds = sizes[own.clone()].iter().zip(&results[own.clone()]);
            let adds = adds.filter_map(|(bytes, done)| Some(((*bytes)?, done.result.is_ok())));
            self.metrics.adds.record(now - arrived, adds);
            Reply::Written(results[own].to_vec())
        };
        counts.into_iter().map(reply).collect()
    }
}

/// The size of an add's entry.
fn entry_bytes(call: &WriteCall) -> Option<u64> {
    match &call.write {
        Write::Add { entry, .. } => Some(entry.size() as u64),
        _ => None,
    }
}

/// What a write counts as in the limit on queued writes.
pub(crate) fn queued_bytes(write: &Write) -> u64 {
    let body = match write {
        Write::Add { entry, .. } => entry.size(),
        Write::Lac { body, .. } => body.len(),
        Write::Fence(_) | Write::Force => 0,
    };
    body as u64 + WRITE_OVERHEAD_BYTES
}

impl Store for NodeStore {
    const PROGRAM: &'static str = "bookie";
    type Request = Request;
    type Reply = Reply;
    type Reader = (NodeReader, Arc<Metrics>);

    fn bookie(&mut self) -> &mut Bookie {
        self.node.bookie()
    }

    fn new_reader(&self) -> Self::Reader {
        let reader = NodeReader::new(self.node.lookup());
        (reader, Arc::clone(&self.metrics))
    }

    fn route(request: &Request) -> Route {
        match request {
            Request::Writes(calls, _) => {
                Route::Append(calls.iter().map(|call| queued_bytes(&call.write)).sum())
            }
            Request::Reads(.., connection) => Route::Read(*connection),
            Request::Delete(_) => Route::Other,
        }
    }

    fn step(&mut self, requests: Vec<Request>) -> Vec<Reply> {
        let (mut writes, mut deletions) = (Vec::new(), Vec::new());
        for request in requests {
            match request {
                Request::Writes(calls, arrived) => writes.push((calls, arrived)),
                Request::Delete(ledgers) => deletions.push(ledgers),
                Request::Reads(..) => unreachable!("reads are routed to reader threads"),
            }
        }
        let mut replies = self.write(writes);
        for ledgers in deletions {
            for ledger in ledgers {
                self.node.delete_ledger(ledger);
            }
            replies.push(Reply::Deleted);
        }
        if !replies.is_empty() {
            self.changed.notify_one();
        }
        replies
    }

    fn read((reader, metrics): &mut Self::Reader, request: Request) -> (Option<Reply>, usize) {
        let Request::Reads(calls, arrived, _) = request else {
            return (None, 0);
        };
        let results = reader.read(calls);
        let reads = results.answered.iter().map(|(_, result)| match result {
            Ok(reply) => (reply.bytes() as u64, true),
            Err(_) => (0, false),
        });
        metrics.reads.record(arrived.elapsed(), reads);
        let bytes = results.bytes;
        (Some(Reply::Read(results)), bytes)
    }
}
