//! The task that runs one shard's state machine and all its sockets.
//!
//! One poll takes everything that has arrived, writes each socket once and hands the shard one batch
//! of replies, so the cost per entry falls as the load rises.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use hulse_ledger_store::{LedgerReply, LedgerRequest, ReplySink, Wakeup};
use hulse_metadata_store::{MetadataRequest, MetadataStore};
use hulse_model::{Instant, Now};
use hulse_quorum::{Client, ConnectionId, Effect, Input, Settings, append_cost};
use tokio::time::Sleep;

use crate::inbox::{Inbox, Message, lock};
use crate::socket::Socket;
use crate::store::Drivers;
use crate::system::{Clock, HashRng};

/// Further reads wait, since each may buffer megabytes.
const READS_MAX: usize = 64;

/// After this many bytes of read results, new reads wait until the shard has room.
const READ_BYTES_PER_CHECK: usize = 8 * 1024 * 1024;

/// Responses up to this size are accepted even if appends are limited to less, because the limit
/// may have been higher when the entry was written.
const RESPONSE_BYTES_MIN: usize = 64 * 1024 * 1024;

/// What a driver shares with other threads.
pub(crate) struct Shared {
    pub(crate) inbox: Inbox,
    /// Locked by others only to read its counters.
    pub(crate) client: Mutex<Client>,
    /// The cost of the submitted appends that have no reply yet.
    pub(crate) unconfirmed_bytes: AtomicUsize,
}

impl Shared {
    pub(crate) fn new(settings: Settings) -> Shared {
        Shared {
            inbox: Inbox::default(),
            client: Mutex::new(Client::new(settings, Box::<HashRng>::default())),
            unconfirmed_bytes: AtomicUsize::new(0),
        }
    }
}

pub(crate) fn cost_of_appends(requests: &[LedgerRequest]) -> usize {
    let cost = |request: &LedgerRequest| match request {
        LedgerRequest::Append { body, .. } => append_cost(body.len()),
        _ => 0,
    };
    requests.iter().map(cost).sum()
}

pub(crate) struct Driver {
    shared: Arc<Shared>,
    /// All drivers of the store, with this one.
    drivers: Arc<Drivers>,
    metadata: Arc<dyn MetadataStore>,
    sink: Arc<dyn ReplySink>,
    clock: Clock,
    response_bytes_max: usize,
    tls: Option<hulse_util::tls::Connector>,
    sockets: BTreeMap<ConnectionId, Socket>,
    timer: Option<(Instant, Pin<Box<Sleep>>)>,
    messages: Vec<Message>,
    effects: Vec<Effect>,
    replies: Vec<LedgerReply>,
    metadata_requests: Vec<MetadataRequest>,
    waiting_reads: VecDeque<LedgerRequest>,
    running_reads: usize,
    /// The bytes of read results since the shard last had room.
    read_bytes: usize,
    is_checking_capacity: bool,
}

impl Driver {
    pub(crate) fn new(
        shared: Arc<Shared>,
        drivers: Arc<Drivers>,
        metadata: Arc<dyn MetadataStore>,
        sink: Arc<dyn ReplySink>,
        clock: Clock,
        settings: &Settings,
        tls: Option<hulse_util::tls::Connector>,
    ) -> Driver {
        Driver {
            tls,
            shared,
            drivers,
            metadata,
            sink,
            clock,
            response_bytes_max: settings.frame_bytes_max.max(RESPONSE_BYTES_MIN),
            sockets: BTreeMap::new(),
            timer: None,
            messages: Vec::new(),
            effects: Vec::new(),
            replies: Vec::new(),
            metadata_requests: Vec::new(),
            waiting_reads: VecDeque::new(),
            running_reads: 0,
            read_bytes: 0,
            is_checking_capacity: false,
        }
    }

    pub(crate) async fn run(mut self) {
        // Every poll is bounded. Tokio's budget would starve the last sockets of a long list.
        tokio::task::coop::unconstrained(std::future::poll_fn(|cx| self.poll(cx))).await;
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let (shared, now) = (Arc::clone(&self.shared), self.clock.now());
        let mut client = lock(&shared.client);
        let mut accounted = client.unconfirmed_bytes();
        let mut messages = std::mem::take(&mut self.messages);
        shared.inbox.take(&mut messages, cx.waker());
        for message in messages.drain(..) {
            match message {
                Message::Requests(requests) => {
                    accounted += cost_of_appends(&requests);
                    self.submit(&mut client, now, requests);
                }
                Message::Metadata(replies) => {
                    for reply in replies {
                        client.handle(now, Input::Metadata(reply), &mut self.effects);
                    }
                }
                Message::Unresponsive(id) => {
                    client.handle(now, Input::Unresponsive(id), &mut self.effects)
                }
                Message::Ping(ping) => ping.answer(),
                Message::ReadCapacity => (self.read_bytes, self.is_checking_capacity) = (0, false),
                Message::Stop => return Poll::Ready(()),
            }
        }
        self.messages = messages;
        // Responses come before timeouts, so that a pause of this process fails no bookie.
        self.receive(cx, &mut client, now);
        if client
            .deadline()
            .is_some_and(|deadline| deadline <= now.instant)
        {
            client.handle(now, Input::Timeout, &mut self.effects);
        }
        loop {
            self.apply_effects();
            self.start_reads(&mut client, now);
            self.flush(cx, &mut client, now);
            if self.effects.is_empty() {
                break;
            }
        }
        self.set_timer(cx, client.deadline());
        let released = accounted - client.unconfirmed_bytes();
        drop(client);
        shared
            .unconfirmed_bytes
            .fetch_sub(released, Ordering::Relaxed);
        self.hand_over();
        Poll::Pending
    }

