//! One broker's shards and standalone stores, without I/O. The integration tests include this file.

use super::{Shard, ShardInput, ShardOutputs, ShardSettings};
use bytes::Bytes;
use hulse_bookie::{Bookie, BookieRequest, LocalEffect, LocalLedgerStore};
use hulse_disk_log::LogSettings;
use hulse_events::ToTopic;
use hulse_metadata_store::memory::MemoryStore;
use hulse_model::ledger::LedgerRequest;
use hulse_model::metadata::{MetadataReply, MetadataRequest};
use hulse_model::{Instant, Now, ShardId};
use hulse_sim_io::{SimDisk, SimRng};
use hulse_topic::ProducerNameGenerator;
use std::collections::VecDeque;
use std::sync::Arc;

#[derive(Debug)]
pub enum Call {
    Metadata(MetadataRequest),
    Ledger(LedgerRequest),
}

/// Steps the shards of one broker and routes their outputs. The default has no shards, like a
/// broker that is down.
#[derive(Default)]
pub struct Node {
    pub shards: Vec<Shard>,
    /// The queued inputs of each shard.
    pub inputs: Vec<Vec<ShardInput>>,
    /// When each shard needs a [`ShardInput::Timeout`]. The caller decides whether it gets one.
    pub deadlines: Vec<Option<Instant>>,
    /// Storage calls that have not been executed yet, with the shard that awaits the reply.
    pub calls: VecDeque<(usize, Call)>,
    /// The other outputs of all shards, until the caller takes them.
    pub outputs: ShardOutputs,
}

impl Node {
    /// A standalone broker, unless `adjust` changes that. `name` starts generated producer names.
    pub fn new(name: &str, count: usize, adjust: impl Fn(&mut ShardSettings)) -> Node {
        let mut node = Node::default();
        for index in 0..count as u32 {
            let mut settings = ShardSettings {
                shard_index: (ShardId(index), count),
                topic: Arc::default(),
                names: Arc::new(ProducerNameGenerator::new(name, index.into(), count as u64)),
                log: hulse_topic_log::Settings::default(),
                requires_leases: false,
                cluster: "standalone".to_owned(),
                topic_policies_enabled: true,
            };
            adjust(&mut settings);
            node.shards.push(Shard::new(settings));
            node.inputs.push(Vec::new());
            node.deadlines.push(None);
        }
        node
    }

    /// Queues a command for its topic's shard, if the broker is up.
    pub fn send(&mut self, command: ToTopic) {
        if !self.shards.is_empty() {
            let shard = ShardId::for_topic(&command.topic, self.shards.len());
            self.inputs[shard.index()].push(ShardInput::Command(command));
        }
    }

    pub fn is_idle(&self) -> bool {
        self.shards.iter().all(Shard::is_idle)
    }

    pub fn step(&mut self, shard: usize, now: Now) {
        let outputs = &mut self.outputs;
        self.shards[shard].step(now, &mut self.inputs[shard], outputs);
        self.deadlines[shard] = outputs.next_deadline.take();
        let ledger = outputs.ledger.drain(..).map(Call::Ledger);
        let calls = ledger.chain(outputs.metadata.drain(..).map(Call::Metadata));
        self.calls.extend(calls.map(|call| (shard, call)));
        for (to, input) in outputs.cross_shard.drain(..) {
            self.inputs[to.index()].push(input);
        }
    }
}

/// The stores of a standalone broker. Disk and metadata survive restarts.
pub struct Stores {
    pub disk: SimDisk,
    pub bookie: Option<Bookie>,
    pub metadata: MemoryStore,
    pub rng: SimRng,
    /// One for each shard.
    ledgers: Vec<LocalLedgerStore>,
    bookie_inbox: Vec<(usize, BookieRequest)>,
}

impl Stores {
    /// Stores that hold only the namespace `public/default`.
    pub fn new() -> Stores {
        let mut metadata = MemoryStore::reliable();
        let policies = Some(Bytes::from_static(b"{}"));
        (metadata.write_externally("/admin/policies/public/default", policies)).expect("a path");
        Stores {
            disk: SimDisk::new(),
            bookie: None,
            metadata,
            rng: SimRng::new(1),
            ledgers: Vec::new(),
            bookie_inbox: Vec::new(),
        }
    }

    /// Discards in-memory state, and opens the disk for a new node.
    pub fn open(&mut self, node: &mut Node, segment_bytes: u32) {
        let mut settings = LogSettings::new("log", [7; 16]);
        settings.segment_bytes = segment_bytes;
        let bookie = Bookie::open(Arc::new(self.disk.clone()), settings);
        self.bookie = Some(bookie.expect("the log opens"));
        self.bookie_inbox.clear();
        let ledgers = |_| LocalLedgerStore::new("here:3181");
        self.ledgers = node.shards.iter().map(ledgers).collect();
        self.with_ledgers(node, 0, LocalLedgerStore::start);
    }

    pub fn run_metadata(&mut self, requests: Vec<MetadataRequest>) -> Vec<MetadataReply> {
        self.metadata.submit(requests);
        self.metadata.step(&mut self.rng)
    }

    /// Executes the node's calls as far as they get without the bookie.
    pub fn run_calls(&mut self, node: &mut Node, now: Now) {
        self.metadata.set_time(now.wall);
        while let Some((shard, call)) = node.calls.pop_front() {
            let replies = match call {
                Call::Ledger(request) => {
                    self.with_ledgers(node, shard, |it, out| it.handle_request(request, out));
                    continue;
                }
                Call::Metadata(request) => self.run_metadata(vec![request]),
            };
            for reply in replies {
                match LocalLedgerStore::owns(&reply) {
                    true => {
                        self.with_ledgers(node, shard, |it, out| it.handle_metadata(reply, out))
                    }
                    false => node.inputs[shard].push(ShardInput::Metadata(reply)),
                }
            }
        }
    }

    /// Executes the requests that wait for the bookie. Returns false if there were none.
    pub fn step_bookie(&mut self, node: &mut Node, now: Now) -> bool {
        let (Some(bookie), false) = (&mut self.bookie, self.bookie_inbox.is_empty()) else {
            return false;
        };
        // The bookie replies to all appends in order, then to the other requests in order.
        let inbox = &mut self.bookie_inbox;
        inbox.sort_by_key(|(_, request)| !matches!(request, BookieRequest::Append { .. }));
        let (callers, requests): (Vec<usize>, Vec<BookieRequest>) = inbox.drain(..).unzip();
        let replies = bookie.step(requests);
        bookie.compact_now();
        assert_eq!(replies.len(), callers.len(), "replies of the bookie");
        for (shard, reply) in callers.into_iter().zip(replies) {
            self.with_ledgers(node, shard, |it, out| it.handle_bookie(reply, out));
        }
        self.run_calls(node, now);
        true
    }

    /// Calls a shard's ledger store and routes the effects.
    fn with_ledgers(
        &mut self,
        node: &mut Node,
        shard: usize,
        handle: impl FnOnce(&mut LocalLedgerStore, &mut Vec<LocalEffect>),
    ) {
        let mut effects = Vec::new();
        handle(&mut self.ledgers[shard], &mut effects);
        for effect in effects {
            match effect {
                LocalEffect::Bookie(request) => self.bookie_inbox.push((shard, request)),
                LocalEffect::Metadata(call) => node.calls.push_back((shard, Call::Metadata(call))),
                LocalEffect::Reply(reply) => node.inputs[shard].push(ShardInput::Ledger(reply)),
            }
        }
    }
}
