//! Clients, bookies, a metadata store and the messages between them.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use hulse_bookkeeper_wire::extensions::identity_request;
use hulse_bookkeeper_wire::metadata::{self, LedgerMetadataFormat};
use hulse_bookkeeper_wire::registration::{Address, Registration};
use hulse_bookkeeper_wire::{EncodedEntry, MasterKey, Request, Response, Status};
use hulse_metadata_store::Tree;
use hulse_model::ledger::{
    Entry, LedgerError, LedgerReply, LedgerRequest, Quorum, ReplicationStats,
};
use hulse_model::metadata::{Expect, KeyKind, MetadataError, MetadataReply, MetadataRequest};
use hulse_model::paths::ledgers::ledger_path;
use hulse_model::{Now, OpId};
use hulse_sim_io::SimRng;

use crate::{Client, ConnectionId, Effect, Input, ModelBookie, Settings};

pub(super) const SECOND: Duration = Duration::from_secs(1);

/// A client's index and one of its connections.
pub(super) type Link = (usize, ConnectionId);

pub(super) enum Message {
    Bookie(Link, usize, Request),
    Metadata(usize, MetadataRequest),
    Client(usize, Input),
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum Condition {
    #[default]
    Up,
    /// Requests wait.
    Paused,
    /// Requests fail without effect: a bookie disconnects, the metadata store times out.
    Down,
    /// A bookie responds with I/O errors. The metadata store applies requests but times out.
    Faulty,
}

#[derive(Default)]
pub(super) struct Cluster {
    pub(super) settings: Settings,
    pub(super) now: Now,
    pub(super) tree: Tree,
    pub(super) metadata_condition: Condition,
    pub(super) bookies: Vec<ModelBookie>,
    pub(super) conditions: Vec<Condition>,
    pub(super) clients: Vec<Client>,
    pub(super) replies: Vec<Vec<LedgerReply>>,
    pub(super) messages: VecDeque<Message>,
    /// The bookie of each open connection.
    pub(super) links: BTreeMap<Link, usize>,
    pub(super) seed: u64,
    /// The bookies have no identity, like Apache's.
    pub(super) is_anonymous: bool,
    /// The ports at which another bookie than the original one listens.
    pub(super) listeners: BTreeMap<u16, usize>,
    last_op_id: OpId,
}

pub(super) fn quorum(ensemble: u32, write: u32, ack: u32) -> Quorum {
    Quorum {
        ensemble,
        write,
        ack,
    }
}

pub(super) fn bookie_id(bookie: usize) -> String {
    format!("bookie:{bookie}")
}

pub(super) fn bookie_index(id: &str) -> usize {
    id.rsplit(':').next().unwrap().parse().unwrap()
}

/// Every body has this size.
pub(super) const BODY_BYTES: u64 = 100;

pub(super) fn body(entry: i64) -> Bytes {
    format!("{entry:100}").into()
}

pub(super) fn entries(range: Range<i64>) -> Vec<Entry> {
    range
        .map(|entry| Entry {
            entry,
            body: body(entry),
        })
        .collect()
}

/// The last entry and the length of a ledger with `count` entries.
pub(super) fn end(count: i64) -> (i64, u64) {
    (count - 1, count as u64 * BODY_BYTES)
}

/// Asserts an error that callers retry, and that names its cause.
#[track_caller]
pub(super) fn assert_retryable<T: std::fmt::Debug>(result: Result<T, LedgerError>, cause: &str) {
    match result {
        Err(LedgerError::Io(text) | LedgerError::Timeout(text)) if text.contains(cause) => {}
        other => panic!("expected {cause:?}, got {other:?}"),
    }
}

impl Cluster {
    /// Registered bookies and client 0.
    pub(super) fn new(bookies: usize) -> Cluster {
        Cluster::with(bookies, Settings::default())
    }

    pub(super) fn with(bookies: usize, settings: Settings) -> Cluster {
        Cluster::of_kind(bookies, settings, false)
    }

    pub(super) fn of_kind(bookies: usize, settings: Settings, is_anonymous: bool) -> Cluster {
        let mut cluster = Cluster {
            settings,
            is_anonymous,
            ..Cluster::default()
        };
        for _ in 0..bookies {
            cluster.add_bookie();
        }
        cluster.add_client();
        cluster
    }

    pub(super) fn add_bookie(&mut self) -> usize {
        let bookie = self.bookies.len();
        self.bookies.push(ModelBookie::default());
        self.conditions.push(Condition::Up);
        if !self.is_anonymous {
            self.bookies[bookie].set_identity(&bookie_id(bookie));
        }
        self.register(bookie, true);
        bookie
    }