    fn submit(&mut self, client: &mut Client, now: Now, requests: Vec<LedgerRequest>) {
        for request in requests {
            if matches!(request, LedgerRequest::Read { .. }) {
                self.waiting_reads.push_back(request);
                self.start_reads(client, now);
            } else {
                client.handle(now, Input::Request(request), &mut self.effects);
            }
        }
    }

    fn start_reads(&mut self, client: &mut Client, now: Now) {
        while self.running_reads < READS_MAX
            && !self.is_checking_capacity
            && let Some(read) = self.waiting_reads.pop_front()
        {
            self.running_reads += 1;
            client.handle(now, Input::Request(read), &mut self.effects);
        }
    }

    fn receive(&mut self, cx: &mut Context<'_>, client: &mut Client, now: Now) {
        let effects = &mut self.effects;
        self.sockets.retain(|id, socket| {
            let on_response =
                |response| client.handle(now, Input::Response(*id, response), effects);
            let result = socket.receive(cx, self.response_bytes_max, on_response);
            let failed = |error: std::io::Error| Input::Disconnected(*id, error.to_string());
            result
                .map_err(|error| client.handle(now, failed(error), effects))
                .is_ok()
        });
    }

    fn flush(&mut self, cx: &mut Context<'_>, client: &mut Client, now: Now) {
        self.sockets.retain(|id, socket| {
            let Err(error) = socket.flush(cx) else {
                return true;
            };
            client.handle(
                now,
                Input::Disconnected(*id, error.to_string()),
                &mut self.effects,
            );
            false
        });
    }

    fn apply_effects(&mut self) {
        for effect in self.effects.drain(..) {
            match effect {
                Effect::Reply(reply) => {
                    if let LedgerReply::Read { result, .. } = &reply {
                        let entries = result.iter().flatten();
                        self.read_bytes += entries.map(|entry| entry.body.len()).sum::<usize>();
                        self.running_reads -= 1;
                    }
                    self.replies.push(reply);
                }
                Effect::Connect(id, address) => {
                    _ = self
                        .sockets
                        .insert(id, Socket::connect(address, self.tls.clone()))
                }
                Effect::Send(id, request) => {
                    if let Some(socket) = self.sockets.get_mut(&id) {
                        socket.queue(&request);
                    }
                }
                Effect::Disconnect(id) => _ = self.sockets.remove(&id),
                Effect::Metadata(request) => self.metadata_requests.push(request),
                Effect::Unresponsive(id) => {
                    for other in self.drivers.all() {
                        if !Arc::ptr_eq(&other, &self.shared) {
                            other.inbox.push(Message::Unresponsive(id.clone()));
                        }
                    }
                }
            }
        }
    }

    fn set_timer(&mut self, cx: &mut Context<'_>, deadline: Option<Instant>) {
        if self.timer.as_ref().map(|(at, _)| *at) != deadline {
            let sleep = |at| {
                (
                    at,
                    Box::pin(tokio::time::sleep_until(self.clock.to_tokio(at))),
                )
            };
            self.timer = deadline.map(sleep);
        }
        if let Some((_, sleep)) = &mut self.timer
            && sleep.as_mut().poll(cx).is_ready()
        {
            cx.waker().wake_by_ref();
        }
    }

    /// Passes on the metadata requests and the replies.
    fn hand_over(&mut self) {
        if !self.metadata_requests.is_empty() {
            let shared = Arc::clone(&self.shared);
            let on_replies = move |replies| shared.inbox.push(Message::Metadata(replies));
            let requests = std::mem::take(&mut self.metadata_requests);
            self.metadata.submit(requests, Box::new(on_replies));
        }
        if self.replies.is_empty() {
            return;
        }
        let next = Vec::with_capacity(self.replies.len());
        self.sink.push(std::mem::replace(&mut self.replies, next));
        self.sink.wake(Wakeup::Inline);
        if self.read_bytes >= READ_BYTES_PER_CHECK && !self.is_checking_capacity {
            self.is_checking_capacity = true;
            let (sink, shared) = (Arc::clone(&self.sink), Arc::clone(&self.shared));
            tokio::task::spawn_blocking(move || {
                sink.wait_for_read_capacity();
                shared.inbox.push(Message::ReadCapacity);
            });
        }
    }
}
