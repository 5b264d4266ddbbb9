//! Executes offload requests as tasks.

use crate::counters::{Counters, add};
use crate::ledger_reader::LedgerReader;
use crate::read::{self, Caches};
use crate::stores::{Settings, Stores};
use crate::{deletion, find, upload};
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use hulse_ledger_store::LedgerStore;
use hulse_managed_ledger::offload::{
    LedgerObjects, OffloadError, OffloadReply, OffloadRequest, OffloadSettings,
};
use hulse_model::OpId;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;
use tokio::task::AbortHandle;

/// Checksums, signatures and TLS run on these threads, away from the broker's connections.
const THREADS: usize = 2;

/// Cached blocks are freed after one to two of these without a read.
const CACHE_IDLE_TIME: Duration = Duration::from_secs(30);

const CONCURRENT_DELETIONS: usize = 8;

/// Receives the reply, on any thread and possibly from within [`Offloader::submit`].
pub type ReplyHandler = Box<dyn FnOnce(OffloadReply) + Send>;

/// The driver of all object stores of a broker.
pub struct Offloader {
    shared: Arc<Shared>,
    runtime: OnceLock<Result<Runtime, OffloadError>>,
}

/// What the tasks share.
pub(crate) struct Shared {
    pub(crate) stores: Stores,
    pub(crate) caches: Mutex<Caches>,
    pub(crate) counters: Counters,
    keeps_objects: bool,
    /// By data key: how to cancel each upload, and a channel that closes when it has ended.
    uploads: Mutex<HashMap<String, (AbortHandle, oneshot::Receiver<()>)>>,
    ledgers: Arc<dyn LedgerStore>,
    ledger_reader: OnceLock<LedgerReader>,
}

impl Shared {
    pub(crate) fn ledger_reader(&self) -> &LedgerReader {
        (self.ledger_reader).get_or_init(|| LedgerReader::connect(&*self.ledgers))
    }
}

impl Offloader {
    /// `locations` are the broker's own settings, without a policy. Uploads read from `ledgers`.
    #[must_use]
    pub fn new(
        settings: Settings,
        locations: Arc<OffloadSettings>,
        ledgers: Arc<dyn LedgerStore>,
    ) -> Offloader {
        Offloader {
            shared: Arc::new(Shared {
                keeps_objects: settings.keeps_objects,
                stores: Stores::new(settings, locations),
                caches: Mutex::default(),
                counters: Counters::default(),
                uploads: Mutex::default(),
                ledgers,
                ledger_reader: OnceLock::new(),
            }),
            runtime: OnceLock::new(),
        }
    }

    /// The counters since the start; `None` before the first request.
    #[must_use]
    pub fn counters(&self) -> Option<&Counters> {
        self.runtime.get().map(|_| &self.shared.counters)
    }

    /// Starts a request. Never waits for I/O.
    pub fn submit(&self, request: OffloadRequest, on_reply: ReplyHandler) {
        let _runtime = match self.runtime.get_or_init(|| self.start_runtime()) {
            Ok(runtime) => runtime.enter(),
            Err(error) => return on_reply(request.failed(error.clone())),
        };
        let shared = Arc::clone(&self.shared);
        match request {
            OffloadRequest::Upload {
                op_id,
                objects,
                entries,
                bytes,
                log_name,
            } => {
                let source = upload::Source {
                    entries,
                    bytes,
                    log_name,
                };
                start_upload(shared, op_id, *objects, source, on_reply);
            }
            OffloadRequest::Verify {
                op_id,
                objects,
                entries,
            } => {
                let verify = async move { read::verify(&shared, &objects, entries).await };
                reply_when_done(op_id, verify, on_reply);
            }
            OffloadRequest::Find {
                op_id,
                like,
                must_be_complete,
            } => {
                let task =
                    tokio::spawn(async move { find::find(&shared, &like, must_be_complete).await });
                tokio::spawn(async move {
                    on_reply(OffloadReply::Found {
                        op_id,
                        result: joined(task.await),
                    })
                });
            }
            OffloadRequest::Delete { op_id, objects } => {
                reply_when_done(op_id, cancel_and_delete(shared, objects), on_reply);
            }
            OffloadRequest::Read {
                op_id,
                objects,
                first,
                last,
                bytes_max,
            } => {
                let mut read = Box::pin(async move {
                    let result = read::read(&shared, &objects, (first, last), bytes_max).await;
                    add(&shared.counters.read_errors, result.is_err().into());
                    on_reply(OffloadReply::Read { op_id, result });
                });
                // Most reads find their block in the cache, and need no other thread.
                if read.as_mut().now_or_never().is_none() {
                    tokio::spawn(read);
                }
            }
        }
    }