    pub(super) fn register(&mut self, bookie: usize, is_registered: bool) {
        self.register_at(bookie, is_registered.then_some(bookie));
    }

    /// Registers a bookie at the original address of the bookie `place`.
    pub(super) fn register_at(&mut self, bookie: usize, place: Option<usize>) {
        let path = format!("/ledgers/available/{}", bookie_id(bookie));
        let registration = place.map(|place| Registration {
            address: Address::from_bookie_id(&bookie_id(place)),
            identity: (!self.is_anonymous).then(|| bookie_id(bookie)),
            ..Registration::default()
        });
        self.write_key(&path, registration.map(|it| it.encode()));
    }

    pub(super) fn add_client(&mut self) -> usize {
        let client = self.clients.len();
        let rng = SimRng::new(self.seed << 8 | client as u64);
        self.clients
            .push(Client::new(self.settings.clone(), Box::new(rng)));
        self.replies.push(Vec::new());
        self.input(client, Input::Timeout);
        client
    }

    /// Writes or deletes a key as another process.
    pub(super) fn write_key(&mut self, path: &str, value: Option<Bytes>) {
        let (expect, kind) = (Expect::Anything, KeyKind::Persistent);
        match value {
            Some(value) => {
                _ = self
                    .tree
                    .put(path, value, expect, kind, 0, self.now.wall)
                    .unwrap()
            }
            None => _ = self.tree.delete(path, expect).unwrap(),
        }
        if self
            .settings
            .watched_prefixes()
            .iter()
            .any(|prefix| path.starts_with(prefix))
        {
            for client in 0..self.clients.len() {
                let changed = MetadataReply::Changed {
                    path: path.to_owned(),
                };
                self.messages
                    .push_back(Message::Client(client, Input::Metadata(changed)));
            }
        }
    }

    pub(super) fn metadata(&self, ledger: i64) -> LedgerMetadataFormat {
        metadata::decode(&self.tree.get(&ledger_path(ledger)).unwrap().unwrap().0).unwrap()
    }

    pub(super) fn edit_metadata(
        &mut self,
        ledger: i64,
        edit: impl FnOnce(&mut LedgerMetadataFormat),
    ) {
        let mut stored = self.metadata(ledger);
        edit(&mut stored);
        self.write_key(&ledger_path(ledger), Some(metadata::encode(&stored)));
    }

    /// The first entry and the bookies of each fragment.
    pub(super) fn fragments(&self, ledger: i64) -> Vec<(i64, Vec<usize>)> {
        let segments = self.metadata(ledger).segment.into_iter();
        let indexes = |ids: &[String]| ids.iter().map(|id| bookie_index(id)).collect();
        segments
            .map(|found| (found.first_entry_id, indexes(&found.ensemble_member)))
            .collect()
    }

    pub(super) fn ensemble(&self, ledger: i64) -> Vec<usize> {
        self.fragments(ledger).pop().unwrap().1
    }

    /// The ids of the entries on a bookie.
    pub(super) fn stored(&self, bookie: usize, ledger: i64) -> Vec<i64> {
        let entries = self.bookies[bookie].entries(ledger).into_iter();
        entries
            .flat_map(|entries| entries.keys().copied())
            .collect()
    }

    /// Moves a position of a finished fragment to another bookie, as auto-recovery does.
    pub(super) fn rereplicate(
        &mut self,
        ledger: i64,
        fragment: usize,
        position: usize,
        target: usize,
    ) {
        let fragments = self.fragments(ledger);
        let (first, ensemble) = &fragments[fragment];
        let next = fragments
            .get(fragment + 1)
            .map_or(i64::MAX, |(first, _)| *first);
        let sources = ensemble
            .iter()
            .filter_map(|bookie| self.bookies[*bookie].entries(ledger));
        let copies: Vec<Bytes> = sources
            .flat_map(|found| found.range(*first..next).map(|(_, copy)| copy.clone()))
            .collect();
        for copy in copies {
            self.bookies[target].handle(Request::Add {
                master_key: MasterKey::new(&self.settings.password),
                entry: EncodedEntry::parse(copy).unwrap(),
                recovery: true,
                high_priority: true,
            });
        }
        self.edit_metadata(ledger, |stored| {
            stored.segment[fragment].ensemble_member[position] = bookie_id(target);
        });
    }

