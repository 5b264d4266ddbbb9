//! Runs the submitted requests concurrently, keeping those that share a path in order, and calls
//! the watchers.

use crate::change::condition_path;
use crate::order::{Access, Order};
use crate::routing::Router;
use futures_util::future::{LocalBoxFuture, join_all};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use hulse_metadata_store::{
    MetadataError, MetadataReply, MetadataRequest, OnReplies, OpId, Watcher, WatcherList,
};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::mem::discriminant;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout_at};

/// While this many requests await their replies, a new batch is rejected at once.
pub const MAX_PENDING_REQUESTS: usize = 100_000;
/// While the values of pending requests have this size, a new batch is rejected at once.
pub const MAX_PENDING_BYTES: usize = 128 << 20;

/// The creations of sequential keys that run as one operation.
const MAX_MERGED_CREATIONS: usize = 256;

pub(crate) enum Command {
    Submit(Vec<MetadataRequest>, OnReplies),
    Watch(String, Arc<dyn Watcher>),
    Close,
}

/// A change or a session event, by the store that reported it. A change with a known result is a `Got`.
pub(crate) enum Notification {
    Local(MetadataReply),
    Configuration(MetadataReply),
}

struct Batch {
    replies: Vec<Option<MetadataReply>>,
    missing: usize,
    value_bytes: usize,
    on_replies: OnReplies,
}

/// The place of one reply.
struct Slot {
    batch: u64,
    index: usize,
    op_id: OpId,
}

struct Operation {
    request: Rc<MetadataRequest>,
    /// More than one if identical reads, or creations of sequential keys, were merged while they
    /// waited.
    slots: Vec<Slot>,
    deadline: Instant,
    /// Submitted while there was no session.
    without_session: bool,
}

pub(crate) struct Driver {
    router: Router,
    operation_timeout: Duration,
    prefixes: watch::Sender<Vec<String>>,
    watchers: WatcherList,
    is_session_lost: bool,
    next_id: u64,
    /// An operation starts when it is ready in `operation_order`.
    operations: BTreeMap<u64, Operation>,
    operation_order: Order,
    running: FuturesUnordered<LocalBoxFuture<'static, (u64, Vec<MetadataReply>)>>,
    /// A batch completes when it has all replies and is ready in `batch_order`.
    batches: BTreeMap<u64, Batch>,
    batch_order: Order,
    pending_requests: usize,
    pending_bytes: usize,
}

impl Driver {
    pub fn new(
        router: Router,
        operation_timeout: Duration,
        prefixes: watch::Sender<Vec<String>>,
    ) -> Driver {
        Driver {
            router,
            operation_timeout,
            prefixes,
            watchers: WatcherList::default(),
            is_session_lost: false,
            next_id: 0,
            operations: BTreeMap::new(),
            operation_order: Order::default(),
            running: FuturesUnordered::new(),
            batches: BTreeMap::new(),
            batch_order: Order::default(),
            pending_requests: 0,
            pending_bytes: 0,
        }
    }

    /// Runs until the store is closed or dropped.
    pub async fn run(
        mut self,
        mut commands: mpsc::UnboundedReceiver<Command>,
        mut notifications: mpsc::UnboundedReceiver<Notification>,
    ) {
        loop {
            tokio::select! {
                // A lost session is handled before any request can reach the next one.
                biased;
                Some(notification) = notifications.recv() => self.notify(notification),
                Some((id, replies)) = self.running.next() => {
                    // A read must not overtake an older value from a watch.
                    while let Ok(notification) = notifications.try_recv() {
                        self.notify(notification);
                    }
                    self.finish(id, replies);
                }
                command = commands.recv() => match command {
                    Some(Command::Submit(requests, on_replies)) => self.submit(requests, on_replies),
                    Some(Command::Watch(prefix, watcher)) => self.watch(prefix, watcher),
                    Some(Command::Close) | None => return self.fail_pending(),
                },
            }
        }
    }

    fn watch(&mut self, prefix: String, watcher: Arc<dyn Watcher>) {
        if self.watchers.add(&prefix, watcher).is_ok() {
            self.prefixes.send_modify(|prefixes| prefixes.push(prefix));
            self.router.require_watches(self.prefixes.borrow().len());
        }
    }