    fn start_runtime(&self) -> Result<Runtime, OffloadError> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(THREADS)
            .thread_name("hulse-offload")
            .enable_all()
            .build()
            .map_err(|error| OffloadError::Unavailable(format!("cannot start threads: {error}")))?;
        let shared = Arc::clone(&self.shared);
        runtime.spawn(async move {
            loop {
                tokio::time::sleep(CACHE_IDLE_TIME).await;
                lock(&shared.caches).evict_idle();
            }
        });
        Ok(runtime)
    }
}

impl Drop for Offloader {
    /// Abandons all requests. The ledger lists say what remains to be done.
    fn drop(&mut self) {
        if let Some(Ok(runtime)) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

fn start_upload(
    shared: Arc<Shared>,
    op_id: OpId,
    objects: LedgerObjects,
    source: upload::Source,
    on_reply: ReplyHandler,
) {
    let (key, for_task) = (objects.data_key(), Arc::clone(&shared));
    let task = tokio::spawn(async move {
        let result = upload::upload(&for_task, &objects, source).await;
        result.inspect_err(|_| add(&for_task.counters.offload_errors, 1))
    });
    let (ended, on_ended) = oneshot::channel();
    lock(&shared.uploads).insert(key.clone(), (task.abort_handle(), on_ended));
    tokio::spawn(async move {
        let result = joined(task.await);
        lock(&shared.uploads).remove(&key);
        drop(ended);
        on_reply(OffloadReply::Done { op_id, result });
    });
}

/// Cancels the uploads before it returns, and deletes once they have ended.
fn cancel_and_delete(
    shared: Arc<Shared>,
    all: Vec<LedgerObjects>,
) -> impl Future<Output = Result<(), OffloadError>> {
    let cancel = |objects: &LedgerObjects| {
        let (upload, on_ended) = lock(&shared.uploads).remove(&objects.data_key())?;
        upload.abort();
        Some(on_ended)
    };
    let cancelled: Vec<_> = all.iter().filter_map(cancel).collect();
    async move {
        futures_util::future::join_all(cancelled).await;
        let deletions = stream::iter(all).map(|objects| delete(Arc::clone(&shared), objects));
        let deletions = deletions.buffer_unordered(CONCURRENT_DELETIONS);
        deletions.try_collect().await
    }
}

async fn delete(shared: Arc<Shared>, objects: LedgerObjects) -> Result<(), OffloadError> {
    if shared.keeps_objects {
        let text = "no object is deleted while the data directory has log/KEEP_LEDGERS";
        return Err(OffloadError::Unavailable(text.to_owned()));
    }
    let result = shared
        .stores
        .with_any_key(&objects, |store| deletion::delete(store, &objects))
        .await;
    let counters = &shared.counters;
    match result {
        Ok(()) => add(&counters.deletions, 1),
        Err(_) => add(&counters.deletion_errors, 1),
    }
    result
}

fn reply_when_done(
    op_id: OpId,
    work: impl Future<Output = Result<(), OffloadError>> + Send + 'static,
    on_reply: ReplyHandler,
) {
    let task = tokio::spawn(work);
    tokio::spawn(async move {
        let result = joined(task.await);
        on_reply(OffloadReply::Done { op_id, result });
    });
}

/// A request gets its reply even if its task was cancelled or panicked.
pub(crate) fn joined<T, E>(task: Result<Result<T, OffloadError>, E>) -> Result<T, OffloadError> {
    let interrupted = || OffloadError::Unavailable("the request was interrupted".to_owned());
    task.unwrap_or_else(|_| Err(interrupted()))
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // No update under these locks can be left half done.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