    pub(super) fn stats(&self) -> ReplicationStats {
        self.clients[0].stats(self.now.instant)
    }

    pub(super) fn input(&mut self, client: usize, input: Input) {
        let mut effects = Vec::new();
        self.clients[client].handle(self.now, input, &mut effects);
        for effect in effects {
            match effect {
                Effect::Reply(reply) => self.replies[client].push(reply),
                Effect::Connect(id, address) => {
                    let listener = self.listeners.get(&address.port).copied();
                    (self.links).insert((client, id), listener.unwrap_or(address.port.into()));
                }
                Effect::Disconnect(id) => _ = self.links.remove(&(client, id)),
                Effect::Send(id, request) => {
                    if let Some(bookie) = self.links.get(&(client, id)) {
                        self.messages
                            .push_back(Message::Bookie((client, id), *bookie, request));
                    }
                }
                Effect::Unresponsive(id) => {
                    for other in (0..self.clients.len()).filter(|other| *other != client) {
                        let news = Input::Unresponsive(id.clone());
                        self.messages.push_back(Message::Client(other, news));
                    }
                }
                Effect::Metadata(request) => {
                    self.messages.push_back(Message::Metadata(client, request))
                }
            }
        }
    }

    pub(super) fn disconnect(&mut self, link: Link) {
        if self.links.remove(&link).is_some() {
            let input = Input::Disconnected(link.1, "connection refused".to_owned());
            self.messages.push_back(Message::Client(link.0, input));
        }
    }

    pub(super) fn can_deliver(&self, message: &Message) -> bool {
        match message {
            Message::Bookie(_, bookie, _) => self.conditions[*bookie] != Condition::Paused,
            Message::Metadata(..) => self.metadata_condition != Condition::Paused,
            Message::Client(..) => true,
        }
    }

    pub(super) fn deliver(&mut self, message: Message) {
        let (client, input) = match message {
            Message::Client(client, input) => return self.input(client, input),
            Message::Bookie(link, bookie, request) => {
                let response = match self.conditions[bookie] {
                    Condition::Down => return self.disconnect(link),
                    Condition::Faulty if request != identity_request() => io_error(&request),
                    _ => self.bookies[bookie].handle(request),
                };
                (link.0, Input::Response(link.1, response))
            }
            Message::Metadata(client, request) => {
                let mut reply = request.failed(MetadataError::Timeout(request.path().to_owned()));
                match self.metadata_condition {
                    Condition::Down => {}
                    Condition::Faulty => _ = self.apply(&request),
                    _ => reply = self.apply(&request),
                }
                (client, Input::Metadata(reply))
            }
        };
        self.messages.push_back(Message::Client(client, input));
    }

    pub(super) fn apply(&mut self, request: &MetadataRequest) -> MetadataReply {
        self.tree.apply(request, 1, self.now.wall).0
    }

    /// Delivers the oldest message that can be delivered and that `is_chosen`.
    pub(super) fn step(&mut self, is_chosen: impl Fn(&Message) -> bool) -> bool {
        let found = self
            .messages
            .iter()
            .position(|found| self.can_deliver(found) && is_chosen(found));
        let message = found.and_then(|at| self.messages.remove(at));
        message.map(|message| self.deliver(message)).is_some()
    }

    /// Delivers messages in order until none is left.
    pub(super) fn settle(&mut self) {
        while self.step(|_| true) {}
    }

    /// Moves the clock and fires the timers that are due.
    pub(super) fn tick(&mut self, duration: Duration) {
        self.now.instant = self.now.instant.after(duration);
        for client in 0..self.clients.len() {
            if self.clients[client]
                .deadline()
                .is_some_and(|at| at <= self.now.instant)
            {
                self.input(client, Input::Timeout);
            }
        }
    }

    pub(super) fn wait(&mut self, duration: Duration) {
        let until = self.now.instant.after(duration);
        self.settle();
        while self.now.instant < until {
            self.tick(SECOND / 4);
            self.settle();
        }
    }

    pub(super) fn send(
        &mut self,
        client: usize,
        request: impl FnOnce(OpId) -> LedgerRequest,
    ) -> OpId {
        self.last_op_id += 1;
        self.input(client, Input::Request(request(self.last_op_id)));
        self.last_op_id
    }