    fn notify(&mut self, notification: Notification) {
        match notification {
            Notification::Local(MetadataReply::Got {
                path,
                result: Ok(found),
                ..
            }) if self.router.is_local(&path) => self.watchers.notify_value(&path, found.as_ref()),
            // Both stores have every watch, and may have another cluster's key at the same path.
            Notification::Local(MetadataReply::Got { path, .. })
            | Notification::Configuration(MetadataReply::Got { path, .. }) => {
                self.watchers.notify(&MetadataReply::Changed { path });
            }
            Notification::Local(MetadataReply::SessionLost) => {
                self.is_session_lost = true;
                self.watchers.notify(&MetadataReply::SessionLost);
                self.fail_pending();
            }
            Notification::Local(reply) => {
                self.is_session_lost &= reply != MetadataReply::SessionEstablished;
                self.watchers.notify(&reply);
            }
            // The configuration store holds no ephemeral keys, so its session matters only to
            // caches. They also reload when the local session is established.
            Notification::Configuration(MetadataReply::SessionLost) => {}
            Notification::Configuration(MetadataReply::SessionEstablished)
                if self.is_session_lost => {}
            Notification::Configuration(reply) => self.watchers.notify(&reply),
        }
    }

    fn submit(&mut self, requests: Vec<MetadataRequest>, on_replies: OnReplies) {
        if self.pending_requests >= MAX_PENDING_REQUESTS || self.pending_bytes >= MAX_PENDING_BYTES
        {
            let reason = format!(
                "the request queue is full ({} requests, {} bytes)",
                self.pending_requests, self.pending_bytes
            );
            let rejected = requests.iter().map(|request| reject(request, &reason));
            return on_replies(rejected.collect());
        }
        let id = self.new_id();
        let batch = Batch {
            replies: vec![None; requests.len()],
            missing: requests.len(),
            value_bytes: requests.iter().map(value_bytes).sum(),
            on_replies,
        };
        self.pending_requests += batch.replies.len();
        self.pending_bytes += batch.value_bytes;
        self.batches.insert(id, batch);
        self.batch_order.push(id, requests.iter().flat_map(uses));
        for (index, request) in requests.into_iter().enumerate() {
            let slot = Slot {
                batch: id,
                index,
                op_id: request.op_id(),
            };
            self.enqueue(request, slot);
        }
        self.complete(id);
    }

