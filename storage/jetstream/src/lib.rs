//! The ledger store and the metadata store in one NATS JetStream stream, for `hulse standalone`.
//!
//! Everything is a `record` on one of the stream's subjects. One process at a time writes them,
//! through `log`, which explains ordering and fencing. `metadata` keeps its keys in memory and logs
//! their changes. `ledgers` writes batches of entries and reads them back with a `scan`.
//!
//! Start with [`open`], then read `log`.

mod claim;
mod deletion;
mod ledgers;
mod log;
mod metadata;
mod record;
mod scan;
mod settings;
mod space;
mod stream;

pub use settings::Settings;

use deletion::Deleter;
use futures_util::future::BoxFuture;
use hulse_ledger_store::LedgerStore;
use hulse_metadata_store::MetadataStore;
use std::sync::Arc;
use stream::Stream;
use tokio::sync::watch;

/// Why the stores cannot be opened, or why a request to JetStream failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The settings, the server or the stream are unsuitable.
    #[error("{0}")]
    Unsuitable(String),
    /// There was no answer. A retry may succeed.
    #[error("{0}")]
    Unavailable(String),
    /// JetStream answered with this error code and description.
    #[error("JetStream refused a request: {1} (error {0})")]
    Refused(u64, String),
    /// The stream does not hold what was written to it.
    #[error("{0}")]
    Damaged(String),
}

/// The stores in a stream. They run on the tokio runtime that opened them, until it ends.
pub struct Stores {
    /// The metadata store. Its session lasts as long as the process.
    pub metadata: Arc<dyn MetadataStore>,
    /// The ledger store.
    pub ledgers: Arc<dyn LedgerStore>,
    /// A number that no other process has had on this stream.
    pub instance: u64,
    /// Whether so little space is left that publishing must be blocked.
    pub is_full: watch::Receiver<bool>,
    /// Completes with the reason when the stores have stopped for good. The process must then exit.
    pub failure: BoxFuture<'static, String>,
}

/// Connects, creates the stream if it is missing, becomes its only writer and loads the metadata.
///
/// # Errors
/// NATS is unreachable or unsuitable, another process uses the stream, or the stream is damaged.
pub async fn open(settings: &Settings) -> Result<Stores, Error> {
    let stream = Stream::open(settings).await?;
    let instance = claim::claim(&stream).await?;
    let mut state = metadata::State::load(&stream).await?;
    let deleted = ledgers::check_stored(&stream, state.tree_mut()).await?;

    let deleter = Deleter::start(stream.clone());
    deleter.delete(stream.claim_subject(), Some(instance));
    for ledger in deleted {
        deleter.delete(stream.ledger_subject(ledger), None);
    }
    let (space, is_full) = space::Space::new(settings.bytes_max);
    let (log, writer) = log::start(stream.clone(), instance, space).await?;
    let delay = settings.metadata_deletion_delay;
    let (metadata, committer) = metadata::start(state, &stream, &log, &deleter, delay);
    let ledgers = ledgers::start(stream, log, metadata.clone(), deleter);
    let failure = async move {
        let ended = tokio::select! {
            biased;
            ended = writer => ended,
            ended = committer => ended,
        };
        ended.unwrap_or_else(|panic| format!("the JetStream storage failed: {panic}"))
    };
    Ok(Stores {
        metadata: Arc::new(metadata),
        ledgers,
        instance,
        is_full,
        failure: Box::pin(failure),
    })
}

/// Ignores poisoning, because a panic ends the process.
fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex
        .lock()
        .unwrap_or_else(std::sync::PoisonError::into_inner)
}