    pub(super) fn reply(&mut self, client: usize, op_id: OpId) -> LedgerReply {
        for _ in 0..1000 {
            self.settle();
            let replies = &mut self.replies[client];
            if let Some(at) = replies
                .iter()
                .position(|reply| reply.op_id() == Some(op_id))
            {
                return replies.remove(at);
            }
            self.tick(SECOND / 4);
        }
        panic!("request {op_id} has no reply");
    }

    pub(super) fn call(
        &mut self,
        client: usize,
        request: impl FnOnce(OpId) -> LedgerRequest,
    ) -> LedgerReply {
        self.settle();
        let op_id = self.send(client, request);
        self.reply(client, op_id)
    }

    pub(super) fn create_as(&mut self, client: usize, quorum: Quorum) -> Result<i64, LedgerError> {
        let (quorum, custom) = (Some(quorum), Vec::new());
        match self.call(client, |op_id| LedgerRequest::Create {
            op_id,
            quorum,
            custom,
        }) {
            LedgerReply::Created { result, .. } => result,
            other => panic!("{other:?}"),
        }
    }

    /// A ledger of client 0 with `count` confirmed entries.
    pub(super) fn filled(&mut self, quorum: Quorum, count: i64) -> i64 {
        let ledger = self.create_as(0, quorum).unwrap();
        self.append_all(ledger, 0..count);
        ledger
    }

    pub(super) fn send_appends(&mut self, ledger: i64, range: Range<i64>) {
        for entry in range {
            let (length, body) = (end(entry + 1).1, body(entry));
            let append = LedgerRequest::Append {
                ledger,
                entry,
                last_confirmed: -1,
                length,
                body,
            };
            self.input(0, Input::Request(append));
        }
    }

    /// Takes client 0's replies, which must be those of appends.
    pub(super) fn appended(&mut self) -> Vec<(i64, Result<(), LedgerError>)> {
        let result = |reply| match reply {
            LedgerReply::Appended { entry, result, .. } => (entry, result),
            other => panic!("{other:?}"),
        };
        self.replies[0].drain(..).map(result).collect()
    }

    #[track_caller]
    pub(super) fn assert_confirmed(&mut self, range: Range<i64>) {
        self.settle();
        assert_eq!(
            self.appended(),
            range.map(|entry| (entry, Ok(()))).collect::<Vec<_>>()
        );
    }

    /// Appends entries, which must be confirmed without any time passing.
    #[track_caller]
    pub(super) fn append_all(&mut self, ledger: i64, range: Range<i64>) {
        self.send_appends(ledger, range.clone());
        self.assert_confirmed(range);
    }

    pub(super) fn append(&mut self, ledger: i64, entry: i64) -> Result<(), LedgerError> {
        self.send_appends(ledger, entry..entry + 1);
        self.settle();
        self.appended().pop().expect("a reply").1
    }

    pub(super) fn seal(&mut self, ledger: i64, count: i64) -> Result<(), LedgerError> {
        let (last_entry, length) = end(count);
        match self.call(0, |op_id| LedgerRequest::Seal {
            op_id,
            ledger,
            last_entry,
            length,
        }) {
            LedgerReply::Sealed { result, .. } => result,
            other => panic!("{other:?}"),
        }
    }

    /// Recovers a ledger with a new client.
    pub(super) fn recover(&mut self, ledger: i64) -> Result<(i64, u64), LedgerError> {
        let client = self.add_client();
        match self.call(client, |op_id| LedgerRequest::Recover { op_id, ledger }) {
            LedgerReply::Recovered { result, .. } => result,
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn send_read(
        &mut self,
        client: usize,
        ledger: i64,
        range: Range<i64>,
        bytes_max: usize,
    ) -> OpId {
        let (first, last) = (range.start, range.end - 1);
        self.send(client, |op_id| LedgerRequest::Read {
            op_id,
            ledger,
            first,
            last,
            bytes_max,
        })
    }

    pub(super) fn read(
        &mut self,
        client: usize,
        ledger: i64,
        range: Range<i64>,
    ) -> Result<Vec<Entry>, LedgerError> {
        let op_id = self.send_read(client, ledger, range, usize::MAX);
        match self.reply(client, op_id) {
            LedgerReply::Read { result, .. } => result,
            other => panic!("{other:?}"),
        }
    }
}

fn io_error(request: &Request) -> Response {
    match *request {
        Request::Add { ref entry, .. } => Response::Add {
            ledger: entry.header().ledger,
            entry: entry.header().entry,
            result: Err(Status::IO),
        },
        Request::Read { ledger, entry, .. } => Response::Read {
            ledger,
            entry,
            result: Err(Status::IO),
        },
    }
}