    fn new_id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }

    fn enqueue(&mut self, request: MetadataRequest, slot: Slot) {
        if let Some(last) = self.operation_order.last_exclusive(request.path())
            && !self.operation_order.is_ready(last)
            && let Some(waiting) = self.operations.get_mut(&last)
            && waiting.can_merge(&request, self.is_session_lost)
        {
            return waiting.slots.push(slot);
        }
        let id = self.new_id();
        self.operation_order.push(id, uses(&request));
        let operation = Operation {
            request: Rc::new(request),
            slots: vec![slot],
            deadline: Instant::now() + self.operation_timeout,
            without_session: self.is_session_lost,
        };
        self.operations.insert(id, operation);
        if self.operation_order.is_ready(id) {
            self.start(id);
        }
    }

    fn start(&mut self, id: u64) {
        let Some(operation) = self.operations.get(&id) else {
            return;
        };
        let (router, request) = (self.router.clone(), Rc::clone(&operation.request));
        let (deadline, without_session) = (operation.deadline, operation.without_session);
        let count = match request.is_change() {
            true => operation.slots.len(),
            false => 1,
        };
        let run = async move {
            let once = async |_| {
                // The caller may not have seen the loss yet and mean the key for the lost session.
                if without_session && is_ephemeral(&request) {
                    return reject(&request, "the session is lost and no new one exists yet");
                }
                if Instant::now() >= deadline {
                    return time_out(&request);
                }
                let reply = timeout_at(deadline, router.execute(&request)).await;
                reply.unwrap_or_else(|_| time_out(&request))
            };
            let mut replies = join_all((0..count).map(once)).await;
            // The requests are identical, so the earlier ones can be given the lower numbers.
            replies.sort_by(|a, b| changed_path(a).cmp(&changed_path(b)));
            (id, replies)
        };
        self.running.push(run.boxed_local());
    }

    /// Takes one reply for each slot, or one for all.
    fn finish(&mut self, id: u64, mut replies: Vec<MetadataReply>) {
        let Some(operation) = self.operations.remove(&id) else {
            return;
        };
        // The server's notification may arrive after its reply.
        for path in replies.iter().filter_map(changed_path) {
            let path = path.to_owned();
            self.watchers.notify(&MetadataReply::Changed { path });
        }
        for successor in self.operation_order.finish(id) {
            self.start(successor);
        }
        if replies.len() < operation.slots.len() {
            replies.resize(operation.slots.len(), replies[0].clone());
        }
        for (slot, mut reply) in operation.slots.into_iter().zip(replies) {
            if let MetadataReply::Got { op_id, .. }
            | MetadataReply::Children { op_id, .. }
            | MetadataReply::Put { op_id, .. } = &mut reply
            {
                *op_id = slot.op_id;
            }
            if let Some(batch) = self.batches.get_mut(&slot.batch) {
                batch.replies[slot.index] = Some(reply);
                batch.missing -= 1;
            }
            self.complete(slot.batch);
        }
    }

    /// Completes a batch if possible, and then the batches that waited for it.
    fn complete(&mut self, id: u64) {
        let mut candidates = VecDeque::from([id]);
        while let Some(id) = candidates.pop_front() {
            if self.batch_order.is_ready(id)
                && let Entry::Occupied(entry) = self.batches.entry(id)
                && entry.get().missing == 0
            {
                let batch = entry.remove();
                self.pending_requests -= batch.replies.len();
                self.pending_bytes -= batch.value_bytes;
                (batch.on_replies)(batch.replies.into_iter().flatten().collect());
                candidates.extend(self.batch_order.finish(id));
            }
        }
    }

    fn fail_pending(&mut self) {
        while let Some((&id, operation)) = self.operations.first_key_value() {
            let reply = time_out(&operation.request);
            self.finish(id, vec![reply]);
        }
        self.running.clear();
    }
}

impl Operation {
    /// Whether a request for the same path can become part of this operation.
    fn can_merge(&self, request: &MetadataRequest, without_session: bool) -> bool {
        if !request.is_change() {
            return discriminant(&*self.request) == discriminant(request);
        }
        let creation = |request: &MetadataRequest| match request {
            MetadataRequest::Put {
                value,
                expect,
                kind,
                ..
            } if kind.is_sequential() => Some((value.clone(), *expect, *kind)),
            _ => None,
        };
        creation(request).is_some_and(|it| Some(it) == creation(&self.request))
            && self.without_session == without_session
            && self.slots.len() < MAX_MERGED_CREATIONS
    }
}

fn changed_path(reply: &MetadataReply) -> Option<&str> {
    match reply {
        MetadataReply::Put {
            result: Ok((path, _)),
            ..
        }
        | MetadataReply::Deleted {
            path,
            result: Ok(()),
            ..
        } => Some(path),
        _ => None,
    }
}

/// The paths by which a request is ordered.
fn uses(mut request: &MetadataRequest) -> Vec<(&str, Access)> {
    let mut uses = vec![(request.path(), Access::Exclusive)];
    while let MetadataRequest::OnlyIf { conditions, change } = request {
        let paths = conditions.iter().map(condition_path);
        uses.extend(paths.map(|path| (path, Access::Shared)));
        request = change;
    }
    uses
}

fn value_bytes(request: &MetadataRequest) -> usize {
    match request {
        MetadataRequest::Put { value, .. } => value.len(),
        MetadataRequest::OnlyIf { change, .. } => value_bytes(change),
        _ => 0,
    }
}

fn is_ephemeral(request: &MetadataRequest) -> bool {
    match request {
        MetadataRequest::Put { kind, .. } => kind.is_ephemeral(),
        MetadataRequest::OnlyIf { change, .. } => is_ephemeral(change),
        _ => false,
    }
}

fn time_out(request: &MetadataRequest) -> MetadataReply {
    request.failed(MetadataError::Timeout(request.path().to_owned()))
}

fn reject(request: &MetadataRequest, reason: &str) -> MetadataReply {
    let path = request.path().to_owned();
    request.failed(MetadataError::Io(path, reason.to_owned()))
}
