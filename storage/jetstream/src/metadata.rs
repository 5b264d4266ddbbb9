//! The metadata store: all keys in memory, and a log of their changes in the stream.
//!
//! One task applies all queued requests, writes their changes as one commit, and then replies, to
//! reads too. Ephemeral keys are not stored. While JetStream is unavailable, requests wait.

mod state;

pub(crate) use state::State;

use crate::deletion::Deleter;
use crate::lock;
use crate::log::{Log, confirmation};
use crate::stream::Stream;
use async_nats::Subject;
use hulse_metadata_store::{
    MetadataError, MetadataReply, MetadataRequest, MetadataStore, OnReplies, Watcher, WatcherList,
};
use hulse_model::WallTime;
use state::Commit;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

const BATCHES_PER_COMMIT_MAX: usize = 4096;

type Batch = (Vec<MetadataRequest>, OnReplies);

/// A handle to the task. The queue is bounded by the requests that its callers have in flight.
#[derive(Clone)]
pub(crate) struct Metadata {
    queue: UnboundedSender<Batch>,
    watchers: Arc<Mutex<WatcherList>>,
}

impl Metadata {
    pub async fn execute(&self, request: MetadataRequest) -> MetadataReply {
        let (sender, receiver) = oneshot::channel();
        let on_replies = move |mut replies: Vec<_>| _ = sender.send(replies.remove(0));
        self.submit(vec![request], Box::new(on_replies));
        confirmation(receiver).await
    }
}

impl MetadataStore for Metadata {
    fn submit(&self, requests: Vec<MetadataRequest>, on_replies: OnReplies) {
        let _ = self.queue.send((requests, on_replies));
    }

    fn watch(&self, prefix: &str, watcher: Arc<dyn Watcher>) -> Result<(), MetadataError> {
        lock(&self.watchers).add(prefix, watcher)
    }
}

/// Starts the task. It ends when all handles are dropped.
pub(crate) fn start(
    state: State,
    stream: &Stream,
    log: &Log,
    deleter: &Deleter,
    deletion_delay: Duration,
) -> (Metadata, JoinHandle<String>) {
    let (queue, receiver) = unbounded_channel();
    let watchers = Arc::default();
    let committer = Committer {
        state,
        subject: stream.metadata_subject(),
        log: log.clone(),
        deleter: deleter.clone(),
        deletion_delay,
        watchers: Arc::clone(&watchers),
    };
    let task = tokio::spawn(committer.run(receiver));
    (Metadata { queue, watchers }, task)
}

struct Committer {
    state: State,
    subject: Subject,
    log: Log,
    deleter: Deleter,
    deletion_delay: Duration,
    watchers: Arc<Mutex<WatcherList>>,
}

impl Committer {
    async fn run(mut self, mut queue: UnboundedReceiver<Batch>) -> String {
        self.delete_replaced_commits();
        let mut batches = Vec::new();
        while queue.recv_many(&mut batches, BATCHES_PER_COMMIT_MAX).await > 0 {
            self.complete(std::mem::take(&mut batches)).await;
            if self.state.needs_snapshot() {
                self.write(self.state.snapshot()).await;
                self.delete_replaced_commits();
            }
        }
        "the metadata store is closed".to_owned()
    }

    async fn complete(&mut self, batches: Vec<Batch>) {
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH);
        let now = WallTime(since_epoch.unwrap_or_default().as_millis() as u64);
        let mut changed = BTreeSet::new();
        let mut answered = Vec::with_capacity(batches.len());
        for (requests, on_replies) in batches {
            let replies = requests.iter().map(|request| {
                let (reply, path) = self.state.tree_mut().apply(request, 0, now);
                changed.extend(path);
                reply
            });
            answered.push((replies.collect(), on_replies));
        }
        if !changed.is_empty() {
            self.write(self.state.changes(&changed)).await;
            let watchers = lock(&self.watchers);
            for path in changed {
                watchers.notify(&MetadataReply::Changed { path });
            }
        }
        for (replies, on_replies) in answered {
            on_replies(replies);
        }
    }

    async fn write(&mut self, commit: Commit) {
        let (sender, receiver) = oneshot::channel();
        let on_stored = move |span| _ = sender.send(span);
        (self.log).write(&self.subject, &commit.label(), commit.body(), on_stored);
        let span = confirmation(receiver).await;
        self.state.on_stored(&commit, span);
    }

    fn delete_replaced_commits(&self) {
        let (deleter, subject) = (self.deleter.clone(), self.subject.clone());
        let (delay, before) = (self.deletion_delay, self.state.log_start());
        tokio::spawn(async move {
            tokio::time::sleep(delay).await;
            deleter.delete(subject, Some(before));
        });
    }
}
