//! The thread of the metadata store: whatever waits is one turn, and one commit.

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

/// Requests in front of the metadata store. Bounded by what desks and pages have under way (see `desk_inbox`).
pub type MetadataQueue = Queue<MetadataBatch>;

/// A batch of requests of one asker.
pub struct MetadataBatch {
    /// What is asked, in order.
    pub requests: Vec<MetadataRequest>,
    /// Who wants the replies.
    pub caller: ReplyTo,
}

/// Who wants replies.
pub enum ReplyTo {
    /// A desk.
    Shard(Arc<ShardInbox>),
    /// A page, which waits for the replies, one for each request, in order. If it waits no more, they are dropped.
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

/// Who hears of what changes in the store.
pub struct ChangeListeners {
    /// Those who watch lists of topics.
    pub topic_watches: Arc<TopicWatchManager>,
    /// The desks, of the policies of namespaces.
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
        let mut replies = store.turn(now, requests);
        counters.metadata_commit.record(started.elapsed());
        if let Some(poison) = store.poisoned() {
            // Nothing can be changed any more until the store is opened again; waiting would only hide that.
            supervisor.fail(format!(
                "the metadata store could not be written and takes no more changes: {poison}. The process ends; what \
                 was confirmed is safe. Check the disk (space, errors in the system's log), then start again"
            ));
        }
        if replies.len() > count {
            let changed: Vec<MetadataReply> = replies.drain(count..).collect();
            if let Err(error) = policy_notifier.handle_changes(&mut store, now, &changed) {
                supervisor.fail(format!(
                    "the policies of namespaces cannot be read, so topics would not live by them: {error}. The process \
                     ends; start it again"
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
            // A page that waits no more needs no reply.
            ReplyTo::Channel(sender) => drop(sender.send(caller_replies.collect())),
        }
    }
}
