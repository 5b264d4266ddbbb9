//! The metadata store thread. All queued requests form one commit.

use super::queue::{Queue, QueueStatus};
use super::shard_inbox::ShardInbox;
use crate::counters::Counters;
use crate::policy_notifier::PolicyNotifier;
use crate::supervisor::Supervisor;
use crate::topic_watch::TopicWatchManager;
use hulse_io::Clock;
use hulse_metadata_store::embedded::EmbeddedStore;
use hulse_metadata_store::{MetadataReply, MetadataRequest};
use hulse_model::WallTime;
use hulse_shard::ShardInput;
use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Instant;
use tokio::sync::oneshot;

/// The metadata request queue, bounded by the in-flight requests of shards and HTTP handlers (see
/// `shard_inbox`).
pub type MetadataQueue = Queue<MetadataBatch>;

/// One caller's requests.
pub struct MetadataBatch {
    /// The requests, in order.
    pub requests: Vec<MetadataRequest>,
    /// Where to send the replies.
    pub caller: ReplyTo,
}

/// The destination of metadata replies.
pub enum ReplyTo {
    /// A shard's inbox.
    Shard(Arc<ShardInbox>),
    /// An async caller, which gets one reply per request, in order. They are dropped if it has
    /// stopped waiting.
    Channel(oneshot::Sender<Vec<MetadataReply>>),
}

/// Starts the thread. It ends when the queue is closed and empty.
pub fn start(
    supervisor: &Supervisor,
    store: EmbeddedStore,
    queue: Arc<MetadataQueue>,
    clock: hulse_os_io::OsClock,
    counters: Arc<Counters>,
    listeners: ChangeListeners,
) -> io::Result<JoinHandle<()>> {
    let thread_supervisor = supervisor.clone();
    supervisor.spawn("hulse-metadata", move || {
        run(
            store,
            &queue,
            &clock,
            &counters,
            &listeners,
            &thread_supervisor,
        )
    })
}

/// The receivers of metadata change notifications.
pub struct ChangeListeners {
    /// Notifies topic list watchers.
    pub topic_watches: Arc<TopicWatchManager>,
    /// Notifies shards of policy changes.
    pub policy_notifier: PolicyNotifier,
}

fn run(
    mut store: EmbeddedStore,
    queue: &MetadataQueue,
    clock: &hulse_os_io::OsClock,
    counters: &Counters,
    listeners: &ChangeListeners,
    supervisor: &Supervisor,
) {
    let ChangeListeners {
        topic_watches,
        policy_notifier,
    } = listeners;
    let mut is_watching = false;
    let mut batches = Vec::new();
    while queue.take(&mut batches, None) == QueueStatus::Open {
        let mut requests = Vec::new();
        let mut callers = Vec::with_capacity(batches.len());
        for batch in batches.drain(..) {
            callers.push((batch.caller, batch.requests.len()));
            requests.extend(batch.requests);
        }
        let started = Instant::now();
        topic_watches.sync_store_watch(&mut store, &mut is_watching);
        let count = requests.len();
        let now = WallTime(clock.wall_ms());
        let mut replies = store.step(now, requests);
        counters.metadata_commit.record(started.elapsed());
        if let Some(poison) = store.poisoned() {
            // The store rejects writes until it is reopened, so continuing would only hide the
            // failure.
            supervisor.fail(format!(
                "the metadata store failed and accepts no more writes: {poison}. The process is \
                 exiting; confirmed writes are safe. Check free space and the system log for disk \
                 errors, then restart the broker"
            ));
        }
        if replies.len() > count {
            let changed: Vec<MetadataReply> = replies.drain(count..).collect();
            if let Err(error) = policy_notifier.handle_changes(&mut store, now, &changed) {
                supervisor.fail(format!(
                    "cannot read namespace policies, so they cannot be enforced: {error}. The \
                     process is exiting; restart the broker"
                ));
            }
            topic_watches.handle_changes(&mut store, now, changed.into_iter());
        }
        send_replies(replies, callers);
    }
}

/// One reply for each request, in order.
fn send_replies(replies: Vec<MetadataReply>, callers: Vec<(ReplyTo, usize)>) {
    let mut replies = replies.into_iter();
    for (caller, count) in callers {
        let caller_replies = replies.by_ref().take(count);
        match caller {
            ReplyTo::Shard(inbox) => inbox.push(caller_replies.map(ShardInput::Metadata)),
            // The caller may have timed out.
            ReplyTo::Channel(sender) => drop(sender.send(caller_replies.collect())),
        }
    }
}
